//! The metrics of one component, by name.

use crate::family::{AnyFamily, Instrument};
use crate::native::NativeBuckets;
use crate::{Computed, Counter, Family, Gauge, Histogram, Owner, Page, process};
use parking_lot::Mutex;
use std::any::Any;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

type Text = &'static str;

#[derive(Clone)]
struct Entry {
    help: Text,
    family: Arc<dyn AnyFamily>,
}

/// The metrics of one component; clones share them. Asking for a name again gives the same family, so a part that
/// restarts goes on counting.
#[derive(Clone, Default)]
pub struct Registry {
    entries: Arc<Mutex<BTreeMap<Text, Entry>>>,
    has_native_histograms: Arc<AtomicBool>,
}

impl std::fmt::Debug for Registry {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Registry").finish_non_exhaustive()
    }
}

impl Registry {
    /// A family of counters.
    pub fn counters(&self, name: Text, help: Text, labels: &'static [Text]) -> Arc<Family<Counter>> {
        self.register(name, help, Family::new(labels, Box::new(Counter::default)))
    }

    /// A family of gauges.
    pub fn gauges(&self, name: Text, help: Text, labels: &'static [Text]) -> Arc<Family<Gauge>> {
        self.register(name, help, Family::new(labels, Box::new(Gauge::default)))
    }

    /// A family of gauges that are computed at each scrape.
    pub fn computed(&self, name: Text, help: Text, labels: &'static [Text]) -> Arc<Family<Computed>> {
        self.register(name, help, Family::new(labels, Box::new(Computed::default)))
    }

    /// A family of histograms whose buckets have these ascending upper bounds.
    pub fn histograms(
        &self,
        name: Text,
        help: Text,
        labels: &'static [Text],
        bounds: &[f64],
    ) -> Arc<Family<Histogram>> {
        let bounds = bounds.to_vec();
        let has_native_histograms = self.has_native_histograms.clone();
        let new_histogram = move || {
            let mut histogram = Histogram::new(bounds.clone());
            histogram.native = Some(Box::new(NativeBuckets::new(has_native_histograms.clone())));
            histogram
        };
        self.register(name, help, Family::new(labels, Box::new(new_histogram)))
    }

    /// Reports `family` under a second name too.
    pub fn alias(&self, name: Text, help: Text, family: Arc<Family<Histogram>>) {
        self.entries.lock().insert(name, Entry { help, family });
    }

    fn register<I: Instrument>(&self, name: Text, help: Text, family: Family<I>) -> Arc<Family<I>> {
        let new = Arc::new(family);
        let entry = Entry {
            help,
            family: new.clone(),
        };
        let known: Arc<dyn Any + Send + Sync> = self.entries.lock().entry(name).or_insert(entry).family.clone();
        debug_assert!(known.is::<Family<I>>(), "{name} has two types");
        known.downcast().unwrap_or(new)
    }

    /// Drops the series that have both `labels`, and whose values for them `is_gone` selects.
    pub fn forget(&self, labels: [&str; 2], is_gone: &dyn Fn([&str; 2]) -> bool) {
        self.entries
            .lock()
            .values()
            .for_each(|entry| entry.family.forget(labels, is_gone));
    }

    /// Adds `kubernetes_build_info`, for a version such as `v1.35.4`.
    #[must_use]
    pub fn with_build_info(self, version: &str) -> Registry {
        let platform = if cfg!(target_arch = "aarch64") {
            "linux/arm64"
        } else {
            "linux/amd64"
        };
        let mut numbers = version.trim_start_matches('v').split('.');
        let [major, minor] = [(); 2].map(|()| numbers.next().unwrap_or_default());
        let labels = &["major", "minor", "git_version", "compiler", "platform"];
        let info = self.gauges(
            "kubernetes_build_info",
            "Always 1; the labels give the version.",
            labels,
        );
        info.with_owner(Owner::CLUSTER, &[major, minor, version, "rustc", platform])
            .set(1);
        self
    }

    /// Every series, followed by those of the process.
    pub fn render(&self) -> String {
        self.scrape("").into_text()
    }

    /// Switches native histograms on or off. Call it before the first observation.
    pub fn set_native_histograms(&self, is_enabled: bool) {
        self.has_native_histograms.store(is_enabled, Ordering::Relaxed);
    }

    /// Returns every series and those of the process, in the format that suits the request's `Accept` header.
    pub fn scrape(&self, accept: &str) -> Page {
        let is_protobuf = self.has_native_histograms.load(Ordering::Relaxed) && crate::protobuf::is_preferred(accept);
        let mut page = self.write(Page::new(is_protobuf, ""));
        process::write(&mut page);
        page
    }

    pub(crate) fn write(&self, mut page: Page) -> Page {
        let entries = self.entries.lock().clone();
        for (name, entry) in entries {
            entry.family.write(&mut page, name, entry.help);
        }
        page
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_one_family_of_one_registry() {
        let registry = Registry::default();
        for verb in ["PUT", "GET", "PUT"] {
            registry
                .counters("a_total", "Calls.", &["verb", "code"])
                .with(&[verb, "200"])
                .inc();
        }
        registry.gauges("b", "Has no series.", &[]);
        registry.computed("c", "Half.", &[]).with(&[]).set(|| 0.5);
        let expected = "# HELP a_total Calls.\n# TYPE a_total counter\n\
            a_total{code=\"200\",verb=\"GET\"} 1\na_total{code=\"200\",verb=\"PUT\"} 2\n\
            # HELP c Half.\n# TYPE c gauge\nc 0.5\n# HELP process_cpu_seconds_total ";
        assert_eq!(&registry.render()[..expected.len()], expected);
        assert!(!Registry::default().render().contains("a_total"));
    }
}
