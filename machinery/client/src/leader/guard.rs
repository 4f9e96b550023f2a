//! A client that sends nothing once its leadership has ended.
use super::Leadership;
use crate::transport::BoxError;
use crate::{Body, Client, Transport};
use async_trait::async_trait;
use std::sync::Arc;

const LAPSE_POLL: std::time::Duration = std::time::Duration::from_millis(50);

struct Guarded(Leadership, Arc<dyn Transport>);

impl Leadership {
    /// The same client, whose requests fail unless the Lease is held. A process that was paused past its Lease would
    /// otherwise write from its old caches before it notices.
    pub fn guard(&self, mut client: Client) -> Client {
        if self.until.is_some() || self.standby.is_some() {
            client.standby = self.standby.clone().or(client.standby);
            client.transport = Arc::new(Guarded(self.clone(), client.transport));
        }
        client
    }
}

#[async_trait]
impl Transport for Guarded {
    async fn send(&self, req: http::Request<Body>) -> Result<http::Response<Body>, BoxError> {
        if let Some(standby) = &self.0.standby {
            if req.method() == http::Method::GET && !standby.leadership.initialized() {
                return self.1.send(req).await;
            }
            self.0.lost.run_until_cancelled(standby.leadership.wait()).await;
        }
        while self.0.can_resume && !self.0.holds() && !self.0.lost.is_cancelled() {
            tokio::time::sleep(LAPSE_POLL).await;
        }
        if !self.0.holds() {
            return Err("this process is not the leader any more".into());
        }
        self.1.send(req).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fake::Fake;
    use std::time::Duration;

    #[tokio::test(start_paused = true)]
    async fn nothing_is_sent_after_the_deadline() {
        let (fake, term) = (Fake::new(), Duration::from_secs(10));
        let client = Leadership::until(tokio::time::Instant::now() + term, Default::default()).guard(fake.client());
        let server = async { fake.next().await.answer(200, 1.into()) };
        assert!(tokio::join!(client.stream("/", "*/*"), server).0.is_ok());
        tokio::time::advance(term).await;
        let late = tokio::time::timeout(term, client.stream("/", "*/*")).await;
        assert!(matches!(late, Ok(Err(_))) && fake.is_quiet().await);
    }
}
