//! How an API server is started.

use crate::{aggregation, streaming};
use keelson_auth::front_proxy::FrontProxy;
use keelson_auth::modes::Mode;
use keelson_upstream::Features;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

/// Certificates are PEM files made by whoever composes the cluster. Those of TLS are read again when they change.
#[derive(Clone, Debug)]
pub struct Options {
    /// The Kubernetes version that the server speaks, and its feature gates.
    pub features: Features,
    pub listen: SocketAddr,
    /// Address and port that clients are told (Service `default/kubernetes` endpoints).
    pub advertise: SocketAddr,
    pub tls_cert: PathBuf,
    pub tls_key: PathBuf,
    /// The versions and cipher suites of the port.
    pub tls: keelson_net::tls::Policy,
    /// The CA of client certificates. Without one, no certificate identifies a user.
    pub client_ca: Option<PathBuf>,
    /// Files of PEM keys: the first private key signs ServiceAccount tokens, all verify.
    pub service_account_keys: Vec<PathBuf>,
    /// `https://kubernetes.default.svc.cluster.local`
    pub service_account_issuer: String,
    /// The default ranges of Services: one, or one of each IP family with the primary family first.
    pub service_cidrs: Vec<ipnet::IpNet>,
    /// How long a lost server stays an endpoint of Service `kubernetes`. `None` leaves these endpoints to others.
    pub master_lease_ttl: Option<Duration>,
    /// inclusive
    pub node_port_range: (u16, u16),
    /// The proxies through which other servers are reached.
    pub egress: keelson_webhooks::EgressSelector,
    /// How kubelets' ports are called.
    pub kubelet: streaming::Options,
    /// How the servers of APIServices are called.
    pub aggregation: aggregation::Options,
    /// Tokens of users, each with a name and groups, in upstream's form of `--token-auth-file`.
    pub token_file: Option<PathBuf>,
    pub encryption: keelson_storage::encryption::Options,
    pub access: Access,
    pub limits: Limits,
    pub audit: crate::audit::Options,
    pub insight: keelson_insight::Options,
    pub tracing: Option<keelson_otlp::Config>,
    pub console: Option<Console>,
}

/// The console under the server's own address.
#[derive(Clone, Debug)]
pub struct Console {
    /// Which of several providers its users sign in at.
    pub oidc_issuer: Option<String>,
    pub oidc_client_secret_file: Option<PathBuf>,
    /// The scopes to request beside `openid`. Without them, the console requests the usual ones that the provider lists.
    pub oidc_scopes: Option<Vec<String>>,
}

impl Console {
    /// Reads the file anew, so that the secret can be replaced.
    pub fn client_secret(&self) -> Result<Option<String>, String> {
        let bytes = self
            .oidc_client_secret_file
            .as_deref()
            .map(keelson_api_common::config_file::contents)
            .transpose()?;
        Ok(bytes.map(|bytes| {
            String::from_utf8_lossy(&bytes)
                .trim_start_matches('\u{feff}')
                .trim()
                .into()
        }))
    }
}

/// Who is let in, and what is looked at before a write.
#[derive(Clone, Debug)]
pub struct Access {
    /// Asked in this order; the first that allows or denies decides.
    pub authorization: Vec<Mode>,
    pub identity: keelson_auth::Options,
    /// Whether requests without credentials are those of `system:anonymous`; else they get 401.
    pub anonymous: bool,
    /// Whether Secrets of the type `bootstrap.kubernetes.io/token` are credentials.
    pub bootstrap_tokens: bool,
    /// Who may say for whom it asks.
    pub front_proxy: Option<FrontProxy>,
    /// Issuers whose ServiceAccount tokens are good beside the one that signs: those of before a change.
    pub former_issuers: Vec<String>,
    /// What tokens are for when they do not say; empty: the issuers.
    pub audiences: Vec<String>,
    /// Whether the token that pods have by default lives for a year, with a warning after the hour.
    pub extends_tokens: bool,
    /// The longest lifetime that a TokenRequest gets.
    pub token_lifetime_max: Option<Duration>,
    /// The socket of a program that signs tokens, in place of the key files.
    pub token_signer_socket: Option<String>,
    /// Names of admission plugins that do not run, of [`PLUGINS`](keelson_admission::PLUGINS).
    pub disabled_plugins: Vec<String>,
    /// Optional admission plugins, and the configuration of plugins.
    pub admission: keelson_admission::Settings,
    /// How long pods stay on a node that is not ready, and on one that is not reachable, unless they say otherwise.
    pub toleration_seconds: [i64; 2],
    /// A group that gets the rights of `system:masters` by objects, which can be deleted.
    pub administrators: Option<String>,
    /// Restricts nodes further than upstream does.
    pub workers: Option<keelson_admission::workers::Workers>,
    /// A further admission plugin, which runs after the webhooks and policies.
    pub final_plugin: Option<std::sync::Arc<dyn keelson_admission::PluginFactory>>,
}

impl Default for Access {
    /// Node and RBAC, anonymous requests, all plugins: upstream's defaults as installers set them.
    fn default() -> Self {
        Access {
            authorization: vec![Mode::Node, Mode::Rbac],
            identity: Default::default(),
            anonymous: true,
            bootstrap_tokens: false,
            front_proxy: None,
            former_issuers: Vec::new(),
            audiences: Vec::new(),
            extends_tokens: true,
            token_lifetime_max: None,
            token_signer_socket: None,
            disabled_plugins: Vec::new(),
            admission: Default::default(),
            toleration_seconds: [300, 300],
            administrators: None,
            workers: None,
            final_plugin: None,
        }
    }
}

/// How much, and for how long. The defaults are upstream's.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Requests that read, and that write, under way at once; 0: no limit.
    pub reads_in_flight: usize,
    pub writes_in_flight: usize,
    /// Whether requests queue fairly for the sum of both limits. If the sum is 0, nothing is limited.
    pub priority_and_fairness: bool,
    /// Deadline of a request that does not stream.
    pub request_timeout: Duration,
    /// How long Events are kept.
    pub event_ttl: Duration,
    /// Time between two compactions of the store; zero: none.
    pub compaction_interval: Duration,
    /// Time between two checks of the allocated cluster IPs and node ports. It must exceed `request_timeout`.
    pub repair_interval: Duration,
}

impl Default for Limits {
    fn default() -> Self {
        Limits {
            reads_in_flight: 400,
            writes_in_flight: 200,
            priority_and_fairness: true,
            request_timeout: Duration::from_secs(60),
            event_ttl: Duration::from_secs(3600),
            compaction_interval: keelson_storage::compactor::INTERVAL,
            repair_interval: Duration::from_secs(180),
        }
    }
}
