//! The series of one family, and the choice of the one that is dropped when there are too many.

use crate::owner::{Account, Owner};
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU16, Ordering};

/// The number of series in one family. At this limit, the tenant that has the most loses one for each new one.
pub const SERIES_MAX: usize = 10_000;
/// The number of positions that a table remembers. Few series of a family are busy at the same time.
const HINTS: usize = 64;

/// An instrument with the values of its labels.
pub(crate) struct Series<I> {
    pub values: Arc<[Box<str>]>,
    pub instrument: Arc<I>,
    account: Account,
    /// Whether another owner has used it too.
    is_shared: AtomicBool,
}

/// At most [`SERIES_MAX`] series.
pub(crate) struct SeriesTable<I> {
    /// Sorted by label values.
    series: Vec<Series<I>>,
    /// For each hash of label values, the position where such a series was found last. It may be outdated.
    hints: [AtomicU16; HINTS],
    /// The number of series of each account that has any.
    counts: HashMap<Account, usize>,
}

impl<I> SeriesTable<I> {
    pub fn new() -> Self {
        SeriesTable {
            series: Vec::new(),
            hints: [const { AtomicU16::new(0) }; HINTS],
            counts: HashMap::new(),
        }
    }

    pub fn all(&self) -> &[Series<I>] {
        &self.series
    }

    fn search(&self, values: &[&str]) -> Result<usize, usize> {
        let compare = |series: &Series<I>| series.values.iter().map(|value| &**value).cmp(values.iter().copied());
        self.series.binary_search_by(compare)
    }

    /// Returns the series that has these values. A busy one needs no search, whose steps would each miss the processor's caches.
    fn find(&self, values: &[&str]) -> Option<&Series<I>> {
        let hint = &self.hints[hint_number(values)];
        let has_values = |series: &&Series<I>| series.values.iter().map(|value| &**value).eq(values.iter().copied());
        let hinted = self.series.get(usize::from(hint.load(Ordering::Relaxed)));
        hinted.filter(has_values).or_else(|| {
            let position = self.search(values).ok()?;
            hint.store(u16::try_from(position).unwrap_or(0), Ordering::Relaxed);
            self.series.get(position)
        })
    }

    /// Returns the instrument of a series, and notes that `user` uses it.
    pub fn get(&self, user: Owner, values: &[&str]) -> Option<Arc<I>> {
        let series = self.find(values)?;
        if series.account.owner != user && !series.is_shared.load(Ordering::Relaxed) {
            series.is_shared.store(true, Ordering::Relaxed);
        }
        Some(series.instrument.clone())
    }

    /// Adds a series, unless the table is full and no tenant has more to lose than `account`.
    pub fn insert(&mut self, account: Account, values: &[&str], instrument: Arc<I>) {
        if self.series.len() >= SERIES_MAX && !self.make_room_for(account) {
            return;
        }
        if let Err(position) = self.search(values) {
            let series = Series {
                values: values.iter().map(|&value| value.into()).collect(),
                instrument,
                account,
                is_shared: AtomicBool::new(false),
            };
            self.series.insert(position, series);
            *self.counts.entry(account).or_default() += 1;
        }
    }

    /// Drops a series of the tenant that has the most, and returns whether it has.
    fn make_room_for(&mut self, newcomer: Account) -> bool {
        let tenants = self
            .counts
            .iter()
            .filter(|(account, _)| account.owner != Owner::CLUSTER);
        let Some((&largest, &most)) = tenants.max_by_key(|(_, count)| **count) else {
            return false;
        };
        // Two accounts of nearly the same size would otherwise reset each other's series in turn.
        let is_smaller = self.counts.get(&newcomer).unwrap_or(&0) + 1 < most;
        if !is_smaller && newcomer.owner != Owner::CLUSTER {
            return false;
        }
        // A series that others count in too goes last.
        let all = self.series.iter().enumerate();
        let dropped = all
            .filter(|(_, series)| series.account == largest)
            .min_by_key(|(_, series)| series.is_shared.load(Ordering::Relaxed));
        let Some((position, _)) = dropped else {
            return false;
        };
        self.series.remove(position);
        release(&mut self.counts, largest);
        true
    }

    /// Drops the series for whose label values `keep` is false.
    pub fn retain(&mut self, keep: &dyn Fn(&[Box<str>]) -> bool) {
        for dropped in self.series.extract_if(.., |series| !keep(&series.values)) {
            release(&mut self.counts, dropped.account);
        }
    }
}

/// Hashes label values by their lengths and last bytes. Values that collide only cost a search.
fn hint_number(values: &[&str]) -> usize {
    let hash = values.iter().fold(0_u64, |hash, value| {
        let last_byte = value.bytes().next_back().unwrap_or(0);
        (hash.rotate_left(16) ^ (value.len() as u64) << 8 ^ u64::from(last_byte)).wrapping_mul(0x9E37_79B9_7F4A_7C15)
    });
    (hash >> (u64::BITS - HINTS.ilog2())) as usize
}

/// Counts one series less for `account`.
fn release(counts: &mut HashMap<Account, usize>, account: Account) {
    match counts.get_mut(&account) {
        Some(count @ 2..) => *count -= 1,
        _ => drop(counts.remove(&account)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Counter, Family, Registry};

    fn flood(family: &Family<Counter>, tenant: &str, code: &str) {
        for number in 0..SERIES_MAX + 5 {
            let name = format!("{tenant}-{number:05}");
            family.with_owner(Owner::tenant(tenant), &[&name, code]).inc();
        }
    }

    #[test]
    fn a_series_is_found_after_others_have_moved_it_or_taken_its_hint() {
        let registry = Registry::default();
        let family = registry.counters("a_total", "A.", &["name"]);
        let count = |name: &str| family.with_owner(Owner::CLUSTER, &[name]).inc();
        // All have the same hint, and each new one comes first.
        let names = ["d-x", "c-x", "b-x", "a-x"];
        for known in 1..=names.len() {
            names[..known].iter().for_each(|name| count(name));
        }
        family.retain(&|values| &*values[0] != "a-x");
        count("b-x");
        let page = registry.render();
        for (name, expected) in [("d-x", 4), ("c-x", 3), ("b-x", 3)] {
            assert!(page.contains(&format!("name=\"{name}\"}} {expected}\n")), "{page}");
        }
        assert!(!page.contains("a-x"));
    }

    #[test]
    fn the_tenant_with_the_most_series_loses_those_that_only_it_uses() {
        let registry = Registry::default();
        let family = registry.counters("a_total", "A.", &["name", "code"]);
        let count = |text: &str| registry.render().matches(text).count();
        family.with_owner(Owner::tenant("early"), &["early", "200"]).inc();
        flood(&family, "first", "200");
        family.with_owner(Owner::tenant("late"), &["first-00000", "200"]).inc();
        family.with_owner(Owner::tenant("late"), &["late", "200"]).inc();
        family.with_owner(Owner::tenant("first"), &["failed", "503"]).inc();
        family.with(&["cluster", "200"]).inc();
        flood(&family, "second", "500");

        assert_eq!(count("a_total{"), SERIES_MAX);
        for name in ["early", "late", "failed", "cluster"] {
            assert_eq!(count(&format!("name=\"{name}\"}} 1\n")), 1, "{name}");
        }
        assert_eq!(count("name=\"first-00000\"} 2\n"), 1);
        assert!(count("first-").abs_diff(count("second-")) <= 1);

        family.retain(&|values| !values[0].starts_with("first-"));
        flood(&family, "third", "200");
        assert!(count("second-").abs_diff(count("third-")) <= 1);
    }

    #[test]
    fn no_tenant_displaces_a_series_of_the_cluster() {
        let registry = Registry::default();
        let family = registry.counters("a_total", "A.", &["name", "code"]);
        flood(&family, "early", "200");
        for number in 0..SERIES_MAX + 5 {
            family.with_owner(Owner::CLUSTER, &[&format!("cluster-{number:05}"), "200"]);
        }
        flood(&family, "late", "500");
        let page = registry.render();
        assert_eq!(page.matches("a_total{").count(), SERIES_MAX);
        assert_eq!(page.matches("cluster-").count(), SERIES_MAX);
    }
}
