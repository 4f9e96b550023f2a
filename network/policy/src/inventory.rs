//! Which pod has which address, and the labels of namespaces.
//!
//! The status of a pod can lag behind the reuse of its address, so several pods may claim one. Only one owns it.

use crate::pod::{Labels, Pod};
use crate::policy::Namespaces;
use std::collections::{BTreeSet, HashMap};
use std::net::IpAddr;
use std::sync::Arc;

/// The pods of this node by address, as the kubelet knows them.
pub type Sandboxes = HashMap<IpAddr, Arc<Pod>>;

/// The pods and namespaces of the cluster.
#[derive(Default)]
pub struct Inventory {
    namespaces: HashMap<String, Labels>,
    /// By `namespace/name`.
    pods: HashMap<String, Arc<Pod>>,
    claims: HashMap<IpAddr, Vec<Arc<Pod>>>,
    sandboxes: Sandboxes,
    owners: HashMap<IpAddr, Arc<Pod>>,
    by_namespace: HashMap<String, BTreeSet<IpAddr>>,
    local: BTreeSet<IpAddr>,
    changed: BTreeSet<IpAddr>,
}

impl Inventory {
    /// Adds, changes or removes a pod of the API.
    pub fn set_pod(&mut self, key: &str, pod: Option<Pod>) {
        let (old, new) = (self.pods.remove(key), pod.map(Arc::new));
        if let Some(old) = &old {
            for ip in &old.ips {
                let claims = self.claims.entry(*ip).or_default();
                claims.retain(|claim| !Arc::ptr_eq(claim, old));
                if claims.is_empty() {
                    self.claims.remove(ip);
                }
            }
        }
        if let Some(new) = &new {
            for ip in &new.ips {
                self.claims.entry(*ip).or_default().push(new.clone());
            }
            self.pods.insert(key.to_owned(), new.clone());
        }
        for ip in old.iter().chain(&new).flat_map(|pod| &pod.ips) {
            self.choose_owner(*ip);
        }
    }

    /// Replaces the kubelet's view, which overrides the API's.
    pub fn set_sandboxes(&mut self, sandboxes: Sandboxes) {
        let ips: Vec<IpAddr> = sandboxes.keys().chain(self.sandboxes.keys()).copied().collect();
        self.sandboxes = sandboxes;
        ips.into_iter().for_each(|ip| self.choose_owner(ip));
    }

    /// Adds, relabels or removes a namespace.
    pub fn set_namespace(&mut self, name: &str, labels: Option<Labels>) {
        if self.namespaces.remove(name) != labels {
            self.changed.extend(self.by_namespace.get(name).into_iter().flatten());
        }
        self.namespaces.extend(labels.map(|labels| (name.to_owned(), labels)));
    }

    fn choose_owner(&mut self, ip: IpAddr) {
        let mut claims = self.claims.get(&ip).into_iter().flatten();
        let owner = match self.sandboxes.get(&ip) {
            // The API has the current labels, also while the pod's worker is busy.
            Some(sandbox) => claims.find(|pod| pod.uid == sandbox.uid).or(Some(sandbox)),
            None => claims.max_by_key(|pod| (pod.local, !pod.terminating, pod.created_seconds, &pod.uid)),
        };
        let old = self.owners.remove(&ip);
        self.owners.extend(owner.map(|pod| (ip, pod.clone())));
        if old.as_ref() == owner {
            return;
        }
        self.changed.insert(ip);
        self.local.remove(&ip);
        if let Some(old) = old
            && let Some(ips) = self.by_namespace.get_mut(&old.namespace)
        {
            ips.remove(&ip);
            if ips.is_empty() {
                self.by_namespace.remove(&old.namespace);
            }
        }
        if let Some(owner) = owner {
            self.by_namespace.entry(owner.namespace.clone()).or_default().insert(ip);
            self.local.extend(owner.local.then_some(ip));
        }
    }

    /// The addresses whose pod, or its namespace, has changed since the last call.
    pub fn take_changed(&mut self) -> BTreeSet<IpAddr> {
        std::mem::take(&mut self.changed)
    }

    /// The pod that has `ip`.
    pub fn owner(&self, ip: IpAddr) -> Option<&Pod> {
        self.owners.get(&ip).map(Arc::as_ref)
    }

    /// The addresses of this node's pods.
    pub fn local(&self) -> &BTreeSet<IpAddr> {
        &self.local
    }

    /// The addresses of all pods.
    pub fn all(&self) -> Vec<IpAddr> {
        self.owners.keys().copied().collect()
    }

    /// The addresses of the pods in `namespaces`.
    pub fn within(&self, namespaces: &Namespaces) -> Vec<IpAddr> {
        if let Namespaces::Named(name) = namespaces {
            return self.by_namespace.get(name).into_iter().flatten().copied().collect();
        }
        let selected = self
            .by_namespace
            .iter()
            .filter(|(name, _)| self.includes(namespaces, name));
        selected.flat_map(|(_, ips)| ips).copied().collect()
    }

    /// Whether the pod `namespace/name` is known to run on this node.
    pub fn is_local(&self, key: &str) -> bool {
        self.pods.get(key).is_some_and(|pod| pod.local)
    }

    /// The names of `namespaces`.
    pub fn names(&self, namespaces: &Namespaces) -> Vec<String> {
        match namespaces {
            Namespaces::Named(name) => vec![name.clone()],
            Namespaces::Selected(_) => self
                .namespaces
                .keys()
                .filter(|name| self.includes(namespaces, name))
                .cloned()
                .collect(),
        }
    }

    /// Whether `name` is among `namespaces`. No selector matches a namespace whose labels are not known yet.
    pub fn includes(&self, namespaces: &Namespaces, name: &str) -> bool {
        match namespaces {
            Namespaces::Named(named) => named == name,
            Namespaces::Selected(selector) => self.namespaces.get(name).is_some_and(|labels| selector.matches(labels)),
        }
    }
}
