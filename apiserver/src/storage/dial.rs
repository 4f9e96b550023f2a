//! Connections to the members of an etcd: TCP or a unix socket, with TLS by files that are read again when they change.
use super::Error;
use hyper_util::rt::TokioIo;
use keelson_client::transport::BoxError;
use keelson_stdx::Watched;
use rustls::{ClientConfig, RootCertStore};
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use std::path::PathBuf;
use std::sync::Arc;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, UnixStream};

/// A connection of any kind.
pub(super) trait Io: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Io for T {}

/// How a member is reached.
#[derive(Clone)]
pub(super) enum Target {
    Unix(PathBuf),
    Tcp {
        host: String,
        port: u16,
        tls: Option<Arc<Tls>>,
    },
}

impl Target {
    pub async fn dial(self) -> Result<TokioIo<Box<dyn Io>>, BoxError> {
        let io: Box<dyn Io> = match self {
            Target::Unix(path) => Box::new(UnixStream::connect(path).await?),
            Target::Tcp { host, port, tls } => {
                let stream = TcpStream::connect((host.as_str(), port)).await?;
                stream.set_nodelay(true)?;
                match tls {
                    None => Box::new(stream),
                    Some(tls) => {
                        let connector = tokio_rustls::TlsConnector::from(tls.config());
                        Box::new(connector.connect(ServerName::try_from(host)?, stream).await?)
                    }
                }
            }
        };
        Ok(TokioIo::new(io))
    }
}

pub(super) struct Tls(Watched<Arc<ClientConfig>>);

impl Tls {
    /// `identity` is our certificate and its key.
    pub fn open(ca: PathBuf, identity: Option<(PathBuf, PathBuf)>) -> Result<Self, Error> {
        let mut paths = vec![ca];
        paths.extend(identity.into_iter().flat_map(|(cert, key)| [cert, key]));
        let names: Vec<String> = paths.iter().map(|p| p.display().to_string()).collect();
        let opened = Watched::open(paths, move |contents| config(contents, &names).map(Arc::new));
        opened.map(Tls).map_err(Error::Other)
    }

    fn config(&self) -> Arc<ClientConfig> {
        Arc::clone(&self.0.latest())
    }
}

/// `contents` are those of the authority and, where there is an identity, of the certificate and the key.
fn config(contents: &[Vec<u8>], names: &[String]) -> Result<ClientConfig, String> {
    let certificates = |at: usize| -> Result<Vec<CertificateDer<'static>>, String> {
        let pem = contents.get(at).map(Vec::as_slice).unwrap_or_default();
        let name = names.get(at).map(String::as_str).unwrap_or_default();
        let all = CertificateDer::pem_slice_iter(pem).collect::<Result<Vec<_>, _>>();
        all.map_err(|e| format!("read {name}: {e}"))
    };
    let mut roots = RootCertStore::empty();
    if roots.add_parsable_certificates(certificates(0)?).0 == 0 {
        return Err(format!("{}: no usable certificate in it", names.join(", ")));
    }
    let builder = ClientConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()))
        .with_safe_default_protocol_versions()
        .map_err(|e| format!("choose TLS versions: {e}"))?
        .with_root_certificates(roots);
    let mut config = match contents.get(2) {
        None => builder.with_no_client_auth(),
        Some(key) => {
            let key = PrivateKeyDer::from_pem_slice(key).map_err(|e| format!("read {}: {e}", names.join(", ")))?;
            let config = builder.with_client_auth_cert(certificates(1)?, key);
            config.map_err(|e| format!("use {}: {e}", names.join(", ")))?
        }
    };
    config.alpn_protocols = vec![b"h2".to_vec()];
    Ok(config)
}
