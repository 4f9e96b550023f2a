//! The response to a scrape, in Prometheus' text format 0.0.4 or in its protobuf format.

use super::instruments::Histogram;
use crate::protobuf::{self, MetricFamily};
use prost::Message;
use std::fmt::Write;

/// Labels of a sample.
pub type Labels<'a> = &'a [(&'a str, &'a str)];

/// The answer to one scrape.
#[derive(Default)]
pub struct Page {
    text: String,
    helps: &'static str,
    /// The content of a page in the protobuf format, which has no text.
    families: Option<Vec<MetricFamily>>,
}

/// As Go prints numbers (`%g`): with an exponent from a million on, and below a ten-thousandth.
fn number(value: f64) -> String {
    if value.fract() == 0.0 && value.abs() < 1e6 {
        return (value as i64).to_string();
    }
    if value.is_infinite() {
        return if value > 0.0 { "+Inf" } else { "-Inf" }.to_owned();
    }
    let scientific = format!("{value:e}");
    let Some((digits, exponent)) = scientific.split_once('e') else {
        return scientific;
    };
    match exponent.parse::<i32>() {
        Ok(exponent @ -4..=5) if value != 0.0 || exponent == 0 => format!("{value}"),
        Ok(exponent) => {
            let sign = if exponent < 0 { '-' } else { '+' };
            format!("{digits}e{sign}{:02}", exponent.unsigned_abs())
        }
        Err(_) => scientific,
    }
}

impl Page {
    /// What was written.
    pub fn into_text(self) -> String {
        self.text
    }

    /// A page whose families are described in `helps`: a line for each, with its name, a space and a sentence.
    pub fn with_helps(helps: &'static str) -> Page {
        Page {
            helps,
            ..Page::default()
        }
    }

    pub(crate) fn new(is_protobuf: bool, helps: &'static str) -> Page {
        Page {
            families: is_protobuf.then(Vec::new),
            ..Page::with_helps(helps)
        }
    }

    pub(crate) fn append(&mut self, other: Page) {
        self.text.push_str(&other.text);
        if let Some(families) = &mut self.families {
            families.extend(other.families.unwrap_or_default());
        }
    }

    /// Returns the `Content-Type` of [`Page::into_bytes`].
    pub fn content_type(&self) -> &'static str {
        match self.families {
            Some(_) => protobuf::CONTENT_TYPE,
            None => crate::CONTENT_TYPE,
        }
    }

    /// Returns what was written, in the page's format.
    pub fn into_bytes(self) -> Vec<u8> {
        let Some(families) = self.families else {
            return self.text.into_bytes();
        };
        families
            .iter()
            .filter(|family| !family.is_empty())
            .flat_map(Message::encode_length_delimited_to_vec)
            .collect()
    }

    fn protobuf_family(&mut self) -> Option<&mut MetricFamily> {
        self.families.as_mut()?.last_mut()
    }

    /// Begins a family; `kind` is `counter`, `gauge` or `histogram`.
    pub fn describe(&mut self, name: &str, kind: &str, help: &str) {
        debug_assert!(!help.is_empty(), "{name} has no help text");
        if let Some(families) = &mut self.families {
            return families.push(MetricFamily::new(name, kind, help));
        }
        // Writing to a string cannot fail, here and below.
        let _ = writeln!(self.text, "# HELP {name} {help}\n# TYPE {name} {kind}");
    }

    /// Begins a family that the page's `helps` describe.
    pub fn family(&mut self, name: &str, kind: &str) {
        let mut lines = self.helps.lines().chain(crate::process::HELPS.lines());
        let help = lines.find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
        self.describe(name, kind, help.unwrap_or_default());
    }

    /// One series of the current family.
    pub fn sample(&mut self, name: &str, labels: Labels<'_>, value: f64) {
        if let Some(family) = self.protobuf_family() {
            return family.add_sample(labels, value);
        }
        self.text.push_str(name);
        self.labels(labels, None);
        let _ = writeln!(self.text, " {}", number(value));
    }

    pub(crate) fn sample_at(&mut self, name: &str, labels: Labels<'_>, value: f64, at_ms: Option<i64>) {
        self.sample(name, labels, value);
        if let Some(at_ms) = at_ms {
            self.text.pop();
            let _ = writeln!(self.text, " {at_ms}");
        }
    }

    fn labels(&mut self, labels: Labels<'_>, bound: Option<&str>) {
        let bound = bound.map(|b| ("le", b));
        let mut separator = '{';
        for (name, value) in labels.iter().copied().chain(bound) {
            let _ = write!(self.text, "{separator}{name}=\"");
            for c in value.chars() {
                match c {
                    '\\' => self.text.push_str("\\\\"),
                    '"' => self.text.push_str("\\\""),
                    '\n' => self.text.push_str("\\n"),
                    c => self.text.push(c),
                }
            }
            self.text.push('"');
            separator = ',';
        }
        if separator == ',' {
            self.text.push('}');
        }
    }

    /// A family of one gauge without labels.
    pub fn gauge(&mut self, name: &str, value: f64) {
        self.family(name, "gauge");
        self.sample(name, &[], value);
    }

    /// A family of one counter without labels.
    pub fn counter(&mut self, name: &str, value: u64) {
        self.family(name, "counter");
        self.sample(name, &[], float(value));
    }

    /// A family of one histogram without labels.
    pub fn histogram(&mut self, name: &str, histogram: &Histogram) {
        self.family(name, "histogram");
        self.histogram_sample(name, &[], histogram);
    }

    /// One histogram of the current family.
    pub fn histogram_sample(&mut self, name: &str, labels: Labels<'_>, histogram: &Histogram) {
        if let Some(family) = self.protobuf_family() {
            return family.add_histogram(labels, histogram);
        }
        let (buckets, count, sum) = histogram.read();
        let bounds = buckets.iter().map(|(bound, below)| (number(*bound), *below));
        for (bound, below) in bounds.chain([("+Inf".to_owned(), count)]) {
            self.text.push_str(name);
            self.text.push_str("_bucket");
            self.labels(labels, Some(&bound));
            let _ = writeln!(self.text, " {below}");
        }
        self.sample(&format!("{name}_sum"), labels, sum);
        self.sample(&format!("{name}_count"), labels, float(count));
    }
}

/// Counts are far below 2^53, where this is exact.
pub fn float(count: u64) -> f64 {
    count as f64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_gos() {
        let check = |value: f64, text: &str| assert_eq!(number(value), text);
        check(0.0, "0");
        check(0.001, "0.001");
        check(0.0001, "0.0001");
        check(0.00001, "1e-05");
        check(524_288.0, "524288");
        check(1_048_576.0, "1.048576e+06");
        check(-1.0, "-1");
        check(f64::INFINITY, "+Inf");
    }

    #[test]
    fn samples_and_histograms_are_written_as_prometheus_reads_them() {
        let mut page = Page::with_helps("a A.\nb_total B.\nc C.");
        page.gauge("a", 1.5);
        page.family("b_total", "counter");
        page.sample("b_total", &[("x", "say \"hi\"\n"), ("y", "\\")], 2_147_483_648.0);
        let histogram = Histogram::new(vec![0.001, 0.5]);
        histogram.observe(0.25);
        page.histogram("c", &histogram);
        let expected = "# HELP a A.\n# TYPE a gauge\na 1.5\n# HELP b_total B.\n# TYPE b_total counter\n\
            b_total{x=\"say \\\"hi\\\"\\n\",y=\"\\\\\"} 2.147483648e+09\n# HELP c C.\n# TYPE c histogram\n\
            c_bucket{le=\"0.001\"} 0\nc_bucket{le=\"0.5\"} 1\nc_bucket{le=\"+Inf\"} 1\nc_sum 0.25\nc_count 1\n";
        assert_eq!(page.into_text(), expected);
    }
}
