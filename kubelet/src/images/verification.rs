//! Which of the node's images a pod may use without credentials: `imagePullCredentialsVerificationPolicy`.

/// The images for which a pod has to prove that it could pull them.
#[derive(Clone, Debug, Default)]
pub enum ImageVerification {
    /// No image needs a proof.
    Never,
    /// Only an image that the kubelet has pulled needs one.
    #[default]
    PulledImages,
    /// An imported image needs one too, unless its name is listed. An entry that ends with `/*` is a prefix.
    AllExcept(Vec<String>),
}

impl ImageVerification {
    /// Returns whether every pod may use an imported image of this name, which has no tag or digest.
    pub(super) fn exempts_imported(&self, name: &str) -> bool {
        let ImageVerification::AllExcept(allowlist) = self else {
            return true;
        };
        allowlist.iter().any(|entry| {
            entry
                .strip_suffix('*')
                .map_or(entry == name, |prefix| name.starts_with(prefix))
        })
    }
}
