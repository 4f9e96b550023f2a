//! Carries out the choices of VolumeBinding: remembers them, writes them, and waits until the claims are bound.
//!
//! A choice is assumed from Reserve until the stores show it, or it fails. Every write is conditional, so a forgotten
//! choice costs another attempt and never gives a volume away twice.
use super::kinds::{CSIDriver, CSIStorageCapacity, Size};
use super::matching::Waiting;
use super::{Storage, key_of};
use crate::framework::{Handle, Node, Store};
use crate::plugins::stored::{Index, Writable, Writer};
use keelson_client::ObjectExt;
use keelson_machinery::well_known::{BOUND_BY_CONTROLLER, SELECTED_NODE};
use keelson_volumes::matching::Matcher;
use keelson_volumes::{Claim, ClaimExt, StorageClass, Volume};
use parking_lot::Mutex;
use serde_json::json;
use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use tokio::sync::Notify;

/// The choices under way, by the keys of their claims. Pods that share a claim have one each.
type Assumed = Arc<Mutex<HashMap<String, Vec<Arc<Choice>>>>>;

struct Choice {
    claim: Arc<Claim>,
    /// `None` to provision one.
    volume: Option<Arc<Volume>>,
    node: Arc<Node>,
    /// Notified when the claim or its volume changes.
    changed: Notify,
}

/// A choice that other decisions respect until this is dropped.
pub struct Reservation(Arc<Choice>, Assumed);

impl Drop for Reservation {
    fn drop(&mut self) {
        let (key, mut assumed) = (key_of(&self.0.claim), self.1.lock());
        let mut choices = assumed.remove(&key).unwrap_or_default();
        choices.retain(|choice| !Arc::ptr_eq(choice, &self.0));
        if !choices.is_empty() {
            assumed.insert(key, choices);
        }
    }
}

/// One is shared by all profiles.
pub(super) struct Binder {
    pub storage: Storage,
    /// By [`group_of`].
    volumes: Index<Volume>,
    /// By class.
    capacities: Index<CSIStorageCapacity>,
    drivers: Store<CSIDriver>,
    assumed: Assumed,
    writer: Writer,
}

/// The key of the volume's claim, or else its class.
fn group_of(volume: &Volume) -> String {
    volume.claim_key().unwrap_or_else(|| volume.class().to_owned())
}

impl Binder {
    pub fn new(handle: &Handle) -> Self {
        let storage = Storage::new(handle);
        let binder = Binder {
            volumes: Index::new(&storage.volumes, group_of),
            capacities: Index::new(&handle.store(), |c: &CSIStorageCapacity| c.storage_class_name.clone()),
            drivers: handle.store(),
            assumed: Assumed::default(),
            writer: Writer(handle.client()),
            storage,
        };
        let assumed = binder.assumed.clone();
        let wake = move |claim: &str| {
            assumed
                .lock()
                .get(claim)
                .into_iter()
                .flatten()
                .for_each(|c| c.changed.notify_one())
        };
        let wake_claim = wake.clone();
        binder.storage.claims.on_change(move |key, _, _| wake_claim(key));
        binder
            .storage
            .volumes
            .on_change(move |_, old, new| old.iter().chain(&new).for_each(|v| wake(&group_of(v))));
        binder
    }

    /// Collects what an unbound claim could get.
    pub fn offers(&self, claim: Arc<Claim>, class: Arc<StorageClass>) -> Waiting {
        let mut choices = self.assumed.lock().get(&key_of(&claim)).cloned().unwrap_or_default();
        let choice = choices.pop().filter(|choice| choice.claim.uid() == claim.uid());
        let (selected_node, volumes) = match (choice.as_deref(), claim.selected_node()) {
            (
                Some(Choice {
                    volume: Some(volume), ..
                }),
                _,
            ) => (None, vec![volume.clone()]),
            (Some(choice), _) => (Some(choice.node.name.to_string()), Vec::new()),
            (None, Some(node)) => (Some(node.to_owned()), Vec::new()),
            (None, None) => (None, self.volumes_for(&claim)),
        };
        let reporting = self
            .drivers
            .get(&class.provisioner)
            .filter(|driver| driver.spec.storage_capacity);
        let capacities = reporting.map(|_| {
            let mut all = self.capacities.get(claim.class().unwrap_or_default());
            all.retain(|c| c.maximum_volume_size.or(c.capacity) >= Some(Size(claim.request().value())));
            all
        });
        Waiting {
            claim,
            class,
            selected_node,
            volumes,
            capacities,
        }
    }

    fn volumes_for(&self, claim: &Claim) -> Vec<Arc<Volume>> {
        let matcher = Matcher::new(claim);
        if let Some(reserved) = self
            .volumes
            .get(&key_of(claim))
            .into_iter()
            .find(|v| matcher.may_schedule_on(v))
        {
            return vec![reserved];
        }
        let assumed = self.assumed.lock();
        let mut free = self.volumes.get(claim.class().unwrap_or_default());
        if !free.is_empty() {
            let taken = assumed.values().flatten().filter_map(|choice| choice.volume.as_ref());
            let taken: HashSet<_> = taken.map(|volume| volume.name()).collect();
            free.retain(|volume| matcher.takes_free(volume) && !taken.contains(volume.name()));
            free.sort_by_cached_key(|volume| volume.size());
        }
        free
    }

    pub fn assume(&self, waiting: &Waiting, volume: Option<&Arc<Volume>>, node: &Arc<Node>) -> Reservation {
        let choice = Arc::new(Choice {
            claim: waiting.claim.clone(),
            volume: volume.cloned(),
            node: node.clone(),
            changed: Notify::new(),
        });
        self.assumed
            .lock()
            .entry(key_of(&waiting.claim))
            .or_default()
            .push(choice.clone());
        Reservation(choice, self.assumed.clone())
    }

    /// Writes the choice, and returns when the volume controller has bound the claim.
    pub async fn bind(&self, Reservation(choice, _): &Reservation) -> Result<(), String> {
        let version = match &choice.volume {
            Some(volume) => self.write_claim_ref(volume, &choice.claim).await?,
            None => self.write_selected_node(choice).await?,
        };
        while !self.is_bound(choice, version)? {
            choice.changed.notified().await;
        }
        Ok(())
    }

    async fn write_claim_ref(&self, volume: &Arc<Volume>, claim: &Claim) -> Result<u64, String> {
        let change = |volume: &Volume| {
            if !Matcher::new(claim).may_schedule_on(volume) {
                return Err(format!("pv {:?} is no longer available", volume.name()));
            }
            let meta = &claim.metadata;
            let mut patch = json!({"spec": {"claimRef": {"apiVersion": "v1", "kind": "PersistentVolumeClaim",
                "namespace": meta.namespace, "name": meta.name, "uid": meta.uid,
                "resourceVersion": meta.resource_version}}});
            match &volume.spec.claim_ref {
                Some(to) if to.uid == meta.uid => return Ok(None),
                Some(_) => {}
                None => patch["metadata"]["annotations"][BOUND_BY_CONTROLLER] = "yes".into(),
            }
            Ok(Some(patch))
        };
        Ok(self
            .writer
            .update(volume.clone(), "", &change)
            .await?
            .identity()
            .version())
    }

    async fn write_selected_node(&self, choice: &Choice) -> Result<u64, String> {
        let patch = json!({"metadata": {"annotations": {SELECTED_NODE: choice.node.name}}});
        let change = |claim: &Claim| {
            Ok((claim.selected_node().is_none() && claim.volume_name().is_none()).then(|| patch.clone()))
        };
        Ok(self
            .writer
            .update(choice.claim.clone(), "", &change)
            .await?
            .identity()
            .version())
    }

    /// `written` is the version of our write. An older object in a store says nothing about the outcome.
    fn is_bound(&self, choice: &Choice, written: u64) -> Result<bool, String> {
        let (meta, node) = (&choice.claim.metadata, &choice.node);
        let gone = |kind, name| format!("failed to check binding: {kind} {name:?} not found");
        let claim = self
            .storage
            .claims
            .get(&key_of(&choice.claim))
            .filter(|claim| claim.metadata.uid == meta.uid);
        let claim = claim.ok_or_else(|| gone("persistentvolumeclaim", choice.claim.name()))?;
        if let Some(name) = choice.volume.as_ref().map(|volume| volume.name()) {
            let volume = self
                .storage
                .volumes
                .get(name)
                .ok_or_else(|| gone("persistentvolume", name))?;
            if volume.identity().version() < written {
                return Ok(false);
            }
            if volume.spec.claim_ref.as_ref().is_none_or(|to| to.uid != meta.uid) {
                return Err(format!("ClaimRef got reset for pv {name:?}"));
            }
        } else if claim.identity().version() >= written && claim.selected_node() != Some(&node.name) {
            // A provisioner removes the annotation to ask for another node.
            return Err(format!("provisioning failed for PVC {:?}", claim.name()));
        }
        match self.storage.volumes.get(claim.volume_name().unwrap_or_default()) {
            Some(volume) if !volume.reaches(|key| node.labels.get(key)) => Err(format!(
                "pv {:?} node affinity doesn't match node {:?}: no matching NodeSelectorTerms",
                volume.name(),
                node.name
            )),
            volume => Ok(volume.is_some() && claim.is_bound()),
        }
    }
}
