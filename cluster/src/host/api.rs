//! Builds the clients and kubeconfigs with which this machine reaches an API server.

use crate::state::State;
use crate::state::layout::Layout;
use crate::state::pki::{Pair, Pki, SUPER_ADMIN};
use base64::prelude::{BASE64_STANDARD, Engine};
use keelson_client::config::{Auth, Source};
use keelson_client::{Client, Config, Connection};
use keelson_stdx::failure::{Context, Failure, Result};
use serde_json::{Value, json};
use std::path::PathBuf;

pub const NODES: &str = "/api/v1/nodes";

/// Runs a command's future to its end.
pub fn block_on<T>(work: impl Future<Output = Result<T>>) -> Result<T> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.context(|| "start the runtime")?.block_on(work)
}

/// Returns a client of the running machine. It acts as the administrator on a control-plane node, and as the node on a
/// worker.
pub fn local_client(layout: &Layout, state: &State) -> Result<Client> {
    if crate::host::lock::holder(layout)?.is_none() {
        return Err(Failure::new(format!(
            "cluster {0:?} is not running: `keelson up --name {0}` starts it",
            layout.name
        )));
    }
    // A control-plane node that still runs an earlier release has only the administrator's kubeconfig.
    let path = Some(layout.super_admin_kubeconfig()).filter(|path| path.exists());
    let path = path.unwrap_or_else(|| state.own_kubeconfig(layout));
    let client = Config::from_kubeconfig_file(&path).and_then(|config| Client::from_config(config, "keelson"));
    client.context(|| format!("use {}", path.display()))
}

/// Returns the `cluster` entry of a kubeconfig. It expects a server name that no node's certificate can have, because
/// the CA also signs the addresses of workers, and a control-plane node may later get one of those.
pub fn cluster_entry(server: &str, ca: &[u8]) -> Value {
    let ca = BASE64_STANDARD.encode(ca);
    let name = SERVER_NAME;
    json!({"server": server, "certificate-authority-data": ca, "tls-server-name": name})
}

/// Returns a kubeconfig with one context.
pub fn kubeconfig(cluster: &Value, user: &Value) -> Value {
    json!({
        "apiVersion": "v1", "kind": "Config", "current-context": "default",
        "clusters": [{"name": "default", "cluster": cluster}],
        "users": [{"name": "default", "user": user}],
        "contexts": [{"name": "default", "context": {"cluster": "default", "user": "default"}}],
    })
}

/// A name that the certificate of every API server has, whatever its address is.
pub const SERVER_NAME: &str = "kubernetes";

/// Returns a client of the API server at `HOST:PORT`.
pub fn client_of(server: &str, credentials: &Config) -> Result<Client> {
    client_named(server, SERVER_NAME, credentials)
}

/// Returns a client for the probes of the server at `HOST:PORT`.
///
/// It uses HTTP/1.1, because a server that is starting leaves the HTTP/2 connections of nodes unread for a while.
pub fn probe_client_of(server: &str, credentials: &Config) -> Result<Client> {
    let mut connection = connection_to(server, SERVER_NAME, credentials);
    connection.is_http1_only = true;
    client_over(connection, server)
}

/// Returns a client of the server at `HOST:PORT`, which must have a certificate for `name`.
pub fn client_named(server: &str, name: &str, credentials: &Config) -> Result<Client> {
    client_over(connection_to(server, name, credentials), server)
}

fn connection_to(server: &str, name: &str, credentials: &Config) -> Connection {
    let mut config = credentials.clone();
    config.server = format!("https://{server}");
    config.tls_server_name = Some(name.into());
    config.into()
}

fn client_over(connection: Connection, server: &str) -> Result<Client> {
    Client::from_connection(connection, "keelson").context(|| format!("set up a client of {server}"))
}

/// Returns the configuration of a client with this certificate, without a server.
pub fn credentials(ca: PathBuf, pair: Pair) -> Config {
    let mut config = Config::new("");
    config.ca = Some(Source::File(ca));
    config.auth = Auth::ClientCertificate {
        certificate: Source::File(pair.cert),
        key: Source::File(pair.key),
    };
    config
}

/// Returns an administrator's client of the API server at `HOST:PORT`.
pub fn admin_at(server: &str, keys: &Pki) -> Result<Client> {
    client_of(server, &credentials(keys.ca(), keys.pair(SUPER_ADMIN)))
}
