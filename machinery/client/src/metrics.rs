//! client-go's metrics: of requests, workqueues and leader election.
use crate::leader::LeaderElection;
use crate::transport::BoxError;
use crate::{Body, Client, Transport};
use async_trait::async_trait;
use keelson_metrics::{Counter, Family, Gauge, Histogram, Owner, Registry};
use std::sync::Arc;
use std::time::{Duration, Instant};

const REQUEST_SECONDS: [f64; 12] = [0.005, 0.025, 0.1, 0.25, 0.5, 1.0, 2.0, 4.0, 8.0, 15.0, 30.0, 60.0];
const QUEUE_SECONDS: [f64; 10] = [1e-8, 1e-7, 1e-6, 1e-5, 1e-4, 0.001, 0.01, 0.1, 1.0, 10.0];

struct Measured {
    inner: Arc<dyn Transport>,
    host: String,
    requests: Arc<Family<Counter>>,
    seconds: Arc<Family<Histogram>>,
}

impl Client {
    /// The same client, which reports `rest_client_*` to `registry` with the label `host`, and the metrics of its health.
    #[must_use]
    pub fn measured(mut self, registry: &Registry, host: &str) -> Self {
        self.health.measure(registry);
        self.transport = Arc::new(Measured {
            inner: self.transport,
            host: host.to_owned(),
            requests: registry.counters(
                "rest_client_requests_total",
                "Requests to the API server.",
                &["method", "code", "host"],
            ),
            seconds: registry.histograms(
                "rest_client_request_duration_seconds",
                "Time until the API server's answer began.",
                &["verb", "host"],
                &REQUEST_SECONDS,
            ),
        });
        self
    }
}

#[async_trait]
impl Transport for Measured {
    async fn send(&self, req: http::Request<Body>) -> Result<http::Response<Body>, BoxError> {
        let (method, began) = (req.method().clone(), Instant::now());
        let answer = self.inner.send(req).await;
        let status = answer.as_ref().map(http::Response::status);
        let code = status.as_ref().map_or("<error>", http::StatusCode::as_str);
        self.requests
            .with_owner(Owner::CLUSTER, &[method.as_str(), code, &self.host])
            .inc();
        self.seconds
            .with_owner(Owner::CLUSTER, &[method.as_str(), &self.host])
            .observe_seconds(began.elapsed());
        answer
    }
}

impl LeaderElection {
    /// The gauge `leader_election_master_status` of this Lease, which the leader's work is to enter.
    pub fn status_gauge(&self, registry: &Registry) -> Arc<Gauge> {
        let help = "1 while this process holds the Lease.";
        registry
            .gauges("leader_election_master_status", help, &["name"])
            .with_owner(Owner::CLUSTER, &[&self.name])
    }
}

/// A workqueue at the time of a scrape.
#[derive(Default)]
pub(crate) struct QueueLoad {
    pub depth: usize,
    /// How long each item in progress has taken so far.
    pub running: Vec<Duration>,
}

/// What a workqueue counts as it happens.
pub(crate) struct QueueMetrics {
    pub adds: Arc<Counter>,
    pub retries: Arc<Counter>,
    pub waited: Arc<Histogram>,
    pub worked: Arc<Histogram>,
}

impl QueueMetrics {
    pub fn new(registry: &Registry, queue: &str, load: Arc<dyn Fn() -> QueueLoad + Send + Sync>) -> Self {
        let gauge = |name, help, read: fn(QueueLoad) -> f64| {
            let load = load.clone();
            registry
                .computed(name, help, &["name"])
                .with_owner(Owner::CLUSTER, &[queue])
                .set(move || read(load()));
        };
        gauge("workqueue_depth", "Items that wait for a worker.", |l| l.depth as f64);
        gauge(
            "workqueue_unfinished_work_seconds",
            "Time spent so far on all items in progress.",
            |l| l.running.iter().sum::<Duration>().as_secs_f64(),
        );
        gauge(
            "workqueue_longest_running_processor_seconds",
            "Time spent so far on the oldest item in progress.",
            |l| l.running.iter().max().map_or(0.0, Duration::as_secs_f64),
        );
        let counter = |name, help| {
            registry
                .counters(name, help, &["name"])
                .with_owner(Owner::CLUSTER, &[queue])
        };
        let histogram = |name, help| {
            registry
                .histograms(name, help, &["name"], &QUEUE_SECONDS)
                .with_owner(Owner::CLUSTER, &[queue])
        };
        QueueMetrics {
            adds: counter("workqueue_adds_total", "Items added."),
            retries: counter("workqueue_retries_total", "Items added with a delay."),
            waited: histogram(
                "workqueue_queue_duration_seconds",
                "Time that an item waited for a worker.",
            ),
            worked: histogram("workqueue_work_duration_seconds", "Time that an item took."),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::WorkQueue;

    #[tokio::test(start_paused = true)]
    async fn a_queue_reports_waiting_and_working() {
        let (registry, queue) = (Registry::default(), WorkQueue::new("q"));
        let check = |name: &str, value: u32| {
            let text = registry.render();
            assert!(
                text.contains(&format!("workqueue_{name}{{name=\"q\"}} {value}\n")),
                "{name}: {text}"
            );
        };
        queue.add("a");
        queue.measure(&registry);
        ["b", "b", "c"].into_iter().for_each(|item| queue.add(item));
        check("adds_total", 3);
        for _ in 0..2 {
            queue.get().await;
            tokio::time::advance(Duration::from_secs(2)).await;
        }
        check("depth", 1);
        check("queue_duration_seconds_sum", 2);
        check("unfinished_work_seconds", 6);
        check("longest_running_processor_seconds", 4);
        queue.add_rate_limited("a");
        queue.done(&"a");
        check("work_duration_seconds_sum", 4);
        check("retries_total", 1);
        drop(queue);
        check("depth", 0);
    }
}
