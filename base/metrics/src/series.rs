//! The series of one family, and the choice of the one that is dropped when there are too many.

use crate::owner::{Account, Owner};
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// The number of series in one family. At this limit, the tenant that has the most loses one for each new one.
pub const SERIES_MAX: usize = 10_000;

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
    /// The number of series of each account that has any.
    counts: HashMap<Account, usize>,
}

impl<I> SeriesTable<I> {
    pub fn new() -> Self {
        SeriesTable {
            series: Vec::new(),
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

    /// Returns the instrument of a series, and notes that `user` uses it.
    pub fn get(&self, user: Owner, values: &[&str]) -> Option<Arc<I>> {
        let series = &self.series[self.search(values).ok()?];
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
