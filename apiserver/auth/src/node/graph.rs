//! What leads from an object to a node: pods that run there, and volumes that those pods claim
//! (upstream: plugin/pkg/auth/authorizer/node/graph.go). No clock, no I/O.
//!
//! Invariant: `readers` counts, for each object and node, exactly the decoded pods in `pods` that refer to it and run there.
use super::references::{self, Kind};
use keelson_kinds::stored::Object;
use keelson_machinery::tree::text;
use keelson_stdx::Interner;
use serde_json::Value;
use std::collections::{BTreeSet, HashMap};
use std::hash::BuildHasher;
use std::sync::Arc;

/// Namespace and name.
pub type Key = (String, String);

#[derive(Debug, Default)]
struct Pod {
    node: Arc<str>,
    /// A keyed hash of what decides its references: while it is the same, they are.
    mark: u64,
    references: Arc<Vec<(Kind, String)>>,
    /// The pod as it is stored, for as long as its references have not been decoded.
    undecoded: Option<Arc<Object>>,
}

#[derive(Debug, Default)]
struct Volume {
    claim: Key,
    secrets: Vec<Key>,
}

#[derive(Debug, Default)]
pub struct Graph {
    /// By [`path`].
    pods: HashMap<Arc<str>, Pod>,
    /// The paths of the pods that were added undecoded, by node. Some of them may have been replaced or removed since.
    undecoded_paths_by_node: HashMap<Arc<str>, Vec<Arc<str>>>,
    references: Interner<Vec<(Kind, String)>>,
    readers: HashMap<(Kind, Key), HashMap<Arc<str>, usize>>,
    volumes: HashMap<String, Volume>,
    /// The volumes that need a secret.
    by_secret: HashMap<Key, Vec<String>>,
    /// VolumeAttachments and ResourceSlices by name: the node that they are of.
    attachments: HashMap<String, String>,
    slices: HashMap<String, String>,
}

pub fn key(object: &Value) -> Key {
    let of = |field: &str| text(&object["metadata"][field]).to_owned();
    (of("namespace"), of("name"))
}

fn path((namespace, name): &Key) -> String {
    [namespace, "/", name].concat()
}

impl Graph {
    /// Whether the pod is known with this mark, so that it need not be read.
    pub fn knows_pod(&self, key: &Key, mark: &str) -> bool {
        self.pods
            .get(&*path(key))
            .is_some_and(|p| p.undecoded.is_none() && p.mark == self.pods.hasher().hash_one(mark))
    }

    /// A pod that has a node. One without is nobody's: [`Graph::remove_pod`].
    pub fn put_pod(&mut self, pod: &Value, mark: String) {
        let key = key(pod);
        self.remove_pod(&key);
        let (node, mark) = (
            Arc::<str>::from(text(&pod["spec"]["nodeName"])),
            self.pods.hasher().hash_one(mark),
        );
        // A pod that the node made for itself gives it nothing (NodeRestriction refuses such pods too).
        let mirror = pod["metadata"]["annotations"]["kubernetes.io/config.mirror"].is_string();
        let references = if mirror {
            BTreeSet::new()
        } else {
            references::of_pod(pod)
        };
        for (kind, name) in &references {
            let object = (*kind, (key.0.clone(), name.clone()));
            *self.readers.entry(object).or_default().entry(node.clone()).or_default() += 1;
        }
        let references = self.references.intern(references.into_iter().collect());
        let pod = Pod {
            node,
            mark,
            references,
            undecoded: None,
        };
        self.pods.insert(path(&key).into(), pod);
    }

    /// Adds a pod that the graph does not have yet, without decoding it.
    ///
    /// It gives its node nothing but the pod itself, until [`Graph::take_undecoded_pods`] has passed it to [`Graph::put_pod`].
    pub fn add_undecoded_pod(&mut self, object: &Arc<Object>) {
        let Some(node) = object.indexed.clone().filter(|node| !node.is_empty()) else {
            return;
        };
        let path = Arc::<str>::from([&*object.meta.namespace, "/", &*object.meta.name].concat());
        let paths = self.undecoded_paths_by_node.entry(node.clone()).or_default();
        paths.push(path.clone());
        let pod = Pod {
            node,
            mark: 0,
            references: self.references.intern(Vec::new()),
            undecoded: Some(object.clone()),
        };
        self.pods.insert(path, pod);
    }

    /// Returns whether [`Graph::take_undecoded_pods`] may find any pod of this node.
    pub fn has_undecoded_pods(&self, node: &str) -> bool {
        self.undecoded_paths_by_node.contains_key(node)
    }

    /// Returns the undecoded pods of a node that are still current.
    pub fn take_undecoded_pods(&mut self, node: &str) -> Vec<Arc<Object>> {
        let paths = self.undecoded_paths_by_node.remove(node).unwrap_or_default();
        paths
            .iter()
            .filter_map(|path| self.pods.get_mut(path)?.undecoded.take())
            .collect()
    }

    pub fn remove_pod(&mut self, key: &Key) {
        let Some(pod) = self.pods.remove(&*path(key)) else {
            return;
        };
        for (kind, name) in pod.references.iter().cloned() {
            let object = (kind, (key.0.clone(), name));
            let Some(nodes) = self.readers.get_mut(&object) else {
                continue;
            };
            if let Some(count) = nodes.get_mut(&pod.node) {
                *count = count.saturating_sub(1);
                if *count == 0 {
                    nodes.remove(&pod.node);
                }
            }
            if nodes.is_empty() {
                self.readers.remove(&object);
            }
        }
    }

    pub fn swap_pods(&mut self, other: &mut Graph) {
        std::mem::swap(&mut self.pods, &mut other.pods);
        std::mem::swap(&mut self.undecoded_paths_by_node, &mut other.undecoded_paths_by_node);
        std::mem::swap(&mut self.readers, &mut other.readers);
    }

    pub fn put_volume(&mut self, volume: &Value) {
        let name = key(volume).1;
        self.remove_volume(&name);
        let claim = &volume["spec"]["claimRef"];
        if !claim.is_object() {
            return;
        }
        let secrets = references::secrets_of_volume(volume);
        for secret in &secrets {
            self.by_secret.entry(secret.clone()).or_default().push(name.clone());
        }
        let claim = (text(&claim["namespace"]).to_owned(), text(&claim["name"]).to_owned());
        self.volumes.insert(name, Volume { claim, secrets });
    }

    pub fn remove_volume(&mut self, name: &str) {
        let Some(volume) = self.volumes.remove(name) else {
            return;
        };
        for secret in volume.secrets {
            if let Some(volumes) = self.by_secret.get_mut(&secret) {
                volumes.retain(|v| v != name);
                if volumes.is_empty() {
                    self.by_secret.remove(&secret);
                }
            }
        }
    }

    pub fn swap_volumes(&mut self, other: &mut Graph) {
        std::mem::swap(&mut self.volumes, &mut other.volumes);
        std::mem::swap(&mut self.by_secret, &mut other.by_secret);
    }

    pub fn attachments(&mut self) -> &mut HashMap<String, String> {
        &mut self.attachments
    }

    pub fn slices(&mut self) -> &mut HashMap<String, String> {
        &mut self.slices
    }

    /// Whether a pod on the node refers to the object, or, of a secret, to a volume that needs it.
    pub fn reads(&self, node: &str, kind: Kind, object: &Key) -> bool {
        let by_pod = |kind: Kind, object: &Key| {
            let readers = self.readers.get(&(kind, object.clone()));
            readers.is_some_and(|nodes| nodes.contains_key(node))
        };
        if by_pod(kind, object) {
            return true;
        }
        let volumes = self.by_secret.get(object).filter(|_| kind == Kind::Secret);
        volumes.into_iter().flatten().any(|name| self.mounts(node, name))
    }

    /// Whether a pod on the node claims the PersistentVolume.
    pub fn mounts(&self, node: &str, volume: &str) -> bool {
        let claim = self.volumes.get(volume).map(|v| &v.claim);
        claim.is_some_and(|claim| {
            let readers = self.readers.get(&(Kind::PersistentVolumeClaim, claim.clone()));
            readers.is_some_and(|nodes| nodes.contains_key(node))
        })
    }

    pub fn runs(&self, node: &str, pod: &Key) -> bool {
        self.pods.get(&*path(pod)).is_some_and(|p| *p.node == *node)
    }

    pub fn attached(&self, node: &str, attachment: &str) -> bool {
        self.attachments.get(attachment).is_some_and(|n| n == node)
    }

    pub fn publishes(&self, node: &str, slice: &str) -> bool {
        self.slices.get(slice).is_some_and(|n| n == node)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn pod(name: &str, node: &str, secret: &str, claim: &str) -> Value {
        json!({"metadata": {"namespace": "a", "name": name}, "spec": {"nodeName": node, "volumes": [
            {"name": "s", "secret": {"secretName": secret}},
            {"name": "c", "persistentVolumeClaim": {"claimName": claim}}]}})
    }

    fn at(name: &str) -> Key {
        ("a".to_owned(), name.to_owned())
    }

    #[test]
    fn the_last_pod_takes_the_way_with_it() {
        let mut g = Graph::default();
        g.put_pod(&pod("p", "n1", "s", "c"), String::new());
        g.put_pod(&pod("q", "n1", "s", "d"), String::new());
        assert!(g.reads("n1", Kind::Secret, &at("s")) && !g.reads("n2", Kind::Secret, &at("s")));
        assert!(!g.reads("n1", Kind::ConfigMap, &at("s")));
        g.remove_pod(&at("p"));
        assert!(g.reads("n1", Kind::Secret, &at("s")));
        assert!(!g.reads("n1", Kind::PersistentVolumeClaim, &at("c")));
        // The same name on another node is another pod.
        g.put_pod(&pod("q", "n2", "s", "d"), String::new());
        assert!(!g.reads("n1", Kind::Secret, &at("s")) && g.reads("n2", Kind::Secret, &at("s")));
        g.remove_pod(&at("q"));
        assert!(g.readers.is_empty() && g.pods.is_empty());
    }

    #[test]
    fn volumes_lead_on_to_their_secrets() {
        let mut g = Graph::default();
        g.put_pod(&pod("p", "n1", "s", "c"), String::new());
        let volume = json!({"metadata": {"name": "v"}, "spec": {"claimRef": {"namespace": "a", "name": "c"},
            "csi": {"nodeStageSecretRef": {"namespace": "sys", "name": "stage"}}}});
        g.put_volume(&volume);
        let secret = ("sys".to_owned(), "stage".to_owned());
        assert!(g.mounts("n1", "v") && !g.mounts("n2", "v"));
        assert!(g.reads("n1", Kind::Secret, &secret) && !g.reads("n2", Kind::Secret, &secret));
        g.remove_volume("v");
        assert!(!g.mounts("n1", "v") && !g.reads("n1", Kind::Secret, &secret) && g.by_secret.is_empty());
    }

    #[test]
    fn a_mirror_pod_gives_its_node_nothing() {
        let mut g = Graph::default();
        let mut own = pod("p", "n1", "s", "c");
        own["metadata"]["annotations"] = json!({"kubernetes.io/config.mirror": "x"});
        g.put_pod(&own, String::new());
        assert!(g.runs("n1", &at("p")) && !g.reads("n1", Kind::Secret, &at("s")));
    }
}
