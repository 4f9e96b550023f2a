//! Settings of a connection over the network: from kubeconfig files, from a Pod's service account, or by hand.
use crate::net::ExecPlugin;
use crate::{Error, Kubeconfig, Result};
use keelson_net::client::Proxies;
use std::path::{Path, PathBuf};

/// Bytes in memory, or a file that is read again for each new connection, so that rotated files are taken up.
#[derive(Clone, PartialEq, Eq)]
pub enum Source {
    Bytes(Vec<u8>),
    File(PathBuf),
}

impl std::fmt::Debug for Source {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            // May be a key: never into a log.
            Source::Bytes(b) => write!(f, "{} bytes", b.len()),
            Source::File(p) => write!(f, "{}", p.display()),
        }
    }
}

impl Source {
    pub fn read(&self) -> Result<Vec<u8>> {
        match self {
            Source::Bytes(b) => Ok(b.clone()),
            Source::File(p) => std::fs::read(p).map_err(|e| Error::Config(format!("read {}: {e}", p.display()))),
        }
    }
}

/// Who the client is.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Auth {
    #[default]
    None,
    /// PEM certificate chain and key.
    ClientCertificate {
        certificate: Source,
        key: Source,
    },
    /// A bearer token; from a file it is read again every minute (projected tokens rotate).
    Token(Source),
    Basic {
        username: String,
        password: String,
    },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Config {
    /// `https://host:port[/prefix]`
    pub server: String,
    /// PEM bundle; the system's roots when `None`.
    pub ca: Option<Source>,
    /// Verify the server's certificate against this name instead of the host.
    pub tls_server_name: Option<String>,
    pub insecure_skip_tls_verify: bool,
    pub auth: Auth,
    /// Namespace of the kubeconfig's context; `default` when it names none.
    pub namespace: String,
}

impl Config {
    pub fn new(server: impl Into<String>) -> Self {
        Config {
            server: server.into(),
            ca: None,
            tls_server_name: None,
            insecure_skip_tls_verify: false,
            auth: Auth::None,
            namespace: "default".into(),
        }
    }

    /// The current context of a kubeconfig.
    pub fn from_kubeconfig(yaml: &str) -> Result<Self> {
        Self::from_kubeconfig_at(yaml, Path::new(""), None)
    }

    /// The current context of a kubeconfig file; relative paths in it are beside the file, as in kubectl.
    pub fn from_kubeconfig_file(path: &Path) -> Result<Self> {
        Kubeconfig::read(path)?.connection(None)?.into_config()
    }

    /// As a Pod finds it: environment and mounted service account (client-go `rest.InClusterConfig`).
    pub fn in_cluster() -> Result<Self> {
        const DIR: &str = "/var/run/secrets/kubernetes.io/serviceaccount";
        let var = |k: &str| std::env::var(k).map_err(|_| Error::Config(format!("not in a cluster: {k} is not set")));
        let (host, port) = (var("KUBERNETES_SERVICE_HOST")?, var("KUBERNETES_SERVICE_PORT")?);
        let host = if host.contains(':') { format!("[{host}]") } else { host };
        let mut c = Config::new(format!("https://{host}:{port}"));
        c.ca = Some(Source::File(format!("{DIR}/ca.crt").into()));
        c.auth = Auth::Token(Source::File(format!("{DIR}/token").into()));
        if let Ok(ns) = std::fs::read_to_string(format!("{DIR}/namespace")) {
            c.namespace = ns.trim().to_owned();
        }
        Ok(c)
    }

    /// `context` overrides the file's current one; relative paths are taken from `dir`.
    pub fn from_kubeconfig_at(yaml: &str, dir: &Path, context: Option<&str>) -> Result<Self> {
        Kubeconfig::parse(yaml.as_bytes(), dir)?
            .connection(context)?
            .into_config()
    }
}

/// A [`Config`], and what a kubeconfig can say beyond it.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Connection {
    pub config: Config,
    /// A token or password that is sent beside the client certificate.
    pub second_auth: Auth,
    pub exec: Option<ExecPlugin>,
    /// The `Impersonate-` headers of every request.
    pub impersonation: http::HeaderMap,
    pub proxies: Proxies,
    pub is_http1_only: bool,
}

impl From<Config> for Connection {
    /// Without a proxy.
    fn from(config: Config) -> Self {
        Connection {
            config,
            second_auth: Auth::None,
            exec: None,
            impersonation: Default::default(),
            proxies: Proxies::default(),
            is_http1_only: false,
        }
    }
}

impl Connection {
    /// The same, by the proxies that `HTTPS_PROXY`, `HTTP_PROXY` and `NO_PROXY` name.
    #[must_use]
    pub fn with_environment_proxies(self) -> Self {
        Connection {
            proxies: Proxies::from_env(),
            ..self
        }
    }

    /// The same server and way to it, with these credentials alone.
    #[must_use]
    pub fn with_auth(self, auth: Auth) -> Self {
        Connection {
            proxies: self.proxies,
            ..Config { auth, ..self.config }.into()
        }
    }

    fn into_config(self) -> Result<Config> {
        if self.exec.is_some() || !self.impersonation.is_empty() || self.proxies != Proxies::from_env() {
            return Err(Error::Config(
                "kubeconfig: a Config cannot hold exec, as or proxy-url: use Kubeconfig::connection".into(),
            ));
        }
        Ok(self.config)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TWO: &str = r#"
apiVersion: v1
kind: Config
preferences: {}
current-context: b
clusters:
- name: one
  cluster: {server: "https://10.0.0.1:6443", certificate-authority-data: Y2E=, extensions: [{name: x, extension: {}}]}
- cluster:
    server: https://two:443/prefix
    certificate-authority: ca.pem
    tls-server-name: kubernetes
  name: two
contexts:
- context: {cluster: one, user: cert, namespace: dev}
  name: a
- context: {cluster: two, user: tok}
  name: b
users:
- name: cert
  user: {client-certificate-data: Yw==, client-key-data: aw==}
- name: tok
  user: {tokenFile: t}
"#;

    #[test]
    fn reads_the_current_and_other_contexts() {
        let b = Config::from_kubeconfig_at(TWO, Path::new("/etc/k"), None).unwrap();
        assert_eq!(b.server, "https://two:443/prefix");
        assert_eq!(b.ca, Some(Source::File("/etc/k/ca.pem".into())));
        assert_eq!(b.auth, Auth::Token(Source::File("/etc/k/t".into())));
        assert_eq!(b.tls_server_name.as_deref(), Some("kubernetes"));
        assert_eq!(b.namespace, "default");
        let a = Config::from_kubeconfig_at(TWO, Path::new(""), Some("a")).unwrap();
        assert_eq!(a.namespace, "dev");
        assert_eq!(a.ca, Some(Source::Bytes(b"ca".to_vec())));
        assert!(matches!(a.auth, Auth::ClientCertificate { key: Source::Bytes(k), .. } if k == b"k"));
    }

    #[test]
    fn says_what_is_missing() {
        let e = Config::from_kubeconfig_at(TWO, Path::new(""), Some("c")).unwrap_err();
        assert_eq!(e.to_string(), "kubeconfig: no context named \"c\"");
        assert!(Config::from_kubeconfig("{}").is_err());
        assert!(Config::from_kubeconfig("current-context: [").is_err());
    }
}
