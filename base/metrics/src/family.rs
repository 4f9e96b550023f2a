//! The series of one metric: an instrument for each combination of label values.

use crate::{Counter, Gauge, Histogram, Labels, Page, float};
use parking_lot::{Mutex, RwLock};
use std::any::Any;
use std::sync::Arc;

/// Series of one family. Further combinations of labels are not reported.
pub const SERIES_MAX: usize = 10_000;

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

type Series<I> = (Arc<[Box<str>]>, Arc<I>);

/// Instruments of one name, by the values of their labels.
pub struct Family<I> {
    labels: &'static [&'static str],
    make: Box<dyn Fn() -> I + Send + Sync>,
    /// Sorted by label values.
    series: RwLock<Vec<Series<I>>>,
}

impl<I> Family<I> {
    pub(crate) fn new(labels: &'static [&'static str], make: Box<dyn Fn() -> I + Send + Sync>) -> Self {
        Family {
            labels,
            make,
            series: RwLock::default(),
        }
    }

    /// Drops the series for which `keep` is false. It gets their values in the order of the labels.
    pub fn retain(&self, keep: &dyn Fn(&[Box<str>]) -> bool) {
        self.series.write().retain(|(values, _)| keep(values));
    }

    /// The instrument for these values, given in the order of the labels. The first call creates it.
    pub fn with(&self, values: &[&str]) -> Arc<I> {
        debug_assert_eq!(values.len(), self.labels.len(), "{:?}", self.labels);
        let find = |series: &[Series<I>]| {
            let at = series.binary_search_by(|(known, _)| known.iter().map(|v| &**v).cmp(values.iter().copied()));
            at.map(|at| series[at].1.clone())
        };
        if let Ok(found) = find(&self.series.read()) {
            return found;
        }
        let mut series = self.series.write();
        find(&series).unwrap_or_else(|at| {
            let made = Arc::new((self.make)());
            if series.len() < SERIES_MAX {
                series.insert(at, (values.iter().map(|&v| v.into()).collect(), made.clone()));
            }
            made
        })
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
        let series = self.series.read().clone();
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
