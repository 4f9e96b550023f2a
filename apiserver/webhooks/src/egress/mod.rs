//! The EgressSelectorConfiguration, which says through which proxy the API server reaches each network.
mod konnectivity;

use futures::TryFutureExt;
use keelson_api_common::config_file::{self, ensure};
use keelson_net::client::{Alpn, BoxError, Egress, Route, Stream, authority, http_connect};
use keelson_net::tls::{self, IdentitySource};
use serde::Deserialize;
use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use tokio::net::UnixStream;

const API_VERSIONS: [&str; 2] = ["apiserver.k8s.io/v1beta1", "apiserver.k8s.io/v1alpha1"];

/// A group of servers that the API server calls.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum EgressNetwork {
    /// Nodes, pods and Services.
    Cluster,
    /// Webhooks that have a URL, and the collector of traces.
    ControlPlane,
    Etcd,
}

/// The egress of each network. By default all are reached directly.
#[derive(Clone, Debug, Default)]
pub struct EgressSelector(BTreeMap<EgressNetwork, Egress>);

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct File {
    #[serde(default)]
    egress_selections: Vec<Selection>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Selection {
    name: String,
    connection: Connection,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct Connection {
    proxy_protocol: String,
    #[serde(default)]
    transport: Transport,
}

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct Transport {
    tcp: Option<TcpTransport>,
    uds: Option<UnixTransport>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct UnixTransport {
    uds_name: PathBuf,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct TcpTransport {
    url: String,
    tls_config: Option<TlsFiles>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct TlsFiles {
    ca_bundle: Option<PathBuf>,
    client_cert: PathBuf,
    client_key: PathBuf,
    tls_server_name: Option<String>,
}

impl EgressSelector {
    /// Sets the egress of a network, unless it has one.
    pub fn set_default(&mut self, network: EgressNetwork, egress: Egress) {
        self.0.entry(network).or_insert(egress);
    }

    /// Reads and checks the file. It connects to no proxy yet.
    pub fn read(path: &Path) -> Result<EgressSelector, String> {
        let file: File = config_file::read(path, "EgressSelectorConfiguration", &API_VERSIONS)?;
        let mut selector = EgressSelector::default();
        for (index, selection) in file.egress_selections.into_iter().enumerate() {
            selector
                .add(selection)
                .map_err(|error| format!("{}: egressSelections[{index}].{error}", path.display()))?;
        }
        Ok(selector)
    }

    fn add(&mut self, selection: Selection) -> Result<(), String> {
        let network = match selection.name.to_lowercase().as_str() {
            "cluster" => EgressNetwork::Cluster,
            "controlplane" | "master" => EgressNetwork::ControlPlane,
            "etcd" => EgressNetwork::Etcd,
            _ => return Err("name: must be cluster, controlplane or etcd".into()),
        };
        let egress = selection
            .connection
            .into_egress()
            .map_err(|error| format!("connection.{error}"))?;
        ensure(self.0.insert(network, egress).is_none(), "name", "Duplicate value")
    }

    /// Returns the egress of a network, if the file names that network.
    pub fn configured(&self, network: EgressNetwork) -> Option<Egress> {
        self.0.get(&network).cloned()
    }

    /// Returns the egress of a network.
    pub fn select(&self, network: EgressNetwork) -> Egress {
        self.configured(network).unwrap_or_default()
    }
}

/// Returns an egress whose errors name the proxy, which tells them from those of the server behind it.
fn through<F>(proxy: String, open: impl Fn(String) -> F + Send + Sync + 'static) -> Egress
where
    F: Future<Output = Result<Stream, BoxError>> + Send + 'static,
{
    Egress::through(move |address| {
        let proxy = proxy.clone();
        open(address).map_err(move |error| io::Error::other(format!("{proxy}: {error}")))
    })
}

impl Connection {
    fn into_egress(self) -> Result<Egress, String> {
        let socket = self
            .transport
            .uds
            .map(|transport| transport.uds_name)
            .filter(|path| !path.as_os_str().is_empty());
        match (self.proxy_protocol.as_str(), self.transport.tcp, socket) {
            ("Direct", None, None) => Ok(Egress::default()),
            ("Direct", ..) => Err("transport: config must be absent for direct connect".into()),
            ("GRPC", None, Some(socket)) => {
                let proxy = format!("GRPC at {}", socket.display());
                Ok(through(proxy, move |address| {
                    konnectivity::open(socket.clone(), address)
                }))
            }
            ("GRPC", ..) => Err("transport: GRPC needs uds.udsName, and no tcp".into()),
            ("HTTPConnect", None, Some(socket)) => {
                let proxy = format!("HTTPConnect at {}", socket.display());
                Ok(through(proxy, move |address| {
                    let connecting = UnixStream::connect(socket.clone());
                    async move { http_connect(Box::new(connecting.await?), &address, None).await }
                }))
            }
            ("HTTPConnect", Some(transport), None) => {
                let route = transport
                    .into_route()
                    .map_err(|error| format!("transport.tcp: {error}"))?;
                let proxy = format!("HTTPConnect at {}", authority(&route.host, route.port));
                Ok(through(proxy, move |address| {
                    let route = route.clone();
                    async move { http_connect(route.connect(Alpn::Http1).await?.0, &address, None).await }
                }))
            }
            ("HTTPConnect", ..) => Err("transport: HTTPConnect needs either tcp or uds.udsName".into()),
            _ => Err("proxyProtocol: must be Direct, GRPC or HTTPConnect".into()),
        }
    }
}

impl TcpTransport {
    fn into_route(self) -> Result<Route, String> {
        ensure(
            self.url.starts_with("https://") == self.tls_config.is_some(),
            "tlsConfig",
            "must be present with https, and only then",
        )?;
        let Some(files) = self.tls_config else {
            return Route::for_url(&self.url, None).map_err(|error| error.to_string());
        };
        let identity = IdentitySource::watch(&files.client_cert, &files.client_key)?;
        let trust = files
            .ca_bundle
            .as_deref()
            .map_or_else(|| Ok(tls::trust_system()), tls::trust_file)?;
        let config = tls::client_config(&Default::default(), Some(identity), trust);
        let mut route = Route::for_url(&self.url, Some(config.clone())).map_err(|error| error.to_string())?;
        if let Some(name) = files.tls_server_name {
            route.tls = Some((name, config));
        }
        Ok(route)
    }
}
