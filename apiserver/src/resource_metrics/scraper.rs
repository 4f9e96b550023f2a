//! Reads kubelets on demand, and keeps each one's last reading for a short time.

use super::reading::{Reading, Report};
use crate::registry::Registry;
use crate::streaming::Streaming;
use keelson_machinery::status::ApiError;
use keelson_machinery::tree::items;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::Instant;

/// A report, or a failure, answers all requests for this long.
const REPORT_LIFETIME: Duration = Duration::from_secs(5);
/// With thousands of nodes it lives longer, so that at most 200 are read in a second.
const LIFETIME_PER_NODE: Duration = Duration::from_millis(5);
/// The bounds of the time between two readings that give a rate of CPU usage.
const WINDOW_MIN: Duration = Duration::from_secs(1);
const WINDOW_MAX: Duration = Duration::from_secs(70);
const SCRAPE_TIMEOUT: Duration = Duration::from_secs(10);
const CONCURRENT_SCRAPES_MAX: usize = 128;

#[derive(Default)]
struct Node {
    reading: Option<(Instant, Reading)>,
    report: Option<(Instant, Arc<Report>)>,
}

/// Locked during a scrape, so that concurrent requests share one.
type SharedNode = Arc<tokio::sync::Mutex<Node>>;

pub struct Scraper {
    registry: Arc<Registry>,
    streaming: Arc<Streaming>,
    /// With the time of the last request for each.
    nodes: Arc<Mutex<HashMap<String, (Instant, SharedNode)>>>,
    scrapes: Semaphore,
}

impl Scraper {
    pub fn new(registry: Arc<Registry>, streaming: Arc<Streaming>) -> Self {
        Scraper {
            registry,
            streaming,
            nodes: Arc::default(),
            scrapes: Semaphore::new(CONCURRENT_SCRAPES_MAX),
        }
    }

    /// The recent usage on a node. The report is empty if its kubelet does not answer.
    pub async fn report(&self, name: &str) -> Arc<Report> {
        let node = self.node(name);
        let lifetime = REPORT_LIFETIME.max(LIFETIME_PER_NODE.mul_f64(self.nodes.lock().len() as f64));
        let mut node = node.lock().await;
        if let Some((_, report)) = node.report.as_ref().filter(|(at, _)| at.elapsed() < lifetime) {
            return report.clone();
        }
        let report = Arc::new(self.measure(name, &mut node).await.unwrap_or_else(|error| {
            tracing::warn!(node = name, error, "read the resource metrics of a kubelet");
            Report::default()
        }));
        node.report = Some((Instant::now(), report.clone()));
        report
    }

    /// Whether a node has stopped reporting. Asking it would delay every list by the whole timeout.
    async fn is_unreachable(&self, name: &str) -> Result<bool, ApiError> {
        let kind = super::core_kind("nodes")?;
        let Some(node) = self.registry.cacher(kind)?.get("", name, "0").await? else {
            return Ok(false);
        };
        let node = node.tree(kind)?;
        Ok(items(&node["status"]["conditions"])
            .iter()
            .any(|c| c["type"] == "Ready" && c["status"] == "Unknown"))
    }

    async fn measure(&self, name: &str, node: &mut Node) -> Result<Report, String> {
        if self.is_unreachable(name).await.map_err(|e| e.message)? {
            return Ok(Report::default());
        }
        let earlier = match node.reading.take().filter(|(at, _)| at.elapsed() < WINDOW_MAX) {
            Some(earlier) => earlier,
            None => self.scrape(name).await?,
        };
        // Stored before the wait: a client that gives up early still leaves a reading for its next attempt.
        let (at, earlier) = node.reading.insert(earlier);
        tokio::time::sleep_until(*at + WINDOW_MIN).await;
        let (at, latest) = self.scrape(name).await?;
        let report = latest.since(earlier);
        node.reading = Some((at, latest));
        Ok(report)
    }

    async fn scrape(&self, name: &str) -> Result<(Instant, Reading), String> {
        let _permit = self.scrapes.acquire().await;
        let answer = tokio::time::timeout(SCRAPE_TIMEOUT, self.streaming.kubelet_get(name, "/metrics/resource"));
        let text = answer.await.map_err(|e| e.to_string())??;
        let now_ms = jiff::Timestamp::now().as_millisecond();
        Ok((Instant::now(), Reading::parse(&String::from_utf8_lossy(&text), now_ms)))
    }

    fn node(&self, name: &str) -> SharedNode {
        let mut nodes = self.nodes.lock();
        let (asked_at, node) = nodes.entry(name.to_owned()).or_insert_with(|| {
            self.forget_when_idle(name.to_owned());
            (Instant::now(), SharedNode::default())
        });
        *asked_at = Instant::now();
        node.clone()
    }

    fn forget_when_idle(&self, name: String) {
        let nodes = self.nodes.clone();
        tokio::spawn(async move {
            loop {
                tokio::time::sleep(WINDOW_MAX).await;
                let mut nodes = nodes.lock();
                if nodes
                    .get(&name)
                    .is_none_or(|(asked_at, _)| asked_at.elapsed() >= WINDOW_MAX)
                {
                    nodes.remove(&name);
                    return;
                }
            }
        });
    }
}
