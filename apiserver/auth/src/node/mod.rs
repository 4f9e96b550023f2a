//! The Node authorizer: what a kubelet may do (upstream: plugin/pkg/auth/authorizer/node).
//!
//! Most of it is the role `system:node`. Objects that hold secrets are given only to nodes that need them: a graph
//! leads from an object over pods and volumes to nodes. The server's own watch caches fill the graph before they tell
//! any watcher, so that a kubelet that learned of its pod here finds what the pod names. What it learned elsewhere is
//! waited for: [`Node::authorize`].
mod feed;
mod graph;
#[cfg(test)]
mod listed_pods_tests;
pub mod references;

use super::Decision;
use super::rule::Rule;
use crate::Verdict;
use feed::{Feed, Part};
use graph::{Graph, Key};
use keelson_api_common::{Attributes, UserInfo};
use keelson_kinds::objects::Caches;
use keelson_machinery::status::ApiError;
use parking_lot::RwLock;
use references::Kind;
use std::sync::{Arc, LazyLock, Weak};

pub const GROUP: &str = "system:nodes";
pub const USER_PREFIX: &str = "system:node:";
pub const LEASE_NAMESPACE: &str = "kube-node-lease";

static RULES: LazyLock<Vec<Rule>> = LazyLock::new(|| {
    crate::default_policy::cluster_role_rules(keelson_upstream::KubernetesVersion::NEWEST, "system:node")
});

/// The node that a user is, if it is one. Empty for a node that does not say which.
pub fn name_of(user: &UserInfo) -> Option<&str> {
    let name = user.name.strip_prefix(USER_PREFIX)?;
    user.groups.iter().any(|g| g == GROUP).then_some(name)
}

/// Cheap to clone.
#[derive(Clone, Default)]
pub struct Node {
    graph: Arc<RwLock<Graph>>,
    /// The source of the graph's pods.
    pod_feed: Option<Arc<Feed>>,
    /// They fill the graph.
    caches: Option<Weak<dyn Caches>>,
}

/// `Err` is no opinion, with the reason.
type Opinion = Result<(), String>;

fn pod_certificate_request(attributes: &Attributes, node: &str) -> Opinion {
    match (attributes.subresource.as_str(), attributes.verb.as_str()) {
        // NodeRestriction checks what it creates.
        ("", "create") => Ok(()),
        ("", "list" | "watch") => unless(
            attributes.fields.requires("spec.nodeName") == Some(node),
            "can only list/watch podcertificaterequests with nodeName field selector",
        ),
        _ => Err(String::new()),
    }
}

fn unless(met: bool, reason: impl Into<String>) -> Opinion {
    if met { Ok(()) } else { Err(reason.into()) }
}

impl Node {
    /// Begins to follow the caches. Does not wait for their first load.
    pub fn start(caches: &Arc<dyn Caches>) -> Result<Self, ApiError> {
        let graph = Arc::<RwLock<Graph>>::default();
        let mut pod_feed = None;
        for part in Part::ALL {
            let feed = Arc::new(Feed::new(graph.clone(), part)?);
            caches.follow(part.kind()?, feed.clone())?;
            if part == Part::Pods {
                pod_feed = Some(feed);
            }
        }
        Ok(Node {
            graph,
            pod_feed,
            caches: Some(Arc::downgrade(caches)),
        })
    }

    fn decide(&self, a: &Attributes) -> Verdict {
        let opinion = match name_of(&a.user) {
            None => Err(String::new()),
            Some("") => Err(format!("unknown node for user {:?}", a.user.name)),
            Some(node) => self.opinion(a, node),
        };
        match opinion {
            Ok(()) => Verdict::new(Decision::Allow, ""),
            Err(reason) => Verdict::new(Decision::NoOpinion, reason),
        }
    }

    /// Before it refuses a node, it waits for everything that was written before the call: a pod may have been bound by
    /// another server, or a moment ago.
    pub async fn authorize(&self, a: &Attributes) -> Verdict {
        let answer = self.decide(a);
        if answer.is_allowed() || name_of(&a.user).is_none() || a.name.is_empty() || a.verb == "impersonate" {
            return answer;
        }
        let needed = sources(&a.resource);
        let Some(caches) = self.caches.as_ref().and_then(Weak::upgrade) else {
            return answer;
        };
        let kinds = Part::ALL
            .into_iter()
            .flat_map(Part::kind)
            .filter(|kind| needed.contains(&&*kind.plural));
        for done in futures::future::join_all(Vec::from_iter(kinds.map(|kind| caches.caught_up(kind)))).await {
            if let Err(error) = done {
                tracing::warn!(%error, "the Node authorizer may be behind");
            }
        }
        self.decide(a)
    }

    fn opinion(&self, a: &Attributes, node: &str) -> Opinion {
        let resource = (a.group.as_str(), a.resource.as_str());
        match resource {
            _ if !a.is_resource => by_role(a),
            ("", "secrets") => self.read_one(a, node, Kind::Secret),
            ("", "configmaps") => self.read_one(a, node, Kind::ConfigMap),
            ("", "persistentvolumeclaims") if a.subresource == "status" => {
                let writes = matches!(a.verb.as_str(), "update" | "patch");
                unless(writes, "can only get/update/patch this type")?;
                self.refers(a, node, Kind::PersistentVolumeClaim)
            }
            ("", "persistentvolumeclaims") => {
                self.get_one(a, node, |g, o| g.reads(node, Kind::PersistentVolumeClaim, o))
            }
            ("", "persistentvolumes") => self.get_one(a, node, |g, o| g.mounts(node, &o.1)),
            ("resource.k8s.io", "resourceclaims") => {
                self.get_one(a, node, |g, o| g.reads(node, Kind::ResourceClaim, o))
            }
            ("storage.k8s.io", "volumeattachments") => self.get_one(a, node, |g, o| g.attached(node, &o.1)),
            ("", "serviceaccounts") if a.verb == "get" && a.subresource.is_empty() => {
                self.read_one(a, node, Kind::ServiceAccount)
            }
            ("", "serviceaccounts") => {
                let one = a.verb == "create" && !a.name.is_empty();
                unless(one, "can only create tokens for individual service accounts")?;
                let token = a.subresource == "token";
                unless(token, "can only create token subresource of serviceaccount")?;
                self.refers(a, node, Kind::ServiceAccount)
            }
            ("coordination.k8s.io", "leases") => lease(a, node),
            ("storage.k8s.io", "csinodes") => csi_node(a, node),
            ("resource.k8s.io", "resourceslices") => self.slice(a, node),
            ("", "nodes") => own_node(a, node),
            ("", "pods") => self.pod(a, node),
            ("certificates.k8s.io", "podcertificaterequests") => pod_certificate_request(a, node),
            _ => by_role(a),
        }
    }

    fn related(&self, a: &Attributes, node: &str, found: impl Fn(&Graph, &Key) -> bool) -> Opinion {
        unless(!a.name.is_empty(), "No Object name found")?;
        let object = (a.namespace.clone(), a.name.clone());
        if let Some(feed) = &self.pod_feed {
            feed.decode_pods_of(node);
        }
        unless(
            found(&self.graph.read(), &object),
            format!("no relationship found between node '{node}' and this object"),
        )
    }

    fn refers(&self, a: &Attributes, node: &str, kind: Kind) -> Opinion {
        self.related(a, node, |graph, object| graph.reads(node, kind, object))
    }

    /// `get`, `list` and `watch` of one object: what the kubelet does with Secrets and ConfigMaps.
    fn read_one(&self, a: &Attributes, node: &str, kind: Kind) -> Opinion {
        let reads = matches!(a.verb.as_str(), "get" | "list" | "watch");
        unless(reads, "can only read resources of this type")?;
        unless(a.subresource.is_empty(), "cannot read subresource")?;
        unless(!a.namespace.is_empty(), "can only read namespaced object of this type")?;
        self.refers(a, node, kind)
    }

    fn get_one(&self, a: &Attributes, node: &str, found: impl Fn(&Graph, &Key) -> bool) -> Opinion {
        unless(a.verb == "get", "can only get individual resources of this type")?;
        unless(a.subresource.is_empty(), "cannot get subresource")?;
        self.related(a, node, found)
    }

    fn slice(&self, a: &Attributes, node: &str) -> Opinion {
        unless(a.subresource.is_empty(), "cannot authorize ResourceSlice subresources")?;
        match a.verb.as_str() {
            // Whose it is, is in the body: NodeRestriction looks.
            "create" => Ok(()),
            "get" | "update" | "patch" | "delete" => self.related(a, node, |g, o| g.publishes(node, &o.1)),
            "watch" | "list" | "deletecollection" => unless(
                a.fields.requires("spec.nodeName") == Some(node),
                "can only list/watch/deletecollection resourceslices with nodeName field selector",
            ),
            _ => Err(
                "only the following verbs are allowed for a ResourceSlice: get, watch, list, create, update, \
                      patch, delete, deletecollection"
                    .into(),
            ),
        }
    }

    /// Writes are looked at by NodeRestriction, which sees the pod.
    fn pod(&self, a: &Attributes, node: &str) -> Opinion {
        match (a.subresource.as_str(), a.verb.as_str()) {
            ("", "get") => self.related(a, node, |g, o| g.runs(node, o)),
            ("", "list" | "watch") if a.fields.requires("spec.nodeName") == Some(node) => Ok(()),
            ("", "list" | "watch") if !a.name.is_empty() => self.related(a, node, |g, o| g.runs(node, o)),
            ("", "list" | "watch") => Err("can only list/watch pods with spec.nodeName field selector".into()),
            ("", "create" | "delete") | ("status", "update" | "patch") | ("eviction", "create") => Ok(()),
            _ => Err(String::new()),
        }
    }
}

/// Which caches decide about a resource.
fn sources(resource: &str) -> &'static [&'static str] {
    match resource {
        "secrets" | "persistentvolumes" => &["pods", "persistentvolumes"],
        "configmaps" | "persistentvolumeclaims" | "resourceclaims" | "serviceaccounts" | "pods" => &["pods"],
        "volumeattachments" => &["volumeattachments"],
        "resourceslices" => &["resourceslices"],
        _ => &[],
    }
}

fn by_role(a: &Attributes) -> Opinion {
    unless(RULES.iter().any(|r| r.allows(a)), "")
}

fn lease(a: &Attributes, node: &str) -> Opinion {
    let known = matches!(a.verb.as_str(), "get" | "create" | "update" | "patch" | "delete");
    unless(known, "can only get, create, update, patch, or delete a node lease")?;
    unless(
        a.namespace == LEASE_NAMESPACE,
        format!("can only access leases in the {LEASE_NAMESPACE:?} system namespace"),
    )?;
    // At create the name is in the body: NodeRestriction looks.
    unless(
        a.verb == "create" || a.name == node,
        "can only access node lease with the same name as the requesting node",
    )
}

fn csi_node(a: &Attributes, node: &str) -> Opinion {
    let known = matches!(a.verb.as_str(), "get" | "create" | "update" | "patch" | "delete");
    unless(known, "can only get, create, update, patch, or delete a CSINode")?;
    unless(a.subresource.is_empty(), "cannot authorize CSINode subresources")?;
    unless(
        a.verb == "create" || a.name == node,
        "can only access CSINode with the same name as the requesting node",
    )
}

/// Reads by name, so that a kubelet may look for its Node before it is there.
fn own_node(a: &Attributes, node: &str) -> Opinion {
    match (a.subresource.as_str(), a.verb.as_str()) {
        ("", "create" | "update" | "patch") | ("status", "update" | "patch") => Ok(()),
        ("", "get" | "list" | "watch") if a.name == node => Ok(()),
        ("", "get" | "list" | "watch") if a.name.is_empty() => {
            Err(format!("node '{node}' cannot read all nodes, only its own Node object"))
        }
        ("", "get" | "list" | "watch") => Err(format!(
            "node '{node}' cannot read '{}', only its own Node object",
            a.name
        )),
        _ => Err(String::new()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use keelson_machinery::labels::FieldSelector;
    use serde_json::json;

    fn ask(n: &Node, verb: &str, resource: &str, namespace: &str, name: &str, node: &str) -> Verdict {
        let (group, resource) = resource.rsplit_once('|').unwrap_or(("", resource));
        let (resource, subresource) = resource.split_once('/').unwrap_or((resource, ""));
        n.decide(&Attributes {
            user: UserInfo {
                name: "system:node:a".into(),
                groups: vec![GROUP.into()],
                ..UserInfo::default()
            },
            verb: verb.into(),
            group: group.into(),
            resource: resource.into(),
            subresource: subresource.into(),
            namespace: namespace.into(),
            name: name.into(),
            is_resource: true,
            fields: FieldSelector {
                terms: vec![("spec.nodeName".into(), !node.is_empty(), node.into())],
            },
            ..Attributes::default()
        })
    }

    #[test]
    fn a_node_reads_and_writes_what_is_its_own() {
        let n = Node::default();
        let pod = json!({"metadata": {"namespace": "x", "name": "p"}, "spec": {"nodeName": "a", "serviceAccountName": "bot",
            "imagePullSecrets": [{"name": "s"}]}});
        n.graph.write().put_pod(&pod, String::new());
        let leases = "coordination.k8s.io|leases";
        for (verb, resource, namespace, name, node, allowed) in [
            ("get", "nodes", "", "a", "", true),
            ("get", "nodes", "", "b", "", false),
            ("list", "nodes", "", "", "", false),
            ("patch", "nodes/status", "", "a", "", true),
            ("delete", "nodes", "", "a", "", false),
            ("update", leases, "kube-node-lease", "a", "", true),
            ("create", leases, "kube-node-lease", "", "", true),
            ("update", leases, "kube-node-lease", "b", "", false),
            ("update", leases, "kube-system", "a", "", false),
            ("patch", "storage.k8s.io|csinodes", "", "a", "", true),
            ("patch", "storage.k8s.io|csinodes", "", "b", "", false),
            ("list", "pods", "", "", "a", true),
            ("list", "pods", "", "", "b", false),
            ("list", "pods", "", "", "", false),
            ("get", "pods", "x", "p", "", true),
            ("get", "pods", "x", "q", "", false),
            ("watch", "secrets", "x", "s", "", true),
            ("list", "secrets", "x", "", "", false),
            ("get", "secrets", "y", "s", "", false),
            ("update", "secrets", "x", "s", "", false),
            ("create", "serviceaccounts/token", "x", "bot", "", true),
            ("create", "serviceaccounts/token", "x", "root", "", false),
            ("list", "resource.k8s.io|resourceslices", "", "", "a", true),
            ("list", "resource.k8s.io|resourceslices", "", "", "b", false),
            ("list", "services", "", "", "", true),
            ("delete", "namespaces", "", "x", "", false),
        ] {
            let decision = ask(&n, verb, resource, namespace, name, node);
            let asked = format!("{verb} {resource} {namespace}/{name} of {node:?}: {decision:?}");
            assert_eq!(decision.is_allowed(), allowed, "{asked}");
        }
        assert_eq!(
            ask(&n, "get", "configmaps", "x", "c", ""),
            Verdict::new(
                Decision::NoOpinion,
                "no relationship found between node 'a' and this object"
            )
        );
    }
}
