//! The series of one metric: an instrument for each combination of label values.

use crate::owner::{Account, Owner};
use crate::series::{Series, SeriesTable};
use crate::{Counter, Gauge, Histogram, Labels, Page, float};
use parking_lot::{Mutex, RwLock};
use std::any::Any;
use std::sync::Arc;

/// A gauge whose value is computed at each scrape.
#[derive(Default)]
pub struct Computed(Mutex<Option<Box<dyn Fn() -> f64 + Send>>>);

impl Computed {
    /// Sets the function that gives the value, in place of any earlier one.
    pub fn set(&self, read: impl Fn() -> f64 + Send + 'static) {
        *self.0.lock() = Some(Box::new(read));
    }
}

pub(crate) trait Instrument: Send + Sync + 'static {
    const TYPE: &'static str;
    fn write(&self, page: &mut Page, name: &str, labels: Labels<'_>);
}

impl Instrument for Counter {
    const TYPE: &'static str = "counter";
    fn write(&self, page: &mut Page, name: &str, labels: Labels<'_>) {
        page.sample(name, labels, float(self.get()));
    }
}

impl Instrument for Gauge {
    const TYPE: &'static str = "gauge";
    fn write(&self, page: &mut Page, name: &str, labels: Labels<'_>) {
        page.sample(name, labels, self.get() as f64);
    }
}

impl Instrument for Computed {
    const TYPE: &'static str = "gauge";
    fn write(&self, page: &mut Page, name: &str, labels: Labels<'_>) {
        page.sample(name, labels, self.0.lock().as_ref().map_or(0.0, |read| read()));
    }
}

impl Instrument for Histogram {
    const TYPE: &'static str = "histogram";
    fn write(&self, page: &mut Page, name: &str, labels: Labels<'_>) {
        page.histogram_sample(name, labels, self);
    }
}

/// Instruments of one name, by the values of their labels.
pub struct Family<I> {
    labels: &'static [&'static str],
    make: Box<dyn Fn() -> I + Send + Sync>,
    series: RwLock<SeriesTable<I>>,
}

impl<I> Family<I> {
    pub(crate) fn new(labels: &'static [&'static str], make: Box<dyn Fn() -> I + Send + Sync>) -> Self {
        Family {
            labels,
            make,
            series: RwLock::new(SeriesTable::new()),
        }
    }

    /// Drops the series for which `keep` is false. It gets their values in the order of the labels.
    pub fn retain(&self, keep: &dyn Fn(&[Box<str>]) -> bool) {
        self.series.write().retain(keep);
    }

    /// Returns the instrument for values that stand in the code, given in the order of the labels. The first call
    /// creates it.
    pub fn with(&self, values: &[&'static str]) -> Arc<I> {
        self.with_owner(Owner::CLUSTER, values)
    }

    /// Returns the instrument for values that `owner` has chosen. If the family is full and `owner` has the most series,
    /// a new instrument is not reported.
    pub fn with_owner(&self, owner: Owner, values: &[&str]) -> Arc<I> {
        debug_assert_eq!(values.len(), self.labels.len(), "{:?}", self.labels);
        if let Some(found) = self.series.read().get(owner, values) {
            return found;
        }
        let account = Account::new(owner, self.labels, values);
        let instrument = Arc::new((self.make)());
        let mut series = self.series.write();
        if let Some(found) = series.get(owner, values) {
            return found;
        }
        series.insert(account, values, instrument.clone());
        instrument
    }
}

/// A family of any instrument.
pub(crate) trait AnyFamily: Any + Send + Sync {
    fn write(&self, page: &mut Page, name: &str, help: &str);
    fn forget(&self, labels: [&str; 2], is_gone: &dyn Fn([&str; 2]) -> bool);
}

impl<I: Instrument> AnyFamily for Family<I> {
    fn forget(&self, labels: [&str; 2], is_gone: &dyn Fn([&str; 2]) -> bool) {
        if let [Some(a), Some(b)] = labels.map(|wanted| self.labels.iter().position(|label| *label == wanted)) {
            self.retain(&|values| !is_gone([&values[a], &values[b]]));
        }
    }
    fn write(&self, page: &mut Page, name: &str, help: &str) {
        // A copy, so that no request waits for a scrape.
        let copy = |series: &Series<I>| (series.values.clone(), series.instrument.clone());
        let series: Vec<_> = self.series.read().all().iter().map(copy).collect();
        if series.is_empty() {
            return;
        }
        page.describe(name, crate::lint::conventional_type(name, I::TYPE), help);
        for (values, instrument) in series {
            let mut labels: Vec<_> = self.labels.iter().copied().zip(values.iter().map(|v| &**v)).collect();
            labels.sort_unstable();
            instrument.write(page, name, &labels);
        }
    }
}
