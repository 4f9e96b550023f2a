//! Follows pods, nodes and the plugins' kinds, and hands their changes to the scheduling loop in batches.
//!
//! It uses the client's reflector without informers, which keep every object whole, and two copies during a relist.
#[cfg(test)]
mod tests;

use crate::decode::{DecodedPod, Header, NodeDecoder, POD_FIELDS, PodDecoder};
use crate::framework::{ClusterEvent, Feed, Node, PodId};
use ahash::AHashSet;
use futures::future::BoxFuture;
use keelson_client::reflector::{self, Reflector, Unreadable};
use keelson_client::{Client, ListParams};
use std::sync::Arc;
use tokio::sync::mpsc::Sender;

pub const NODES: &str = "/api/v1/nodes";
pub const PODS: &str = "/api/v1/pods";

/// The reflector of one of the scheduler's kinds. A server need not serve those of plugins.
pub fn reflector(client: Client, path: &str) -> Reflector {
    match path {
        // A selector for the pods that have not ended would make the server read each one twice.
        PODS | NODES => Reflector::new(client, path, ListParams::default()),
        _ => Reflector::new(client, path, ListParams::default()).optional(),
    }
}

/// Sends the changes of the sink's kind until the future is dropped.
pub fn follow(client: Client, sink: Sink, to: Sender<Vec<Update>>) -> BoxFuture<'static, ()> {
    reflector(client, sink.path())
        .with_fields(sink.fields())
        .run(Box::new(Batches {
            sink,
            to,
            batch: Vec::new(),
            synced: false,
        }))
}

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

    /// Extenders are sent whole objects.
    fn fields(&self) -> &'static str {
        match self {
            Sink::Pods(decoder, _) if !decoder.keeps_json => POD_FIELDS,
            _ => keelson_machinery::codec::WITHOUT_MANAGED_FIELDS,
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

    /// What the scheduler knows of the object stays, unless it is deleted.
    fn take_unreadable(&mut self, object: &Arc<Unreadable>, deleted: bool, out: &mut Vec<Update>) {
        let (key, id) = (object.key(), object.metadata.uid.as_deref().map(PodId::of));
        match self {
            Sink::Pods(..) if deleted => out.extend(id.map(Update::PodGone)),
            Sink::Pods(_, listed) => listed.iter_mut().for_each(|listed| listed.extend(id)),
            Sink::Nodes(..) if deleted => out.push(Update::NodeGone(key.into())),
            Sink::Nodes(_, listed) => listed.iter_mut().for_each(|listed| listed.extend([Arc::from(&*key)])),
            Sink::Objects(feed, _) if deleted => out.extend(feed.remove(&key).map(Update::Object)),
            Sink::Objects(_, listed) => listed.iter_mut().for_each(|listed| listed.extend([key.clone()])),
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

/// Gathers the updates of one kind.
struct Batches {
    sink: Sink,
    to: Sender<Vec<Update>>,
    batch: Vec<Update>,
    synced: bool,
}

impl reflector::Sink for Batches {
    fn begin_list(&mut self) {
        self.sink.begin_list();
    }

    fn take(&mut self, json: &str, deleted: bool) -> serde_json::Result<String> {
        self.sink.take(json, deleted, &mut self.batch)
    }

    fn take_unreadable(&mut self, object: &Arc<Unreadable>, deleted: bool) {
        self.sink.take_unreadable(object, deleted, &mut self.batch);
    }

    fn end_list(&mut self) {
        self.sink.end_list(&mut self.batch);
        if !std::mem::replace(&mut self.synced, true) {
            self.batch.push(Update::Synced);
        }
    }

    /// The batch is kept if the future is dropped while it waits.
    fn flush(&mut self) -> BoxFuture<'_, ()> {
        Box::pin(async {
            if !self.batch.is_empty()
                && let Ok(room) = self.to.reserve().await
            {
                room.send(std::mem::take(&mut self.batch));
            }
        })
    }
}
