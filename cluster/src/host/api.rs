//! Requests of short-lived commands: plain JSON, each with a timeout.

use crate::state::State;
use crate::state::layout::Layout;
use base64::prelude::{BASE64_STANDARD, Engine};
use http::Method;
use keelson_client::{Client, Config, Error};
use keelson_stdx::failure::{Context, Failure, Result};
use serde_json::{Value, json};
use std::time::Duration;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
const WAIT_MAX: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(50);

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

/// One request. A PATCH is a JSON merge patch.
pub async fn send(client: &Client, method: Method, path: &str, body: Option<&Value>) -> Result<Value, Error> {
    let json = "application/json";
    let content_type = if method == Method::PATCH {
        "application/merge-patch+json"
    } else {
        json
    };
    let answer = client.exchange(
        method,
        path,
        content_type,
        json,
        body.map(|body| body.to_string().into()),
    );
    let answer = tokio::time::timeout(REQUEST_TIMEOUT, answer).await;
    let bytes = answer.map_err(|_| Error::Config("the API server does not answer".into()))??;
    serde_json::from_slice(&bytes).map_err(|e| Error::Config(e.to_string()))
}

/// Like [`send`], with `null` for an object that does not exist.
async fn send_opt(client: &Client, method: Method, path: &str, body: Option<&Value>) -> Result<Value> {
    match send(client, method.clone(), path, body).await {
        Err(error) if error.is_not_found() => Ok(Value::Null),
        answer => answer.context(|| format!("{method} {path}")),
    }
}

/// The object, or `null`.
pub async fn get(client: &Client, path: &str) -> Result<Value> {
    send_opt(client, Method::GET, path, None).await
}

/// A text as one segment of a path.
pub fn escape(text: &str) -> impl std::fmt::Display {
    percent_encoding::utf8_percent_encode(text, percent_encoding::NON_ALPHANUMERIC)
}

/// Reads a collection, a page at a time.
pub struct Pages<'a> {
    client: &'a Client,
    path: &'a str,
    next: Option<String>,
}

impl<'a> Pages<'a> {
    /// `path` has no query.
    pub fn new(client: &'a Client, path: &'a str) -> Self {
        Pages {
            client,
            path,
            next: Some(String::new()),
        }
    }

    /// The objects of the next page, unless all are read.
    pub async fn next(&mut self) -> Result<Option<Vec<Value>>> {
        let Some(token) = self.next.take() else { return Ok(None) };
        let mut page = get(self.client, &format!("{}?limit=100&continue={token}", self.path)).await?;
        self.next = page["metadata"]["continue"]
            .as_str()
            .filter(|token| !token.is_empty())
            .map(str::to_owned);
        Ok(page["items"].as_array_mut().map(std::mem::take))
    }
}

/// Patches the object, if it exists.
pub async fn patch(client: &Client, path: &str, patch: &Value) -> Result<()> {
    send_opt(client, Method::PATCH, path, Some(patch)).await.map(drop)
}

/// Returns whether the object existed.
pub async fn delete(client: &Client, path: &str) -> Result<bool> {
    Ok(!send_opt(client, Method::DELETE, path, None).await?.is_null())
}

/// Waits until the object has a value at `pointer`. `None` if it takes too long.
pub async fn wait_for(client: &Client, path: &str, pointer: &str) -> Result<Option<Value>> {
    let began = std::time::Instant::now();
    loop {
        let found = get(client, path).await?.pointer(pointer).cloned();
        if found.is_some() || began.elapsed() > WAIT_MAX {
            return Ok(found);
        }
        tokio::time::sleep(POLL).await;
    }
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
