//! A page of samples that arrive subject by subject and may carry timestamps.

use crate::{Labels, Page};
use std::collections::BTreeMap;

/// The text format wants the lines of a family together, so they are kept by name. A name that ends in `_total` is a
/// counter, any other a gauge.
#[derive(Default)]
pub struct Samples {
    families: BTreeMap<String, Page>,
    helps: &'static str,
    is_protobuf: bool,
}

impl Samples {
    /// See [`Page::with_helps`].
    pub fn with_helps(helps: &'static str) -> Samples {
        Samples {
            helps,
            ..Samples::default()
        }
    }

    /// Creates samples in the format of `page`, to which [`Samples::append_to`] adds them.
    pub fn for_page(page: &Page, helps: &'static str) -> Samples {
        Samples {
            is_protobuf: page.content_type() != crate::CONTENT_TYPE,
            ..Samples::with_helps(helps)
        }
    }

    /// Adds all families to `page`.
    pub fn append_to(self, page: &mut Page) {
        for family in self.families.into_values() {
            page.append(family);
        }
    }

    /// Adds a sample of a family that `helps` describe. Its time is in milliseconds since the epoch.
    pub fn add(&mut self, name: &str, labels: Labels<'_>, value: f64, at_ms: Option<i64>) {
        self.write(
            name,
            |page, kind| page.family(name, kind),
            |page| page.sample_at(name, labels, value, at_ms),
        );
    }

    /// Adds a sample of any family.
    pub fn add_described(&mut self, name: &str, help: std::fmt::Arguments<'_>, labels: Labels<'_>, value: f64) {
        self.write(
            name,
            |page, kind| page.describe(name, kind, &help.to_string()),
            |page| page.sample(name, labels, value),
        );
    }

    fn write(&mut self, name: &str, describe: impl FnOnce(&mut Page, &str), sample: impl FnOnce(&mut Page)) {
        if let Some(page) = self.families.get_mut(name) {
            return sample(page);
        }
        let page = self
            .families
            .entry(name.into())
            .or_insert(Page::new(self.is_protobuf, self.helps));
        describe(page, if name.ends_with("_total") { "counter" } else { "gauge" });
        sample(page);
    }

    /// The text since the last call. No family is described twice.
    pub fn take_text(&mut self) -> String {
        self.families
            .values_mut()
            .map(|page| std::mem::take(page).into_text())
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn families_stay_together() {
        let mut samples = Samples::with_helps("a A.\nb_total B.");
        samples.add("a", &[], 1.0, None);
        samples.add("b_total", &[], 2.0, None);
        samples.add("a", &[("x", "y")], 0.5, Some(7));
        let expected = "# HELP a A.\n# TYPE a gauge\na 1\na{x=\"y\"} 0.5 7\n# HELP b_total B.\n# TYPE b_total counter\nb_total 2\n";
        assert_eq!(samples.take_text(), expected);
        samples.add("a", &[], 3.0, None);
        assert_eq!(samples.take_text(), "a 3\n");
    }
}
