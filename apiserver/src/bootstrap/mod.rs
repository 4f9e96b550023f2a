//! The objects that every cluster starts with: namespaces, RBAC policy, priority classes, the Service
//! `default/kubernetes` and what delegated authentication reads. Written once; what exists is left alone,
//! except the addresses of this server, and the rules that a later Kubernetes version adds to a role.
//!
//! A crash in between leaves some of them; the next start writes the rest.
use ipnet::IpNet;
use keelson_auth::front_proxy::FrontProxy;
use keelson_kinds::objects::Objects;
use keelson_kinds::{Kind, require as resource};
use keelson_machinery::status::ApiError;
use keelson_upstream::KubernetesVersion;
use serde_json::{Value, json};
use std::collections::HashSet;
use std::net::SocketAddr;
use std::sync::Arc;

pub(crate) mod administrators;
mod endpoints;
pub(crate) mod identity;
pub(crate) mod insight;
pub mod keep;
pub(crate) mod masters;
mod proxies;
mod roles;
mod service;

use service::Occasion;
pub use service::kubernetes_service_ip;

/// What the objects say about this server.
#[derive(Clone, Debug)]
pub struct Options {
    pub version: KubernetesVersion,
    /// Where clients reach it.
    pub advertise: SocketAddr,
    /// Its Service gets the first address of the first range.
    pub service_cidrs: Vec<IpNet>,
    /// PEM of the CA for client certificates.
    pub client_ca: String,
    /// Who may say for whom it asks, with the PEM of its CA.
    pub front_proxy: Option<(FrontProxy, String)>,
}

/// Writes in flight at once: they wait for the disk, not for each other.
const CONCURRENT_WRITES_MAX: usize = 16;

struct Wanted {
    resource: &'static Arc<Kind>,
    namespace: &'static str,
    object: Value,
}

fn namespaces() -> Result<Vec<Wanted>, ApiError> {
    let one = |name| {
        Ok(Wanted {
            resource: resource("", "v1", "namespaces")?,
            namespace: "",
            object: json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}}),
        })
    };
    ["default", "kube-system", "kube-public", "kube-node-lease"]
        .into_iter()
        .map(one)
        .collect()
}

fn wanted(options: &Options) -> Result<Vec<Wanted>, ApiError> {
    let mut rest = Vec::new();
    for e in keelson_auth::default_policy::entries(options.version) {
        rest.push(Wanted {
            resource: resource("rbac.authorization.k8s.io", "v1", e.plural)?,
            namespace: e.namespace,
            object: e.object,
        });
    }
    for (name, value, description) in [
        (
            "system-cluster-critical",
            2_000_000_000,
            "Used for system critical pods that must run in the cluster, but can be moved to another node if necessary.",
        ),
        (
            "system-node-critical",
            2_000_001_000,
            "Used for system critical pods that must not be moved from their current node.",
        ),
    ] {
        rest.push(Wanted {
            resource: resource("scheduling.k8s.io", "v1", "priorityclasses")?,
            namespace: "",
            object: json!({"apiVersion": "scheduling.k8s.io/v1", "kind": "PriorityClass", "metadata": {"name": name},
                "value": value, "description": description, "preemptionPolicy": "PreemptLowerPriority"}),
        });
    }
    let mut data = serde_json::Map::new();
    if !options.client_ca.is_empty() {
        data.insert("client-ca-file".into(), options.client_ca.clone().into());
    }
    if let Some((proxy, pem)) = &options.front_proxy {
        proxies::add(&mut data, proxy, pem.as_bytes());
    }
    rest.push(Wanted {
        resource: resource("", "v1", "configmaps")?,
        namespace: "kube-system",
        object: json!({"apiVersion": "v1", "kind": "ConfigMap",
            "metadata": {"name": "extension-apiserver-authentication", "namespace": "kube-system"},
            "data": data}),
    });
    // Tells the token cleaner since when the use of tokens from Secrets is recorded.
    rest.push(Wanted {
        resource: resource("", "v1", "configmaps")?,
        namespace: "kube-system",
        object: json!({"apiVersion": "v1", "kind": "ConfigMap",
            "metadata": {"name": "kube-apiserver-legacy-service-account-token-tracking", "namespace": "kube-system"},
            "data": {"since": keelson_auth::secret_tokens::today()}}),
    });
    Ok(rest)
}

/// Writes what is missing; fast when all is there.
pub async fn run(objects: Arc<dyn Objects>, options: &Options) -> Result<(), ApiError> {
    ensure(&objects, namespaces()?).await?;
    tokio::try_join!(
        ensure(&objects, wanted(options)?),
        ensure_service(&*objects, options, Occasion::Start)
    )?;
    roles::add_later_rules(&*objects, options.version).await
}

async fn ensure_service(objects: &dyn Objects, options: &Options, occasion: Occasion) -> Result<(), ApiError> {
    for _ in 1..RACES_MAX {
        match service::ensure(objects, options, occasion).await {
            // Another server was faster. Invalid: the address of the Service is the other's by now.
            Err(e) if matches!(e.reason, "AlreadyExists" | "Conflict" | "Invalid") => {}
            done => return done,
        }
    }
    service::ensure(objects, options, occasion).await
}

/// Attempts at what another server that starts at the same time writes too: each loses at most one a write of it.
const RACES_MAX: usize = 10;

/// Lists each kind once, then creates what the lists lack.
async fn ensure(objects: &Arc<dyn Objects>, wanted: Vec<Wanted>) -> Result<(), ApiError> {
    use futures::{StreamExt, TryStreamExt, stream};
    let mut there: HashSet<(u64, String, String)> = HashSet::new();
    let mut listed: HashSet<(u64, &str)> = HashSet::new();
    for w in &wanted {
        if !listed.insert((w.resource.id, w.namespace)) {
            continue;
        }
        for o in objects.list(w.resource, w.namespace).await? {
            let of = |k: &str| o["metadata"][k].as_str().unwrap_or_default().to_owned();
            there.insert((w.resource.id, of("namespace"), of("name")));
        }
    }
    let missing = wanted.into_iter().filter(|w| {
        let name = w.object["metadata"]["name"].as_str().unwrap_or_default().to_owned();
        !there.contains(&(w.resource.id, w.namespace.to_owned(), name))
    });
    stream::iter(missing)
        .map(|w| async move {
            match objects.create(w.resource, w.namespace, w.object).await {
                Err(e) if e.reason != "AlreadyExists" => Err(e),
                _ => Ok(()),
            }
        })
        .buffer_unordered(CONCURRENT_WRITES_MAX)
        .try_collect::<()>()
        .await
}

#[cfg(test)]
mod tests {
    use super::*;
    use keelson_api_common::{Attributes, UserInfo};
    use keelson_auth::rbac::Rbac;
    use keelson_kinds::objects::Change;
    use keelson_kinds::objects::memory::Memory;
    use tokio_util::sync::CancellationToken;

    fn options(port: u16) -> Options {
        Options {
            version: KubernetesVersion::OLDEST,
            advertise: SocketAddr::new("192.0.2.1".parse().unwrap(), port),
            service_cidrs: vec!["10.96.0.0/16".parse().unwrap()],
            client_ca: "PEM".into(),
            front_proxy: None,
        }
    }

    #[tokio::test]
    async fn written_once_and_addresses_follow() {
        let m = Arc::new(Memory::default());
        run(m.clone(), &options(6443)).await.unwrap();
        let count = m.count();
        assert!(count > 140, "{count}");
        let find = |plural: &str| m.find("", plural, "default", "kubernetes").unwrap();
        assert_eq!(find("services")["spec"]["clusterIP"], "10.96.0.1");
        let before = find("services")["metadata"]["uid"].clone();
        run(m.clone(), &options(7443)).await.unwrap();
        assert_eq!(m.count(), count);
        assert_eq!(find("services")["metadata"]["uid"], before);
        assert_eq!(find("services")["spec"]["ports"][0]["targetPort"], 7443);
    }

    /// What a server sees that reads just before another writes: at the first look nothing is there.
    struct Late {
        inner: Memory,
        looked: parking_lot::Mutex<HashSet<String>>,
    }

    #[async_trait::async_trait]
    impl Objects for Late {
        async fn get(&self, r: &Arc<Kind>, namespace: &str, name: &str) -> Result<Option<Value>, ApiError> {
            if self.looked.lock().insert(r.plural.to_string()) {
                return Ok(None);
            }
            self.inner.get(r, namespace, name).await
        }
        async fn list(&self, r: &Arc<Kind>, namespace: &str) -> Result<Vec<Value>, ApiError> {
            self.inner.list(r, namespace).await
        }
        async fn create(&self, r: &Arc<Kind>, namespace: &str, object: Value) -> Result<Value, ApiError> {
            self.inner.create(r, namespace, object).await
        }
        async fn update(&self, r: &Arc<Kind>, namespace: &str, name: &str, o: Value) -> Result<Value, ApiError> {
            self.inner.update(r, namespace, name, o).await
        }
        async fn watch(&self, r: &Arc<Kind>) -> Result<tokio::sync::mpsc::Receiver<Change>, ApiError> {
            self.inner.watch(r).await
        }
    }

    #[tokio::test]
    async fn two_servers_may_start_at_the_same_time() {
        let late = Late {
            inner: Memory::default(),
            looked: parking_lot::Mutex::default(),
        };
        let m = Arc::new(late);
        for r in ["services", "servicecidrs"] {
            m.looked.lock().insert(r.to_owned());
        }
        run(m.clone(), &options(6443)).await.unwrap();
        m.looked.lock().clear();
        run(m.clone(), &options(7443)).await.unwrap();
        let service = m.inner.find("", "services", "default", "kubernetes").unwrap();
        assert_eq!(service["spec"]["ports"][0]["targetPort"], 7443);
    }

    #[tokio::test]
    async fn the_policy_lets_in_whom_it_should() {
        let m = Arc::new(Memory::default());
        run(m.clone(), &options(6443)).await.unwrap();
        let stop = CancellationToken::new();
        let _stop = stop.clone().drop_guard();
        let rbac = Rbac::start(m, stop).await.unwrap();
        let ask = |user: &str, group: &str, verb: &str, resource: &str, path: &str| {
            let a = Attributes {
                user: UserInfo {
                    name: user.into(),
                    groups: vec![group.into()],
                    ..UserInfo::default()
                },
                verb: verb.into(),
                resource: resource.into(),
                is_resource: path.is_empty(),
                path: path.into(),
                ..Attributes::default()
            };
            rbac.decide(&a).is_allowed()
        };
        let nobody = "system:unauthenticated";
        for path in ["/healthz", "/livez", "/readyz", "/version"] {
            assert!(ask("system:anonymous", nobody, "get", "", path), "{path}");
        }
        assert!(!ask("system:anonymous", nobody, "get", "", "/api"));
        assert!(!ask("system:anonymous", nobody, "list", "pods", ""));
        assert!(ask("jane", "system:authenticated", "get", "", "/api"));
        assert!(!ask("jane", "system:authenticated", "list", "pods", ""));
        assert!(ask("system:kube-scheduler", "system:authenticated", "list", "pods", ""));
        assert!(ask(
            "system:kube-controller-manager",
            "system:authenticated",
            "list",
            "secrets",
            ""
        ));
        assert!(ask(
            "system:serviceaccount:kube-system:namespace-controller",
            "system:serviceaccounts",
            "deletecollection",
            "pods",
            ""
        ));
    }
}
