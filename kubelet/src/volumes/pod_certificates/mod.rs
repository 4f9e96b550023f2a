//! The keys and certificates of `podCertificate` volume sources (KEP-4317).
//!
//! A key is in this process and in the pod's volume, and nowhere else. After a restart, a volume keeps its files until a
//! new certificate is issued. A renewal begins when the pod's volumes are refreshed, so a pod that has ended gets none.

mod request;
#[cfg(test)]
mod tests;

use crate::limits::POD_CERTIFICATES_MAX;
use crate::objects::Wake;
use crate::pod::PodExt;
use crate::{Error, Result};
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::core::v1::{Pod, PodCertificateProjection};
use keelson_client::Client;
use keelson_stdx::Secret;
use parking_lot::Mutex;
use request::Requester;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio_util::sync::{CancellationToken, DropGuard};

/// How long a pod's start waits for a signer before it reports the volume.
const FIRST_RESPONSE_WAIT: Duration = Duration::from_secs(2);
/// How often a pod looks whether its certificate has expired, while the renewal is pending.
const EXPIRY_CHECK_INTERVAL: SignedDuration = SignedDuration::from_mins(1);

/// A key with its certificates, both as PEM text.
#[derive(Clone)]
pub struct Credentials {
    pub key: Secret,
    pub chain: String,
    /// When the pod must ask again.
    pub renew_at: Timestamp,
    expires: Timestamp,
}

/// How far the latest request of a source has come.
#[derive(Clone, Default)]
struct Progress {
    /// The last credentials that were issued.
    credentials: Option<Credentials>,
    /// Why there are no newer ones. It is `None` unless a request is pending or was refused.
    obstacle: Option<String>,
}

struct Source {
    progress: watch::Sender<Progress>,
    /// Dropping it ends the pending request.
    request: Option<DropGuard>,
}

/// A volume's name, and the position of a source in it.
type SourceId = (String, usize);

/// The certificates of all pods of the node.
pub struct PodCertificates {
    requester: Arc<Requester>,
    wake: Wake,
    by_pod: Mutex<HashMap<String, HashMap<SourceId, Source>>>,
}

impl PodCertificates {
    /// Returns an empty set. `wake` is called with the uid of a pod whose request has ended.
    pub fn new(client: Client, wake: Wake) -> Self {
        PodCertificates {
            requester: Arc::new(Requester::new(client)),
            wake,
            by_pod: Mutex::default(),
        }
    }

    /// Returns the valid credentials of a source, and requests new ones if that is due.
    pub async fn get(&self, pod: &Pod, id: SourceId, projection: &PodCertificateProjection) -> Result<Credentials> {
        let (mut progress, is_first) = self.request_if_due(pod, id, projection)?;
        if is_first {
            let response = progress.wait_for(|progress| progress.credentials.is_some());
            drop(tokio::time::timeout(FIRST_RESPONSE_WAIT, response).await);
        }
        let Progress { credentials, obstacle } = progress.borrow().clone();
        let now = Timestamp::now();
        let valid = credentials.filter(|credentials| now < credentials.expires);
        let mut valid =
            valid.ok_or_else(|| Error::Config(obstacle.unwrap_or_else(|| "the certificate has expired".into())))?;
        if valid.renew_at <= now {
            valid.renew_at = now + EXPIRY_CHECK_INTERVAL;
        }
        Ok(valid)
    }

    /// Returns the progress of a source, and whether its first request has just begun.
    fn request_if_due(
        &self,
        pod: &Pod,
        id: SourceId,
        projection: &PodCertificateProjection,
    ) -> Result<(watch::Receiver<Progress>, bool)> {
        let mut by_pod = self.by_pod.lock();
        let sources = by_pod.entry(pod.uid().to_owned()).or_default();
        let is_first = !sources.contains_key(&id);
        if is_first && sources.len() >= POD_CERTIFICATES_MAX {
            return Err(Error::Config(format!(
                "a pod may have at most {POD_CERTIFICATES_MAX} podCertificate sources"
            )));
        }
        let source = sources.entry(id).or_insert_with(|| Source {
            progress: watch::Sender::default(),
            request: None,
        });
        let is_due = source.progress.send_if_modified(|progress| {
            let is_fresh = progress
                .credentials
                .as_ref()
                .is_some_and(|known| Timestamp::now() < known.renew_at);
            if is_fresh || progress.obstacle.is_some() {
                return false;
            }
            progress.obstacle = Some("the key is being generated".into());
            true
        });
        if is_due {
            source.request = Some(self.spawn_request(pod, projection, source.progress.clone()));
        }
        Ok((source.progress.subscribe(), is_first))
    }

    fn spawn_request(
        &self,
        pod: &Pod,
        projection: &PodCertificateProjection,
        progress: watch::Sender<Progress>,
    ) -> DropGuard {
        let order = request::Order::new(pod, projection);
        let requester = self.requester.clone();
        let wake = self.wake.clone();
        let stop = CancellationToken::new();
        tokio::spawn(stop.clone().run_until_cancelled_owned(async move {
            let report = |obstacle| progress.send_modify(|progress| progress.obstacle = Some(obstacle));
            match requester.obtain(&order, &report).await {
                Ok(credentials) => {
                    progress.send_replace(Progress {
                        credentials: Some(credentials),
                        obstacle: None,
                    });
                }
                // A signer's refusal is final, as it is upstream.
                Err(refusal) => {
                    tracing::warn!(pod = order.pod_uid, refusal, "get a pod's certificate");
                    report(refusal);
                }
            }
            wake(&order.pod_uid);
        }));
        stop.drop_guard()
    }

    /// Drops the keys of a pod, and ends its requests.
    pub fn forget(&self, pod_uid: &str) {
        self.by_pod.lock().remove(pod_uid);
    }
}
