//! What the machines of `keelson up` request beside objects: a tunnel to their kubelet, and the master's program.

use super::Streaming;
use futures::TryStreamExt;
use http::{Request, Response, StatusCode, header};
use http_body_util::{BodyExt, StreamBody};
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use keelson_api_common::UserInfo;
use keelson_client::Body;
use keelson_machinery::status::ApiError;
use keelson_net::client::Tunnel;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use tokio_util::io::ReaderStream;
use tokio_util::sync::{CancellationToken, DropGuard};

/// A node upgrades a connection here, through which the server then reaches its kubelet.
pub const TUNNEL_PATH: &str = "/keelson/v1/tunnel";
/// The value of the header `Upgrade`.
pub const TUNNEL_PROTOCOL: &str = "keelson-tunnel";
/// The program that the server runs.
pub const PROGRAM_PATH: &str = "/keelson/v1/program";
const CHUNK_BYTES: usize = 256 << 10;

/// One tunnel for each node. Its next one ends it.
#[derive(Clone)]
pub(super) struct Tunnels {
    by_node: Arc<Mutex<HashMap<String, (Tunnel, DropGuard)>>>,
    stop: CancellationToken,
}

impl Tunnels {
    pub fn new(stop: CancellationToken) -> Self {
        Tunnels {
            by_node: Arc::default(),
            stop,
        }
    }

    pub fn get(&self, node: &str) -> Option<Tunnel> {
        self.by_node.lock().get(node).map(|(tunnel, _)| tunnel.clone())
    }

    async fn hold(self, node: String, upgrade: OnUpgrade) -> Option<()> {
        let (tunnel, ended) = Tunnel::accept(Box::new(TokioIo::new(upgrade.await.ok()?))).await.ok()?;
        let replaced = self.stop.child_token();
        self.by_node
            .lock()
            .insert(node.clone(), (tunnel, replaced.clone().drop_guard()));
        replaced.run_until_cancelled(ended).await;
        let mut by_node = self.by_node.lock();
        by_node.get(&node).filter(|(tunnel, _)| tunnel.is_closed())?;
        by_node.remove(&node).map(drop)
    }
}

impl Streaming {
    /// Serves an authorized request for [`TUNNEL_PATH`].
    pub(crate) fn accept_tunnel(
        &self,
        user: &UserInfo,
        mut request: Request<Body>,
    ) -> Result<Response<Body>, ApiError> {
        let node =
            keelson_auth::node::name_of(user).ok_or_else(|| ApiError::bad_request("only a node has a tunnel"))?;
        let upgrade = request.extensions_mut().remove::<OnUpgrade>();
        let upgrade = upgrade.ok_or_else(|| ApiError::bad_request("Upgrade request required"))?;
        tokio::spawn(self.tunnels.clone().hold(node.to_owned(), upgrade));
        Response::builder()
            .status(StatusCode::SWITCHING_PROTOCOLS)
            .header(header::CONNECTION, "Upgrade")
            .header(header::UPGRADE, TUNNEL_PROTOCOL)
            .body(keelson_client::transport::empty())
            .map_err(ApiError::internal)
    }

    /// Serves an authorized request for [`PROGRAM_PATH`].
    pub(crate) async fn send_program(&self, user: &UserInfo) -> Result<Response<Body>, ApiError> {
        let place = self.place(&user.name)?;
        let file = tokio::fs::File::open("/proc/self/exe")
            .await
            .map_err(ApiError::internal)?;
        let frames = ReaderStream::with_capacity(file, CHUNK_BYTES).map_ok(move |bytes| {
            let _held = &place;
            hyper::body::Frame::data(bytes)
        });
        let body = StreamBody::new(frames.err_into()).boxed();
        Response::builder()
            .header(header::CONTENT_TYPE, "application/octet-stream")
            .body(body)
            .map_err(ApiError::internal)
    }
}
