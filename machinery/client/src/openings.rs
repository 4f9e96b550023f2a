//! Paces the watches that a node opens.
//!
//! When a master restarts, thousands of nodes resume all their watches. So a node opens one of each [`Urgency`] at a time,
//! and the server takes them in that order.
use crate::transport::BoxError;
use crate::{Body, Transport};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::time::timeout;

/// A request that takes longer no longer holds up the next.
const TURN_MAX: Duration = Duration::from_secs(60);

/// How soon a node needs a watch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Urgency {
    /// Its own pods, and the first read of a ConfigMap or Secret, for which one of them may wait.
    Pods,
    /// Where traffic goes, and which is allowed.
    Traffic,
    /// All else.
    Other,
}

impl Urgency {
    /// How many there are.
    pub const COUNT: usize = 3;

    /// That of a request's path and query; `None` if it is no watch.
    pub fn of(target: &str) -> Option<Urgency> {
        let (path, query) = target.split_once('?')?;
        let has = |parameter| query.split('&').any(|pair| pair.starts_with(parameter));
        has("watch=true").then(|| match path.rsplit('/').next() {
            _ if has("fieldSelector=spec.nodeName") => Urgency::Pods,
            Some("configmaps" | "secrets") if has("sendInitialEvents=true") => Urgency::Pods,
            Some("pods" | "services" | "endpointslices" | "networkpolicies") => Urgency::Traffic,
            _ => Urgency::Other,
        })
    }
}

/// The turns of one node.
#[derive(Default)]
pub struct Openings([Mutex<()>; Urgency::COUNT]);

impl Openings {
    /// Runs `request` in its turn, or at once if `target`, its path and query, is not that of a watch.
    pub async fn pace<T>(&self, target: &str, request: impl Future<Output = T>) -> T {
        let mut request = std::pin::pin!(request);
        if let Some(urgency) = Urgency::of(target) {
            let _turn = self.0[urgency as usize].lock().await;
            if let Ok(response) = timeout(TURN_MAX, &mut request).await {
                return response;
            }
        }
        request.await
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
    async fn a_watch_waits_only_for_those_of_its_urgency() {
        let (openings, began) = (&Openings::default(), tokio::time::Instant::now());
        let requests = [
            ("/api/v1/configmaps?watch=true", 1, 0),
            ("/api/v1/secrets?watch=true", 99, 1),
            ("/api/v1/nodes?watch=true", 1, 61),
            ("/api/v1/pods?watch=true&fieldSelector=spec.nodeName%3Dn", 1, 0),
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
