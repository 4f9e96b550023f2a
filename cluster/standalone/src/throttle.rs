//! `--kube-api-qps`: a token bucket in front of a transport.

use http::{Request, Response};
use keelson_client::transport::BoxError;
use keelson_client::{Body, Transport};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::time::Instant;

pub struct Throttled {
    inner: Arc<dyn Transport>,
    per_second: f64,
    burst: f64,
    /// The tokens left, and when that was. Requests queue for the lock in the order of their arrival.
    bucket: Mutex<(f64, Instant)>,
}

impl Throttled {
    pub fn new(inner: Arc<dyn Transport>, per_second: f64, burst: f64) -> Self {
        Throttled {
            inner,
            per_second,
            burst,
            bucket: Mutex::new((burst, Instant::now())),
        }
    }

    async fn take(&self) {
        let mut bucket = self.bucket.lock().await;
        let (tokens, since) = *bucket;
        let left = (tokens + since.elapsed().as_secs_f64() * self.per_second).min(self.burst) - 1.0;
        *bucket = (left, Instant::now());
        if left < 0.0 {
            tokio::time::sleep(Duration::try_from_secs_f64(-left / self.per_second).unwrap_or(Duration::MAX)).await;
        }
    }
}

#[async_trait::async_trait]
impl Transport for Throttled {
    async fn send(&self, request: Request<Body>) -> Result<Response<Body>, BoxError> {
        // As in client-go, watches are free.
        if !request
            .uri()
            .query()
            .is_some_and(|q| q.split('&').any(|p| p == "watch=true"))
        {
            self.take().await;
        }
        self.inner.send(request).await
    }
}
