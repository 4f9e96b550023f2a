//! Registers the plugins whose sockets appear below `<root>/plugins_registry` (upstream: pkg/kubelet/pluginmanager).
//!
//! One task follows each socket: it asks the plugin what it is, passes it to the [`Handler`] of its type, reports the
//! outcome to the plugin, and deregisters it when the socket goes. Nothing is stored: a new agent registers all again.
mod sockets;

use futures::future::BoxFuture;
use keelson_proto_node::registration::{self as pb, registration_client::RegistrationClient};
use keelson_stdx::Backoff;
use sockets::{Identity, Sockets};
use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

const CALL_TIMEOUT: Duration = Duration::from_secs(10);
/// A failed registration is repeated after this, doubled up to the maximum. A socket exists before it accepts calls.
const RETRY_FIRST: Duration = Duration::from_millis(50);
const RETRY_MAX: Duration = Duration::from_secs(120);

/// A plugin as it describes itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plugin {
    pub name: String,
    /// The socket of the plugin's own service.
    pub endpoint: PathBuf,
    pub versions: Vec<String>,
}

/// Takes the plugins of one type. Calls for one socket never overlap, but two sockets may announce the same name.
pub trait Handler: Send + Sync {
    /// The type that the plugins announce, such as `CSIPlugin`.
    fn plugin_type(&self) -> &'static str;
    /// Validates the plugin and starts to use it. An error is sent to the plugin, and the call is repeated later.
    fn register<'a>(&'a self, plugin: &'a Plugin) -> BoxFuture<'a, Result<(), String>>;
    /// Follows each successful `register` when the socket is removed or replaced, but not when the agent stops.
    fn deregister<'a>(&'a self, plugin: &'a Plugin) -> BoxFuture<'a, ()>;
}

type Handlers = Arc<[Arc<dyn Handler>]>;

/// Waits at most `timeout` for a plugin's answer.
pub async fn within<T>(
    timeout: Duration,
    call: impl Future<Output = Result<tonic::Response<T>, tonic::Status>>,
) -> crate::Result<T> {
    let answer = tokio::time::timeout(timeout, call).await;
    let answer = answer.map_err(|_| tonic::Status::deadline_exceeded("context deadline exceeded"))?;
    Ok(answer?.into_inner())
}

/// The task that follows one socket.
struct Follower {
    identity: Identity,
    gone: CancellationToken,
    task: JoinHandle<()>,
}

/// Watches `<root>/plugins_registry` until `stop`.
pub async fn run(root: PathBuf, handlers: Vec<Arc<dyn Handler>>, stop: CancellationToken) {
    let handlers = Handlers::from(handlers);
    let mut sockets = Sockets::new(root.join("plugins_registry"));
    let mut followers: HashMap<PathBuf, Follower> = HashMap::new();
    loop {
        let found = sockets.scan();
        followers.retain(|path, follower| {
            if found.get(path) != Some(&follower.identity) {
                follower.gone.cancel();
            }
            !follower.task.is_finished()
        });
        for (path, identity) in found {
            if followers.get(&path).is_some_and(|f| !f.gone.is_cancelled()) {
                continue;
            }
            let previous = followers.remove(&path).map(|f| f.task);
            let (gone, stop) = (CancellationToken::new(), stop.clone());
            let work = follow(path.clone(), previous, handlers.clone(), gone.clone());
            let task = tokio::spawn(async move { stop.run_until_cancelled(work).await.unwrap_or_default() });
            followers.insert(path, Follower { identity, gone, task });
        }
        if stop.run_until_cancelled(sockets.changed()).await.is_none() {
            return;
        }
    }
}

async fn follow(socket: PathBuf, previous: Option<JoinHandle<()>>, handlers: Handlers, gone: CancellationToken) {
    // A late deregistration of the previous plugin at this path would remove the new one.
    if let Some(previous) = previous
        && let Err(error) = previous.await
    {
        tracing::error!(socket = %socket.display(), %error, "deregister a plugin");
    }
    let mut backoff = Backoff::new(RETRY_FIRST, RETRY_MAX);
    while !gone.is_cancelled() {
        match register(&socket, &handlers).await {
            Ok((handler, plugin)) => {
                tracing::info!(kind = handler.plugin_type(), name = plugin.name, "registered a plugin");
                gone.cancelled().await;
                return handler.deregister(&plugin).await;
            }
            Err(error) => tracing::warn!(socket = %socket.display(), error, "register a plugin"),
        }
        gone.run_until_cancelled(tokio::time::sleep(backoff.next_pause())).await;
    }
}

async fn register(socket: &Path, handlers: &Handlers) -> Result<(Arc<dyn Handler>, Plugin), String> {
    let mut client = RegistrationClient::new(keelson_grpc::unix_channel(socket));
    let info = within(CALL_TIMEOUT, client.get_info(pb::InfoRequest {})).await;
    let info = info.map_err(|e| format!("failed to get plugin info: {e}"))?;
    let plugin = Plugin {
        name: info.name,
        endpoint: match info.endpoint.trim_start_matches("unix://") {
            "" => socket.to_owned(),
            path => path.into(),
        },
        versions: info.supported_versions,
    };
    let outcome = match handlers.iter().find(|h| h.plugin_type() == info.r#type) {
        Some(handler) => match handler.register(&plugin).await {
            Ok(()) => Ok(handler.clone()),
            Err(e) => Err(format!("plugin registration failed with err: {e}")),
        },
        None => Err(format!(
            "no handler registered for plugin type: {} at socket {}",
            info.r#type,
            socket.display()
        )),
    };
    let error = outcome.as_ref().err().map(|e| format!("RegisterPlugin error -- {e}"));
    let status = pb::RegistrationStatus {
        plugin_registered: error.is_none(),
        error: error.unwrap_or_default(),
    };
    let notified = within(CALL_TIMEOUT, client.notify_registration_status(status)).await;
    let handler = outcome?;
    if let Err(e) = notified {
        handler.deregister(&plugin).await;
        return Err(format!("failed to send registration status: {e}"));
    }
    Ok((handler, plugin))
}
