//! Carries a decision out: assumes the chosen devices, writes the claims, and undoes both after a failure.
use super::allocator::Solution;
use super::binding_conditions::Readiness;
use super::extended_claim::{self, PlannedClaim};
use super::kinds::ResourceClaim;
use super::ledger::Hold;
use super::{DynamicResources, status};
use crate::framework::PodInfo;
use crate::report::Event;
use serde_json::Value;
use std::sync::{Arc, OnceLock};

/// One claim of a pod that is being bound.
pub struct Reservation {
    claim: Arc<ResourceClaim>,
    /// The allocation, if it is new.
    allocation: Option<Value>,
    /// The plan, if the claim has to be created first.
    pub planned: Option<PlannedClaim>,
    created: OnceLock<Arc<ResourceClaim>>,
}

impl DynamicResources {
    /// Takes the devices that a solution has for a claim, before the next pod is decided.
    pub(super) fn assume(&self, claim: &Arc<ResourceClaim>, solution: &Solution, node: &str) -> Reservation {
        let mut allocation = None;
        if claim.status.allocation.is_none() {
            let held = solution
                .iter()
                .filter(|(wish, _)| wish.is_of(claim) && !wish.admin_access);
            let holds = held.map(|(wish, device)| Hold {
                device: device.id.clone(),
                share: wish.share(device),
            });
            self.inventory.ledger.lock().assume(&claim.metadata, holds.collect());
            allocation = Some(status::allocation(claim, solution, node, &self.features));
        }
        Reservation {
            claim: claim.clone(),
            allocation,
            planned: None,
            created: OnceLock::new(),
        }
    }

    /// Writes the reservations, and returns when their devices are ready.
    pub(super) async fn bind_claims(
        &self,
        reservations: &[Reservation],
        pod: &PodInfo,
        node: &str,
    ) -> Result<(), String> {
        let mut claims = Vec::new();
        for reservation in reservations {
            claims.push(self.write(reservation, pod).await?);
        }
        let Some(conditions) = &self.binding_conditions else {
            return Ok(());
        };
        if let Some(events) = &self.events
            && claims
                .iter()
                .any(|claim| conditions.readiness(claim) != Readiness::Ready)
        {
            events.record(Event::waits_for_devices(pod, node)).await;
        }
        futures::future::try_join_all(claims.iter().map(|claim| conditions.wait(claim)))
            .await
            .map(drop)
    }

    async fn write(&self, reservation: &Reservation, pod: &PodInfo) -> Result<Arc<ResourceClaim>, String> {
        let mut claim = &reservation.claim;
        if let Some(planned) = &reservation.planned {
            let created = planned.create(&self.writer, pod).await?;
            self.inventory
                .ledger
                .lock()
                .transfer(&claim.metadata, &created.metadata);
            claim = reservation.created.get_or_init(|| created);
            extended_claim::write_pod_status(&self.writer, pod, planned.pod_status(claim)).await?;
        }
        let written = status::reserve(&self.writer, claim, reservation.allocation.as_ref(), pod).await?;
        self.inventory.ledger.lock().confirm(&written.metadata);
        Ok(written)
    }

    /// Undoes a reservation, as far as it has got.
    pub(super) async fn cancel(&self, reservation: &Reservation, pod: &PodInfo) {
        let claim = reservation.created.get().unwrap_or(&reservation.claim);
        let result = match (&reservation.planned, reservation.created.get()) {
            (None, _) => self.release(claim, pod).await,
            (Some(_), Some(_)) => extended_claim::discard(&self.writer, claim.clone(), pod).await,
            (Some(_), None) => Ok(()),
        };
        let key = claim.metadata.key();
        if let Err(error) = result {
            tracing::warn!(
                claim = key,
                pod = pod.key(),
                error,
                "cannot remove the reservation of a ResourceClaim"
            );
        }
        if reservation.allocation.is_some() {
            let seen = self.claims.get(&key).map_or(u64::MAX, |claim| claim.metadata.version());
            self.inventory.ledger.lock().abandon(&claim.metadata, seen);
        }
    }

    /// An interrupted write may have gone through, so only the server knows what there is to undo.
    async fn release(&self, claim: &ResourceClaim, pod: &PodInfo) -> Result<(), String> {
        let claim = self.writer.refresh(claim).await?;
        if claim.status.allocation.is_some() {
            self.inventory.ledger.lock().confirm(&claim.metadata);
        }
        status::unreserve(&self.writer, claim, pod).await
    }
}
