//! Long-lived requests that end at a kubelet or a pod: logs, exec, attach, port-forward, proxy.
//!
//! What it is: a way from an authorized request to one connection of its own (to a kubelet over mutual TLS, or to
//! a pod), over which the request goes on and bytes are copied until either side ends. What it is not: it speaks
//! neither WebSocket nor SPDY, runs no admission, and decides nothing about who may.
//!
//! Invariants: a body is never held whole, in either direction; the caller's credentials never leave the server;
//! the server's own certificate is shown to kubelets and to nothing else; an address that leads back into the
//! server's own machine (loopback, link-local) is never proxied to; a connection ends when its client ends.
//!
//! `aggregation` uses the same connections toward the servers of APIServices, with addresses and certificates of its own.
//!
//! Files: `logs`, `remote` (exec, attach, port-forward), `proxy` with `target` (what a proxied name means), `node`
//! (where a kubelet listens), `container` (which container is meant), `upgrade` with `frames`, `dial`, `tls`, `headers`.
//! A crash leaves nothing: clients see their connections cut.

pub(crate) mod body;
mod container;
pub(crate) mod dial;
pub(crate) mod headers;
mod links;
mod logs;
pub mod machines;
mod node;
mod places;
pub(crate) mod proxy;
mod remote;
pub(crate) mod target;
pub(crate) mod tls;
pub(crate) mod upgrade;

#[cfg(test)]
mod tests;

pub(crate) use places::{Lease, Places};
pub use tls::Error;

use http::{Request, Response};
use keelson_api_common::RequestInfo;
use keelson_client::Body;
use keelson_kinds::Kind;
use keelson_kinds::objects::Objects;
use keelson_machinery::status::ApiError;
use keelson_net::client::Egress;
use serde_json::Value;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use tokio_util::sync::CancellationToken;

/// How kubelets are called. The PEM files are read again when they change, so that rotated certificates need no restart.
#[derive(Clone, Debug)]
pub struct Options {
    /// Certificate and key that are shown to kubelets, and to nothing else.
    pub identity: Option<(PathBuf, PathBuf)>,
    /// Signs what kubelets show. Without it, any certificate of theirs will do, as upstream.
    pub ca: Option<PathBuf>,
    /// Which of a node's addresses is taken, the best first. Without an authority any address is as good; with one, the
    /// kubelet's certificate must be for it.
    pub address_types: Vec<String>,
    /// Whether the server offers the kubelets' figures as `metrics.k8s.io` while no APIService claims that API.
    pub serves_resource_metrics: bool,
    /// Whether the nodes are simulated, so that there is no kubelet to call.
    pub are_nodes_simulated: bool,
}

impl Default for Options {
    fn default() -> Self {
        Options {
            identity: None,
            ca: None,
            address_types: node::ADDRESS_TYPES.map(str::to_owned).to_vec(),
            serves_resource_metrics: false,
            are_nodes_simulated: false,
        }
    }
}

/// Serves the requests that it [`handles`](Streaming::handles).
pub struct Streaming {
    objects: Arc<dyn Objects>,
    address_types: Vec<String>,
    are_nodes_simulated: bool,
    tls: tls::Tls,
    egress: Egress,
    places: Places,
    tunnels: machines::Tunnels,
    may_dial: fn(IpAddr) -> bool,
}

impl Streaming {
    /// `stop` cuts what is under way.
    pub fn new(
        options: &Options,
        egress: Egress,
        objects: Arc<dyn Objects>,
        stop: CancellationToken,
    ) -> Result<Self, Error> {
        Ok(Streaming {
            objects,
            egress,
            address_types: options.address_types.clone(),
            are_nodes_simulated: options.are_nodes_simulated,
            tls: tls::Tls::new(options)?,
            tunnels: machines::Tunnels::new(stop.clone()),
            places: Places::new(stop),
            may_dial: target::is_global_unicast,
        })
    }

    /// A place for a stream that is served elsewhere.
    pub(crate) fn place(&self, holder: &str) -> Result<Lease, ApiError> {
        self.places.take(holder)
    }

    /// Whether the request is of the kinds that end at a kubelet or a pod.
    pub fn handles(&self, info: &RequestInfo) -> bool {
        info.is_resource
            && !info.is_deeper
            && info.group.is_empty()
            && matches!(
                (info.resource.as_str(), info.subresource.as_str()),
                ("pods", "log" | "exec" | "attach" | "portforward") | ("pods" | "nodes" | "services", "proxy")
            )
    }

    /// Answers one authorized request. An upgrade is answered 101 and goes on in the background.
    pub async fn serve(&self, info: &RequestInfo, request: Request<Body>) -> Result<Response<Body>, ApiError> {
        let lease = self.places.take(&info.namespace)?;
        let call = Call { streaming: self, info };
        match (info.resource.as_str(), info.subresource.as_str()) {
            (_, "proxy") => proxy::serve(&call, request, lease).await,
            ("pods", "log") => logs::serve(&call, request, lease).await,
            ("pods", "exec" | "attach" | "portforward") => remote::serve(&call, request, lease).await,
            _ => Err(ApiError::new(
                404,
                "NotFound",
                "the server could not find the requested resource",
            )),
        }
    }
}

/// One request, and what it may look at.
struct Call<'a> {
    streaming: &'a Streaming,
    info: &'a RequestInfo,
}

impl Call<'_> {
    /// An object of the core group; 404 when there is none.
    async fn core(&self, plural: &'static str, namespace: &str, name: &str) -> Result<Value, ApiError> {
        let row = row("", "v1", plural)?;
        let found = self.streaming.objects.get(row, namespace, name).await?;
        found.ok_or_else(|| ApiError::not_found("", plural, name))
    }

    async fn pod(&self, name: &str) -> Result<Value, ApiError> {
        self.core("pods", &self.info.namespace, name).await
    }
}

fn row(group: &str, version: &str, plural: &str) -> Result<&'static Arc<Kind>, ApiError> {
    keelson_kinds::find(group, version, plural)
        .ok_or_else(|| ApiError::internal(format!("no resource {group}/{version} {plural}")))
}

/// An error that upstream gives no reason to (metav1.StatusReasonUnknown).
fn unknown(code: u16, message: impl Into<String>) -> ApiError {
    ApiError::new(code, "", message)
}

fn unavailable(message: impl Into<String>) -> ApiError {
    ApiError::new(503, "ServiceUnavailable", message)
}
