//! Reads the response of a kubelet. This is the only way to a node, so its connection and its buffer are always charged.

use crate::account::Charge;
use crate::view::{View, built_in, condition};
use bytes::Bytes;
use futures::StreamExt;
use http_body_util::{BodyExt, StreamBody};
use keelson_client::{Body, Lines};
use keelson_machinery::status::ApiError;
use keelson_machinery::work;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;

/// How long a node may take to respond.
pub const NODE_TIMEOUT: Duration = Duration::from_secs(3);
/// The memory of an idle connection, with its TLS session.
const CONNECTION_BYTES: usize = 24 << 10;
/// A line is held as it has arrived, in a buffer that grows by doubling, and once more when it is decoded.
const COPIES_OF_A_LINE: usize = 3;

/// Why a node's response is missing.
pub enum NodeError {
    /// The tenant holds too much. Other nodes would fail in the same way.
    Refused(ApiError),
    Failed(String),
}

impl NodeError {
    /// Returns a failure of the node, or of the way to it.
    pub fn failed(error: impl std::fmt::Display) -> NodeError {
        NodeError::Failed(crate::excerpt(&error.to_string(), 300))
    }
}

/// A response that consists of lines.
pub struct NodeResponse {
    lines: Lines,
    /// The refusal that has ended the body, if one has.
    refusal: Arc<Mutex<Option<ApiError>>>,
    /// It outlives the body, because the last line is still held then.
    _charge: Arc<Mutex<Charge>>,
}

impl NodeResponse {
    /// Sends a GET to a node. A node that has stopped reporting is not waited for.
    pub async fn open(view: &View, node: &str, path: &str, line_bytes_max: usize) -> Result<NodeResponse, NodeError> {
        if !is_reporting(view, node).await.map_err(NodeError::failed)? {
            return Err(NodeError::failed("it has stopped reporting"));
        }
        let mut charge = view.charge();
        charge.set(CONNECTION_BYTES).map_err(NodeError::Refused)?;
        let opening = view.unchecked().kubelet(view.account.tenant(), node, path);
        let opened = tokio::time::timeout(NODE_TIMEOUT, opening).await;
        let body = opened.map_err(NodeError::failed)?.map_err(NodeError::failed)?;
        let charge = Arc::new(Mutex::new(charge));
        let refusal = Arc::default();
        Ok(NodeResponse {
            lines: Lines::bounded(charged(body, charge.clone(), Arc::clone(&refusal)), line_bytes_max),
            refusal,
            _charge: charge,
        })
    }

    /// Returns the next line, or `None` at the end.
    pub async fn next_line(&mut self) -> Result<Option<Bytes>, NodeError> {
        match self.lines.next().await {
            Ok(line) => {
                work::step(line.as_ref().map_or(0, Bytes::len) / 16);
                Ok(line)
            }
            Err(error) => Err(self
                .refusal
                .lock()
                .take()
                .map_or(NodeError::failed(error), NodeError::Refused)),
        }
    }
}

async fn is_reporting(view: &View, node: &str) -> Result<bool, ApiError> {
    let kind = built_in("nodes")?;
    let Some(node) = view.unchecked().objects(kind, "", node).await?.pop() else {
        return Ok(false);
    };
    let is_unknown = |node| condition(&node, "Ready")["status"] == "Unknown";
    Ok(node.digest.is_well || !node.tree(kind).is_ok_and(is_unknown))
}

/// Returns a body that raises `charge` as its lines grow, and ends if that is refused.
fn charged(body: Body, charge: Arc<Mutex<Charge>>, refusal: Arc<Mutex<Option<ApiError>>>) -> Body {
    let mut unfinished_bytes = 0;
    let frames = http_body_util::BodyStream::new(body).map(move |frame| {
        let frame = frame?;
        let data = frame.data_ref().map_or(&[][..], |data| data);
        let buffered = unfinished_bytes + data.len();
        unfinished_bytes = data.iter().rev().position(|byte| *byte == b'\n').unwrap_or(buffered);
        if let Err(error) = charge.lock().raise_to(CONNECTION_BYTES + COPIES_OF_A_LINE * buffered) {
            *refusal.lock() = Some(error);
            return Err("the tenant holds too much".into());
        }
        Ok(frame)
    });
    BodyExt::boxed(StreamBody::new(frames))
}
