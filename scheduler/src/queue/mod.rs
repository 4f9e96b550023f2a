//! The pods that wait for a node. The caller passes the time in.
//!
//! | part | order | way out |
//! |---|---|---|
//! | active | priority, then the time of the last failure or of arrival | is popped |
//! | backoff | the second in which it ends, then as active | its end, or an empty active part |
//! | error backoff | the same | its end |
//! | parked (unschedulable or gated) | arrival | a hint, an update of the pod, or the timeout |
mod groups;
#[cfg(test)]
mod tests;

use crate::framework::{ClusterEvent, PodId, PodInfo};
use ahash::AHashMap;
pub use groups::Cause;
use groups::Groups;
use keelson_metrics::{Counter, Family, Gauge, Owner, Registry};
use keelson_stdx::Backoff;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Longer waits are cut to this, so that a deadline cannot overflow.
const WAIT_SECONDS_MAX: u64 = u32::MAX as u64;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Part {
    Active,
    Backoff,
    ErrorBackoff,
    Unschedulable,
    Gated,
}

/// The `queue` label of each part.
const LABELS: [&str; 5] = ["active", "backoff", "backoff", "unschedulable", "gated"];

/// The second in which the pod leaves the part, its priority, and its ticket.
type Rank = (u64, Reverse<i32>, u64);

struct Entry {
    pod: Arc<PodInfo>,
    /// `None` from the pop until the attempt fails or the binding is seen.
    place: Option<(Part, Rank)>,
    /// Renewed at each failure, so that the pod goes behind its equals.
    ticket: u64,
    /// The first ticket. It orders a group, so that a pod does not lose its turn by trying for the others.
    arrival: u64,
    group: Option<u64>,
    /// The group for which this pod was woken.
    scouts_for: Option<u64>,
    backoff_ends_s: u64,
    attempts: u32,
    first_attempt: Option<Instant>,
    rejections: u32,
    /// Consecutive errors.
    errors: u32,
}

/// One attempt to schedule a pod.
pub struct Attempt {
    pub pod: Arc<PodInfo>,
    /// From 1.
    pub number: u32,
    pub began: Instant,
    pub first_began: Instant,
}

#[derive(Clone, Copy)]
pub struct Timing {
    pub backoff_initial_s: u64,
    pub backoff_max_s: u64,
    pub parked_max_s: u64,
}

impl Timing {
    fn backoff_s(self, failures: u32) -> u64 {
        let [first, longest] =
            [self.backoff_initial_s, self.backoff_max_s.min(WAIT_SECONDS_MAX)].map(std::time::Duration::from_secs);
        Backoff::new(first, longest).delay(failures.saturating_sub(1)).as_secs()
    }
}

pub struct Queue {
    timing: Timing,
    origin: Instant,
    entries: AHashMap<PodId, Box<Entry>>,
    parts: [BTreeMap<Rank, PodId>; 5],
    groups: Groups,
    tickets: u64,
    pending: [Arc<Gauge>; 5],
    incoming: Arc<Family<Counter>>,
}

impl Queue {
    pub fn new(timing: Timing, origin: Instant, metrics: &Registry) -> Self {
        let pending = metrics.gauges("scheduler_pending_pods", "Pods that wait for a node.", &["queue"]);
        let pending = LABELS.map(|label| pending.with(&[label]));
        pending.iter().for_each(|gauge| gauge.set(0));
        let incoming = metrics.counters(
            "scheduler_queue_incoming_pods_total",
            "Pods that entered a queue.",
            &["queue", "event"],
        );
        Queue {
            timing,
            origin,
            entries: AHashMap::default(),
            parts: Default::default(),
            groups: Groups::new(metrics),
            tickets: 0,
            pending,
            incoming,
        }
    }

    /// The latest version of a pod.
    pub fn get(&self, id: PodId) -> Option<&Arc<PodInfo>> {
        self.entries.get(&id).map(|entry| &entry.pod)
    }

    pub fn ids(&self) -> impl Iterator<Item = PodId> {
        self.entries.keys().copied()
    }

    /// Adds or updates a pod, and returns its previous version.
    pub fn put(&mut self, pod: Arc<PodInfo>, now: Instant) -> Option<Arc<PodInfo>> {
        let id = pod.id;
        if let Some(entry) = self.entries.get_mut(&id) {
            let old = std::mem::replace(&mut entry.pod, pod.clone());
            if (old.class.id, old.labels.id, &old.claims) != (pod.class.id, pod.labels.id, &pod.claims) {
                self.wake(id, "UnscheduledPodUpdate", now);
            }
            return Some(old);
        }
        self.tickets += 1;
        let entry = Entry {
            pod,
            place: None,
            ticket: self.tickets,
            arrival: self.tickets,
            group: None,
            scouts_for: None,
            backoff_ends_s: 0,
            attempts: 0,
            first_attempt: None,
            rejections: 0,
            errors: 0,
        };
        self.entries.insert(id, Box::new(entry));
        self.enter(id, Part::Active, 0, "UnscheduledPodAdd");
        None
    }

    pub fn remove(&mut self, id: PodId, now: Instant) -> Option<Arc<PodInfo>> {
        self.leave(id)?;
        self.wake_successor(id, now);
        self.entries.remove(&id).map(|entry| entry.pod)
    }

    /// Takes the next pod. The caller must follow with [`Queue::park`], [`Queue::fail`] or [`Queue::wake_successor`].
    pub fn pop(&mut self, now: Instant) -> Option<Attempt> {
        let now_s = self.seconds(now);
        for part in [Part::Backoff, Part::ErrorBackoff, Part::Unschedulable, Part::Gated] {
            while let Some((_, &id)) = self.parts[part as usize]
                .first_key_value()
                .filter(|(rank, _)| rank.0 <= now_s)
            {
                match part {
                    Part::Backoff | Part::ErrorBackoff => self.enter(id, Part::Active, 0, "BackoffComplete"),
                    _ => self.wake(id, "UnschedulableTimeout", now),
                }
            }
        }
        let id = *self.parts[..=Part::Backoff as usize]
            .iter()
            .find_map(|part| part.values().next())?;
        let entry = self.leave(id)?;
        entry.attempts = entry.attempts.saturating_add(1);
        Some(Attempt {
            pod: entry.pod.clone(),
            number: entry.attempts,
            began: now,
            first_began: *entry.first_attempt.get_or_insert(now),
        })
    }

    /// When [`Queue::pop`] next has a pod, if nothing happens until then.
    pub fn next_deadline(&self) -> Option<Instant> {
        let second = self.parts.iter().filter_map(|part| Some(part.keys().next()?.0)).min()?;
        Some(self.origin + Duration::from_secs(second))
    }

    /// A popped pod was rejected or held back: it waits for an event.
    pub fn park(&mut self, id: PodId, cause: Cause, now: Instant) {
        let next_s = self.seconds(now) + 1;
        let Some(entry) = self.entries.get_mut(&id) else { return };
        let part = if cause.gated {
            entry.attempts -= 1;
            entry.first_attempt.take_if(|_| entry.attempts == 0);
            Part::Gated
        } else {
            (entry.rejections, entry.errors) = (entry.rejections.saturating_add(1), 0);
            entry.backoff_ends_s = if cause.pending {
                0
            } else {
                next_s + self.timing.backoff_s(entry.rejections)
            };
            self.tickets += 1;
            entry.ticket = self.tickets;
            Part::Unschedulable
        };
        let group = cause.group_of(&entry.pod);
        entry.scouts_for.take_if(|scouted| *scouted == group);
        self.wake_successor(id, now);
        self.enter(
            id,
            part,
            next_s + self.timing.parked_max_s.min(WAIT_SECONDS_MAX),
            "ScheduleAttemptFailure",
        );
        if let Some(entry) = self.entries.get_mut(&id) {
            entry.group = Some(group);
            self.groups.join(group, entry.arrival, &entry.pod, cause);
        }
    }

    /// The attempt of a popped pod ended in an error: it is retried after its backoff.
    pub fn fail(&mut self, id: PodId, now: Instant) {
        let next_s = self.seconds(now) + 1;
        let Some(entry) = self.entries.get_mut(&id) else { return };
        self.tickets += 1;
        (entry.ticket, entry.errors) = (self.tickets, entry.errors.saturating_add(1));
        let ends_s = next_s + self.timing.backoff_s(entry.errors);
        self.enter(id, Part::ErrorBackoff, ends_s, "ScheduleAttemptFailure");
        self.wake_successor(id, now);
    }

    /// Wakes the pods that the event may help.
    pub fn on_event(&mut self, event: &ClusterEvent, nominees_too: bool, now: Instant) {
        for group in self.groups.helped_by(event, nominees_too) {
            self.wake_first(group, &event.label(), now);
        }
    }

    /// Wakes a pod if it is parked.
    pub fn wake(&mut self, id: PodId, event: &str, now: Instant) {
        match self
            .entries
            .get(&id)
            .filter(|entry| entry.group.is_some())
            .map(|entry| entry.backoff_ends_s)
        {
            Some(ends_s) if ends_s > self.seconds(now) => self.enter(id, Part::Backoff, ends_s, event),
            Some(_) => self.enter(id, Part::Active, 0, event),
            None => {}
        }
    }

    /// The pod does not return to the group for which it was woken, so the next of that group gets its turn.
    pub fn wake_successor(&mut self, id: PodId, now: Instant) {
        if let Some(group) = self.entries.get_mut(&id).and_then(|entry| entry.scouts_for.take()) {
            self.wake_first(group, "EqualPodAttempt", now);
        }
    }

    fn wake_first(&mut self, group: u64, event: &str, now: Instant) {
        if let Some(id) = self.groups.first(group) {
            self.entries
                .entry(id)
                .and_modify(|entry| entry.scouts_for = Some(group));
            self.wake(id, event, now);
        }
    }

    fn enter(&mut self, id: PodId, part: Part, until_s: u64, event: &str) {
        let Some(entry) = self.leave(id) else { return };
        let rank = (until_s, Reverse(entry.pod.priority()), entry.ticket);
        entry.place = Some((part, rank));
        self.parts[part as usize].insert(rank, id);
        self.pending[part as usize].add(1);
        self.incoming
            .with_owner(Owner::CLUSTER, &[LABELS[part as usize], event])
            .inc();
    }

    fn leave(&mut self, id: PodId) -> Option<&mut Entry> {
        let entry = self.entries.get_mut(&id)?;
        if let Some((part, rank)) = entry.place.take() {
            self.parts[part as usize].remove(&rank);
            self.pending[part as usize].add(-1);
        }
        if let Some(group) = entry.group.take() {
            self.groups.leave(group, entry.arrival);
        }
        Some(entry)
    }

    fn seconds(&self, now: Instant) -> u64 {
        now.saturating_duration_since(self.origin).as_secs()
    }
}
