//! Holds a binding back until the drivers report that the allocated devices are ready.
use super::kinds::ResourceClaim;
use crate::framework::Store;
use jiff::Timestamp;
use std::time::Duration;
use tokio::sync::watch;

/// How far the devices of a claim are.
#[derive(Debug, PartialEq)]
pub enum Readiness {
    Ready,
    /// A condition is not true yet, and this much time is left.
    Pending(Duration),
    Failed(String),
}

/// The judge of the binding conditions of claims.
pub struct BindingConditions {
    claims: Store<ResourceClaim>,
    changes: watch::Receiver<()>,
    /// How long after its allocation a claim must be ready.
    timeout: Duration,
}

impl BindingConditions {
    pub fn new(claims: Store<ResourceClaim>, timeout: Duration) -> Self {
        let (sender, changes) = watch::channel(());
        claims.on_change(move |_, _, _| sender.send_replace(()));
        BindingConditions {
            claims,
            changes,
            timeout,
        }
    }

    /// Returns how far the allocated devices of a claim are.
    pub fn readiness(&self, claim: &ResourceClaim) -> Readiness {
        let name = &claim.metadata.name;
        let mut is_ready = true;
        for device in claim
            .allocated_devices()
            .iter()
            .filter(|device| !device.binding_conditions.is_empty())
        {
            let status = claim.status.devices.iter().find(|status| status.id == device.id);
            let find_true = |name: &String| {
                status?
                    .conditions
                    .iter()
                    .find(|condition| condition.name == *name && condition.status == "True")
            };
            if let Some(failure) = device.binding_failure_conditions.iter().find_map(find_true) {
                return Readiness::Failed(format!(
                    "device binding failed: claim={name}, reason={}, message={:?}",
                    failure.reason, failure.message
                ));
            }
            is_ready &= device.binding_conditions.iter().all(|name| find_true(name).is_some());
        }
        if is_ready {
            return Readiness::Ready;
        }
        let allocated_at = claim
            .status
            .allocation
            .as_ref()
            .and_then(|allocation| allocation.allocation_timestamp);
        let age = allocated_at.and_then(|time| Timestamp::now().duration_since(time).try_into().ok());
        match self.timeout.checked_sub(age.unwrap_or_default()) {
            Some(time_left) => Readiness::Pending(time_left),
            None => Readiness::Failed(timed_out(claim)),
        }
    }

    /// Waits until the devices of a claim are ready. `written` is the claim as the pod has reserved it.
    pub async fn wait(&self, written: &ResourceClaim) -> Result<(), String> {
        let time_left = match self.readiness(written) {
            Readiness::Ready => return Ok(()),
            Readiness::Pending(time_left) => time_left,
            Readiness::Failed(message) => return Err(message),
        };
        tokio::time::timeout(time_left, self.follow(written))
            .await
            .map_err(|_| timed_out(written))?
    }

    async fn follow(&self, written: &ResourceClaim) -> Result<(), String> {
        let key = written.metadata.key();
        let mut changes = self.changes.clone();
        // A claim that was created just now is not in the store yet.
        let mut was_seen = false;
        loop {
            let stored = self.claims.get(&key);
            was_seen |= stored.is_some();
            match stored {
                None if !was_seen => {}
                Some(claim) if claim.metadata.version() < written.metadata.version() => {}
                Some(claim) if claim.status.allocation == written.status.allocation => match self.readiness(&claim) {
                    Readiness::Ready => return Ok(()),
                    Readiness::Pending(_) => {}
                    Readiness::Failed(message) => return Err(message),
                },
                _ => return Err(format!("claim {key} got deallocated in the meantime")),
            }
            changes.changed().await.map_err(|error| error.to_string())?;
        }
    }
}

fn timed_out(claim: &ResourceClaim) -> String {
    format!("device binding timeout: claim={}", claim.metadata.name)
}
