//! DynamicResources: allocates devices for a pod's ResourceClaims, and reserves the claims for the pod.
mod allocator;
mod inventory;
mod kinds;
mod requests;
mod status;
#[cfg(test)]
mod tests;

use super::stored::{Writer, changes_topology, written};
use crate::framework::{
    Candidates, Cluster, ClusterEvent, Code, CycleState, FailedAttempt, Feasible, Handle, NodeInfo, Plugin, PodInfo,
    PostFiltered, Rejection, Slot, Store, Verdict, default_normalize,
};
use allocator::Solution;
use async_trait::async_trait;
use inventory::Inventory;
use kinds::{DeviceClass, DeviceTaintRule, ResourceClaim, ResourceSlice};
use parking_lot::Mutex;
use requests::{Compiler, Request};
use serde_json::Value;
use std::borrow::Cow;
use std::collections::HashMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

pub const NAME: &str = "DynamicResources";
/// The score of a request's first alternative; each later one scores one less.
const ALTERNATIVES_MAX: i64 = 8;

pub struct DynamicResources {
    claims: Store<ResourceClaim>,
    inventory: Arc<Inventory>,
    compiler: Compiler,
    writer: Writer,
    /// For the search on one node; zero means none.
    timeout: Duration,
}

/// The state of a decision.
#[derive(Default)]
struct Demands {
    claims: Vec<Arc<ResourceClaim>>,
    /// Those of the unallocated claims.
    requests: Vec<Request>,
    solutions: Mutex<HashMap<Slot, Solution>>,
    /// An idle claim whose allocation rules out a node.
    obstacle: OnceLock<Arc<ResourceClaim>>,
}

/// The state of a binding: each claim, with its allocation if that is new.
struct Reserved(Vec<(Arc<ResourceClaim>, Option<Value>)>);

fn refusal(why: impl Into<Cow<'static, str>>) -> Rejection {
    Rejection::unresolvable(NAME, why)
}

fn failure(why: String) -> Rejection {
    Rejection::new(Code::Error, NAME, why)
}

fn reserved(state: &CycleState) -> &[(Arc<ResourceClaim>, Option<Value>)] {
    state.read::<Reserved>().map_or(&[], |reserved| &reserved.0)
}

impl DynamicResources {
    pub fn new(timeout: Duration, handle: &Handle) -> Self {
        DynamicResources {
            claims: handle.store(),
            inventory: handle.shared(|| Inventory::new(handle)),
            compiler: Compiler::new(handle.store()),
            writer: Writer(handle.client()),
            timeout,
        }
    }

    fn claims_of(&self, pod: &PodInfo) -> Result<Vec<Arc<ResourceClaim>>, String> {
        let mut claims = Vec::<Arc<ResourceClaim>>::new();
        for entry in pod.resource_claims() {
            let name = match &entry.claim_name {
                Some(name) => name,
                None if entry.has_status => continue,
                None => return Err(format!("pod {:?}: ResourceClaim not created yet", pod.key())),
            };
            let key = format!("{}/{name}", pod.namespace());
            let claim = self
                .claims
                .get(&key)
                .ok_or_else(|| format!("could not find ResourceClaim {key:?}"))?;
            if claim.metadata.deletion_timestamp.is_some() {
                return Err(format!("resourceclaim {name:?} is being deleted"));
            }
            if entry.from_template {
                claim.metadata.check_owner("ResourceClaim", pod)?;
            }
            if claims.iter().all(|known| known.metadata.name != *name) {
                claims.push(claim);
            }
        }
        Ok(claims)
    }

    /// An interrupted write may have gone through, so only the server knows what there is to undo.
    async fn release(&self, claim: &ResourceClaim, pod: &PodInfo) -> Result<(), String> {
        let claim = self.writer.refresh(claim).await?;
        if claim.status.allocation.is_some() {
            self.inventory.confirm(&claim.metadata);
        }
        status::unreserve(&self.writer, claim, pod).await
    }
}

#[async_trait]
impl Plugin for DynamicResources {
    fn name(&self) -> &'static str {
        NAME
    }

    fn queueing_hint(&self, pod: &PodInfo, event: &ClusterEvent) -> bool {
        if let Some((old, new)) = event.object::<ResourceClaim>() {
            let is_own = |claim: &ResourceClaim| {
                let mut names = pod.resource_claims().iter().flat_map(|entry| &entry.claim_name);
                claim.metadata.namespace == pod.namespace() && names.any(|name| *name == claim.metadata.name)
            };
            let [before, after] = [old, new].map(|claim| claim?.status.allocation.as_ref());
            return new.is_some_and(is_own) || before.is_some() && before != after;
        }
        changes_topology(event)
            || event.object::<ResourceSlice>().is_some()
            || event.object::<DeviceTaintRule>().is_some()
            || written::<DeviceClass>(event).is_some()
            || matches!(event, ClusterEvent::AssignedPodRemoved(other) if !other.resource_claims().is_empty())
    }

    fn pre_enqueue(&self, pod: &PodInfo) -> Verdict {
        self.claims_of(pod).map(drop).map_err(refusal)
    }

    fn pre_filter(&self, state: &mut CycleState, pod: &PodInfo, _: &Cluster) -> Result<Candidates, Rejection> {
        let (claims, mut requests) = (self.claims_of(pod).map_err(refusal)?, Vec::new());
        if claims.is_empty() {
            return Ok(Candidates::Skip);
        }
        for claim in claims.iter().filter(|claim| claim.status.allocation.is_none()) {
            if self.inventory.is_assumed(&claim.metadata) {
                let key = claim.metadata.key();
                return Err(refusal(format!(
                    "resource claim {key} is in the process of being allocated"
                )));
            }
            requests.extend(self.compiler.requests(claim)?);
        }
        state.write(Demands {
            claims,
            requests,
            ..Demands::default()
        });
        Ok(Candidates::All)
    }

    fn filter(&self, state: &CycleState, pod: &PodInfo, node: &NodeInfo) -> Verdict {
        let demands = state.require::<Demands>(NAME)?;
        if !demands.requests.is_empty() && !demands.solutions.lock().contains_key(&node.slot) {
            let solution = allocator::allocate(&demands.requests, &self.inventory.reachable(&node.node), self.timeout)?;
            demands.solutions.lock().insert(node.slot, solution);
        }
        let mut verdict = Ok(());
        for claim in &demands.claims {
            let nodes = claim.status.allocation.as_ref().and_then(|a| a.node_selector.as_ref());
            if nodes.is_some_and(|nodes| !nodes.matches(&node.node)) {
                verdict = Err(refusal("resourceclaim not available on the node"));
                if status::is_idle(claim, pod) {
                    demands.obstacle.get_or_init(|| claim.clone());
                }
            }
        }
        verdict
    }

    async fn post_filter(&self, attempt: &FailedAttempt<'_>) -> Result<PostFiltered, Rejection> {
        // Upstream's plugin misses its state when an earlier PreFilter has ended the attempt, and users read this text.
        let early = attempt.diagnosis.pre_filter.as_ref();
        if early.is_some_and(|r| r.code == Code::UnschedulableAndUnresolvable && r.plugin != NAME) {
            return Err(failure("not found".into()));
        }
        let message = match attempt.state.read::<Demands>().map(|demands| demands.obstacle.get()) {
            None => "no new claims to deallocate",
            Some(None) => "still not schedulable",
            Some(Some(_)) if self.writer.0.is_none() => "an idle ResourceClaim would be deallocated",
            Some(Some(claim)) => {
                status::deallocate(&self.writer, claim.clone(), attempt.pod)
                    .await
                    .map_err(failure)?;
                "deallocation of ResourceClaim completed"
            }
        };
        Ok(PostFiltered {
            message: message.into(),
            ..PostFiltered::default()
        })
    }

    fn pre_score(&self, state: &mut CycleState, _: &PodInfo, _: &Cluster, _: &[Feasible]) -> bool {
        state.read::<Demands>().is_some()
    }

    fn score(&self, state: &CycleState, _: &PodInfo, node: &NodeInfo) -> i64 {
        let Some(solutions) = state.read::<Demands>().map(|demands| demands.solutions.lock()) else {
            return 0;
        };
        let requests = solutions
            .get(&node.slot)
            .into_iter()
            .flat_map(|all| all.chunk_by(|a, b| Arc::ptr_eq(&a.0, &b.0)));
        requests
            .filter_map(|devices| devices[0].0.rank)
            .map(|rank| (ALTERNATIVES_MAX - rank as i64).max(0))
            .sum()
    }

    fn normalize(&self, _: &CycleState, scores: &mut [i64]) {
        default_normalize(false, scores);
    }

    fn reserve(&self, state: &mut CycleState, _: &PodInfo, node: &NodeInfo) -> Verdict {
        let Some(demands) = state.read::<Demands>() else {
            return Ok(());
        };
        let solution = std::mem::take(&mut *demands.solutions.lock())
            .remove(&node.slot)
            .unwrap_or_default();
        if solution.is_empty() && !demands.requests.is_empty() {
            return Err(failure("claim allocation not found for node".into()));
        }
        let assume = |claim: &Arc<ResourceClaim>| {
            let held = solution
                .iter()
                .filter(|(wish, _)| wish.is_of(claim) && !wish.admin_access);
            self.inventory
                .assume(&claim.metadata, held.map(|(_, device)| device.id.clone()).collect());
            status::allocation(claim, &solution)
        };
        let claims = demands
            .claims
            .iter()
            .map(|c| (c.clone(), c.status.allocation.is_none().then(|| assume(c))));
        state.write(Reserved(claims.collect()));
        Ok(())
    }

    async fn unreserve(&self, state: &mut CycleState, pod: &PodInfo, _: &str) {
        for (claim, allocation) in reserved(state) {
            let key = claim.metadata.key();
            if let Err(error) = self.release(claim, pod).await {
                tracing::warn!(
                    claim = key,
                    pod = pod.key(),
                    error,
                    "cannot remove the reservation of a ResourceClaim"
                );
            }
            if allocation.is_some() {
                let seen = self.claims.get(&key).map_or(u64::MAX, |claim| claim.metadata.version());
                self.inventory.abandon(&claim.metadata, seen);
            }
        }
    }

    fn delays_binding(&self, state: &CycleState, _: &PodInfo) -> bool {
        !reserved(state).is_empty()
    }

    async fn pre_bind(&self, state: &mut CycleState, pod: &PodInfo, _: &str) -> Verdict {
        for (claim, allocation) in reserved(state) {
            let written = status::reserve(&self.writer, claim, allocation.as_ref(), pod)
                .await
                .map_err(failure)?;
            self.inventory.confirm(&written.metadata);
        }
        Ok(())
    }
}
