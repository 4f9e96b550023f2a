//! A page of samples that arrive subject by subject and may carry timestamps.
use jiff::Timestamp;
use keelson_metrics::{Labels, Page};
use std::collections::BTreeMap;

/// The text format wants the lines of a family together, so they are kept by name.
#[derive(Default)]
pub struct Samples(BTreeMap<String, String>);

impl Samples {
    /// A name that ends in `_total` is a counter, any other a gauge.
    pub fn add(&mut self, name: &str, labels: Labels<'_>, value: f64, at: Option<Timestamp>) {
        let (family, mut page) = (self.0.entry(name.to_owned()).or_default(), Page::default());
        if family.is_empty() {
            page.family(name, if name.ends_with("_total") { "counter" } else { "gauge" });
        }
        page.sample(name, labels, value);
        family.push_str(page.into_text().trim_end());
        family.extend(at.map(|at| format!(" {}", at.as_millisecond())));
        family.push('\n');
    }

    pub fn into_text(self) -> String {
        self.0.into_values().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn families_stay_together() {
        let mut samples = Samples::default();
        samples.add("a", &[], 1.0, None);
        samples.add("b_total", &[], 2.0, None);
        samples.add("a", &[("x", "y")], 0.5, Timestamp::from_millisecond(7).ok());
        assert_eq!(
            samples.into_text(),
            "# TYPE a gauge\na 1\na{x=\"y\"} 0.5 7\n# TYPE b_total counter\nb_total 2\n"
        );
    }
}
