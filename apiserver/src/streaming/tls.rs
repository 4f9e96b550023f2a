//! TLS toward kubelets, pods and the servers of APIServices.

use super::Options;
use keelson_stdx::Watched;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::CryptoProvider;
use rustls::{ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme};
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Where Debian keeps the system's authorities. They are trusted where an object has no `caBundle`.
pub(crate) const SYSTEM_ROOTS: &str = "/etc/ssl/certs/ca-certificates.crt";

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

struct Configs {
    kubelet: Arc<ClientConfig>,
    unverified: Arc<ClientConfig>,
}

pub(super) struct Tls {
    configs: Watched<Configs>,
    anyone: Arc<ClientConfig>,
}

impl Tls {
    pub fn new(options: &Options) -> Result<Self, Error> {
        let mut paths = Vec::new();
        if let Some((cert, key)) = &options.identity {
            paths.extend([cert.clone(), key.clone()]);
        }
        paths.extend(options.ca.clone());
        let o = options.clone();
        let configs = Watched::open(paths, move |contents| configs(&o, contents).map_err(|e| e.0));
        Ok(Tls {
            configs: configs.map_err(Error)?,
            anyone: client(None, None)?,
        })
    }

    /// The configuration for a new connection, of files as they are now.
    pub fn config(&self, trust: Trust) -> Arc<ClientConfig> {
        match trust {
            Trust::Anyone => self.anyone.clone(),
            Trust::KubeletUnverified => self.configs.latest().unverified.clone(),
            Trust::Kubelet => self.configs.latest().kubelet.clone(),
        }
    }
}

type Builder = rustls::ConfigBuilder<ClientConfig, rustls::WantsVerifier>;

fn builder() -> Result<Builder, Error> {
    ClientConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()))
        .with_safe_default_protocol_versions()
        .map_err(|e| Error(format!("TLS: {e}")))
}

/// `contents` are those of the files that the options name, in their order.
fn configs(o: &Options, contents: &[Vec<u8>]) -> Result<Configs, Error> {
    let mut contents = contents.iter();
    let mut next = || contents.next().map(Vec::as_slice).unwrap_or_default();
    let identity = match &o.identity {
        Some((cert, key)) => Some(Identity::read((next(), cert), (next(), key))?),
        None => None,
    };
    let unverified = client(None, identity.as_ref())?;
    let Some(path) = &o.ca else {
        return Ok(Configs {
            kubelet: unverified.clone(),
            unverified,
        });
    };
    Ok(Configs {
        kubelet: client(Some(roots(next(), path)?), identity.as_ref())?,
        unverified,
    })
}

/// A certificate that is shown to the other side, and its key.
pub(crate) struct Identity {
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
    path: PathBuf,
}

impl Identity {
    /// Each with the path of its file, for errors.
    pub fn read(cert: (&[u8], &Path), key: (&[u8], &Path)) -> Result<Self, Error> {
        Ok(Identity {
            chain: certificates(cert.0, cert.1)?,
            key: PrivateKeyDer::from_pem_slice(key.0).map_err(|e| Error(format!("{}: {e}", key.1.display())))?,
            path: cert.1.to_owned(),
        })
    }
}

/// The authorities of a PEM text.
pub(crate) fn roots(pem: &[u8], path: &Path) -> Result<RootCertStore, Error> {
    let mut roots = RootCertStore::empty();
    if roots.add_parsable_certificates(certificates(pem, path)?).0 == 0 {
        return Err(Error(format!("{}: no usable certificate in it", path.display())));
    }
    Ok(roots)
}

/// HTTP/1.1 over TLS to who shows a certificate that one of these authorities has signed; without them, any will do.
pub(crate) fn client(roots: Option<RootCertStore>, identity: Option<&Identity>) -> Result<Arc<ClientConfig>, Error> {
    let builder = builder()?;
    let builder = match roots {
        Some(roots) => builder.with_root_certificates(roots),
        None => {
            let anyone = Arc::new(Unverified(builder.crypto_provider().clone()));
            builder.dangerous().with_custom_certificate_verifier(anyone)
        }
    };
    let mut config = match identity {
        Some(i) => builder
            .with_client_auth_cert(i.chain.clone(), i.key.clone_key())
            .map_err(|e| Error(format!("{}: {e}", i.path.display())))?,
        None => builder.with_no_client_auth(),
    };
    config.alpn_protocols = vec![b"http/1.1".to_vec()];
    Ok(Arc::new(config))
}

pub(crate) fn certificates(pem: &[u8], path: &Path) -> Result<Vec<CertificateDer<'static>>, Error> {
    CertificateDer::pem_slice_iter(pem)
        .collect::<Result<Vec<_>, _>>()
        .map_err(|e| Error(format!("{}: {e}", path.display())))
}

/// Any certificate will do, but its key must still sign the handshake.
#[derive(Debug)]
struct Unverified(Arc<CryptoProvider>);

impl ServerCertVerifier for Unverified {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        Ok(ServerCertVerified::assertion())
    }
    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        rustls::crypto::verify_tls12_signature(message, cert, dss, &self.0.signature_verification_algorithms)
    }
    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        rustls::crypto::verify_tls13_signature(message, cert, dss, &self.0.signature_verification_algorithms)
    }
    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.signature_verification_algorithms.supported_schemes()
    }
}
