//! From the watch caches to the graph.
use super::graph::{Graph, key};
use super::references::POD_FIELDS;
use keelson_kinds::Kind;
use keelson_kinds::objects::Follower;
use keelson_kinds::stored::Object;
use keelson_machinery::codec::{self, Projection};
use keelson_machinery::status::ApiError;
use keelson_machinery::tree::{items, text};
use parking_lot::RwLock;
use serde_json::Value;
use std::sync::Arc;

/// A kind of which the graph is made.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    Pods,
    Volumes,
    Attachments,
    Slices,
}

impl Part {
    pub const ALL: [Part; 4] = [Part::Pods, Part::Volumes, Part::Attachments, Part::Slices];

    pub fn kind(self) -> Result<&'static Arc<Kind>, ApiError> {
        let (group, plural) = match self {
            Part::Pods => ("", "pods"),
            Part::Volumes => ("", "persistentvolumes"),
            Part::Attachments => ("storage.k8s.io", "volumeattachments"),
            Part::Slices => ("resource.k8s.io", "resourceslices"),
        };
        keelson_kinds::require(group, "v1", plural)
    }
}

/// Keeps the graph's part of one kind.
pub struct Feed {
    graph: Arc<RwLock<Graph>>,
    part: Part,
    kind: &'static Arc<Kind>,
    /// What the graph reads of an object.
    fields: Projection,
}

impl Feed {
    pub fn new(graph: Arc<RwLock<Graph>>, part: Part) -> Result<Self, ApiError> {
        let kind = part.kind()?;
        let id = kind
            .type_id()
            .ok_or_else(|| ApiError::internal("the kind is not built in"))?;
        let fields = if part == Part::Pods { POD_FIELDS } else { "spec" };
        let fields = Projection::parse(id, fields).map_err(ApiError::internal)?;
        Ok(Feed {
            graph,
            part,
            kind,
            fields,
        })
    }

    /// Makes sure that the graph knows what the pods of a node refer to.
    ///
    /// Decoding all pods of a large cluster takes seconds, in which no watcher would get any pod. So a list of pods is
    /// decoded node by node, when each node first needs it.
    pub fn decode_pods_of(&self, node: &str) {
        if !self.graph.read().has_undecoded_pods(node) {
            return;
        }
        let mut graph = self.graph.write();
        for object in graph.take_undecoded_pods(node) {
            self.pod(&mut graph, &object);
        }
    }

    /// `None` for a damaged object, which gives nobody anything.
    fn decode(&self, object: &Object) -> Option<Value> {
        object
            .project(self.kind, &self.fields)
            .inspect_err(|error| tracing::error!(%error, "read an object for the Node authorizer"))
            .ok()
    }

    fn pod(&self, graph: &mut Graph, object: &Object) {
        let raw = object.raw();
        let field = |path: &[&str]| {
            let id = self.kind.type_id();
            id.and_then(|id| codec::field_at(id, &raw, path).ok())
                .unwrap_or_default()
        };
        let key = (object.meta.namespace.to_string(), object.meta.name.to_string());
        let node = object.indexed.as_deref().unwrap_or_default();
        if node.is_empty() {
            graph.remove_pod(&key);
            return;
        }
        // Most writes of pods are of their status: a generation has one spec.
        let generation = field(&["metadata", "generation"]);
        let claim = field(&["status", "extendedResourceClaimStatus", "resourceClaimName"]);
        let mark = format!("{} {node} {generation} {claim}", object.meta.uid);
        if generation != "0" && graph.knows_pod(&key, &mark) {
            return;
        }
        let decoded = self
            .kind
            .type_id()
            .and_then(|id| codec::project_to_value(id, &raw, Some(&self.fields)).ok());
        match decoded {
            // Claims that are made from templates come later, in the status.
            Some(pod) if !items(&pod["spec"]["resourceClaims"]).is_empty() => graph.put_pod(&pod, String::new()),
            Some(pod) => graph.put_pod(&pod, mark),
            None => graph.remove_pod(&key),
        }
    }

    fn apply(&self, graph: &mut Graph, object: &Object) {
        if self.part == Part::Pods {
            return self.pod(graph, object);
        }
        let Some(tree) = self.decode(object) else {
            return self.forget(graph, "", &object.meta.name);
        };
        let node = text(&tree["spec"]["nodeName"]).to_owned();
        let name = key(&tree).1;
        match self.part {
            Part::Volumes => graph.put_volume(&tree),
            Part::Attachments => drop(graph.attachments().insert(name, node)),
            _ => drop(graph.slices().insert(name, node)),
        }
    }

    fn forget(&self, graph: &mut Graph, namespace: &str, name: &str) {
        match self.part {
            Part::Pods => graph.remove_pod(&(namespace.to_owned(), name.to_owned())),
            Part::Volumes => graph.remove_volume(name),
            Part::Attachments => drop(graph.attachments().remove(name)),
            Part::Slices => drop(graph.slices().remove(name)),
        }
    }
}

impl Follower for Feed {
    fn reset(&self, objects: &mut dyn Iterator<Item = &Arc<Object>>) {
        // It takes long in a large cluster, and every request of a node reads the graph.
        let mut new = Graph::default();
        for object in objects {
            match self.part {
                Part::Pods => new.add_undecoded_pod(object),
                _ => self.apply(&mut new, object),
            }
        }
        let mut graph = self.graph.write();
        match self.part {
            Part::Pods => graph.swap_pods(&mut new),
            Part::Volumes => graph.swap_volumes(&mut new),
            Part::Attachments => std::mem::swap(graph.attachments(), new.attachments()),
            Part::Slices => std::mem::swap(graph.slices(), new.slices()),
        }
    }

    fn put(&self, object: &Object) {
        self.apply(&mut self.graph.write(), object);
    }

    fn remove(&self, namespace: &str, name: &str) {
        self.forget(&mut self.graph.write(), namespace, name);
    }
}
