//! TLS of the server's own port: its certificate, and whose certificates callers may show.
use crate::options::Options;
use jiff::Timestamp;
use keelson_api_common::UserInfo;
use keelson_auth::front_proxy::FrontProxy;
use keelson_auth::x509;
use keelson_net::EverySecond;
use keelson_net::tls::{self, CertificateDer, Clients, IdentitySource, Policy, ServerConfig};
use keelson_pki::{Certificate, Purpose, Roots};
use keelson_stdx::Watched;
use std::sync::Arc;

/// The files in force. A changed certificate is shown from the next connection on.
pub(crate) struct Tls {
    files: Watched<Serving>,
    files_this_second: EverySecond<Arc<Serving>>,
    pub front_proxy: Option<Arc<FrontProxy>>,
}

/// One state of the files.
pub struct Serving {
    pub config: Arc<ServerConfig>,
    users: Option<Roots>,
    proxies: Option<Roots>,
}

/// Who is at the other end of a connection.
#[derive(Default)]
pub struct Caller {
    pub user: Option<UserInfo>,
    /// The caller may name users in headers.
    pub proxy: Option<Arc<FrontProxy>>,
    /// Why the caller's certificate is not trusted. Such a caller is not anonymous.
    pub rejection: Option<String>,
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
        let proxy_ca = front_proxy.iter().map(|proxy| &proxy.ca);
        let paths: Vec<_> = options.client_ca.iter().chain(proxy_ca).cloned().collect();
        let has_client_ca = options.client_ca.is_some();
        let identity = IdentitySource::watch(&options.tls_cert, &options.tls_key)?;
        let policy = options.tls.clone();
        let names = paths.clone();
        let parse = move |files: &[Vec<u8>]| {
            let mut roots = files
                .iter()
                .zip(&names)
                .map(|(pem, path)| Roots::from_pem(pem).map_err(|error| format!("{}: {error}", path.display())));
            let users = if has_client_ca { roots.next().transpose()? } else { None };
            let proxies = roots.next().transpose()?;
            Ok(Serving::new(&policy, identity.clone(), users, proxies))
        };
        Ok(Tls {
            files: Watched::open(paths, parse)?,
            files_this_second: EverySecond::default(),
            front_proxy,
        })
    }

    pub fn serving(&self) -> Arc<Serving> {
        self.files.latest()
    }

    /// Returns whether the files still have this state. All connections share one look at them in each second.
    pub fn is_serving(&self, serving: &Arc<Serving>) -> bool {
        Arc::ptr_eq(serving, &self.files_this_second.get(|| self.serving()))
    }
}

impl Serving {
    /// The handshake asks for a certificate of `users` or `proxies`, and takes any: a token may come with it.
    pub fn new(policy: &Policy, identity: IdentitySource, users: Option<Roots>, proxies: Option<Roots>) -> Self {
        let authorities = Vec::from_iter(users.iter().chain(&proxies));
        Serving {
            config: tls::server_config(policy, identity, Clients::Request(&authorities)),
            users,
            proxies,
        }
    }

    /// The first moment at which a certificate of `chain` or an authority begins or ends. Validity counts in whole seconds, so
    /// that may be the one just before `now`.
    pub(crate) fn next_change(&self, chain: &[CertificateDer<'_>], now: Timestamp) -> Timestamp {
        let shown = Vec::from_iter(chain.iter().flat_map(|der| Certificate::from_der(der)));
        let all = self
            .users
            .iter()
            .chain(&self.proxies)
            .flat_map(Roots::certificates)
            .chain(&shown);
        let times = all.flat_map(|certificate| [certificate.not_before, certificate.not_after]);
        times
            .filter(|time| time.as_second() >= now.as_second())
            .min()
            .unwrap_or(now)
    }

    /// Who a chain from a handshake stands for at this moment.
    pub fn caller(&self, front_proxy: Option<&Arc<FrontProxy>>, chain: &[CertificateDer<'_>]) -> Caller {
        if chain.is_empty() || (self.users.is_none() && self.proxies.is_none()) {
            return Caller::default();
        }
        let nobody = Roots::default();
        let [user, proxy] = [&self.users, &self.proxies]
            .map(|roots| tls::verify(roots.as_ref().unwrap_or(&nobody), chain, Purpose::CLIENT));
        let is_trusted = |front: &&Arc<FrontProxy>| proxy.as_ref().is_ok_and(|c| front.trusts(c.subject.common_name()));
        Caller {
            proxy: front_proxy.filter(is_trusted).cloned(),
            user: user.as_ref().ok().and_then(x509::user_of),
            rejection: user
                .err()
                .filter(|_| proxy.is_err())
                .map(|error| tls::describe_rejection(chain, &error)),
        }
    }
}
