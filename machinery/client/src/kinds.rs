//! The kinds whose generic code is compiled in this crate, once for the whole program.
//!
//! A compiler that optimizes for speed compiles a generic function anew in each crate that uses it, except where the
//! function is never inlined and a crate below has it for the same type. So what is large here is marked
//! `#[inline(never)]`, and [`KINDS`] names the kinds that Keelson's components use. Any other kind works as well; its code
//! is compiled where it is used.
use crate::api::Object;
use crate::informer::{HasMeta, InformerHandle, OWNER_INDEX};
use crate::{Api, Informer, InformerFactory, ListParams, Result, json};
use futures::future::BoxFuture;
use k8s_openapi::api::{apps, batch, coordination, core, discovery, policy};
use keelson_pods::slim::SlimPod;
use serde::{Serialize, de::DeserializeOwned};
use std::marker::PhantomData;

/// What is written and read apart from its object, or with it.
trait Part: Sync {
    /// Reads it from bytes, writes it as a value, and back.
    fn rewrite(&self, text: &[u8]) -> Result<Vec<u8>>;
}

impl<T: Serialize + DeserializeOwned> Part for PhantomData<fn() -> T> {
    fn rewrite(&self, text: &[u8]) -> Result<Vec<u8>> {
        let part: T = json::decode("part", text)?;
        let value = json::to_value(&part).and_then(json::from_value::<T>);
        json::encode("part", &value.unwrap_or(part))
    }
}

/// All that is to be compiled here for a kind: its methods use it, and a table of them makes the compiler keep it.
trait Kind: Part {
    /// Follows the kind with a shared informer and one of its own. Counts what the first finds in all, in the namespace
    /// `x`, under the name `a`, and without an owner.
    fn follow<'a>(&'a self, factory: &'a InformerFactory) -> BoxFuture<'a, [usize; 4]>;
}

impl<K: Object> Kind for PhantomData<fn() -> K> {
    fn follow<'a>(&'a self, factory: &'a InformerFactory) -> BoxFuture<'a, [usize; 4]> {
        Box::pin(async move {
            let api = Api::<K>::all(factory.client.clone());
            let alone = Informer::new(api, ListParams::default()).run(factory.stop.clone());
            let shared = factory.informer::<K>();
            shared.on_event(|_| ());
            let store = shared.store();
            store.add_index("name", |o| o.meta().name.clone().into_iter().collect());
            alone.wait_synced().await;
            shared.wait_synced().await;
            let keys = store.keys();
            [
                keys.iter().filter(|k| store.get(k).is_some()).count(),
                store.list_namespace("x").len(),
                store.by_index("name", "a").len(),
                store.list().len() - store.index_values(OWNER_INDEX).len(),
            ]
        })
    }
}

macro_rules! compiled {
    ($name:ident: $of:ident = $($ty:ty),* $(,)?) => {
        static $name: &[&dyn $of] = &[$(&PhantomData::<fn() -> $ty>),*];
    };
}

compiled! { PARTS: Part =
    core::v1::NodeStatus,
    core::v1::PodStatus,
    core::v1::PodTemplateSpec,
    apps::v1::DeploymentStatus,
    apps::v1::ReplicaSetStatus,
    batch::v1::JobStatus,
    policy::v1::PodDisruptionBudgetStatus,
}

compiled! { KINDS: Kind =
    core::v1::ConfigMap,
    core::v1::Endpoints,
    core::v1::Event,
    core::v1::Namespace,
    core::v1::Node,
    core::v1::PersistentVolumeClaim,
    core::v1::Pod,
    core::v1::ReplicationController,
    core::v1::Secret,
    core::v1::Service,
    core::v1::ServiceAccount,
    apps::v1::ControllerRevision,
    apps::v1::DaemonSet,
    apps::v1::Deployment,
    apps::v1::ReplicaSet,
    apps::v1::StatefulSet,
    batch::v1::CronJob,
    batch::v1::Job,
    coordination::v1::Lease,
    discovery::v1::EndpointSlice,
    policy::v1::PodDisruptionBudget,
}

/// It is read and never written, and shares most of its decoder with the whole pod.
#[used]
static SLIM_PODS: fn(&InformerFactory) -> InformerHandle<SlimPod> = InformerFactory::informer;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fake::Fake;
    use serde_json::{Value, json};
    use tokio_util::sync::CancellationToken;

    #[test]
    fn each_part_is_read_and_written() {
        for part in PARTS {
            let written = part.rewrite(b"{}").unwrap();
            let again = part.rewrite(&written).unwrap();
            assert_eq!(written, again, "{}", String::from_utf8_lossy(&written));
            assert!(part.rewrite(b"[]").is_err());
        }
    }

    #[tokio::test(start_paused = true)]
    async fn each_kind_is_read_written_and_followed() {
        for kind in KINDS {
            let object = json!({"metadata": {"name": "a", "namespace": "x", "resourceVersion": "1"}});
            let written: Value = serde_json::from_slice(&kind.rewrite(object.to_string().as_bytes()).unwrap()).unwrap();
            assert_eq!(written["metadata"], object["metadata"]);
            assert!(written["kind"].is_string(), "{written}");

            let fake = Fake::new();
            let factory = InformerFactory::new(fake.client(), CancellationToken::new());
            let serve = async {
                let ends = [fake.next().await.stream(), fake.next().await.stream()];
                for end in &ends {
                    end.send("ADDED", object.clone());
                    end.bookmark("2", true);
                }
                ends
            };
            let (found, _ends) = tokio::join!(kind.follow(&factory), serve);
            assert_eq!(found, [1; 4], "{written}");
            factory.stop.cancel();
        }
    }
}
