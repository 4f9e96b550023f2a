//! Limits how often the Raft library repeats a warning.
//!
//! It warns about every failed attempt to reach a member. For one absent member, that is about 500 MB of log a day,
//! which wears the disk and rotates all other lines away.

use parking_lot::Mutex;
use std::collections::HashMap;
use std::time::{Duration, Instant};
use tracing::callsite::Identifier;
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::layer::{Context, Layer};

const INTERVAL: Duration = Duration::from_secs(10);

/// A layer that passes one warning in ten seconds from each statement of the Raft library, and all other events.
pub struct RaftWarningThrottle {
    interval: Duration,
    last_passed: Mutex<HashMap<Identifier, Instant>>,
}

impl Default for RaftWarningThrottle {
    fn default() -> Self {
        RaftWarningThrottle {
            interval: INTERVAL,
            last_passed: Mutex::default(),
        }
    }
}

impl<S: Subscriber> Layer<S> for RaftWarningThrottle {
    fn event_enabled(&self, event: &Event<'_>, _: Context<'_, S>) -> bool {
        let metadata = event.metadata();
        if *metadata.level() != Level::WARN || !metadata.target().starts_with("openraft") {
            return true;
        }
        let mut last_passed = self.last_passed.lock();
        let is_due = last_passed
            .get(&metadata.callsite())
            .is_none_or(|last| last.elapsed() >= self.interval);
        if is_due {
            last_passed.insert(metadata.callsite(), Instant::now());
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::mpsc;
    use tracing_subscriber::layer::SubscriberExt;

    /// A layer that sends the target of each event that reaches it.
    struct TargetSender(mpsc::Sender<&'static str>);

    impl<S: Subscriber> Layer<S> for TargetSender {
        fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
            self.0.send(event.metadata().target()).unwrap();
        }
    }

    #[test]
    fn only_early_repetitions_of_raft_warnings_are_dropped() {
        let all = ["openraft::first", "openraft::second", "openraft::error", "keelson"];
        for (interval, repeated) in [(Duration::MAX, &all[2..]), (Duration::ZERO, &all[..])] {
            let (sender, receiver) = mpsc::channel();
            let throttle = RaftWarningThrottle {
                interval,
                ..Default::default()
            };
            let subscriber = tracing_subscriber::registry().with(TargetSender(sender)).with(throttle);
            tracing::subscriber::with_default(subscriber, || {
                for attempt in 0..2 {
                    tracing::warn!(target: "openraft::first", attempt);
                    tracing::warn!(target: "openraft::second", attempt);
                    tracing::error!(target: "openraft::error", attempt);
                    tracing::warn!(target: "keelson", attempt);
                }
            });
            assert_eq!(receiver.try_iter().collect::<Vec<_>>(), [&all, repeated].concat());
        }
    }
}
