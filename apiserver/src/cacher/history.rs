//! What changed lately, for watches that start in the past. No clock, no I/O.

use keelson_kinds::stored::object::Object;
use keelson_storage::Revision;
use std::collections::{VecDeque, vec_deque};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// How long changes are kept, and how many older ones if there is room. Upstream: cacher's eventFreshDuration and capacities.
pub(super) const AGE_MAX: Duration = Duration::from_secs(75);
const CHANGES_MIN: usize = 100;
/// The memory of the objects that only the history holds.
pub(super) const BYTES_MAX: usize = 32 << 20;
/// Heartbeats would always fill that, and few clients watch them.
pub(super) const LEASE_BYTES_MAX: usize = 8 << 20;

/// One change, as stored. At least one side is there.
#[derive(Clone, Debug)]
pub(super) struct Change {
    pub revision: Revision,
    pub at: Instant,
    pub before: Option<Arc<Object>>,
    /// `None`: deleted.
    pub after: Option<Arc<Object>>,
}

/// The mark of an object whose indexed field is not known.
const ANY: u32 = 0;

fn mark(indexed: &str) -> u32 {
    BuildHasherDefault::<DefaultHasher>::new().hash_one(indexed) as u32
}

impl Change {
    fn marks(&self) -> [u32; 2] {
        [self.sides().next(), self.sides().last()]
            .map(|side| side.and_then(|object| object.indexed.as_deref()).map_or(ANY, mark))
    }

    pub fn size_bytes(&self) -> usize {
        size_of::<Change>() + self.before.as_ref().map_or(0, |o| o.size_bytes())
    }

    pub fn sides(&self) -> impl Iterator<Item = &Arc<Object>> {
        self.before.iter().chain(&self.after)
    }
}

/// Invariant: it holds every change after `oldest`.
#[derive(Default)]
pub(super) struct History {
    changes: VecDeque<Change>,
    /// Those of each change. A node's watch finds its changes here, without a visit to each object.
    marks: VecDeque<[u32; 2]>,
    bytes: usize,
    pub bytes_max: usize,
    /// A watch may start at this revision or later.
    pub oldest: Revision,
    /// The time until which no change is forgotten for its age.
    kept_until: Option<Instant>,
    /// When it last forgot a change for lack of memory.
    last_overflow: Option<Instant>,
    /// When it was last shortened to make room for other kinds, and to which age.
    last_shortened: Option<(Instant, Duration)>,
}

impl History {
    pub fn new(revision: Revision, bytes_max: usize) -> History {
        History {
            bytes_max,
            oldest: revision,
            ..History::default()
        }
    }

    pub fn push(&mut self, change: Change) {
        let now = change.at;
        self.bytes += change.size_bytes();
        self.marks.push_back(change.marks());
        self.changes.push_back(change);
        self.trim(now);
    }

    /// Makes all changes that it holds count as new, so that they outlast a backfill and the watches that wait for it.
    pub fn keep_all(&mut self, now: Instant) {
        self.kept_until = Some(now + AGE_MAX);
    }

    /// Returns whether it has lately forgotten changes for lack of memory. Earlier ones would then not stay either.
    pub fn overflows(&self, now: Instant) -> bool {
        self.last_overflow
            .is_some_and(|time| now.saturating_duration_since(time) < AGE_MAX)
    }

    /// Adds all changes after `from` and up to `oldest`.
    pub fn prepend(&mut self, from: Revision, changes: Vec<Change>) {
        // A transaction gives several changes one revision, and only the first of them may have been forgotten.
        while self.changes.front().is_some_and(|first| first.revision <= self.oldest) {
            self.forget_oldest();
        }
        self.oldest = from;
        for change in changes.into_iter().rev() {
            self.bytes += change.size_bytes();
            self.marks.push_front(change.marks());
            self.changes.push_front(change);
        }
    }

    /// How many more bytes it has room for.
    pub fn room(&self) -> usize {
        self.bytes_max.saturating_sub(self.bytes)
    }

    /// Returns the memory of the objects that only it holds.
    pub fn size_bytes(&self) -> usize {
        self.bytes
    }

    /// Forgets what no watch may start from any more.
    pub fn trim(&mut self, now: Instant) {
        let is_kept = self.kept_until.is_some_and(|time| now < time);
        while !is_kept && self.changes.len() > CHANGES_MIN && self.reaches_beyond(now, AGE_MAX) {
            self.forget_oldest();
        }
        while self.bytes > self.bytes_max {
            self.forget_oldest();
            self.last_overflow = Some(now);
        }
    }

    /// Forgets the changes that are older than `age`, as long as it is larger than `bytes_min`.
    pub fn shorten(&mut self, now: Instant, age: Duration, bytes_min: usize) {
        while self.bytes > bytes_min && self.reaches_beyond(now, age) {
            self.forget_oldest();
            self.last_shortened = Some((now, age));
            self.last_overflow = Some(now);
        }
    }

    fn reaches_beyond(&self, now: Instant, age: Duration) -> bool {
        let first = self.changes.front();
        first.is_some_and(|first| now.saturating_duration_since(first.at) > age)
    }

    fn forget_oldest(&mut self) {
        if let Some(first) = self.changes.pop_front() {
            self.oldest = first.revision;
            self.bytes -= first.size_bytes();
            self.marks.pop_front();
        }
    }

    /// The changes after `revision`; `None` if some are forgotten.
    pub fn after(&self, revision: Revision) -> Option<vec_deque::Iter<'_, Change>> {
        let first = self.changes.partition_point(|change| change.revision <= revision);
        (revision >= self.oldest).then(|| self.changes.range(first..))
    }

    /// As [`History::after`], without most of those whose indexed field has another value.
    pub fn concerning(&self, revision: Revision, indexed: Option<&str>) -> Option<Vec<&Change>> {
        let (changes, wanted) = (self.after(revision)?, indexed.map(mark));
        let may_match =
            |marks: &[u32; 2]| wanted.is_none_or(|wanted| marks.iter().any(|mark| *mark == wanted || *mark == ANY));
        let marked = self.marks.range(self.marks.len() - changes.len()..).zip(changes);
        Some(
            marked
                .filter(|(marks, _)| may_match(marks))
                .map(|(_, change)| change)
                .collect(),
        )
    }

    /// How far back it reaches, if changes come so fast that its size limits that.
    pub fn reach(&self, now: Instant) -> Option<Duration> {
        if self.room() < self.bytes_max / 8 {
            return Some(now.saturating_duration_since(self.changes.front()?.at));
        }
        let (time, age) = self.last_shortened?;
        (now.saturating_duration_since(time) < AGE_MAX).then_some(age)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn change(revision: Revision, at: Instant) -> Change {
        Change {
            revision,
            at,
            before: None,
            after: None,
        }
    }

    #[test]
    fn a_kept_history_forgets_changes_only_for_lack_of_memory() {
        let start = Instant::now();
        let mut history = History::new(0, 1000 * size_of::<Change>());
        (1..=1000).for_each(|revision| history.push(change(revision, start)));
        history.keep_all(start + AGE_MAX);

        let while_kept = start + AGE_MAX * 3 / 2;
        history.trim(while_kept);
        assert_eq!((history.oldest, history.overflows(while_kept)), (0, false));
        history.push(change(1001, while_kept));
        assert_eq!((history.oldest, history.overflows(while_kept)), (1, true));

        let later = start + AGE_MAX * 3;
        history.trim(later);
        assert_eq!((history.changes.len(), history.overflows(later)), (CHANGES_MIN, false));
    }

    #[test]
    fn a_backfill_does_not_repeat_the_rest_of_a_partly_forgotten_transaction() {
        let now = Instant::now();
        let mut history = History::new(0, BYTES_MAX);
        for revision in [1, 2, 2, 3] {
            history.push(change(revision, now));
        }
        history.forget_oldest();
        history.forget_oldest();
        history.prepend(0, [1, 2, 2].map(|revision| change(revision, now)).into());
        let revisions = Vec::from_iter(history.changes.iter().map(|change| change.revision));
        assert_eq!(revisions, [1, 2, 2, 3]);
        assert_eq!(history.marks.len(), 4);
        assert_eq!(history.size_bytes(), 4 * size_of::<Change>());
    }
}
