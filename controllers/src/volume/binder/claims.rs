//! Carries out the step for a claim.
use super::UNBOUND_BY_CLASS;
use super::plan::{ClaimStep, claim_status, claim_step};
use super::volumes::set_phase;
use crate::common::keyed::{Reconcile, done};
use crate::common::status::write_status;
use crate::common::{Context, Error, Outcome, pods};
use crate::volume::BY_CLAIM;
use keelson_client::events::object_ref;
use keelson_client::{Api, ListParams, ObjectExt, Result, Store};
use keelson_machinery::well_known::{BIND_COMPLETED, BOUND_BY_CONTROLLER};
use keelson_pods::slim::SlimPod;
use keelson_volumes::{Claim, ClaimExt, StorageClass, Volume};
use std::sync::Arc;

const PROVISIONER_ANNOTATIONS: [&str; 2] = [
    "volume.kubernetes.io/storage-provisioner",
    "volume.beta.kubernetes.io/storage-provisioner",
];

/// The half of the binder that reconciles claims.
pub struct Claims {
    pub ctx: Context,
    pub claims: Store<Claim>,
    pub volumes: Store<Volume>,
    pub pods: Store<SlimPod>,
    pub classes: Store<StorageClass>,
}

impl Reconcile for Claims {
    async fn reconcile(&self, key: &str) -> Outcome {
        let Some(claim) = self.claims.get(key) else {
            return Ok(None);
        };
        let volumes = match claim.volume_name() {
            Some(name) => Vec::from_iter(self.volumes.get(name)),
            None => {
                let mut volumes = self
                    .volumes
                    .by_index(UNBOUND_BY_CLASS, claim.class().unwrap_or_default());
                volumes.extend(self.volumes.by_index(BY_CLAIM, key));
                volumes
            }
        };
        let mut classes = self.classes.list();
        // A class that was created together with the claim may delay the binding, and a binding cannot be undone.
        let is_unknown = |name: &str| !name.is_empty() && classes.iter().all(|c| c.name() != name);
        if claim.volume_name().is_none() && !volumes.is_empty() && claim.class().is_some_and(is_unknown) {
            let live = Api::<StorageClass>::all(self.ctx.client.clone())
                .list(&ListParams::default())
                .await?;
            classes = live.items.into_iter().map(Arc::new).collect();
        }
        match claim_step(&claim, &volumes, &classes) {
            ClaimStep::Bind(volume) => done(self.bind(&claim, volume).await),
            ClaimStep::SetClass(class) => {
                let set = |c: &mut Claim| c.spec.get_or_insert_default().storage_class_name = Some(class.to_owned());
                done(self.update(&claim, set).await)
            }
            ClaimStep::Provision(provisioner) => self.provision(&claim, provisioner).await,
            ClaimStep::AwaitConsumer => {
                let (reason, message) = self.consumers(key);
                self.wait(&claim, "Normal", reason, message).await
            }
            ClaimStep::AwaitNamedVolume => done(self.set_status(&claim, "Pending", None).await),
            ClaimStep::Pending(kind, reason, message) => self.wait(&claim, kind, reason, message).await,
            ClaimStep::Lost(..) if claim.phase() == "Lost" => Ok(None),
            ClaimStep::Lost(reason, message) => {
                self.confirm(&claim, volumes.first().map(|v| &**v)).await?;
                self.set_status(&claim, "Lost", None).await?;
                self.ctx.event(&*claim, "Warning", reason, message.into());
                Ok(None)
            }
        }
    }
}

impl Claims {
    async fn bind(&self, claim: &Claim, volume: &Volume) -> Result<()> {
        let mut volume = volume.clone();
        if !volume.points_to(claim) {
            volume.annotate(BOUND_BY_CONTROLLER, "yes");
        }
        if !volume.points_to(claim) || volume.claim_uid().is_none() {
            volume.spec.claim_ref = Some(object_ref(claim));
            volume = Api::all(self.ctx.client.clone())
                .replace(volume.name(), &volume)
                .await?;
        }
        set_phase(&self.ctx, &volume, "Bound", "").await?;
        let complete = |claim: &mut Claim| {
            if claim.volume_name().is_none() {
                claim.spec.get_or_insert_default().volume_name = volume.metadata.name.clone();
                claim.annotate(BOUND_BY_CONTROLLER, "yes");
            }
            claim.annotate(BIND_COMPLETED, "yes");
        };
        let claim = self.update(claim, complete).await?;
        self.set_status(&claim, "Bound", Some(&volume)).await
    }

    async fn provision(&self, claim: &Claim, provisioner: &str) -> Outcome {
        let ask = |c: &mut Claim| {
            PROVISIONER_ANNOTATIONS
                .iter()
                .for_each(|key| c.annotate(key, provisioner))
        };
        let claim = self.update(claim, ask).await?;
        let message = format!(
            "Waiting for a volume to be created either by the external provisioner '{provisioner}' or manually by the \
             system administrator. If volume creation is delayed, please verify that the provisioner is running and \
             correctly registered."
        );
        self.wait(&claim, "Normal", "ExternalProvisioning", message).await
    }

    /// Events expire, so the reason for waiting is repeated each period.
    async fn wait(&self, claim: &Claim, kind: &str, reason: &str, message: String) -> Outcome {
        self.ctx.event(claim, kind, reason, message);
        self.set_status(claim, "Pending", None).await?;
        Ok(Some(self.ctx.options.claim_binder_sync_period).filter(|period| !period.is_zero()))
    }

    /// The reason and message for a claim that waits for the scheduler.
    fn consumers(&self, key: &str) -> (&'static str, String) {
        let pods = self.pods.by_index(BY_CLAIM, key);
        let waiting = pods
            .iter()
            .filter(|p| pods::is_active(p) && pods::node_name(p).is_empty());
        let mut names: Vec<&str> = waiting.map(|p| p.name()).collect();
        names.sort_unstable();
        let whom = match names.as_slice() {
            [] => {
                return (
                    "WaitForFirstConsumer",
                    "waiting for first consumer to be created before binding".into(),
                );
            }
            [name] => format!("pod {name}"),
            _ => format!("pods {}", names.join(",")),
        };
        ("WaitForPodScheduled", format!("waiting for {whom} to be scheduled"))
    }

    /// Claims and volumes arrive by separate watches. A loss is reported only if the server agrees with the cache.
    async fn confirm(&self, claim: &Claim, cached: Option<&Volume>) -> Result<(), Error> {
        if let Some(name) = claim.volume_name() {
            let live = Api::<Volume>::all(self.ctx.client.clone()).get_opt(name).await?;
            if live.as_ref().map(|v| &v.spec.claim_ref) != cached.map(|v| &v.spec.claim_ref) {
                return Err(Error::Behind);
            }
        }
        Ok(())
    }

    /// Writes the claim if `change` changes it.
    async fn update(&self, claim: &Claim, change: impl FnOnce(&mut Claim)) -> Result<Claim> {
        let mut changed = claim.clone();
        change(&mut changed);
        if changed == *claim {
            return Ok(changed);
        }
        Api::all(self.ctx.client.clone()).replace(claim.name(), &changed).await
    }

    async fn set_status(&self, claim: &Claim, phase: &str, volume: Option<&Volume>) -> Result<()> {
        let (api, status) = (Api::all(self.ctx.client.clone()), claim_status(claim, phase, volume));
        write_status(&api, claim, |c| &mut c.status, status).await.map(drop)
    }
}
