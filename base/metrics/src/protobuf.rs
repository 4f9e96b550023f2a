//! Prometheus' protobuf format, the only one that can carry native histograms.

use crate::{Histogram, Labels, native};

pub const CONTENT_TYPE: &str =
    "application/vnd.google.protobuf; proto=io.prometheus.client.MetricFamily; encoding=delimited";

const COUNTER: i32 = 0;
const GAUGE: i32 = 1;
const UNTYPED: i32 = 3;
const HISTOGRAM: i32 = 4;

/// Returns whether this format has the highest quality in an `Accept` header.
pub fn is_preferred(accept: &str) -> bool {
    let quality = |range: &&str| {
        let given = range
            .split(';')
            .find_map(|parameter| parameter.trim().strip_prefix("q="));
        given.map_or(1.0_f32, |number| number.parse().unwrap_or(0.0))
    };
    // Among equals, the first one wins.
    let best = accept
        .rsplit(',')
        .max_by(|left, right| quality(left).total_cmp(&quality(right)));
    CONTENT_TYPE
        .split("; ")
        .all(|part| best.unwrap_or_default().split(';').any(|given| given.trim() == part))
}

#[derive(prost::Message)]
pub struct MetricFamily {
    #[prost(string, required, tag = "1")]
    name: String,
    #[prost(string, required, tag = "2")]
    help: String,
    #[prost(int32, required, tag = "3")]
    kind: i32,
    #[prost(message, repeated, tag = "4")]
    metrics: Vec<Metric>,
}

#[derive(prost::Message)]
struct Metric {
    #[prost(message, repeated, tag = "1")]
    labels: Vec<Label>,
    #[prost(message, optional, tag = "2")]
    gauge: Option<Number>,
    #[prost(message, optional, tag = "3")]
    counter: Option<Number>,
    #[prost(message, optional, tag = "5")]
    untyped: Option<Number>,
    #[prost(message, optional, tag = "7")]
    histogram: Option<Distribution>,
}

#[derive(prost::Message)]
struct Label {
    #[prost(string, required, tag = "1")]
    name: String,
    #[prost(string, required, tag = "2")]
    value: String,
}

#[derive(prost::Message)]
struct Number {
    #[prost(double, required, tag = "1")]
    value: f64,
}

#[derive(prost::Message)]
struct Distribution {
    #[prost(uint64, required, tag = "1")]
    count: u64,
    #[prost(double, required, tag = "2")]
    sum: f64,
    #[prost(message, repeated, tag = "3")]
    buckets: Vec<Bucket>,
    #[prost(sint32, optional, tag = "5")]
    schema: Option<i32>,
    #[prost(double, optional, tag = "6")]
    zero_threshold: Option<f64>,
    #[prost(uint64, optional, tag = "7")]
    zero_count: Option<u64>,
    #[prost(message, repeated, tag = "12")]
    spans: Vec<Span>,
    #[prost(sint64, repeated, tag = "13", packed = "false")]
    deltas: Vec<i64>,
}

#[derive(prost::Message)]
struct Bucket {
    #[prost(uint64, required, tag = "1")]
    cumulative_count: u64,
    #[prost(double, required, tag = "2")]
    upper_bound: f64,
}

#[derive(prost::Message)]
struct Span {
    #[prost(sint32, required, tag = "1")]
    offset: i32,
    #[prost(uint32, required, tag = "2")]
    length: u32,
}

impl Distribution {
    fn set_native_buckets(&mut self, buckets: &native::NativeBuckets) {
        // Prometheus refuses a count that is not the sum of these buckets, and observations go on during a scrape.
        self.count = buckets.zero_count();
        self.zero_count = Some(self.count);
        self.schema = Some(native::SCHEMA);
        self.zero_threshold = Some(native::ZERO_THRESHOLD);
        let mut next_index = 0;
        let mut previous_count = 0;
        for (index, count) in buckets.counts() {
            match self.spans.last_mut() {
                Some(span) if index == next_index => span.length += 1,
                _ => self.spans.push(Span {
                    offset: index - next_index,
                    length: 1,
                }),
            }
            self.deltas.push(count as i64 - previous_count);
            self.count += count;
            next_index = index + 1;
            previous_count = count as i64;
        }
    }
}

impl Metric {
    fn new(labels: Labels<'_>) -> Self {
        let labels = labels.iter().map(|(name, value)| Label {
            name: (*name).to_owned(),
            value: (*value).to_owned(),
        });
        Metric {
            labels: labels.collect(),
            ..Default::default()
        }
    }
}

impl MetricFamily {
    pub fn new(name: &str, kind: &str, help: &str) -> Self {
        let kind = match kind {
            "counter" => COUNTER,
            "gauge" => GAUGE,
            _ => UNTYPED,
        };
        MetricFamily {
            name: name.to_owned(),
            help: help.to_owned(),
            kind,
            metrics: Vec::new(),
        }
    }

    pub fn is_empty(&self) -> bool {
        self.metrics.is_empty()
    }

    pub fn add_sample(&mut self, labels: Labels<'_>, value: f64) {
        let mut metric = Metric::new(labels);
        let field = match self.kind {
            COUNTER => &mut metric.counter,
            GAUGE => &mut metric.gauge,
            _ => &mut metric.untyped,
        };
        *field = Some(Number { value });
        self.metrics.push(metric);
    }

    pub fn add_histogram(&mut self, labels: Labels<'_>, histogram: &Histogram) {
        let (buckets, count, sum) = histogram.read();
        let mut distribution = Distribution {
            count,
            sum,
            ..Default::default()
        };
        if let Some(native_buckets) = &histogram.native {
            distribution.set_native_buckets(native_buckets);
        }
        for (upper_bound, count) in buckets {
            distribution.buckets.push(Bucket {
                cumulative_count: count.min(distribution.count),
                upper_bound,
            });
        }
        self.kind = HISTOGRAM;
        self.metrics.push(Metric {
            histogram: Some(distribution),
            ..Metric::new(labels)
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Registry;
    use prost::Message;

    #[test]
    fn a_histogram_has_both_kinds_of_buckets() {
        let registry = Registry::default();
        let histogram = registry
            .histograms("latency_seconds", "Latency.", &[], &[1.0])
            .with(&[]);
        assert_eq!(registry.scrape(CONTENT_TYPE).content_type(), crate::CONTENT_TYPE);
        registry.set_native_histograms(true);
        for value in [0.0, 0.5, 1.0, 1.0, 1.05, f64::INFINITY] {
            histogram.observe(value);
        }
        let body = registry.scrape(CONTENT_TYPE).into_bytes();
        let family = MetricFamily::decode_length_delimited(body.as_slice()).unwrap();
        let distribution = family.metrics[0].histogram.as_ref().unwrap();
        let spans = Vec::from_iter(distribution.spans.iter().map(|span| (span.offset, span.length)));
        assert_eq!(spans, [(-8, 1), (7, 2), (318, 1)]);
        assert_eq!(distribution.deltas, [1, 1, -1, 0]);
        assert_eq!(distribution.zero_count, Some(1));
        assert_eq!(distribution.count, 6);
        assert_eq!(distribution.buckets[0].cumulative_count, 4);
    }

    #[test]
    fn the_scraper_chooses_the_format() {
        assert!(is_preferred(&format!("text/plain;q=0.3,{CONTENT_TYPE};q=0.5")));
        assert!(!is_preferred(&format!("text/plain,{CONTENT_TYPE}")));
        assert!(!is_preferred("application/vnd.kubernetes.protobuf"));
        assert!(!is_preferred(""));
    }
}
