//! Drops the metric series of kinds and APIServices that are no longer served.

use super::Registry;
use keelson_metrics::{Counter, Family};
use std::sync::Arc;

impl Registry {
    /// Returns the counters of the times that an APIService has become unavailable, by its name and the reason.
    pub(crate) fn unavailability_counters(&self) -> Arc<Family<Counter>> {
        self.metrics.counters(
            "aggregator_unavailable_apiservice_total",
            "Times that an APIService became unavailable.",
            &["name", "reason"],
        )
    }

    /// Drops the series of everything that the catalogue does not have.
    pub(crate) fn forget_stale_series(&self) {
        let catalogue = self.catalogue();
        self.metrics.forget(["group", "resource"], &|[group, resource]| {
            let mut versions = catalogue.group(group).into_iter().flat_map(|group| &group.versions);
            // A version without kinds is computed, or another server's.
            !resource.is_empty()
                && !versions
                    .any(|version| version.kinds.is_empty() || version.kinds.iter().any(|kind| kind.plural == resource))
        });
        self.unavailability_counters()
            .retain(&|labels| catalogue.remotes().any(|remote| *remote.name == *labels[0]));
    }
}
