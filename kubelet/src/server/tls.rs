//! TLS of the server: its own certificate, and client certificates where a client has one. Each handshake uses the
//! files as they are then, so rotation needs no restart.
use super::auth::{Certificate, user_of_certificate};
use crate::{Error, Options, Result};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{WantsServerCert, WebPkiClientVerifier};
use rustls::{ConfigBuilder, RootCertStore, ServerConfig, SupportedCipherSuite};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;
use tokio_rustls::TlsAcceptor;

/// Inode, size and time of change of each file.
type Stamps = [Option<(u64, u64, i64, i64)>; 3];
type Verifier = Arc<dyn ClientCertVerifier>;
/// A configuration that lacks the server's certificate, and its verifier of clients.
type Builder = (ConfigBuilder<ServerConfig, WantsServerCert>, Verifier);

pub struct Tls {
    stamps: Stamps,
    settings: Option<Settings>,
}

/// One state of the files.
#[derive(Clone)]
pub struct Settings {
    pub acceptor: TlsAcceptor,
    clients: Verifier,
}

impl Settings {
    /// What the chain from a handshake is worth at this moment.
    pub fn judge(&self, chain: &[CertificateDer<'_>]) -> Certificate {
        match chain.split_first() {
            None => Certificate::None,
            // Without an authority, rustls' verifier must not be called.
            Some(_) if !self.clients.offer_client_auth() => Certificate::Rejected,
            Some((end, rest)) if self.clients.verify_client_cert(end, rest, UnixTime::now()).is_ok() => {
                user_of_certificate(end).map_or(Certificate::None, Certificate::Valid)
            }
            Some(_) => Certificate::Rejected,
        }
    }
}

impl Tls {
    pub fn new(options: &Options) -> Result<Tls> {
        let stamps = stamps(options);
        let settings = match with_certificate(builder(options)?, options) {
            Err(_) if options.serving.certificate_pending => None,
            loaded => Some(loaded?),
        };
        Ok(Tls { stamps, settings })
    }

    /// The last usable state of the files: certificate and key may be replaced one after the other.
    pub fn current(&mut self, options: &Options) -> Option<Settings> {
        let stamps = stamps(options);
        if std::mem::replace(&mut self.stamps, stamps) != stamps {
            match builder(options).and_then(|builder| with_certificate(builder, options)) {
                Ok(settings) => self.settings = Some(settings),
                Err(error) => tracing::warn!(%error, "reload the server's certificates"),
            }
        }
        self.settings.clone()
    }
}

fn stamps(options: &Options) -> Stamps {
    [&options.tls_cert, &options.tls_key, &options.client_ca].map(|file| {
        file.metadata()
            .ok()
            .map(|m| (m.ino(), m.size(), m.ctime(), m.ctime_nsec()))
    })
}

fn failed(what: impl std::fmt::Display, why: impl std::fmt::Display) -> Error {
    Error::Config(format!("{what}: {why}"))
}

fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>> {
    CertificateDer::pem_file_iter(path)
        .and_then(Iterator::collect)
        .map_err(|e| failed(format_args!("read {}", path.display()), e))
}

/// As in Go, the suites of TLS 1.3 cannot be switched off, and the names of ChaCha20's may lack their hash.
fn provider(names: &[String]) -> CryptoProvider {
    let is = |suite: &SupportedCipherSuite, name: &str| {
        let own = suite.suite().as_str().unwrap_or_default().replace("TLS13_", "TLS_");
        matches!(own.strip_prefix(name), Some("" | "_SHA256"))
    };
    let mut provider = rustls::crypto::ring::default_provider();
    let suites = &mut provider.cipher_suites;
    for name in names.iter().filter(|name| !suites.iter().any(|suite| is(suite, name))) {
        tracing::warn!("the cipher suite {name} is not built");
    }
    suites.retain(|suite| names.is_empty() || suite.tls13().is_some() || names.iter().any(|name| is(suite, name)));
    provider
}

fn builder(options: &Options) -> Result<Builder> {
    let provider = Arc::new(provider(&options.serving.cipher_suites));
    let mut versions = vec![&rustls::version::TLS13];
    versions.extend(options.serving.tls12.then_some(&rustls::version::TLS12));
    let builder = ServerConfig::builder_with_provider(provider.clone())
        .with_protocol_versions(&versions)
        .map_err(|e| failed("choose TLS versions", e))?;
    if options.client_ca.as_os_str().is_empty() {
        return Ok((builder.with_no_client_auth(), WebPkiClientVerifier::no_client_auth()));
    }
    let mut roots = RootCertStore::empty();
    for c in certificates(&options.client_ca)? {
        roots
            .add(c)
            .map_err(|e| failed(format_args!("trust {}", options.client_ca.display()), e))?;
    }
    // Certificates are optional: those who bring a token have none.
    let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider)
        .allow_unauthenticated()
        .build()
        .map_err(|e| failed("verify client certificates", e))?;
    Ok((builder.with_client_cert_verifier(verifier.clone()), verifier))
}

fn with_certificate((builder, clients): Builder, options: &Options) -> Result<Settings> {
    let key = PrivateKeyDer::from_pem_file(&options.tls_key)
        .map_err(|e| failed(format_args!("read {}", options.tls_key.display()), e))?;
    let mut config = builder
        .with_single_cert(certificates(&options.tls_cert)?, key)
        .map_err(|e| failed(format_args!("use {}", options.tls_cert.display()), e))?;
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    let acceptor = TlsAcceptor::from(Arc::new(config));
    Ok(Settings { acceptor, clients })
}

#[cfg(test)]
mod tests {
    #[test]
    fn only_the_named_suites_of_tls_1_2_stay() {
        let provider = super::provider(&["TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305".into(), "other".into()]);
        let old = provider.cipher_suites.iter().filter(|suite| suite.tls13().is_none());
        let names = Vec::from_iter(old.filter_map(|suite| suite.suite().as_str()));
        assert_eq!(names, ["TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256"]);
    }
}
