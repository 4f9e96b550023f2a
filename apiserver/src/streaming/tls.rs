//! TLS toward kubelets and pods.

use super::Options;
use keelson_net::tls::{self, ClientConfig, IdentitySource, Policy};
use std::sync::Arc;

/// What is shown to the other side, and what is asked of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Trust {
    /// Our certificate is shown; theirs must be of the kubelets' authority, where there is one.
    Kubelet,
    /// As above, but any certificate of theirs will do (`insecureSkipTLSVerifyBackend`).
    KubeletUnverified,
    /// No certificate is shown and any will do: how upstream proxies to pods over https.
    Anyone,
}

/// Certificates that cannot be used; a sentence that names the file.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct Error(pub(crate) String);

pub(super) struct Tls {
    kubelet: Arc<ClientConfig>,
    unverified: Arc<ClientConfig>,
    anyone: Arc<ClientConfig>,
}

impl Tls {
    pub fn new(options: &Options) -> Result<Self, Error> {
        let identity = options
            .identity
            .as_ref()
            .map(|(cert, key)| IdentitySource::watch(cert, key));
        let (identity, policy) = (identity.transpose().map_err(Error)?, Policy::default());
        let check = options
            .ca
            .as_deref()
            .map_or(Ok(tls::trust_anyone()), tls::trust_file)
            .map_err(Error)?;
        Ok(Tls {
            kubelet: tls::client_config(&policy, identity.clone(), check),
            unverified: tls::client_config(&policy, identity, tls::trust_anyone()),
            anyone: tls::client_config(&policy, None, tls::trust_anyone()),
        })
    }

    pub fn config(&self, trust: Trust) -> Arc<ClientConfig> {
        Arc::clone(match trust {
            Trust::Anyone => &self.anyone,
            Trust::KubeletUnverified => &self.unverified,
            Trust::Kubelet => &self.kubelet,
        })
    }
}
