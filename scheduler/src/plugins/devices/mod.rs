//! DynamicResources: allocates devices for a pod's ResourceClaims, and reserves the claims for the pod.
mod allocator;
mod binding_conditions;
mod capacity;
mod counters;
mod extended_claim;
mod extended_resources;
mod inventory;
mod kinds;
mod ledger;
mod requests;
mod reservation;
mod status;
#[cfg(test)]
mod tests;

use super::stored::{Writer, changes_topology, written};
use crate::config::args::Args;
use crate::framework::{
    Candidates, Cluster, ClusterEvent, Code, CycleState, FailedAttempt, Feasible, Handle, NodeInfo, Plugin, PodInfo,
    PostFiltered, Rejection, Slot, Store, Verdict, default_normalize,
};
use crate::report::Events;
use allocator::Solution;
use async_trait::async_trait;
use binding_conditions::{BindingConditions, Readiness};
use extended_claim::PlannedClaim;
pub use extended_resources::{DeviceResources, ExtendedResources};
use inventory::Inventory;
use keelson_upstream::{Features, Gate, KubernetesVersion};
use kinds::{DeviceClass, DeviceTaintRule, ResourceClaim, ResourceSlice};
use parking_lot::Mutex;
use requests::{Compiler, Request};
use reservation::Reservation;
use std::borrow::Cow;
use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

pub const NAME: &str = "DynamicResources";
/// The score of a request's first alternative; each later one scores one less.
const ALTERNATIVES_MAX: i64 = 8;
const DEFAULT_BINDING_TIMEOUT: Duration = Duration::from_secs(600);

pub struct DynamicResources {
    claims: Store<ResourceClaim>,
    inventory: Arc<Inventory>,
    compiler: Compiler,
    writer: Writer,
    /// For the search on one node; zero means none.
    timeout: Duration,
    features: Features,
    events: Option<Events>,
    /// Each of these two is `None` while its gate is off.
    binding_conditions: Option<BindingConditions>,
    extended_resources: Option<Arc<ExtendedResources>>,
}

/// What a pod would get on one node.
#[derive(Default)]
struct NodePlan {
    solution: Solution,
    extended_claim: Option<PlannedClaim>,
}

/// The state of a decision.
#[derive(Default)]
struct Demands {
    claims: Vec<Arc<ResourceClaim>>,
    /// Those of the unallocated claims.
    requests: Vec<Request>,
    plans: Mutex<HashMap<Slot, NodePlan>>,
    /// A claim for extended resources that an earlier attempt has left behind.
    leftover: Option<Arc<ResourceClaim>>,
    /// An idle claim whose allocation rules out a node.
    obstacle: OnceLock<Arc<ResourceClaim>>,
}

fn refusal(why: impl Into<Cow<'static, str>>) -> Rejection {
    Rejection::unresolvable(NAME, why)
}

fn failure(why: String) -> Rejection {
    Rejection::new(Code::Error, NAME, why)
}

fn reservations(state: &CycleState) -> &[Reservation] {
    state.read::<Vec<Reservation>>().map_or(&[], Vec::as_slice)
}

impl DynamicResources {
    pub fn new(args: &Args, handle: &Handle) -> Self {
        let binding_timeout = args.device_binding_timeout.unwrap_or(DEFAULT_BINDING_TIMEOUT);
        let has_conditions = handle.features.has(Gate::DRADeviceBindingConditions);
        DynamicResources {
            claims: handle.store(),
            inventory: handle.shared(|| Inventory::new(handle)),
            compiler: Compiler::new(handle.store()),
            writer: Writer(handle.client()),
            timeout: args.filter_timeout,
            features: handle.features,
            events: handle.events.clone(),
            binding_conditions: has_conditions.then(|| BindingConditions::new(handle.store(), binding_timeout)),
            extended_resources: ExtendedResources::shared(handle),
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

    /// Returns the pod's extended resources that DeviceClasses provide, if it has any.
    fn device_resources(&self, pod: &PodInfo) -> Result<Option<DeviceResources>, Rejection> {
        let mut wishes = BTreeMap::new();
        for request in &pod.class.extended_requests {
            if let Some(resources) = &self.extended_resources
                && let Some(class_name) = resources.class_name(&request.resource)
            {
                wishes.insert(request.resource.clone(), self.compiler.any_device(class_name)?);
            }
        }
        Ok((!wishes.is_empty()).then(|| DeviceResources {
            inventory: self.inventory.clone(),
            wishes,
        }))
    }

    /// Searches for the devices that a pod would get on a node.
    fn plan(&self, state: &CycleState, pod: &PodInfo, node: &NodeInfo) -> Result<NodePlan, Rejection> {
        let mut requests = Cow::from(&state.require::<Demands>(NAME)?.requests);
        let extended_claim = state
            .read::<DeviceResources>()
            .and_then(|resources| resources.plan(pod, &node.node));
        if let Some(planned) = &extended_claim {
            requests.to_mut().extend(self.compiler.requests(&planned.claim)?);
        }
        if requests.is_empty() {
            return Ok(NodePlan::default());
        }
        match allocator::allocate(&requests, &self.inventory.reachable(&node.node), self.timeout) {
            Ok(solution) => Ok(NodePlan {
                solution,
                extended_claim,
            }),
            // After an error the pod is tried again without waiting for a change.
            Err(rejection)
                if rejection == refusal(allocator::TIMED_OUT)
                    && self.features.version() >= KubernetesVersion::V1_36 =>
            {
                Err(failure(format!("node {}: {}", node.name(), allocator::TIMED_OUT)))
            }
            Err(rejection) => Err(rejection),
        }
    }

    /// Returns whether the existing allocation of a claim rules a node out.
    fn is_unavailable(&self, claim: &ResourceClaim, node: &NodeInfo) -> bool {
        let nodes = claim
            .status
            .allocation
            .as_ref()
            .and_then(|allocation| allocation.node_selector.as_ref());
        let readiness = self
            .binding_conditions
            .as_ref()
            .map(|conditions| conditions.readiness(claim));
        nodes.is_some_and(|nodes| !nodes.matches(&node.node)) || matches!(readiness, Some(Readiness::Failed(_)))
    }
}

#[async_trait]
impl Plugin for DynamicResources {
    fn name(&self) -> &'static str {
        NAME
    }

    fn queueing_hint(&self, pod: &PodInfo, event: &ClusterEvent) -> bool {
        let has_extended_requests = !pod.class.extended_requests.is_empty();
        // A device plugin may have begun to provide the resource.
        if ExtendedResources::may_help(pod, event)
            || has_extended_requests && matches!(event, ClusterEvent::NodeUpdated { .. })
        {
            return true;
        }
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
            || matches!(event, ClusterEvent::AssignedPodRemoved(other)
                if !other.resource_claims().is_empty() || !other.class.extended_requests.is_empty())
    }

    fn pre_enqueue(&self, pod: &PodInfo) -> Verdict {
        self.claims_of(pod).map(drop).map_err(refusal)
    }

    fn pre_filter(&self, state: &mut CycleState, pod: &PodInfo, _: &Cluster) -> Result<Candidates, Rejection> {
        let claims = self.claims_of(pod).map_err(refusal)?;
        let mut leftover = None;
        if let Some(resources) = self.device_resources(pod)? {
            state.write(resources);
            leftover = self
                .extended_resources
                .as_ref()
                .and_then(|resources| resources.leftover_claim(pod));
        } else if claims.is_empty() {
            return Ok(Candidates::Skip);
        }
        let mut requests = Vec::new();
        for claim in claims.iter().filter(|claim| claim.status.allocation.is_none()) {
            if self.inventory.ledger.lock().is_assumed(&claim.metadata) {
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
            leftover,
            ..Demands::default()
        });
        Ok(Candidates::All)
    }

    fn filter(&self, state: &CycleState, pod: &PodInfo, node: &NodeInfo) -> Verdict {
        let demands = state.require::<Demands>(NAME)?;
        if demands.leftover.is_some() {
            return Err(refusal("cannot schedule extended resource claim"));
        }
        // Other nodes are filtered meanwhile, so the search runs without the lock.
        let is_planned = demands.plans.lock().contains_key(&node.slot);
        if !is_planned {
            let plan = self.plan(state, pod, node)?;
            demands.plans.lock().insert(node.slot, plan);
        }
        let mut verdict = Ok(());
        for claim in &demands.claims {
            if self.is_unavailable(claim, node) {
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
        let demands = attempt.state.read::<Demands>();
        let obstacle = demands.and_then(|demands| demands.obstacle.get());
        let leftover = demands.and_then(|demands| demands.leftover.as_ref());
        let message = match (obstacle, leftover) {
            (None, None) if self.features.version() >= KubernetesVersion::V1_37 => "",
            (None, None) if demands.is_none() => "no new claims to deallocate",
            (None, None) => "still not schedulable",
            _ if self.writer.0.is_none() => "an idle ResourceClaim would be deallocated",
            (Some(claim), _) => {
                status::deallocate(&self.writer, claim.clone(), attempt.pod)
                    .await
                    .map_err(failure)?;
                "deallocation of ResourceClaim completed"
            }
            (None, Some(claim)) => {
                extended_claim::discard(&self.writer, claim.clone(), attempt.pod)
                    .await
                    .map_err(failure)?;
                "deletion of ResourceClaim completed"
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
        let Some(plans) = state.read::<Demands>().map(|demands| demands.plans.lock()) else {
            return 0;
        };
        let requests = plans
            .get(&node.slot)
            .into_iter()
            .flat_map(|plan| plan.solution.chunk_by(|a, b| Arc::ptr_eq(&a.0, &b.0)));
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
        let plan = std::mem::take(&mut *demands.plans.lock())
            .remove(&node.slot)
            .unwrap_or_default();
        if plan.solution.is_empty() && !demands.requests.is_empty() {
            return Err(failure("claim allocation not found for node".into()));
        }
        let assume = |claim: &Arc<ResourceClaim>| self.assume(claim, &plan.solution, node.name());
        let mut reservations: Vec<_> = demands.claims.iter().map(assume).collect();
        if let Some(planned) = plan.extended_claim {
            let mut reservation = assume(&planned.claim);
            reservation.planned = Some(planned);
            reservations.push(reservation);
        }
        state.write(reservations);
        Ok(())
    }

    async fn unreserve(&self, state: &mut CycleState, pod: &PodInfo, _: &str) {
        for reservation in reservations(state) {
            self.cancel(reservation, pod).await;
        }
    }

    fn delays_binding(&self, state: &CycleState, _: &PodInfo) -> bool {
        !reservations(state).is_empty()
    }

    async fn pre_bind(&self, state: &mut CycleState, pod: &PodInfo, node: &str) -> Verdict {
        match reservations(state) {
            [] => Ok(()),
            // Most pods have no claims, and should not pay for this large future.
            reservations => Box::pin(self.bind_claims(reservations, pod, node))
                .await
                .map_err(failure),
        }
    }
}
