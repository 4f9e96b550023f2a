//! One attempt: the decision, and what follows from it.
use super::binding::Binding;
use super::{Scheduler, eviction};
use crate::decide::Failure;
use crate::framework::{
    Candidate, ClusterEvent, Code, Nomination, PodId, PodInfo, Point, Profile, Rejection, Unscheduled,
};
use crate::queue::{Attempt, Cause};
use crate::report::Change;
use std::sync::Arc;
use std::time::Instant;
use tokio::sync::OwnedSemaphorePermit;
use tokio_util::sync::CancellationToken;

impl Scheduler {
    pub(super) async fn attempt(&mut self, attempt: Attempt, permit: OwnedSemaphorePermit) {
        let pod = attempt.pod.clone();
        let Some(profile) = self.profiles.get(&pod.class.scheduler_name).cloned() else {
            return;
        };
        if let Err(gate) = profile.pre_enqueue(&pod) {
            let cause = Cause {
                plugins: profile.plugin(gate.plugin).into_iter().collect(),
                message: gate.message(),
                gated: true,
                ..Cause::default()
            };
            return self.queue.park(pod.id, cause, attempt.began);
        }
        let nominated = self.cluster.withdraw(pod.id);
        let decision = self
            .decider
            .decide(&profile, &self.cluster, &pod, nominated.as_deref())
            .await;
        self.shared
            .metrics
            .algorithm_seconds
            .observe_seconds(attempt.began.elapsed());
        let (info, mut state) = match decision {
            Ok(chosen) => chosen,
            Err(failure) => return self.no_node(&attempt, &profile, failure, nominated),
        };
        let (node, reserved) = (info.node.name.clone(), profile.reserve(&mut state, &pod, info));
        self.cluster.put_pod(pod.clone(), &node);
        self.queue.wake_successor(pod.id, attempt.began);
        if nominated.is_some_and(|nominated| nominated != node) {
            self.tell(ClusterEvent::AssignedPodRemoved(pod.clone()));
        }
        let mut waiters = profile.at(Point::Permit).iter().chain(profile.at(Point::PreBind));
        let gone = waiters
            .any(|(plugin, _)| plugin.delays_binding(&state, &pod))
            .then(CancellationToken::new);
        self.delayed
            .extend(gone.clone().map(|gone| (pod.id, gone.drop_guard())));
        let span = attempt.span().with("k8s.node.name", &node);
        let binding = Binding {
            shared: self.shared.clone(),
            status: self.statuses.writer(pod.id),
            permit: gone.is_none().then_some(permit),
            gone,
            profile,
            state,
            attempt,
            node,
        };
        self.tasks.spawn(span.around(binding.run(reserved)));
    }

    fn no_node(&mut self, attempt: &Attempt, profile: &Profile, failure: Failure, nominated: Option<Arc<str>>) {
        let (pod, message) = (&attempt.pod, failure.message());
        attempt.span().end(Some(&message));
        let is_error = matches!(failure, Failure::Error(_));
        let mut cause = Cause {
            message: message.clone(),
            ..Cause::default()
        };
        let mut node = None;
        if let Failure::NoFit(diagnosis, nomination) = failure {
            // An extender is no plugin and has no hints: after its rejection every event wakes the pod.
            let plugins: Option<Vec<_>> = diagnosis.plugins.iter().map(|name| profile.plugin(name)).collect();
            (cause.plugins, cause.pending) = (plugins.unwrap_or_default(), diagnosis.pending);
            self.shared
                .metrics
                .preemption_attempts
                .add(u64::from(!profile.at(Point::PostFilter).is_empty()));
            node = match nomination {
                Nomination::Keep => nominated.clone(),
                Nomination::Clear => None,
                Nomination::Preempt(candidate) => Some(self.preempt(pod, candidate)),
            };
        }
        if nominated.is_some() && nominated != node {
            self.tell(ClusterEvent::AssignedPodRemoved(pod.clone()));
        }
        if let Some(node) = &node {
            self.cluster.nominate(pod.clone(), node);
            cause.nominated = true;
        }
        match is_error {
            true => self.queue.fail(pod.id, Instant::now()),
            false => self.queue.park(pod.id, cause, Instant::now()),
        }
        let nomination = (node != nominated || node.as_deref() != pod.nominated_node()).then_some(node);
        self.report(
            attempt,
            is_error,
            message,
            Change {
                nomination,
                ..Change::default()
            },
        );
    }

    /// Starts the evictions, and returns the node.
    fn preempt(&mut self, pod: &Arc<PodInfo>, Candidate { node, victims, .. }: Candidate) -> Arc<str> {
        self.shared.metrics.preemption_victims.observe(victims.len() as f64);
        for victim in victims {
            if self.cluster.victims.insert(victim.id) && !victim.terminating {
                self.tasks
                    .spawn(eviction::evict(self.shared.clone(), victim, pod.clone(), node.clone()));
            }
        }
        let nominees = self
            .cluster
            .node(&node)
            .map(|info| info.nominated.clone())
            .unwrap_or_default();
        for displaced in nominees.into_iter().filter(|other| other.priority() < pod.priority()) {
            self.cluster.withdraw(displaced.id);
            self.statuses.write(
                &displaced,
                Change {
                    nomination: Some(None),
                    ..Change::default()
                },
            );
            self.queue.wake(displaced.id, "ForceActivate", Instant::now());
            self.tell(ClusterEvent::AssignedPodRemoved(displaced));
        }
        node
    }

    /// The pods that wait for the victim's room preempt again after a backoff.
    pub(super) fn not_evicted(&mut self, victim: PodId) {
        self.cluster.victims.remove(&victim);
        for nominee in self.cluster.pod(victim).iter().flat_map(|(node, _)| &node.nominated) {
            self.queue.fail(nominee.id, Instant::now());
        }
    }

    pub(super) fn not_bound(&mut self, attempt: &Attempt, rejection: &Rejection) {
        let id = attempt.pod.id;
        // If the pod has left the queue, the watch has shown it bound or gone, and the cache is right.
        if self.queue.get(id).is_some() {
            self.delayed.remove(&id);
            self.unplace(id);
            self.queue.fail(id, Instant::now());
        }
        let change = Change {
            nomination: Some(None),
            if_unchanged: true,
            condition: None,
        };
        self.report(attempt, rejection.code == Code::Error, rejection.message(), change);
    }

    fn report(&mut self, attempt: &Attempt, is_error: bool, message: String, mut change: Change) {
        let (result, reason) = if is_error {
            ("error", "SchedulerError")
        } else {
            ("unschedulable", "Unschedulable")
        };
        self.shared.metrics.attempted(attempt, result);
        let Some(pod) = self.queue.get(attempt.pod.id) else {
            return;
        };
        match is_error {
            true => tracing::warn!(
                pod = pod.key(),
                error = message,
                "scheduling failed; it will be retried"
            ),
            false => tracing::debug!(pod = pod.key(), reason = message, "unschedulable"),
        }
        let observed_generation = attempt.pod.pending.as_ref().map_or(0, |pending| pending.generation);
        change.condition = Some(Unscheduled {
            reason: reason.into(),
            message,
            observed_generation,
        });
        self.statuses.write(pod, change);
    }
}

impl Attempt {
    /// Continues the trace in which the pod was created.
    fn span(&self) -> keelson_trace::Span {
        let cause = keelson_trace::causes::find(|| format!("pod/{}", self.pod.key()));
        keelson_trace::Span::following("kube-scheduler", "schedulePod", cause)
            .since(self.began)
            .with("attempt", self.number)
    }
}
