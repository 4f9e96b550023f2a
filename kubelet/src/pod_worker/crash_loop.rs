//! How long a container that keeps ending waits for its next start (upstream: GetBackoffKey in pkg/kubelet/kuberuntime,
//! and client-go's flowcontrol.Backoff with the kubelet's own idea of when a loop is over).
use k8s_openapi::api::core::v1::{Container, ResourceRequirements};
use keelson_stdx::Backoff;
use std::collections::HashMap;
use std::time::Duration;

const FIRST: Duration = Duration::from_secs(10);
/// A container that ran this long starts its loop anew.
const FORGET_AFTER: Duration = Duration::from_secs(600);

/// What a wait belongs to: a container whose image or resources were changed does not wait for what it was before.
#[derive(Clone, Debug, PartialEq)]
pub struct Subject {
    image: Option<String>,
    resources: Option<ResourceRequirements>,
}

impl Subject {
    pub fn of(c: &Container) -> Subject {
        Subject {
            image: c.image.clone(),
            resources: c.resources.clone(),
        }
    }
}

struct Entry {
    subject: Subject,
    delay: Duration,
    /// Nanoseconds since the epoch, as the runtime's times are.
    started_at: i64,
}

/// The loops of one pod's containers, by name.
pub struct CrashLoops {
    entries: HashMap<String, Entry>,
    delay_max: Duration,
}

fn between(from: i64, to: i64) -> Duration {
    Duration::from_nanos(u64::try_from(to.saturating_sub(from)).unwrap_or(0))
}

impl CrashLoops {
    pub fn up_to(delay_max: Duration) -> Self {
        CrashLoops {
            entries: HashMap::new(),
            delay_max,
        }
    }

    /// The loop that the run which ended at `ended_at` belongs to.
    fn current(&self, c: &Container, ended_at: i64) -> Option<&Entry> {
        let entry = self.entries.get(&c.name)?;
        let ran = between(entry.started_at, ended_at);
        (entry.subject == Subject::of(c) && ran <= FORGET_AFTER).then_some(entry)
    }

    /// The whole wait after the run that ended at `ended_at`, and what is left of it now; `None` when it may start.
    pub fn wait(&self, c: &Container, ended_at: i64, now: i64) -> Option<(Duration, Duration)> {
        let delay = self.current(c, ended_at)?.delay;
        let left = delay.checked_sub(between(ended_at, now)).filter(|l| !l.is_zero())?;
        Some((delay, left))
    }

    /// Counts a start that follows the run which ended at `ended_at`.
    pub fn count(&mut self, c: &Container, ended_at: i64, now: i64) {
        let delay = Backoff::new(FIRST, self.delay_max).after(self.current(c, ended_at).map(|e| e.delay));
        let entry = Entry {
            subject: Subject::of(c),
            delay,
            started_at: now,
        };
        self.entries.insert(c.name.clone(), entry);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: i64 = 1_000_000_000;

    fn container(image: &str) -> Container {
        Container {
            name: "c".into(),
            image: Some(image.into()),
            ..Default::default()
        }
    }

    /// Seconds that the container waits after a run that ended just now.
    fn waits(loops: &CrashLoops, c: &Container, ended: i64) -> u64 {
        loops.wait(c, ended, ended).map_or(0, |(_, left)| left.as_secs())
    }

    #[test]
    fn doubles_up_to_five_minutes() {
        let (mut loops, c) = (CrashLoops::up_to(Duration::from_secs(300)), container("a"));
        let mut now = 1000 * SECOND;
        let mut seen = Vec::new();
        for _ in 0..7 {
            seen.push(waits(&loops, &c, now));
            loops.count(&c, now, now);
            now += SECOND;
        }
        assert_eq!(seen, [0, 10, 20, 40, 80, 160, 300]);
        let half = loops
            .wait(&c, now, now + 200 * SECOND)
            .map(|(all, left)| (all.as_secs(), left.as_secs()));
        assert_eq!(half, Some((300, 100)));
        assert_eq!(loops.wait(&c, now, now + 300 * SECOND), None);
    }

    #[test]
    fn a_long_run_ends_the_loop_and_a_long_wait_does_not() {
        let (mut loops, c) = (CrashLoops::up_to(Duration::from_secs(300)), container("a"));
        let mut now = 1000 * SECOND;
        for _ in 0..10 {
            loops.count(&c, now, now);
        }
        // It runs five minutes, waits five, runs five: that is still the same loop.
        for _ in 0..3 {
            now += 300 * SECOND;
            assert_eq!(waits(&loops, &c, now), 300);
            now += 300 * SECOND;
            loops.count(&c, now - 300 * SECOND, now);
        }
        now += 601 * SECOND;
        assert_eq!(waits(&loops, &c, now), 0);
        loops.count(&c, now, now);
        assert_eq!(waits(&loops, &c, now), 10);
    }

    #[test]
    fn a_repaired_container_does_not_wait() {
        let (mut loops, broken) = (CrashLoops::up_to(Duration::from_secs(300)), container("broken"));
        loops.count(&broken, 0, 0);
        assert_eq!(waits(&loops, &broken, SECOND), 10);
        assert_eq!(waits(&loops, &container("good"), SECOND), 0);
        let mut larger = broken.clone();
        larger.resources = Some(ResourceRequirements::default());
        assert_eq!(waits(&loops, &larger, SECOND), 0);
    }
}
