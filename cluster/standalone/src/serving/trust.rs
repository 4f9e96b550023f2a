//! A component's serving certificate, and the authorities of its callers: from flags, or else as the API server publishes
//! them. Changes apply from the next connection on.

use crate::flags;
use clap::{ArgAction, Args};
use k8s_openapi::api::core::v1::ConfigMap;
use keelson_apiserver::tls::Serving;
use keelson_auth::front_proxy::FrontProxy;
use keelson_client::{Api, Client, Informer, ListParams, Store};
use keelson_net::tls::{IdentitySource, Policy};
use keelson_pki::{KeyPair, Roots};
use keelson_stdx::failure::{Context, Failure, Result};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio_util::sync::CancellationToken;

/// The ConfigMap in `kube-system` whose keys are named like the flags that they replace.
const PUBLISHED: &str = "extension-apiserver-authentication";

#[derive(Args)]
pub struct TrustArgs {
    /// Serving certificate file (default: a self-signed certificate that is kept in memory)
    #[arg(long, value_name = "FILE")]
    tls_cert_file: Option<String>,
    /// Private key file for --tls-cert-file
    #[arg(long, value_name = "FILE")]
    tls_private_key_file: Option<String>,
    #[command(flatten)]
    tls: flags::TlsArgs,
    /// CA file that verifies client certificates (default: the API server's)
    #[arg(long, value_name = "FILE")]
    client_ca_file: Option<String>,
    /// CA file that verifies authenticating proxies, which name the user in request headers (default: the API server's,
    /// with its header names)
    #[arg(long, value_name = "FILE")]
    requestheader_client_ca_file: Option<String>,
    /// Common names that an authenticating proxy's certificate may have (default: any)
    #[arg(long, value_delimiter = ',')]
    requestheader_allowed_names: Vec<String>,
    /// Request headers that hold the user name
    #[arg(long, value_delimiter = ',', default_value = "x-remote-user")]
    requestheader_username_headers: Vec<String>,
    /// Request headers that hold the user's UID
    #[arg(long, value_delimiter = ',')]
    requestheader_uid_headers: Vec<String>,
    /// Request headers that hold the user's groups
    #[arg(long, value_delimiter = ',', default_value = "x-remote-group")]
    requestheader_group_headers: Vec<String>,
    /// Prefixes of the request headers that hold extra information about the user
    #[arg(long, value_delimiter = ',', default_value = "x-remote-extra-")]
    requestheader_extra_headers_prefix: Vec<String>,
    /// Do not read missing CAs from the API server
    #[arg(long, default_value_t = false, default_missing_value = "true", num_args = 0..=1, require_equals = true, action = ArgAction::Set)]
    authentication_skip_lookup: bool,
}

/// What holds for one connection.
type State = (Arc<Serving>, Arc<FrontProxy>);

pub struct Trust {
    sources: Sources,
    last_good: Mutex<State>,
}

struct Sources {
    args: TrustArgs,
    identity: IdentitySource,
    policy: Policy,
    published: Store<ConfigMap>,
}

impl Trust {
    /// Fails if a file cannot be used. It does not wait for the API server.
    pub fn open(args: TrustArgs, lookup: Option<Client>, stop: CancellationToken) -> Result<Self> {
        let identity = match (
            flags::file(&args.tls_cert_file),
            flags::file(&args.tls_private_key_file),
        ) {
            (Some(cert), Some(key)) => IdentitySource::watch(&cert, &key)?,
            (None, None) => KeyPair::self_signed(&["localhost", "127.0.0.1"])?.into(),
            _ => return Err(Failure::new("--tls-cert-file and --tls-private-key-file go together")),
        };
        let complete = flags::file(&args.client_ca_file)
            .and(flags::file(&args.requestheader_client_ca_file))
            .is_some();
        let published = match lookup {
            Some(client) if !complete && !args.authentication_skip_lookup => {
                let params = ListParams::fields(format!("metadata.name={PUBLISHED}"));
                Informer::new(Api::namespaced(client, "kube-system"), params)
                    .run(stop)
                    .store()
            }
            _ => Store::default(),
        };
        let sources = Sources {
            policy: args.tls.policy()?,
            args,
            identity,
            published,
        };
        Ok(Trust {
            last_good: Mutex::new(sources.load()?),
            sources,
        })
    }

    /// The newest state that could be used: a half-written file leaves the last one in force.
    pub fn current(&self) -> State {
        match self.sources.load() {
            Ok(state) => *self.last_good.lock() = state,
            Err(error) => tracing::warn!(%error, "read the certificates again"),
        }
        self.last_good.lock().clone()
    }
}

impl Sources {
    fn load(&self) -> Result<State> {
        let published = self
            .published
            .list()
            .pop()
            .and_then(|map| map.data.clone())
            .unwrap_or_default();
        let authority = |flag: &Option<String>, name: &str| {
            let roots = flags::file(flag)
                .map(|path| Roots::read(&path))
                .or_else(|| Some(Roots::from_pem(published.get(name)?.as_bytes())));
            roots.transpose().context(|| format!("use --{name}"))
        };
        let users = authority(&self.args.client_ca_file, "client-ca-file")?;
        let proxies = authority(&self.args.requestheader_client_ca_file, "requestheader-client-ca-file")?;
        let serving = Serving::new(&self.policy, self.identity.clone(), users, proxies);
        Ok((Arc::new(serving), Arc::new(self.front_proxy(&published)?)))
    }

    fn front_proxy(&self, published: &BTreeMap<String, String>) -> Result<FrontProxy> {
        let args = &self.args;
        let by_flags = flags::file(&args.requestheader_client_ca_file).is_some();
        let list = |flag: &[String], name: &str| -> Result<Vec<String>> {
            if by_flags {
                return Ok(flag.iter().filter(|value| !value.is_empty()).cloned().collect());
            }
            let text = published
                .get(&format!("requestheader-{name}"))
                .map_or("null", String::as_str);
            let parsed = serde_json::from_str(text).map(Option::unwrap_or_default);
            parsed.context(|| format!("read requestheader-{name} of ConfigMap {PUBLISHED}"))
        };
        Ok(FrontProxy {
            allowed_names: list(&args.requestheader_allowed_names, "allowed-names")?,
            username_headers: list(&args.requestheader_username_headers, "username-headers")?,
            uid_headers: list(&args.requestheader_uid_headers, "uid-headers")?,
            group_headers: list(&args.requestheader_group_headers, "group-headers")?,
            extra_prefixes: list(&args.requestheader_extra_headers_prefix, "extra-headers-prefix")?,
            ..FrontProxy::default()
        })
    }
}
