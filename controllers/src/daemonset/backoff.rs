//! Slows the replacement of pods that keep failing on a node, as they do when its kubelet rejects them. Pure.
use k8s_openapi::jiff::Timestamp;
use std::collections::HashMap;
use std::time::Duration;

const PAUSE_FIRST: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(15 * 60);
/// A node without a failure for this long starts again from the first pause.
const FORGET_AFTER: Duration = Duration::from_secs(30 * 60);

/// The recent failures of one DaemonSet.
#[derive(Default)]
pub struct Backoff {
    generation: Option<i64>,
    /// By node: when a failed pod was last deleted, and the pause that began then.
    nodes: HashMap<String, (Timestamp, Duration)>,
}

impl Backoff {
    /// Forgets old failures, and all failures of another generation: the new spec may be the fix.
    pub fn expire(&mut self, generation: Option<i64>, now: Timestamp) {
        let same = std::mem::replace(&mut self.generation, generation) == generation;
        self.nodes
            .retain(|_, (last, _)| same && elapsed(*last, now) < FORGET_AFTER);
    }

    /// Allows the deletion of a failed pod and doubles the pause, or returns what is left of the pause.
    pub fn admit(&mut self, node: &str, now: Timestamp) -> Result<(), Duration> {
        let pause = match self.nodes.get(node).map(|(last, pause)| (elapsed(*last, now), *pause)) {
            Some((passed, pause)) if passed < pause => return Err(pause - passed),
            last => keelson_stdx::Backoff::new(PAUSE_FIRST, PAUSE_MAX).after(last.map(|(_, pause)| pause)),
        };
        self.nodes.insert(node.to_owned(), (now, pause));
        Ok(())
    }
}

/// The absolute value keeps a clock that is set back from prolonging a pause by as much.
fn elapsed(since: Timestamp, now: Timestamp) -> Duration {
    now.duration_since(since).unsigned_abs()
}
