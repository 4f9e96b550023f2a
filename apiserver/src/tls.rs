//! TLS of the server's own port: its certificate, and whose certificates callers may show.
use crate::auth::front_proxy::FrontProxy;
use crate::auth::{UserInfo, x509};
use crate::options::Options;
use keelson_stdx::Watched;
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::ClientCertVerifier;
use rustls::{RootCertStore, ServerConfig};
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use std::sync::Arc;

type Verifier = Arc<dyn ClientCertVerifier>;

/// The files in force. A changed certificate is shown from the next connection on.
pub(crate) struct Tls {
    files: Watched<Arc<Serving>>,
    pub front_proxy: Option<Arc<FrontProxy>>,
}

/// One state of the files.
pub struct Serving {
    pub config: Arc<ServerConfig>,
    /// The handshake accepts the authorities of both. These say which one a certificate is of.
    users: Option<Verifier>,
    proxies: Option<Verifier>,
}

/// Who is at the other end of a connection.
#[derive(Default)]
pub struct Caller {
    pub user: Option<UserInfo>,
    /// The caller may name users in headers.
    pub proxy: Option<Arc<FrontProxy>>,
    /// The caller's certificate has expired, or its authority is no longer trusted. Such a caller is not anonymous.
    pub is_rejected: bool,
}

impl Caller {
    pub(crate) fn from_user(user: UserInfo) -> Caller {
        Caller {
            user: Some(user),
            ..Caller::default()
        }
    }
}

impl Tls {
    /// # Errors
    /// A sentence that names the file.
    pub fn open(options: &Options) -> Result<Self, String> {
        let front_proxy = options.access.front_proxy.clone().map(Arc::new);
        let mut paths = vec![
            options.tls_cert.clone(),
            options.tls_key.clone(),
            options.client_ca.clone(),
        ];
        paths.extend(front_proxy.iter().map(|p| p.ca.clone()));
        let names: Vec<String> = paths.iter().map(|p| p.display().to_string()).collect();
        let parse = move |contents: &[Vec<u8>]| {
            let files: Vec<File<'_>> = contents
                .iter()
                .zip(&names)
                .map(|(pem, name)| File { pem, name })
                .collect();
            let [cert, key, users, proxies @ ..] = &files[..] else {
                return Err("a certificate, a key and an authority are needed".to_owned());
            };
            Serving::new(cert, key, Some(users), proxies.first()).map(Arc::new)
        };
        Ok(Tls {
            files: Watched::open(paths, parse)?,
            front_proxy,
        })
    }

    pub fn serving(&self) -> Arc<Serving> {
        Arc::clone(&self.files.latest())
    }
}

/// PEM text, and what errors call it.
pub struct File<'a> {
    pub pem: &'a [u8],
    pub name: &'a str,
}

impl File<'_> {
    fn certificates(&self) -> Result<Vec<CertificateDer<'static>>, String> {
        CertificateDer::pem_slice_iter(self.pem)
            .collect::<Result<_, _>>()
            .map_err(|e| format!("read {}: {e}", self.name))
    }
}

/// Certificates are optional: tokens and anonymous requests come without.
fn verifier(authorities: &[&File<'_>]) -> Result<Verifier, String> {
    let mut roots = RootCertStore::empty();
    for file in authorities {
        for c in file.certificates()? {
            roots.add(c).map_err(|e| format!("trust {}: {e}", file.name))?;
        }
    }
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider)
        .allow_unauthenticated()
        .build()
        .map_err(|e| {
            format!(
                "trust {}: {e}",
                authorities.iter().map(|f| f.name).collect::<Vec<_>>().join(", ")
            )
        })
}

impl Serving {
    /// From the server's certificate and key, and the authorities of users and of proxies where there are such.
    pub fn new(
        cert: &File<'_>,
        key: &File<'_>,
        users: Option<&File<'_>>,
        proxies: Option<&File<'_>>,
    ) -> Result<Self, String> {
        let alone = |authority: Option<&File<'_>>| authority.map(|file| verifier(&[file])).transpose();
        let all = match Vec::from_iter(users.into_iter().chain(proxies)).as_slice() {
            [] => WebPkiClientVerifier::no_client_auth(),
            authorities => verifier(authorities)?,
        };
        let secret = PrivateKeyDer::from_pem_slice(key.pem).map_err(|e| format!("read {}: {e}", key.name))?;
        let mut config = ServerConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()))
            .with_safe_default_protocol_versions()
            .map_err(|e| format!("choose TLS versions: {e}"))?
            .with_client_cert_verifier(all)
            .with_single_cert(cert.certificates()?, secret)
            .map_err(|e| format!("use {}: {e}", cert.name))?;
        config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
        Ok(Serving {
            config: Arc::new(config),
            users: alone(users)?,
            proxies: alone(proxies)?,
        })
    }

    /// Who a chain from a handshake stands for at this moment.
    pub fn caller(&self, front_proxy: Option<&Arc<FrontProxy>>, chain: &[CertificateDer<'_>]) -> Caller {
        let Some((end, rest)) = chain.split_first() else {
            return Caller::default();
        };
        let verifies = |v: &Verifier| v.verify_client_cert(end, rest, UnixTime::now()).is_ok();
        let [is_user, is_proxy] = [&self.users, &self.proxies].map(|v| v.as_ref().is_some_and(verifies));
        let named = x509::user_of(end);
        let trusted = |p: &&Arc<FrontProxy>| named.as_ref().is_some_and(|n| is_proxy && p.trusts(&n.name));
        Caller {
            proxy: front_proxy.filter(trusted).cloned(),
            user: named.filter(|_| is_user),
            is_rejected: !is_user && !is_proxy,
        }
    }
}
