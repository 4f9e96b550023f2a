//! Paces the watches that a node opens.
//!
//! When a master restarts, thousands of nodes resume dozens of watches each. So a node opens one at a time, and those that
//! can wait get a pause that grows with the server's delay.

use crate::transport::BoxError;
use crate::{Body, Transport};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep_until, timeout};

/// A request that takes longer no longer holds up the next.
const TURN_MAX: Duration = Duration::from_secs(5);
/// The pause is so many times the server's last delay, at most [`PAUSE_MAX`].
const PAUSE_PER_DELAY: u32 = 20;
const PAUSE_MAX: Duration = Duration::from_secs(3);
/// Where traffic goes, and which is allowed, depends on these.
const URGENT: [&str; 4] = ["/pods", "/services", "/endpointslices", "/networkpolicies"];

/// The turns of one node.
#[derive(Default)]
pub struct Openings {
    urgent: Mutex<Option<Instant>>,
    /// It holds the end of the pause.
    others: Mutex<Option<Instant>>,
}

impl Openings {
    /// Runs `request` in its turn, or at once if `target`, its path and query, is not that of a watch.
    pub async fn pace<T>(&self, target: &str, request: impl Future<Output = T>) -> T {
        let (path, query) = target.split_once('?').unwrap_or_default();
        let has = |parameter| query.split('&').any(|pair| pair == parameter);
        if !has("watch=true") {
            return request.await;
        }
        // Somebody waits for a first list.
        let is_urgent = has("sendInitialEvents=true") || URGENT.iter().any(|resource| path.ends_with(resource));
        let mut turn = if is_urgent { &self.urgent } else { &self.others }.lock().await;
        if let Some(end) = turn.filter(|_| !is_urgent) {
            sleep_until(end).await;
        }
        let (began, mut request) = (Instant::now(), std::pin::pin!(request));
        let outcome = timeout(TURN_MAX, &mut request).await;
        *turn = Some(Instant::now() + PAUSE_MAX.min(began.elapsed() * PAUSE_PER_DELAY));
        drop(turn);
        match outcome {
            Ok(response) => response,
            Err(_) => request.await,
        }
    }
}

/// The same transport, with [`Openings`] of its own.
pub fn paced(transport: Arc<dyn Transport>) -> Arc<dyn Transport> {
    Arc::new(Paced(transport, Openings::default()))
}

struct Paced(Arc<dyn Transport>, Openings);

#[async_trait::async_trait]
impl Transport for Paced {
    async fn send(&self, request: http::Request<Body>) -> Result<http::Response<Body>, BoxError> {
        self.1.pace(&request.uri().to_string(), self.0.send(request)).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn resumed_watches_wait_for_a_slow_server_and_nothing_waits_for_them() {
        let (openings, began) = (&Openings::default(), Instant::now());
        let requests = [
            ("/api/v1/configmaps?watch=true", 1, 0),
            ("/api/v1/secrets?watch=true", 60, 4),
            ("/api/v1/nodes?watch=true", 1, 12),
            ("/api/v1/pods?watch=true", 1, 0),
            ("/api/v1/secrets?watch=true&sendInitialEvents=true", 1, 1),
            ("/api/v1/secrets", 1, 0),
        ];
        futures::future::join_all(requests.map(|(target, takes, starts)| {
            openings.pace(target, async move {
                assert_eq!(began.elapsed().as_secs(), starts, "{target}");
                tokio::time::sleep(Duration::from_secs(takes)).await;
            })
        }))
        .await;
    }
}
