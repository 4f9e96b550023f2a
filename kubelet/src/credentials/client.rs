//! The node's identity towards the API server.

use super::request::{self, Purpose};
use super::store::{Pair, Store};
use base64::prelude::{BASE64_STANDARD, Engine};
use keelson_client::config::{Auth, Source};
use keelson_client::net::NetTransport;
use keelson_client::transport::BoxError;
use keelson_client::{Body, Client, Config, Connection, Kubeconfig, Transport};
use keelson_stdx::failure::{Context, Failure, Result};
use serde_json::json;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

const USER_AGENT: &str = "kubelet";
/// How long a request waits for the first certificate. A quick bootstrap then sends nobody into a backoff.
const BOOTSTRAP_WAIT: Duration = Duration::from_secs(2);

/// Where the identity comes from. Paths are absolute.
pub struct ClientSettings {
    pub node_name: String,
    /// Used if it is valid; else the bootstrap writes it.
    pub kubeconfig: PathBuf,
    /// Credentials that may request a node's certificate. Read only while the node has no valid one.
    pub bootstrap_kubeconfig: Option<PathBuf>,
    pub cert_dir: PathBuf,
    /// Whether the certificate is renewed before it expires.
    pub rotate: bool,
    /// Whether `HTTPS_PROXY` and `proxy-url` apply.
    pub uses_proxies: bool,
}

/// A [`Transport`] that authenticates as the node, with the newest certificate.
pub struct ClientCredentials {
    settings: ClientSettings,
    store: Store,
    /// `None` until the bootstrap is done.
    current: watch::Sender<Option<Arc<Identity>>>,
}

/// A connection shows one certificate for its whole life, so each certificate gets connections of its own.
struct Identity {
    connection: Connection,
    transport: Arc<NetTransport>,
    /// `None` for a token, and for a certificate that is not rotated.
    pair: Option<Pair>,
}

impl Identity {
    fn new(mut connection: Connection, pair: Option<Pair>) -> Result<Arc<Identity>> {
        if let Some(pair) = &pair {
            let key = Source::Bytes(pair.pem.clone());
            connection = connection.with_auth(Auth::ClientCertificate {
                certificate: key.clone(),
                key,
            });
        }
        let transport = Arc::new(NetTransport::for_connection(connection.clone()).context(|| "use the kubeconfig")?);
        Ok(Arc::new(Identity {
            connection,
            transport,
            pair,
        }))
    }
}

impl ClientCredentials {
    /// Reads the files and sends nothing: the API server may be a static pod that has yet to start.
    pub fn open(settings: ClientSettings) -> Result<Arc<Self>> {
        let store = Store::new(&settings.cert_dir, "client");
        let credentials = ClientCredentials {
            settings,
            store,
            current: watch::Sender::new(None),
        };
        match credentials.stored_identity() {
            Ok(identity) => drop(credentials.current.send_replace(Some(identity))),
            Err(reason) => {
                credentials
                    .bootstrap_identity()
                    .context(|| format!("{reason}; cannot bootstrap"))?;
                tracing::info!(%reason, "using the bootstrap kubeconfig");
            }
        }
        Ok(Arc::new(credentials))
    }

    fn read(&self, path: &std::path::Path) -> keelson_client::Result<Connection> {
        let mut connection = Kubeconfig::read(path)?.connection(None)?;
        if !self.settings.uses_proxies {
            connection.proxies = Default::default();
        }
        Ok(connection)
    }

    fn stored_identity(&self) -> Result<Arc<Identity>> {
        let config = self.read(&self.settings.kubeconfig).context(|| "use the kubeconfig")?;
        if self.settings.rotate
            && let Some(pair) = self.store.load()
        {
            return Identity::new(config, Some(pair));
        }
        let Auth::ClientCertificate { certificate, key } = &config.config.auth else {
            return Identity::new(config, None);
        };
        let read = |source: &Source| source.read().context(|| "use the kubeconfig");
        let pair = Pair::parse([read(certificate)?, read(key)?].join(&b'\n'))?;
        if !pair.is_unexpired() {
            return Err(Failure::new("the kubeconfig's client certificate has expired"));
        }
        if !self.settings.rotate {
            return Identity::new(config, None);
        }
        // kubeadm points the kubeconfig at this file once it exists.
        self.store.save(&pair)?;
        Identity::new(config, Some(pair))
    }

    fn bootstrap_identity(&self) -> Result<Arc<Identity>> {
        let Some(path) = &self.settings.bootstrap_kubeconfig else {
            return Err(Failure::new("no bootstrap kubeconfig is given"));
        };
        Identity::new(self.read(path).context(|| "use the bootstrap kubeconfig")?, None)
    }

    /// Resolves at the next new certificate.
    pub async fn renewed(&self) {
        // The sender is part of `self`, so it outlives the wait.
        let _ = self.current.subscribe().changed().await;
    }

    /// Bootstraps if that is needed, then rotates if that is wanted. Failures are logged and retried.
    pub async fn maintain(self: Arc<Self>) {
        let mut backoff = super::RETRY;
        loop {
            let current = self.current.borrow().clone();
            match current.as_ref().map(|identity| &identity.pair) {
                Some(_) if !self.settings.rotate => return,
                Some(Some(pair)) => super::sleep_until(pair.renew_at).await,
                _ => {}
            }
            super::pause(&mut backoff, "client", self.renew().await).await;
        }
    }

    /// Gets one new certificate: as the node while its certificate is valid, else by the bootstrap kubeconfig.
    pub async fn renew(&self) -> Result<()> {
        self.renew_announced(&|_| {}).await
    }

    /// Like [`ClientCredentials::renew`]. `announce` gets the text of the request before it is sent.
    pub async fn renew_announced(&self, announce: &(dyn Fn(&str) + Sync)) -> Result<()> {
        let current = self.current.borrow().clone();
        let valid = current.filter(|identity| identity.pair.as_ref().is_none_or(Pair::is_unexpired));
        let bootstrapping = valid.is_none();
        let requester = match valid {
            Some(identity) => identity,
            None => self
                .bootstrap_identity()
                .context(|| "the node has no valid certificate")?,
        };
        let client = Client::new(requester.transport.clone(), USER_AGENT);
        let pair = request::issue(&client, &self.settings.node_name, Purpose::Client, announce).await?;
        self.store.save(&pair)?;
        if bootstrapping {
            self.write_kubeconfig(&requester.connection.config)?;
        }
        self.current
            .send_replace(Some(Identity::new(requester.connection.clone(), Some(pair))?));
        Ok(())
    }

    fn write_kubeconfig(&self, config: &Config) -> Result<()> {
        let mut cluster = json!({"server": config.server});
        match &config.ca {
            Some(Source::File(path)) => cluster["certificate-authority"] = path.to_string_lossy().into(),
            Some(Source::Bytes(pem)) => cluster["certificate-authority-data"] = BASE64_STANDARD.encode(pem).into(),
            None => {}
        }
        if let Some(name) = &config.tls_server_name {
            cluster["tls-server-name"] = name.as_str().into();
        }
        if config.insecure_skip_tls_verify {
            cluster["insecure-skip-tls-verify"] = true.into();
        }
        let pem = self.store.current().display().to_string();
        let kubeconfig = json!({
            "apiVersion": "v1", "kind": "Config", "current-context": "default-context",
            "clusters": [{"name": "default-cluster", "cluster": cluster}],
            "users": [{"name": "default-auth", "user": {"client-certificate": pem, "client-key": pem}}],
            "contexts": [{"name": "default-context", "context": {"cluster": "default-cluster", "user": "default-auth"}}],
        });
        save_kubeconfig(&self.settings.kubeconfig, &kubeconfig)
    }
}

/// Replaces a kubeconfig atomically; only its owner may read it.
pub fn save_kubeconfig(path: &std::path::Path, config: &serde_json::Value) -> Result<()> {
    // A link (dotfiles kept elsewhere) stays a link: the file behind it is what is replaced.
    let target = std::fs::canonicalize(path).unwrap_or_else(|_| path.to_owned());
    if let Some(dir) = target.parent().filter(|d| !d.as_os_str().is_empty() && !d.exists()) {
        std::fs::create_dir_all(dir).context(|| format!("create folder {}", dir.display()))?;
    }
    let text = keelson_yaml::to_string(config).context(|| "write YAML")?;
    keelson_stdx::atomic::write_private(&target, text.as_bytes())
}

#[async_trait::async_trait]
impl Transport for ClientCredentials {
    async fn send(&self, request: http::Request<Body>) -> Result<http::Response<Body>, BoxError> {
        let mut current = self.current.subscribe();
        let ready = async { current.wait_for(Option::is_some).await.ok()?.clone() };
        match tokio::time::timeout(BOOTSTRAP_WAIT, ready).await {
            Ok(Some(identity)) => identity.transport.send(request).await,
            _ => Err("the node has no client certificate yet".into()),
        }
    }
}
