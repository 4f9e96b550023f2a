//! Parses a kubelet's `/metrics/resource`, and computes usage from two readings of it.

use std::collections::{BTreeMap, HashMap};

/// A new container is measured from its start once it is this old. Its first moments say little about it.
const YOUNG_AGE_MS_MIN: i64 = 5_000;

/// Values by namespace and name of the pod, then by container.
type ByContainer<T> = HashMap<(String, String), BTreeMap<String, T>>;

/// The counters of a node or a container at one time.
#[derive(Clone, Copy, Default)]
struct Point {
    at_ms: i64,
    started_ms: i64,
    cpu_seconds: Option<f64>,
    memory_bytes: Option<f64>,
}

/// What a node or a container used in a window of time.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Usage {
    /// The end of the window, since the epoch.
    pub at_ms: i64,
    pub window_ms: i64,
    pub cpu_nanocores: i64,
    pub memory_bytes: i64,
}

/// One answer of a kubelet.
#[derive(Default)]
pub struct Reading {
    node: Point,
    pods: ByContainer<Point>,
}

/// The usage of a node, and of those of its pods whose containers all have figures.
#[derive(Default)]
pub struct Report {
    pub node: Option<Usage>,
    pub pods: ByContainer<Usage>,
}

impl Usage {
    /// The sum, with the earlier of the two windows.
    pub(super) fn plus(self, other: Usage) -> Usage {
        Usage {
            cpu_nanocores: self.cpu_nanocores.saturating_add(other.cpu_nanocores),
            memory_bytes: self.memory_bytes.saturating_add(other.memory_bytes),
            ..if other.at_ms < self.at_ms { other } else { self }
        }
    }
}

impl Point {
    fn since(&self, earlier: &Point) -> Option<Usage> {
        let window_ms = self.at_ms.checked_sub(earlier.at_ms).filter(|ms| *ms > 0)?;
        let cpu_seconds = self.cpu_seconds? - earlier.cpu_seconds?;
        (cpu_seconds >= 0.0).then_some(Usage {
            at_ms: self.at_ms,
            window_ms,
            cpu_nanocores: (cpu_seconds * 1e12 / window_ms as f64).round() as i64,
            memory_bytes: self.memory_bytes? as i64,
        })
    }

    fn since_start(&self) -> Option<Usage> {
        let start = Point {
            at_ms: self.started_ms,
            cpu_seconds: Some(0.0),
            ..Point::default()
        };
        self.since(&start)
            .filter(|usage| self.started_ms > 0 && usage.window_ms >= YOUNG_AGE_MS_MIN)
    }
}

impl Reading {
    /// Reads Prometheus' text format. Samples without a timestamp are taken to be of `now_ms`.
    pub fn parse(text: &str, now_ms: i64) -> Reading {
        let mut reading = Reading::default();
        for line in text.lines() {
            reading.add(line, now_ms);
        }
        reading
    }

    /// Returns `None` for a line that is not one of the five series, or not a usable sample.
    fn add(&mut self, line: &str, now_ms: i64) -> Option<()> {
        // The labels of these series are DNS names, so they contain no space, comma or escape.
        let mut words = line.split_ascii_whitespace();
        let series = words.next()?;
        let value = words
            .next()?
            .parse()
            .ok()
            .filter(|v: &f64| v.is_finite() && *v >= 0.0)?;
        let at_ms = words.next().map_or(Ok(now_ms), str::parse).ok()?;
        let (name, labels) = series.split_once('{').unwrap_or((series, ""));
        let label = |key: &str| {
            let mut pairs = labels.split([',', '}']).filter_map(|pair| pair.split_once('='));
            Some(pairs.find(|(k, _)| *k == key)?.1.trim_matches('"').to_owned())
        };
        let (subject, measure) = name.split_once('_')?;
        let point = match subject {
            "node" => &mut self.node,
            "container" => {
                let (pod, container) = ((label("namespace")?, label("pod")?), label("container")?);
                self.pods.entry(pod).or_default().entry(container).or_default()
            }
            _ => return None,
        };
        match measure {
            "cpu_usage_seconds_total" => (point.cpu_seconds, point.at_ms) = (Some(value), at_ms),
            // A runtime reports zero when it has no figure.
            "memory_working_set_bytes" if value > 0.0 => point.memory_bytes = Some(value),
            "start_time_seconds" => point.started_ms = (value * 1e3) as i64,
            _ => return None,
        }
        Some(())
    }

    /// The usage between an earlier reading and this one.
    pub fn since(&self, earlier: &Reading) -> Report {
        let pods = self.pods.iter().filter_map(|(pod, containers)| {
            let usage = containers.iter().map(|(name, point)| {
                let before = earlier.pods.get(pod).and_then(|containers| containers.get(name));
                let usage = match before.filter(|before| before.started_ms == point.started_ms) {
                    Some(before) => point.since(before),
                    None => point.since_start(),
                };
                Some((name.clone(), usage?))
            });
            Some((pod.clone(), usage.collect::<Option<_>>()?))
        });
        Report {
            node: self.node.since(&earlier.node),
            pods: pods.collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn container(name: &str, started_s: i64, cpu: &str, at_s: i64) -> String {
        let labels = format!(r#"{{container="{name}",namespace="a",pod="p"}}"#);
        format!(
            "# TYPE container_cpu_usage_seconds_total counter\n\
             container_cpu_usage_seconds_total{labels} {cpu} {at_s}000\n\
             container_memory_working_set_bytes{labels} 1.048576e+06 {at_s}000\n\
             container_start_time_seconds{labels} {started_s}\n"
        )
    }

    #[test]
    fn a_pod_has_usage_when_all_its_containers_do() {
        let earlier = Reading::parse(&container("c", 10, "4", 100), 0);
        let steady = container("c", 10, "9", 110);
        for (case, text, expected) in [
            ("steady", steady.clone(), Some((500, 1))),
            ("idle", container("c", 10, "4", 110), Some((0, 1))),
            ("restarted", container("c", 102, "6", 110), Some((750, 1))),
            ("new sidecar", container("d", 105, "1", 110) + &steady, Some((700, 2))),
            ("sidecar too young", container("d", 109, "1", 110) + &steady, None),
            ("counter fell", container("c", 10, "3", 110), None),
            ("same time", container("c", 10, "4", 100), None),
            ("not a number", container("c", 10, "NaN", 110), None),
            ("cut off", "container_cpu_usage_seconds_total{pod= 1".into(), None),
        ] {
            let report = Reading::parse(&text, 0).since(&earlier);
            let total = report
                .pods
                .values()
                .flat_map(|c| c.values().copied())
                .reduce(Usage::plus);
            assert_eq!(
                total.map(|u| (u.cpu_nanocores / 1_000_000, u.memory_bytes >> 20)),
                expected,
                "{case}"
            );
        }
    }

    #[test]
    fn samples_without_a_timestamp_are_of_the_time_of_reading() {
        let text = |cpu| format!("node_cpu_usage_seconds_total {cpu}\nnode_memory_working_set_bytes 2048\n");
        let usage = Reading::parse(&text(4), 3000)
            .since(&Reading::parse(&text(1), 1000))
            .node
            .unwrap();
        assert_eq!(usage.quantities(), serde_json::json!({"cpu": "1500m", "memory": "2Ki"}));
    }
}
