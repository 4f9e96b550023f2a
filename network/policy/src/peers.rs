//! Watches this node's pods, and those in the namespaces that their policies name as peers.

use crate::pod::{self, Pod};
use crate::watch::Watched;
use k8s_openapi::api::core::v1 as api;
use keelson_client::informer::split_key;
use keelson_client::node::PEER_FIELDS;
use keelson_client::{Api, Client, Informer, ListParams};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tokio::sync::Notify;

/// For more namespaces than this, one watch of all pods is cheaper.
const NAMESPACES_MAX: usize = 32;
/// Stands for all namespaces.
pub const ALL: &str = "";

/// The pods that this node's rules depend on.
pub struct Peers<'a> {
    client: &'a Client,
    wake: &'a Arc<Notify>,
    node: &'a str,
    local: Watched<api::Pod>,
    by_namespace: BTreeMap<String, Watched<api::Pod>>,
    /// The keys of pods whose watch has ended.
    dropped: BTreeSet<String>,
}

impl<'a> Peers<'a> {
    /// Returns when the node's own pods were read.
    pub async fn start(client: &'a Client, wake: &'a Arc<Notify>, node: &'a str) -> Peers<'a> {
        let informer = Informer::new(
            Api::all(client.clone()),
            ListParams::fields(format!("spec.nodeName={node}")),
        );
        let local = Watched::start(informer.with_fields(PEER_FIELDS).with_transform(pod::strip), wake).await;
        Peers {
            client,
            wake,
            node,
            local,
            by_namespace: BTreeMap::new(),
            dropped: BTreeSet::new(),
        }
    }

    /// Watches just these namespaces, and returns when their pods were read.
    pub async fn follow(&mut self, mut namespaces: BTreeSet<String>) {
        // Half as many to go back, so that one pod that comes and goes does not cause a list of all each time.
        let most = NAMESPACES_MAX >> u8::from(self.by_namespace.contains_key(ALL));
        if namespaces.len() > most || namespaces.contains(ALL) {
            namespaces = [ALL.to_owned()].into();
        }
        let (client, wake) = (self.client, self.wake);
        let mut starting = Vec::new();
        for name in namespaces.iter().filter(|name| !self.by_namespace.contains_key(*name)) {
            let api = if name == ALL {
                Api::all(client.clone())
            } else {
                Api::namespaced(client.clone(), name)
            };
            let informer = Informer::new(api, ListParams::default())
                .batched(PEER_FIELDS)
                .with_transform(pod::strip);
            starting.push(async move { (name.clone(), Watched::start(informer, wake).await) });
        }
        self.by_namespace.extend(futures::future::join_all(starting).await);
        for (_, watched) in self.by_namespace.extract_if(.., |name, _| !namespaces.contains(name)) {
            watched.mark_all();
            self.dropped.extend(watched.take_changed().map(|(key, _)| key));
        }
    }

    /// This node's pods that have changed since the last call.
    pub fn take_local(&self) -> Vec<(String, Option<Pod>)> {
        self.local.take_changed().map(|(key, _)| self.current(key)).collect()
    }

    /// The same for those in the followed namespaces.
    pub fn take_others(&mut self) -> Vec<(String, Option<Pod>)> {
        let mut keys = std::mem::take(&mut self.dropped);
        keys.extend(
            self.by_namespace
                .values()
                .flat_map(Watched::take_changed)
                .map(|(key, _)| key),
        );
        // A local pod must not be planned before its peers are followed.
        keys.into_iter()
            .map(|key| self.current(key))
            .filter(|(_, pod)| pod.as_ref().is_none_or(|pod| !pod.local))
            .collect()
    }

    /// The watch of this node's pods is never the later one, so it alone decides about them.
    fn current(&self, key: String) -> (String, Option<Pod>) {
        let read = |watched: &Watched<api::Pod>| Pod::from_status(&*watched.store.get(&key)?, self.node);
        let others = self.by_namespace.get(ALL).or(self.by_namespace.get(split_key(&key).0));
        let pod = read(&self.local).or_else(|| read(others?).filter(|pod| !pod.local));
        (key, pod)
    }
}
