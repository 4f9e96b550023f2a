//! The ConfigMap `kube-root-ca.crt`, which nearly every pod mounts and which is the same in all namespaces.
//!
//! One of them is always watched. Another is watched only while it differs from that one, which halves a node's watches.
//!
//! Invariant: a pod gets only what was read from its own namespace.
use k8s_openapi::api::core::v1::ConfigMap;
use keelson_client::informer::InformerHandle;
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::Duration;
use tokio::sync::{Mutex, watch};
use tokio_util::sync::{CancellationToken, DropGuard};

pub const NAME: &str = "kube-root-ca.crt";
/// The watched one's tenant could keep it from changing, so the others are read again after this time in any case.
const UNWATCHED_MAX: Duration = Duration::from_secs(3600);

/// `None` if it is absent, or not as its controller writes it.
type Content = Option<BTreeMap<String, String>>;

/// What the copies of all namespaces share.
#[derive(Default)]
pub struct Reference {
    /// Held for the copy that is always watched.
    turn: Mutex<()>,
    content: watch::Sender<Content>,
}

/// The ConfigMap of one namespace.
pub struct Replica {
    pub inform: Box<dyn Fn(CancellationToken) -> InformerHandle<ConfigMap> + Send + Sync>,
    /// The last informer that has synced. It may have stopped since.
    pub latest: watch::Sender<Option<InformerHandle<ConfigMap>>>,
    /// Called after `latest` has changed.
    pub wake: Box<dyn Fn() + Send + Sync>,
}

impl Replica {
    /// Keeps `latest` current until the future is dropped.
    pub async fn follow(&self, reference: &Reference) {
        let _turn = tokio::select! {
            biased;
            turn = reference.turn.lock() => turn,
            never = self.follow_differences(reference.content.subscribe()) => match never {},
        };
        let _watch = self.watch(reference.content.clone()).await;
        std::future::pending().await
    }

    /// Its waits cannot fail: both senders outlive it.
    async fn follow_differences(&self, mut reference: watch::Receiver<Content>) -> Infallible {
        loop {
            let (sender, mut own) = watch::channel(None);
            let open = self.watch(sender.clone()).await;
            while own.borrow().is_none() || *own.borrow() != *reference.borrow() {
                tokio::select! {
                    _ = own.changed() => {}
                    _ = reference.changed() => {}
                }
            }
            drop(open);
            let _ = tokio::time::timeout(UNWATCHED_MAX, reference.wait_for(|content| *content != *own.borrow())).await;
        }
    }

    /// Returns when the ConfigMap was read. It is sent to `content` until the guard is dropped.
    async fn watch(&self, content: watch::Sender<Content>) -> DropGuard {
        let stop = CancellationToken::new();
        let (informer, open) = ((self.inform)(stop.clone()), stop.drop_guard());
        informer.wait_synced().await;
        let store = informer.store();
        let send = move || {
            let plain = store
                .list()
                .pop()
                .filter(|map| map.immutable != Some(true) && map.binary_data.is_none());
            content.send_replace(plain.and_then(|map| map.data.clone()));
        };
        send();
        informer.on_event(move |_| send());
        self.latest.send_replace(Some(informer));
        (self.wake)();
        open
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::objects::{ObjectKey, Objects, Source};
    use serde_json::json;

    #[tokio::test(start_paused = true)]
    async fn equal_copies_need_one_watch_and_each_namespace_gets_its_own_content() {
        let api = keelson_testing::Api::default();
        let objects = Objects::new(api.client(), std::sync::Arc::new(|_| {}), CancellationToken::new());
        let key = |namespace| ObjectKey::new(Source::ConfigMap, namespace, NAME);
        let write = |namespace, text| {
            api.put(
                "configmaps",
                &format!("{namespace}/{NAME}"),
                json!({"metadata": {}, "data": {"ca.crt": text}}),
            )
        };
        let assert_state = async |watches, texts: [&str; 2]| {
            tokio::time::sleep(Duration::from_secs(1)).await;
            assert_eq!(api.watches("configmaps"), watches);
            for (namespace, text) in ["b", "c"].into_iter().zip(texts) {
                assert_eq!(
                    objects
                        .get(&key(namespace))
                        .await
                        .unwrap()
                        .unwrap()
                        .text("ca.crt")
                        .unwrap(),
                    text
                );
            }
        };
        for namespace in ["a", "b", "c"] {
            write(namespace, "old");
            objects.set(namespace, &[key(namespace)].into());
        }
        assert_state(1, ["old", "old"]).await;
        write("b", "new");
        write("a", "new");
        assert_state(2, ["new", "old"]).await;
        write("c", "new");
        assert_state(1, ["new", "new"]).await;

        objects.set("a", &[].into());
        write("b", "third");
        write("c", "third");
        assert_state(1, ["third", "third"]).await;
        write("c", "alone");
        tokio::time::sleep(UNWATCHED_MAX).await;
        assert_state(2, ["third", "alone"]).await;
    }
}
