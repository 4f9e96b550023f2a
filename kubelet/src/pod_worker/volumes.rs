//! Sets up the pod's volumes, reports those that fail, and says when to try again.
use super::{Worker, earlier, instant_of};
use crate::admission::Refusal;
use crate::volumes::{self, Ready};
use k8s_openapi::api::core::v1::Pod;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Between tries of volumes that could not be set up. A changed object wakes the pod sooner.
const RETRY: Duration = Duration::from_secs(2);
/// The same for volumes that keep their files meanwhile, which may be for the rest of the pod's life.
const REFRESH_RETRY: Duration = Duration::from_secs(20);
/// The same failures are reported again after this.
const REPEAT_EVENTS: Duration = Duration::from_secs(60);
/// The failed volumes that are reported at a time.
const EVENTS_MAX: usize = 16;

/// What a worker remembers of its pod's volumes.
#[derive(Default)]
pub struct VolumeState {
    /// See [`volumes::setup`].
    pub checked: BTreeSet<String>,
    reported: Option<(BTreeMap<String, String>, Instant)>,
}

impl Worker {
    /// Returns the volumes and when they need the next call, or `None` if the pod must stop.
    pub(super) async fn sync_volumes(&mut self, pod: &Arc<Pod>, ips: &[String]) -> Option<(Ready, Option<Instant>)> {
        let (facts, interrupted) = (self.agent.facts(pod, ips), self.interrupted());
        let ready = tokio::select! {
            ready = volumes::setup(&self.agent, pod, &facts, &mut self.volumes.checked) => ready,
            () = interrupted => return None,
        };
        if !ready.over_limit.is_empty() {
            let message = format!(
                "Node has reached its volume attachment limit, rejecting pod. unattached volumes=[{}]",
                ready.over_limit.join(" ")
            );
            self.refuse(pod, Refusal::new("VolumeAttachmentLimitExceeded", message));
            return None;
        }
        let reported = self.volumes.reported.as_ref();
        if reported.is_none_or(|(failures, at)| *failures != ready.failures || at.elapsed() >= REPEAT_EVENTS) {
            for (volume, why) in ready.failures.iter().take(EVENTS_MAX) {
                let message = format!("MountVolume.SetUp failed for volume {volume:?} : {why}");
                self.agent.warning(pod, None, "FailedMount", message);
            }
            self.volumes.reported = Some((ready.failures.clone(), Instant::now()));
        }
        let pause = if ready.pending { RETRY } else { REFRESH_RETRY };
        let retry = (!ready.failures.is_empty()).then(|| Instant::now() + pause);
        let next = earlier(retry, ready.renew_at.map(instant_of));
        Some((ready, next))
    }
}
