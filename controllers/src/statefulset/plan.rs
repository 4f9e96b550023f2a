//! Decides what one reconcile does to the pods and claims of a set. It is pure.
use super::identity::{self, Ordinal, ordinals, pod_name, revision_of};
use super::status::is_running_and_ready;
use super::{claims, spec};
use crate::common::pods::{is_available, is_terminal, phase};
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use k8s_openapi::jiff::Timestamp;
use keelson_client::ObjectExt;
use keelson_pods::slim::SlimPod;
use keelson_upstream::{Features, Gate};
use serde_json::Value;
use std::collections::BTreeMap;
use std::ops::ControlFlow::{self, Break, Continue};
use std::sync::Arc;

/// Pods that one stage acts on (upstream `MaxBatchSize`). Their events bring the reconcile that goes on.
const STAGE_TASKS_MAX: usize = 500;

/// The revision that a new pod is created from.
#[derive(Clone, Copy, Debug)]
pub enum Source {
    /// `status.currentRevision`, for pods below the partition.
    Current,
    /// `status.updateRevision`, which holds the set's template.
    Update,
}

/// One write.
pub enum Step {
    /// From the claim template at this position. A plan holds no copy of a template.
    CreateClaim(usize),
    UpdateClaim(Box<PersistentVolumeClaim>),
    CreatePod(Source),
    PatchPod(Value),
    DeletePod(Arc<SlimPod>),
}

/// The writes for one ordinal, in their order.
pub type Task = (Ordinal, Vec<Step>);

/// What to do. The tasks of a stage may run at once; a stage runs only if the one before succeeded.
#[derive(Default)]
pub struct Plan {
    pub stages: Vec<Vec<Task>>,
    /// Reasons and messages of warning events.
    pub warnings: Vec<(&'static str, String)>,
    /// The pods that the rolling update deletes.
    pub replaced: Vec<Arc<SlimPod>>,
}

/// Looks a claim up by its name, in the namespace of the set.
pub type Claims<'a> = &'a dyn Fn(&str) -> Option<Arc<PersistentVolumeClaim>>;

/// Plans the next steps of `set`, which controls `pods` and whose template is the revision `update`.
pub fn plan(
    set: &StatefulSet,
    pods: &[Arc<SlimPod>],
    update: &str,
    claims: Claims<'_>,
    now: Timestamp,
    features: &Features,
) -> Plan {
    let ordinal_of = |pod: &SlimPod| Some(identity::split(pod.metadata.name.as_deref()?)?.1);
    let mut planner = Planner {
        set,
        pods: pods.iter().filter_map(|pod| Some((ordinal_of(pod)?, pod))).collect(),
        claims,
        ordered: spec(set).pod_management_policy.as_deref() != Some("Parallel"),
        now,
        plan: Plan::default(),
    };
    if planner.scale_up().is_continue() && planner.scale_down().is_continue() && is_rolling(set) {
        if features.has(Gate::MaxUnavailableStatefulSet) {
            planner.roll_within_budget(update);
        } else {
            planner.roll(update);
        }
    }
    planner.plan
}

/// Whether the controller replaces outdated pods itself; with `OnDelete` the user does.
pub fn is_rolling(set: &StatefulSet) -> bool {
    spec(set).update_strategy.as_ref().and_then(|s| s.type_.as_deref()) != Some("OnDelete")
}

fn partition(set: &StatefulSet) -> Option<i32> {
    spec(set).update_strategy.as_ref()?.rolling_update.as_ref()?.partition
}

fn delete(pod: &Arc<SlimPod>) -> Vec<Step> {
    (!pod.is_deleting())
        .then(|| Step::DeletePod(pod.clone()))
        .into_iter()
        .collect()
}

struct Planner<'a> {
    set: &'a StatefulSet,
    pods: BTreeMap<Ordinal, &'a Arc<SlimPod>>,
    claims: Claims<'a>,
    /// `OrderedReady`: each pod waits for the one before it.
    ordered: bool,
    now: Timestamp,
    plan: Plan,
}

impl Planner<'_> {
    fn is_healthy(&self, pod: &SlimPod) -> bool {
        let min_ready = spec(self.set).min_ready_seconds.unwrap_or(0);
        !pod.is_deleting() && is_running_and_ready(pod) && is_available(pod, min_ready, self.now)
    }

    /// Adds a task to the last stage, and breaks when that is full.
    fn add(&mut self, ordinal: Ordinal, steps: Vec<Step>) -> ControlFlow<()> {
        if let Some(stage) = self.plan.stages.last_mut().filter(|_| !steps.is_empty()) {
            stage.push((ordinal, steps));
            if stage.len() >= STAGE_TASKS_MAX {
                return Break(());
            }
        }
        Continue(())
    }

    /// Gives each ordinal a pod, lowest first.
    fn scale_up(&mut self) -> ControlFlow<()> {
        self.plan.stages.push(Vec::new());
        for ordinal in ordinals(self.set) {
            let pod = self.pods.get(&ordinal).copied();
            let steps = match pod {
                None => self.create(ordinal),
                Some(pod) if is_terminal(pod) => delete(pod),
                Some(pod) if pod.is_deleting() => self.retain_claims(ordinal, pod),
                Some(pod) => self.maintain(ordinal, pod),
            };
            self.add(ordinal, steps)?;
            if self.ordered && !pod.is_some_and(|pod| self.is_healthy(pod)) {
                return Break(());
            }
        }
        Continue(())
    }

    /// Deletes the pods outside the range of ordinals, highest first, after their claims have the right owners.
    fn scale_down(&mut self) -> ControlFlow<()> {
        let wanted = ordinals(self.set);
        let pods = self.pods.iter().map(|(ordinal, pod)| (*ordinal, *pod));
        let condemned: Vec<_> = pods.filter(|(ordinal, _)| !wanted.contains(ordinal)).collect();
        self.plan.stages.push(Vec::new());
        for &(ordinal, pod) in condemned.iter().rev() {
            let steps = self.retain_claims(ordinal, pod);
            self.add(ordinal, steps)?;
        }
        self.plan.stages.push(Vec::new());
        match condemned.split_last() {
            Some((&(ordinal, pod), lower)) if self.ordered => {
                if self.is_healthy(pod) || lower.iter().all(|(_, pod)| self.is_healthy(pod)) {
                    self.add(ordinal, delete(pod))?;
                }
                Break(())
            }
            _ => condemned
                .iter()
                .rev()
                .try_for_each(|&(ordinal, pod)| self.add(ordinal, delete(pod))),
        }
    }

    /// Deletes the highest outdated pod at or above the partition, once all above it are available.
    fn roll(&mut self, update: &str) {
        let wanted = ordinals(self.set);
        let lowest = wanted.start + Ordinal::from(partition(self.set).unwrap_or(0));
        for ordinal in (lowest..wanted.end).rev() {
            let Some(&pod) = self
                .pods
                .get(&ordinal)
                .filter(|pod| !pod.is_deleting() && !is_terminal(pod))
            else {
                return;
            };
            if revision_of(pod) != update {
                self.plan.stages.push(vec![(ordinal, delete(pod))]);
                self.plan.replaced.push(pod.clone());
                return;
            }
            if !self.is_healthy(pod) {
                return;
            }
        }
    }

    /// Deletes outdated pods at or above the partition, highest first, until `maxUnavailable` pods are unavailable.
    fn roll_within_budget(&mut self, update: &str) {
        let wanted = ordinals(self.set);
        let replicas = spec(self.set).replicas.unwrap_or(1);
        let rolling = spec(self.set)
            .update_strategy
            .as_ref()
            .and_then(|strategy| strategy.rolling_update.as_ref());
        let allowed = crate::common::scaled_value(
            rolling.and_then(|rolling| rolling.max_unavailable.as_ref()),
            replicas,
            false,
        );
        let pods = self.pods.iter().filter(|(ordinal, _)| wanted.contains(ordinal));
        let available = pods.clone().filter(|(_, pod)| self.is_healthy(pod)).count();
        let mut budget = i64::from(allowed.max(1)) - (i64::from(replicas) - available as i64);

        let lowest = wanted.start + Ordinal::from(partition(self.set).unwrap_or(0));
        let mut stage = Vec::new();
        for (&ordinal, &pod) in pods.rev().take_while(|(ordinal, _)| **ordinal >= lowest) {
            let is_outdated = revision_of(pod) != update && !pod.is_deleting() && !is_terminal(pod);
            // Replacing a pod that is unavailable anyway costs nothing.
            let is_healthy = self.is_healthy(pod);
            if is_outdated && (budget > 0 || !is_healthy) && stage.len() < STAGE_TASKS_MAX {
                budget -= i64::from(is_healthy);
                stage.push((ordinal, delete(pod)));
                self.plan.replaced.push(pod.clone());
            }
        }
        self.plan.stages.push(stage);
    }

    fn create(&mut self, ordinal: Ordinal) -> Vec<Step> {
        let set = self.set;
        for (name, claim) in self.existing_claims(ordinal) {
            if claims::is_stale(set, ordinal, &claim) {
                return Vec::new();
            }
            if claim.is_deleting() {
                let (pod, set) = (pod_name(set, ordinal), set.name());
                let message =
                    format!("Create Pod {pod} in StatefulSet {set} failed error: pvc {name} is being deleted");
                self.plan.warnings.push(("FailedCreate", message));
                return Vec::new();
            }
        }
        // Without a partition, the pods that the rolling update has not reached keep their revision.
        let not_reached = || set.status.as_ref()?.current_replicas.filter(|_| is_rolling(set));
        let held_back = Ordinal::from(partition(set).or_else(not_reached).unwrap_or(0));
        let source = if ordinal < ordinals(set).start + held_back {
            Source::Current
        } else {
            Source::Update
        };
        let mut steps = self.create_claims(ordinal);
        steps.push(Step::CreatePod(source));
        steps
    }

    fn maintain(&mut self, ordinal: Ordinal, pod: &SlimPod) -> Vec<Step> {
        let mut steps = self.retain_claims(ordinal, pod);
        let repair = identity::repair(self.set, ordinal, pod);
        if phase(pod) == "Pending" || repair.is_some() {
            steps.extend(self.create_claims(ordinal));
        }
        steps.extend(repair.map(Step::PatchPod));
        steps
    }

    fn existing_claims(&self, ordinal: Ordinal) -> Vec<(String, Arc<PersistentVolumeClaim>)> {
        let names = claims::templates(self.set).map(|template| claims::name(self.set, template, ordinal));
        names
            .filter_map(|name| (self.claims)(&name).map(|claim| (name, claim)))
            .collect()
    }

    fn create_claims(&self, ordinal: Ordinal) -> Vec<Step> {
        claims::templates(self.set)
            .enumerate()
            .filter(|(_, template)| (self.claims)(&claims::name(self.set, template, ordinal)).is_none())
            .map(|(position, _)| Step::CreateClaim(position))
            .collect()
    }

    fn retain_claims(&mut self, ordinal: Ordinal, pod: &SlimPod) -> Vec<Step> {
        let mut steps = Vec::new();
        for (name, claim) in self.existing_claims(ordinal) {
            let retention = claims::retention(self.set, ordinal, pod, &claim);
            if retention.conflict && (retention.owners.is_some() || phase(pod) == "Pending") {
                // The spelling is upstream's.
                let message = format!(
                    "PersistentVolumeClaim {name} has a conflicting OwnerReference that acts as a manging controller, \
                     the retention policy is ignored for this claim"
                );
                self.plan.warnings.push(("ConflictingController", message));
            }
            if retention.owners.is_some() {
                let mut claim = Arc::unwrap_or_clone(claim);
                claim.metadata.owner_references = retention.owners;
                steps.push(Step::UpdateClaim(Box::new(claim)));
            }
        }
        steps
    }
}
