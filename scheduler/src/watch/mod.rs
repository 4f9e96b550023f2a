//! Follows pods, nodes and the plugins' kinds, and hands their changes to the scheduling loop in batches.
//!
//! The client's informers are not used, because they keep every object whole, and two copies during a relist.
mod reflector;
#[cfg(test)]
mod tests;

use crate::decode::{DecodedPod, Header, NodeDecoder, PodDecoder};
use crate::framework::{ClusterEvent, Feed, Node, PodId};
use ahash::AHashSet;
pub use reflector::{Pages, Reflector};
use std::sync::Arc;

pub const NODES: &str = "/api/v1/nodes";
/// Pods that have ended hold no resources, so the server leaves them out.
pub const PODS: &str = "/api/v1/pods?fieldSelector=status.phase%21%3DSucceeded%2Cstatus.phase%21%3DFailed";

pub enum Update {
    Pod(DecodedPod),
    PodGone(PodId),
    /// A list has ended. Pods that it did not contain are gone.
    AllPods(AHashSet<PodId>),
    Node(Arc<Node>),
    NodeGone(Arc<str>),
    AllNodes(AHashSet<Arc<str>>),
    Object(ClusterEvent),
    /// The first list of one kind has ended.
    Synced,
}

/// Decodes one kind. During a list it also collects what exists.
pub enum Sink {
    Pods(Box<PodDecoder>, Option<AHashSet<PodId>>),
    Nodes(NodeDecoder, Option<AHashSet<Arc<str>>>),
    Objects(Arc<Feed>, Option<AHashSet<String>>),
}

impl Sink {
    fn path(&self) -> &'static str {
        match self {
            Sink::Pods(..) => PODS,
            Sink::Nodes(..) => NODES,
            Sink::Objects(feed, _) => feed.path,
        }
    }

    fn begin_list(&mut self) {
        match self {
            Sink::Pods(_, listed) => *listed = Some(AHashSet::new()),
            Sink::Nodes(_, listed) => *listed = Some(AHashSet::new()),
            Sink::Objects(_, listed) => *listed = Some(AHashSet::new()),
        }
    }

    fn end_list(&mut self, out: &mut Vec<Update>) {
        match self {
            Sink::Pods(_, listed) => out.extend(listed.take().map(Update::AllPods)),
            Sink::Nodes(_, listed) => out.extend(listed.take().map(Update::AllNodes)),
            Sink::Objects(feed, listed) => {
                let listed = listed.take().unwrap_or_default();
                let gone = feed.keys().into_iter().filter(|key| !listed.contains(key));
                out.extend(gone.filter_map(|key| feed.remove(&key)).map(Update::Object));
            }
        }
    }

    /// Takes one object, and returns its resourceVersion.
    fn take(&mut self, json: &str, deleted: bool, out: &mut Vec<Update>) -> serde_json::Result<String> {
        match self {
            Sink::Pods(decoder, listed) => {
                let mut decoded = decoder.decode(json)?;
                let (id, version) = (decoded.pod.id, std::mem::take(&mut decoded.resource_version));
                listed.as_mut().map(|listed| listed.insert(id));
                out.push(if deleted || decoded.ended {
                    Update::PodGone(id)
                } else {
                    Update::Pod(decoded)
                });
                Ok(version)
            }
            Sink::Nodes(decoder, listed) => {
                let (node, version) = decoder.decode(json)?;
                listed.as_mut().map(|listed| listed.insert(node.name.clone()));
                out.push(if deleted {
                    Update::NodeGone(node.name.clone())
                } else {
                    Update::Node(node)
                });
                Ok(version)
            }
            Sink::Objects(feed, listed) => {
                let metadata = serde_json::from_str::<Header>(json)?.metadata;
                let key = metadata.key();
                let event = if deleted {
                    feed.remove(&key)
                } else {
                    feed.put(&key, json)?
                };
                out.extend(event.map(Update::Object));
                listed.as_mut().map(|listed| listed.insert(key));
                Ok(metadata.resource_version)
            }
        }
    }
}
