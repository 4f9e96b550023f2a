//! Requests of short-lived commands: plain JSON, each with a timeout.

use crate::state::State;
use crate::state::layout::Layout;
use base64::prelude::{BASE64_STANDARD, Engine};
use keelson_client::{Client, Config};
use keelson_stdx::failure::{Context, Failure, Result};
use serde_json::{Value, json};

pub const NODES: &str = "/api/v1/nodes";

/// Runs a command's future to its end.
pub fn block_on<T>(work: impl Future<Output = Result<T>>) -> Result<T> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.context(|| "start the runtime")?.block_on(work)
}

/// A client of the running machine: the administrator on a master, the node on a worker.
pub fn local_client(layout: &Layout, state: &State) -> Result<Client> {
    if crate::host::lock::holder(layout)?.is_none() {
        return Err(Failure::new(format!(
            "cluster {0:?} is not running: `keelson up --name {0}` starts it",
            layout.name
        )));
    }
    // A master that still runs an earlier release has only the administrator's.
    let path = Some(layout.super_admin_kubeconfig()).filter(|path| path.exists());
    let path = path.unwrap_or_else(|| state.own_kubeconfig(layout));
    let client = Config::from_kubeconfig_file(&path).and_then(|config| Client::from_config(config, "keelson"));
    client.context(|| format!("use {}", path.display()))
}

/// The `cluster` of a kubeconfig. It asks for a name that no node's certificate can have: the CA also signs the
/// addresses of workers, and one of those may later be a master's.
pub fn cluster_entry(server: &str, ca: &[u8]) -> Value {
    let (ca, name) = (BASE64_STANDARD.encode(ca), crate::components::api_balancer::SERVER_NAME);
    json!({"server": server, "certificate-authority-data": ca, "tls-server-name": name})
}

/// A kubeconfig with one context.
pub fn kubeconfig(cluster: &Value, user: &Value) -> Value {
    json!({
        "apiVersion": "v1", "kind": "Config", "current-context": "default",
        "clusters": [{"name": "default", "cluster": cluster}],
        "users": [{"name": "default", "user": user}],
        "contexts": [{"name": "default", "context": {"cluster": "default", "user": "default"}}],
    })
}
