//! The `apiserver_flowcontrol_*` metrics. Gauges are computed at the time of a scrape.

use super::config::{Config, Schema};
use super::level::State;
use keelson_api_common::RequestInfo;
use keelson_metrics::{Counter, Family, Histogram, Owner, Page, Registry};
use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

const SECONDS: [f64; 13] = [0.0, 0.005, 0.02, 0.05, 0.1, 0.2, 0.5, 1.0, 2.0, 5.0, 10.0, 15.0, 30.0];

pub struct Families {
    dispatched: Arc<Family<Counter>>,
    rejected: Arc<Family<Counter>>,
    wait: Arc<Family<Histogram>>,
    execution: Arc<Family<Histogram>>,
}

impl Families {
    pub fn new(registry: &Registry) -> Families {
        Families {
            dispatched: registry.counters(
                "apiserver_flowcontrol_dispatched_requests_total",
                "Requests that got their seats.",
                &["flow_schema", "priority_level"],
            ),
            rejected: registry.counters(
                "apiserver_flowcontrol_rejected_requests_total",
                "Requests that got no seats.",
                &["flow_schema", "priority_level", "reason"],
            ),
            wait: registry.histograms(
                "apiserver_flowcontrol_request_wait_duration_seconds",
                "Time in a queue.",
                &["flow_schema", "priority_level", "execute"],
                &SECONDS,
            ),
            execution: registry.histograms(
                "apiserver_flowcontrol_request_execution_seconds",
                "Time for which a request held its seats.",
                &["flow_schema", "priority_level", "type"],
                &SECONDS,
            ),
        }
    }

    /// Drops the series of the schemas that are gone, or that have changed their level.
    pub fn keep_only(&self, config: &Config) {
        let current: HashSet<[&str; 2]> = config
            .schemas
            .iter()
            .map(|schema| [&*schema.name, &*schema.level.name])
            .collect();
        let is_current = |labels: &[Box<str>]| current.contains(&[&*labels[0], &*labels[1]]);
        self.dispatched.retain(&is_current);
        self.rejected.retain(&is_current);
        self.wait.retain(&is_current);
        self.execution.retain(&is_current);
    }
}

/// The series of one schema, looked up once.
pub struct Series {
    families: Arc<Families>,
    dispatched: Arc<Counter>,
    wait: Arc<Histogram>,
    regular: Arc<Histogram>,
    watch: Arc<Histogram>,
}

impl Series {
    pub fn new(families: &Arc<Families>, schema: &Schema) -> Series {
        let name = &*schema.name;
        let level = &*schema.level.name;
        Series {
            dispatched: families.dispatched.with_owner(Owner::CLUSTER, &[name, level]),
            wait: families.wait.with_owner(Owner::CLUSTER, &[name, level, "true"]),
            regular: families.execution.with_owner(Owner::CLUSTER, &[name, level, "regular"]),
            watch: families.execution.with_owner(Owner::CLUSTER, &[name, level, "watch"]),
            families: families.clone(),
        }
    }

    pub fn dispatched(&self, waited: Duration) {
        self.dispatched.inc();
        self.wait.observe_seconds(waited);
    }

    pub fn finished(&self, info: &RequestInfo, took: Duration) {
        let series = if info.verb == "watch" {
            &self.watch
        } else {
            &self.regular
        };
        series.observe_seconds(took);
    }

    pub fn rejected(&self, schema: &Schema, reason: &str, waited: Duration) {
        let name = &*schema.name;
        let level = &*schema.level.name;
        self.families
            .rejected
            .with_owner(Owner::CLUSTER, &[name, level, reason])
            .inc();
        self.families
            .wait
            .with_owner(Owner::CLUSTER, &[name, level, "false"])
            .observe_seconds(waited);
    }
}

type LevelGauge = (&'static str, &'static str, fn(&State) -> usize);

const LEVEL_GAUGES: [LevelGauge; 4] = [
    ("nominal_limit_seats", "Seats by the level's shares.", |s| {
        s.allowance.nominal
    }),
    ("lower_limit_seats", "Seats that the level never lends.", |s| {
        s.allowance.nominal - s.allowance.lendable
    }),
    ("upper_limit_seats", "Seats with all that the level may borrow.", |s| {
        s.allowance.nominal.saturating_add(s.allowance.borrowable)
    }),
    ("current_limit_seats", "Seats, including borrowed ones.", |s| {
        s.set.limit
    }),
];
const SCHEMA_GAUGES: [(&str, &str); 4] = [
    ("current_inqueue_requests", "Waiting requests."),
    ("current_inqueue_seats", "Seats that waiting requests need."),
    ("current_executing_requests", "Running requests."),
    ("current_executing_seats", "Seats of running requests."),
];

fn begin_gauge(page: &mut Page, suffix: &str, help: &str) -> String {
    let name = format!("apiserver_flowcontrol_{suffix}");
    page.describe(&name, "gauge", help);
    name
}

pub fn write_gauges(config: &Config, page: &mut Page) {
    for (suffix, help, read) in LEVEL_GAUGES {
        let name = begin_gauge(page, suffix, help);
        for level in config.levels.values() {
            page.sample(
                &name,
                &[("priority_level", &level.name)],
                read(&level.state.lock()) as f64,
            );
        }
    }
    let key = |schema: &Schema| (schema.name.clone(), schema.level.name.clone());
    let mut counts: BTreeMap<_, _> = config.schemas.iter().map(|schema| (key(schema), [0; 4])).collect();
    for level in config.levels.values() {
        for request in level.state.lock().set.requests.values() {
            let [waiting, waiting_seats, running, running_seats] =
                counts.entry(key(&request.detail.schema)).or_default();
            let (requests, seats) = match request.started {
                None => (waiting, waiting_seats),
                Some(_) => (running, running_seats),
            };
            *requests += 1;
            *seats += request.seats;
        }
    }
    for (index, (suffix, help)) in SCHEMA_GAUGES.into_iter().enumerate() {
        let name = begin_gauge(page, suffix, help);
        for ((schema, level), values) in &counts {
            page.sample(
                &name,
                &[("flow_schema", schema), ("priority_level", level)],
                values[index] as f64,
            );
        }
    }
}
