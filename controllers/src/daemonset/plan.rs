//! Decides which pods of a DaemonSet are created and deleted. Pure.
use super::backoff::Backoff;
use super::placement::Fit;
use super::survey::{Daemon, Slot, Survey, count};
use crate::common::pods::{is_ready, is_terminal, phase};
use crate::common::{key, scaled_value};
use k8s_openapi::api::apps::v1::DaemonSetSpec;
use k8s_openapi::jiff::Timestamp;
use keelson_pods::slim::SlimPod;
use std::sync::Arc;
use std::time::Duration;

/// The most creations, and the most deletions, of one reconcile.
const BURST_PODS_MAX: usize = 250;

/// What one reconcile does.
#[derive(Default)]
pub struct Plan<'a> {
    /// Nodes that get a pod.
    pub create: Vec<&'a str>,
    pub delete: Vec<Arc<SlimPod>>,
    /// Type, reason and message of each event.
    pub events: Vec<(&'static str, &'static str, String)>,
    /// The time until a failed pod may be replaced.
    pub wait: Option<Duration>,
}

/// The update strategy, with its budget in nodes.
#[derive(Clone, Copy)]
enum Strategy {
    OnDelete,
    DeleteFirst { max_unavailable: usize },
    CreateFirst { max_surge: usize },
}

impl Strategy {
    fn new(spec: &DaemonSetSpec, desired: i32) -> Self {
        let strategy = spec.update_strategy.as_ref();
        if strategy.is_some_and(|s| s.type_.as_deref() == Some("OnDelete")) {
            return Strategy::OnDelete;
        }
        let limits = strategy.and_then(|s| s.rolling_update.clone()).unwrap_or_default();
        let nodes = |limit| usize::try_from(scaled_value(limit, desired, true)).unwrap_or(0);
        match (nodes(limits.max_surge.as_ref()), nodes(limits.max_unavailable.as_ref())) {
            (0, 0) if desired > 0 => Strategy::DeleteFirst { max_unavailable: 1 },
            (0, max_unavailable) => Strategy::DeleteFirst { max_unavailable },
            (max_surge, _) => Strategy::CreateFirst { max_surge },
        }
    }
}

/// Gives each node the pods that it should have. A rollout advances only when that leaves nothing to do.
pub fn plan<'a>(spec: &DaemonSetSpec, survey: &Survey<'a>, backoff: &mut Backoff, now: Timestamp) -> Plan<'a> {
    let strategy = Strategy::new(spec, count(survey.wanted()));
    let mut plan = Plan::default();
    plan.delete.extend(survey.stranded.iter().copied().cloned());
    for slot in &survey.slots {
        if slot.fit == Fit::Unwanted {
            plan.delete(slot.remaining());
            continue;
        }
        plan.delete_ended(slot, backoff, now);
        match strategy {
            Strategy::CreateFirst { .. } => plan.keep_a_pair(slot),
            _ => plan.keep_one(slot),
        }
    }
    if plan.create.is_empty() && plan.delete.is_empty() {
        match strategy {
            Strategy::OnDelete => {}
            Strategy::DeleteFirst { max_unavailable } => plan.roll(survey, max_unavailable),
            Strategy::CreateFirst { max_surge } => plan.surge(survey, max_surge),
        }
    }
    plan.create.truncate(BURST_PODS_MAX);
    plan.delete.truncate(BURST_PODS_MAX);
    plan
}

fn running<'a>(slot: &Slot<'a>) -> impl Iterator<Item = Daemon<'a>> {
    slot.remaining().filter(|daemon| !is_terminal(daemon.pod))
}

/// The node's pod, if it has exactly one that is not being deleted.
fn only<'a>(slot: &Slot<'a>) -> Option<Daemon<'a>> {
    let mut daemons = slot.remaining();
    daemons.next().filter(|_| daemons.next().is_none())
}

impl<'a> Plan<'a> {
    fn delete(&mut self, daemons: impl IntoIterator<Item = Daemon<'a>>) {
        self.delete.extend(daemons.into_iter().map(|daemon| daemon.pod.clone()));
    }

    fn delete_ended(&mut self, slot: &Slot<'a>, backoff: &mut Backoff, now: Timestamp) {
        for daemon in slot.remaining().filter(|daemon| is_terminal(daemon.pod)) {
            let pod = format!("daemon pod {} on node {}", key(&daemon.pod.metadata), slot.node);
            if phase(daemon.pod) == "Succeeded" {
                let message = format!("Found succeeded {pod}, will try to delete it");
                self.events.push(("Normal", "SucceededDaemonPod", message));
            } else if let Err(left) = backoff.admit(slot.node, now) {
                self.wait = self.wait.into_iter().chain([left]).min();
                continue;
            } else {
                let message = format!("Found failed {pod}, will try to kill it");
                self.events.push(("Warning", "FailedDaemonPod", message));
            }
            self.delete([daemon]);
        }
    }

    /// Without surge, two pods never share a node: a terminating pod must be gone before the next is created.
    fn keep_one(&mut self, slot: &Slot<'a>) {
        if slot.fit == Fit::Wanted && slot.daemons.is_empty() {
            self.create.push(slot.node);
        }
        self.delete(running(slot).skip(1));
    }

    /// With surge, a node may have an old pod beside a new one, while the old one is the only one that serves.
    fn keep_a_pair(&mut self, slot: &Slot<'a>) {
        if slot.fit == Fit::Wanted && slot.remaining().next().is_none() {
            self.create.push(slot.node);
        }
        let mut new = running(slot).filter(|daemon| daemon.current);
        let mut old = running(slot).filter(|daemon| !daemon.current);
        if let (Some(new), Some(old)) = (new.next(), old.next())
            && (new.available || !is_ready(old.pod))
        {
            self.delete([old]);
        }
        self.delete(new.chain(old));
    }

    /// Deletes old pods. Those that are unavailable already cost nothing, and go at once.
    fn roll(&mut self, survey: &Survey<'a>, max_unavailable: usize) {
        let single = || survey.slots.iter().filter_map(only);
        let unavailable = survey.slots.len() + survey.lost - single().filter(|daemon| daemon.available).count();
        let old = || single().filter(|daemon| !daemon.current);
        self.delete(old().filter(|daemon| !daemon.available));
        self.delete(
            old()
                .filter(|daemon| daemon.available)
                .take(max_unavailable.saturating_sub(unavailable)),
        );
    }

    /// Creates new pods beside old ones. Beside an unavailable one, that needs no room in the budget.
    fn surge(&mut self, survey: &Survey<'a>, max_surge: usize) {
        let surging = survey.slots.iter().filter(|slot| slot.remaining().count() > 1).count();
        let served = survey
            .slots
            .iter()
            .filter(|slot| slot.remaining().any(|d| d.available))
            .count();
        let (mut replaceable, mut leaving) = (Vec::new(), Vec::new());
        for slot in &survey.slots {
            let Some(old) = only(slot).filter(|daemon| !daemon.current) else {
                continue;
            };
            match (slot.fit, old.available) {
                (Fit::Wanted, true) => replaceable.push(slot.node),
                (Fit::Wanted, false) => self.create.push(slot.node),
                (_, true) => leaving.push(old),
                (_, false) => self.delete([old]),
            }
        }
        self.create
            .extend(replaceable.into_iter().take(max_surge.saturating_sub(surging)));
        // Old pods that get no successor go as far as the desired number stays available without them.
        self.delete(leaving.into_iter().take(served.saturating_sub(survey.wanted().count())));
    }
}
