//! Reads the keys of another cluster from the directory of kubeadm or k3s.

use crate::state::config::read_text;
use crate::state::layout::Layout;
use keelson_machinery::tree::items;
use keelson_pki::{Certificate, KeyPair, PrivateKey};
use keelson_stdx::failure::{Context, Failure, Result};
use serde_json::Value;
use std::path::{Path, PathBuf};

/// Each of Keelson's files, with the files of kubeadm and of k3s that it is assembled from. k3s has one CA for servers,
/// which keeps signing, and one for clients, which stays trusted.
const FILES: [(&str, [&[&str]; 2]); 5] = [
    ("ca.crt", [&["ca.crt"], &["server-ca.crt", "client-ca.crt"]]),
    ("ca.key", [&["ca.key"], &["server-ca.key"]]),
    (
        "service-account.key",
        [&["sa.key", "sa.pub"], &["service.current.key", "service.key"]],
    ),
    (
        "front-proxy-ca.crt",
        [&["front-proxy-ca.crt"], &["request-header-ca.crt"]],
    ),
    (
        "front-proxy-ca.key",
        [&["front-proxy-ca.key"], &["request-header-ca.key"]],
    ),
];

/// The CAs and keys of the old cluster.
pub struct ImportedKeys {
    pub dir: PathBuf,
    pub is_k3s: bool,
    /// The content of each of `FILES`; empty for a front proxy that was not there.
    files: Vec<String>,
    /// The names and addresses in the old API server's certificate.
    pub names: Vec<String>,
    /// The providers with which k3s has encrypted Secrets.
    pub providers: Vec<Value>,
}

impl ImportedKeys {
    /// Reads the keys in `dir`. Without it, they are searched for above the datastore of k3s, and then in kubeadm's
    /// directory.
    pub fn read(dir: Option<&Path>, datastore: &Path) -> Result<ImportedKeys> {
        let is_k3s = |dir: &Path| dir.join("server-ca.crt").exists();
        let above = datastore
            .ancestors()
            .take(4)
            .map(|dir| dir.join("tls"))
            .find(|dir| is_k3s(dir));
        let dir = dir
            .map(Path::to_owned)
            .or(above)
            .unwrap_or("/etc/kubernetes/pki".into());
        let is_k3s = is_k3s(&dir);
        let mut files = Vec::new();
        for (ours, theirs) in FILES.map(|(ours, theirs)| (ours, theirs[usize::from(is_k3s)])) {
            let is_needed = |name: &&&str| {
                ours.starts_with("ca.") || ["sa.key", "service.key"].contains(name) || dir.join(name).exists()
            };
            let texts: Result<Vec<_>> = theirs
                .iter()
                .filter(is_needed)
                .map(|name| read_text(&dir.join(name)))
                .collect();
            let mut texts = texts.map_err(|error| {
                Failure::new(format!("{error}: pass kubeadm's `pki` or k3s' `server/tls` with --pki"))
            })?;
            texts.dedup();
            files.push(
                texts
                    .iter()
                    .flat_map(|text| [text.trim_end(), "\n"])
                    .collect::<String>(),
            );
        }
        KeyPair::from_pem(files[0].as_bytes(), files[1].as_bytes())
            .context(|| format!("the CA in {}", dir.display()))?;
        PrivateKey::from_pem(files[2].as_bytes()).context(|| format!("the ServiceAccount key in {}", dir.display()))?;
        let serving = Certificate::read(&dir.join(if is_k3s {
            "serving-kube-apiserver.crt"
        } else {
            "apiserver.crt"
        }));
        let encryption = Some(dir.join("../cred/encryption-config.json")).filter(|file| is_k3s && file.exists());
        let encryption = encryption
            .map(|file| keelson_yaml::parse(read_text(&file)?.as_bytes()).context(|| file.display().to_string()))
            .transpose()?
            .unwrap_or_default();
        let providers = items(&encryption["resources"][0]["providers"])
            .iter()
            .filter(|provider| provider["identity"].is_null());
        Ok(ImportedKeys {
            names: serving.iter().flat_map(Certificate::hosts).collect(),
            providers: providers.cloned().collect(),
            dir,
            is_k3s,
            files,
        })
    }

    /// Returns whether a bundle contains this CA.
    pub fn is_in(&self, bundle: &str) -> bool {
        let [own, all] =
            [&self.files[0], bundle].map(|pem| Certificate::all_from_pem(pem.as_bytes()).unwrap_or_default());
        all.iter()
            .any(|theirs| own.iter().any(|own| own.public_key == theirs.public_key))
    }

    pub fn install(&self, layout: &Layout) -> Result<()> {
        let mut present = FILES.iter().zip(&self.files).filter(|(_, text)| !text.is_empty());
        present.try_for_each(|((name, _), text)| {
            keelson_stdx::atomic::write_private(&layout.pki().join(name), text.as_bytes())
        })
    }
}
