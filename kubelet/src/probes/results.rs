//! What probes found, by container id; and how often, for the metrics.
use super::Outcome;
use crate::pod::PodExt;
use k8s_openapi::api::core::v1::{Container, Pod, Probe};
use keelson_metrics::Histogram;
use parking_lot::Mutex;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Kind {
    Startup,
    Readiness,
    Liveness,
}

impl Kind {
    pub fn as_str(self) -> &'static str {
        match self {
            Kind::Startup => "Startup",
            Kind::Readiness => "Readiness",
            Kind::Liveness => "Liveness",
        }
    }
    pub fn of(self, c: &Container) -> Option<&Probe> {
        match self {
            Kind::Startup => c.startup_probe.as_ref(),
            Kind::Readiness => c.readiness_probe.as_ref(),
            Kind::Liveness => c.liveness_probe.as_ref(),
        }
    }
}

/// `None` where a probe has decided nothing yet.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Health {
    pub started: Option<bool>,
    pub ready: Option<bool>,
    pub live: Option<bool>,
}

impl Health {
    /// Whether the running container `c` has started. Its postStart hook has ended before its worker looks at it.
    pub fn has_started(self, c: &Container) -> bool {
        c.startup_probe.is_none() || self.started == Some(true)
    }
}

/// One series of `prober_probe_total`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Series {
    pub namespace: String,
    pub pod: String,
    pub pod_uid: String,
    pub container: String,
    pub kind: Kind,
    pub result: &'static str,
}

/// The results of one container's probes.
#[derive(Default)]
struct ContainerResults {
    pod_uid: String,
    health: watch::Sender<Health>,
}

#[derive(Clone)]
pub struct ProbeResults {
    /// Called with a pod's uid when something of it changed.
    pub wake: Arc<dyn Fn(&str) + Send + Sync>,
    known: Arc<Mutex<HashMap<String, ContainerResults>>>,
    counts: Arc<Mutex<BTreeMap<Series, Arc<Histogram>>>>,
}

impl ProbeResults {
    pub fn new(wake: Arc<dyn Fn(&str) + Send + Sync>) -> Self {
        ProbeResults {
            wake,
            known: Arc::default(),
            counts: Arc::default(),
        }
    }
    pub fn get(&self, container_id: &str) -> Health {
        self.known
            .lock()
            .get(container_id)
            .map(|results| *results.health.borrow())
            .unwrap_or_default()
    }
    /// Returns whether that was news.
    pub fn set(&self, container_id: &str, kind: Kind, ok: bool) -> bool {
        self.sender(container_id).send_if_modified(|health| {
            let result = match kind {
                Kind::Startup => &mut health.started,
                Kind::Readiness => &mut health.ready,
                Kind::Liveness => &mut health.live,
            };
            result.replace(ok) != Some(ok)
        })
    }
    fn sender(&self, container_id: &str) -> watch::Sender<Health> {
        self.known
            .lock()
            .entry(container_id.to_owned())
            .or_default()
            .health
            .clone()
    }
    /// Records the container's pod, so that the results go with the pod even if somebody else removes the container.
    pub fn set_pod(&self, container_id: &str, pod_uid: &str) {
        pod_uid.clone_into(&mut self.known.lock().entry(container_id.to_owned()).or_default().pod_uid);
    }
    pub async fn wait_started(&self, container_id: &str) {
        let mut receiver = self.sender(container_id).subscribe();
        if receiver.wait_for(|h| h.started == Some(true)).await.is_err() {
            // The container was forgotten: its probes are about to end.
            std::future::pending::<()>().await;
        }
    }
    pub fn forget(&self, container_id: &str) {
        self.known.lock().remove(container_id);
    }

    /// Counts and times a probe.
    pub fn count(&self, pod: &Pod, container: &str, kind: Kind, outcome: &Outcome, took: Duration) {
        let series = Series {
            namespace: pod.namespace().to_owned(),
            pod: pod.name().to_owned(),
            pod_uid: pod.uid().to_owned(),
            container: container.to_owned(),
            kind,
            result: match outcome {
                Outcome::Success | Outcome::Warning(_) => "successful",
                Outcome::Failure(_) => "failed",
                Outcome::Error(_) => "unknown",
            },
        };
        let new = || Arc::new(Histogram::new(crate::metrics::SHORT_SECONDS.to_vec()));
        self.counts
            .lock()
            .entry(series)
            .or_insert_with(new)
            .observe_seconds(took);
    }
    pub fn counts(&self) -> BTreeMap<Series, Arc<Histogram>> {
        self.counts.lock().clone()
    }
    /// The pod is gone, and its results and series with it.
    pub fn forget_pod(&self, pod_uid: &str) {
        self.known.lock().retain(|_, results| results.pod_uid != pod_uid);
        self.counts.lock().retain(|s, _| s.pod_uid != pod_uid);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn news_once() {
        let r = ProbeResults::new(Arc::new(|_| {}));
        assert!(r.set("a", Kind::Startup, true));
        assert!(!r.set("a", Kind::Startup, true));
        r.wait_started("a").await;
        assert!(r.set("a", Kind::Readiness, false));
        assert_eq!(r.get("a").ready, Some(false));
        r.forget("a");
        assert_eq!(r.get("a"), Health::default());
        r.set_pod("b", "pod");
        r.set("b", Kind::Readiness, true);
        r.forget_pod("pod");
        assert_eq!(r.get("b"), Health::default());
    }
}
