//! TLS of the server: its own certificate, and client certificates where a client has one. Each handshake uses the
//! files as they are then, so rotation needs no restart.
use super::auth::{Certificate, user_of_certificate};
use crate::{Error, Options, Result};
use keelson_net::tls::{self, CertificateDer, Clients, IdentitySource, ServerConfig};
use keelson_pki::{Purpose, Roots};
use keelson_stdx::Watched;
use std::io;
use std::sync::{Arc, OnceLock};

pub struct Tls {
    /// Empty until the first certificate has been issued.
    identity: OnceLock<IdentitySource>,
    clients: Option<Watched<Roots>>,
}

impl Tls {
    pub fn new(options: &Options) -> Result<Tls> {
        let has_clients = !options.client_ca.as_os_str().is_empty();
        let clients = has_clients.then(|| tls::watch_roots(&options.client_ca)).transpose();
        let own = Tls {
            identity: OnceLock::new(),
            clients: clients.map_err(Error::Config)?,
        };
        match own.identity(options) {
            Err(why) if !options.serving.certificate_pending => Err(Error::Config(why)),
            _ => Ok(own),
        }
    }

    fn identity(&self, options: &Options) -> Result<IdentitySource, String> {
        if let Some(identity) = self.identity.get() {
            return Ok(identity.clone());
        }
        let identity = IdentitySource::watch(&options.tls_cert, &options.tls_key)?;
        Ok(self.identity.get_or_init(|| identity).clone())
    }

    /// The settings for a handshake.
    pub fn config(&self, options: &Options) -> io::Result<Arc<ServerConfig>> {
        let identity = self.identity(options).map_err(io::Error::other).inspect_err(|_| {
            tracing::warn!("no serving certificate available for the kubelet: approve its signing request");
        })?;
        let roots = self.clients.as_ref().map(Watched::latest);
        Ok(tls::server_config(
            &options.serving.tls,
            identity,
            Clients::Request(roots.as_deref().as_slice()),
        ))
    }

    /// What the chain from a handshake is worth at this moment.
    pub fn judge(&self, chain: &[CertificateDer<'_>]) -> Certificate {
        match self
            .clients
            .as_ref()
            .filter(|_| !chain.is_empty())
            .map(|roots| tls::verify(&roots.latest(), chain, Purpose::CLIENT))
        {
            Some(Ok(leaf)) => user_of_certificate(&leaf).map_or(Certificate::None, Certificate::Valid),
            Some(Err(error)) => Certificate::Rejected(tls::describe_rejection(chain, &error)),
            None => Certificate::None,
        }
    }
}
