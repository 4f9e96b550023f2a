//! Carries out the step for a volume.
use super::plan::{VolumeStep, volume_step};
use crate::common::keyed::{Reconcile, done};
use crate::common::{Context, Outcome};
use keelson_client::events::object_ref;
use keelson_client::informer::split_key;
use keelson_client::{Api, ObjectExt, Result, Store};
use keelson_machinery::well_known::BOUND_BY_CONTROLLER;
use keelson_volumes::{Claim, Volume};
use std::sync::Arc;

/// The half of the binder that reconciles volumes.
pub struct Volumes {
    pub ctx: Context,
    pub claims: Store<Claim>,
    pub volumes: Store<Volume>,
}

impl Reconcile for Volumes {
    async fn reconcile(&self, name: &str) -> Outcome {
        let Some(volume) = self.volumes.get(name) else {
            return Ok(None);
        };
        let claim = self.claim_of(&volume).await?;
        match volume_step(&volume, claim.as_deref()) {
            VolumeStep::Nothing => {}
            VolumeStep::Phase(phase) => return done(set_phase(&self.ctx, &volume, phase, "").await),
            VolumeStep::Unbind => {
                return done(Api::all(self.ctx.client.clone()).replace(name, &unbound(&volume)).await);
            }
            VolumeStep::ModeMismatch => claim.iter().for_each(|claim| self.warn_of_modes(&volume, claim)),
            VolumeStep::Fail(reason, message) => {
                set_phase(&self.ctx, &volume, "Failed", &message).await?;
                self.ctx.event(&*volume, "Warning", reason, message);
            }
        }
        Ok(None)
    }
}

impl Volumes {
    /// Releasing a volume may delete its data, so only the server can say that the claim is gone.
    async fn claim_of(&self, volume: &Volume) -> Result<Option<Arc<Claim>>> {
        let (Some(key), Some(uid)) = (volume.claim_key(), volume.claim_uid()) else {
            return Ok(None);
        };
        let cached = self.claims.get(&key).filter(|c| c.uid() == uid);
        if cached.is_some() || matches!(volume.phase(), "Released" | "Failed") {
            return Ok(cached);
        }
        let (namespace, name) = split_key(&key);
        let live = Api::namespaced(self.ctx.client.clone(), namespace)
            .get_opt(name)
            .await?;
        Ok(live.map(Arc::new))
    }

    fn warn_of_modes(&self, volume: &Volume, claim: &Claim) {
        let warn = |about, what: String| {
            let message = format!("Cannot bind PersistentVolume {what} due to incompatible volumeMode.");
            self.ctx.events.event(&about, "Warning", "VolumeMismatch", message);
        };
        warn(
            object_ref(volume),
            format!("to requested PersistentVolumeClaim {:?}", claim.name()),
        );
        warn(
            object_ref(claim),
            format!("{:?} to requested PersistentVolumeClaim", volume.name()),
        );
    }
}

/// Undoes what a controller set. A user's reservation stays.
pub fn unbound(volume: &Volume) -> Volume {
    let mut volume = volume.clone();
    let annotations = volume.metadata.annotations.as_mut();
    if annotations.and_then(|a| a.remove(BOUND_BY_CONTROLLER)).is_some() {
        volume.spec.claim_ref = None;
    } else if let Some(claim) = &mut volume.spec.claim_ref {
        claim.uid = None;
    }
    volume
}

/// Writes the phase, unless the volume has it already.
pub async fn set_phase(ctx: &Context, volume: &Volume, phase: &str, message: &str) -> Result<()> {
    if volume.phase() != phase {
        let mut volume = volume.clone();
        volume.status.insert("phase".into(), phase.into());
        volume.status.insert("message".into(), message.into());
        Api::all(ctx.client.clone())
            .replace_status(volume.name(), &volume)
            .await?;
    }
    Ok(())
}
