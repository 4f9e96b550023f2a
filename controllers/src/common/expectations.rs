//! What a controller has asked for and not yet seen (client-go `ControllerExpectations`).
//!
//! Between a create and its event the local copy is behind; acting on it would create twice. A controller
//! therefore waits until its expectations are met, or [`EXPECTATIONS_MAX`] has passed, which means events were lost.
use parking_lot::Mutex;
use std::collections::{HashMap, HashSet};
use std::time::Duration;
use tokio::time::Instant;

/// After this long an expectation no longer holds a controller back.
pub const EXPECTATIONS_MAX: Duration = Duration::from_secs(5 * 60);

#[derive(Debug)]
struct Expected {
    creations: usize,
    /// Keys of the objects whose deletion was asked.
    deletions: HashSet<String>,
    since: Instant,
}

#[derive(Default, Debug)]
pub struct Expectations {
    by_owner: Mutex<HashMap<String, Expected>>,
}

impl Expectations {
    /// Adds `count` creations to what `owner` waits for.
    pub fn expect_creations(&self, owner: &str, count: usize) {
        self.raise(owner, |e| e.creations += count);
    }
    /// Adds the deletions of `keys` to what `owner` waits for.
    pub fn expect_deletions(&self, owner: &str, keys: impl IntoIterator<Item = String>) {
        self.raise(owner, |e| e.deletions.extend(keys));
    }
    /// Adds both.
    pub fn expect(&self, owner: &str, creations: usize, deletions: impl IntoIterator<Item = String>) {
        self.expect_creations(owner, creations);
        self.expect_deletions(owner, deletions);
    }
    fn raise(&self, owner: &str, change: impl FnOnce(&mut Expected)) {
        change(
            self.by_owner
                .lock()
                .entry(owner.to_owned())
                .or_insert_with(|| Expected {
                    creations: 0,
                    deletions: HashSet::new(),
                    since: Instant::now(),
                }),
        );
    }
    pub fn creation_observed(&self, owner: &str) {
        if let Some(e) = self.by_owner.lock().get_mut(owner) {
            e.creations = e.creations.saturating_sub(1);
        }
    }
    pub fn deletion_observed(&self, owner: &str, key: &str) {
        if let Some(e) = self.by_owner.lock().get_mut(owner) {
            e.deletions.remove(key);
        }
    }
    pub fn forget(&self, owner: &str) {
        self.by_owner.lock().remove(owner);
    }
    /// Returns whether `owner` still waits for an event, although its time is over.
    pub fn is_overdue(&self, owner: &str) -> bool {
        self.time_left(owner).is_some_and(|time| time.is_zero())
    }

    /// Returns how much longer `owner` waits for events, or `None` if it has seen all.
    pub fn time_left(&self, owner: &str) -> Option<Duration> {
        let mut by_owner = self.by_owner.lock();
        let expected = by_owner.get(owner)?;
        if expected.creations == 0 && expected.deletions.is_empty() {
            by_owner.remove(owner);
            return None;
        }
        Some(EXPECTATIONS_MAX.saturating_sub(expected.since.elapsed()))
    }

    /// `None` when the controller may act, else when it may at the latest.
    pub fn pending(&self, owner: &str) -> Option<Duration> {
        if self.is_overdue(owner) {
            self.forget(owner);
        }
        self.time_left(owner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn creations_and_deletions_add_up() {
        let e = Expectations::default();
        e.expect_creations("a", 1);
        e.expect_deletions("a", ["x".to_owned()]);
        e.deletion_observed("a", "x");
        assert!(e.pending("a").is_some());
        e.creation_observed("a");
        assert!(e.pending("a").is_none());
    }

    #[test]
    fn a_controller_waits_for_what_it_asked() {
        let e = Expectations::default();
        assert!(e.pending("a").is_none());
        e.expect_creations("a", 2);
        e.creation_observed("a");
        assert!(e.pending("a").is_some());
        e.creation_observed("a");
        assert!(e.pending("a").is_none());
        e.expect_deletions("a", ["x".to_owned(), "y".to_owned()]);
        e.deletion_observed("a", "x");
        e.deletion_observed("a", "x");
        assert!(e.pending("a").is_some());
        e.deletion_observed("a", "y");
        assert!(e.pending("a").is_none());
    }
}
