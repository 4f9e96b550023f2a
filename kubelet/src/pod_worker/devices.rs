//! Gets the pod its devices before the sandbox, and gives its claims back at the end.
use super::{Next, Worker, earlier, instant_of};
use crate::admission::Refusal;
use crate::cri::PodView;
use crate::devices::Unavailable;
use crate::pod::PodExt;
use k8s_openapi::api::core::v1::Pod;
use std::time::{Duration, Instant};

const RETRY_MIN: Duration = Duration::from_millis(200);
const RETRY_MAX: Duration = Duration::from_secs(10);
/// How long a pod waits for devices that other pods hold: longer than their default grace period.
const HELD_TIMEOUT: Duration = Duration::from_secs(45);

impl Worker {
    /// An error says how the worker goes on without a sandbox.
    pub(super) async fn acquire_devices(&mut self, pod: &Pod) -> Result<(), Next> {
        let devices = &self.agent.devices;
        let both = Box::pin(async {
            devices.admit(pod).await?;
            Ok(devices.claims.prepare(pod).await)
        });
        let outcome = tokio::select! {
            outcome = both => outcome,
            () = self.interrupted() => return Err(Next::Again),
        };
        let patient = self
            .devices_failing_since
            .is_none_or(|since| since.elapsed() < HELD_TIMEOUT);
        let (reason, message) = match outcome {
            Ok(Ok(())) => {
                self.devices_failing_since = None;
                return Ok(());
            }
            Ok(Err(why)) => (
                "FailedPrepareDynamicResources",
                format!("Failed to prepare dynamic resources: prepare dynamic resources: {why}"),
            ),
            Err(Unavailable::Held(why)) if patient => ("WaitingForDevices", why),
            Err(why @ Unavailable::Unregistered(_)) => ("WaitingForDevices", why.to_string()),
            Err(why) => {
                let refusal = match why {
                    Unavailable::Misaligned => Refusal::new("TopologyAffinityError", why.to_string()),
                    Unavailable::PartialCores(_) => Refusal::new("SMTAlignmentError", why.to_string()),
                    _ => Refusal::new(
                        "UnexpectedAdmissionError",
                        format!("Allocate failed due to {why}, which is unexpected"),
                    ),
                };
                self.refuse(pod, refusal);
                return Err(Next::Again);
            }
        };
        self.agent.warning(pod, None, reason, message);
        Err(Next::Wait(earlier(
            Some(self.devices_retry_at()),
            self.deadline(pod).map(instant_of),
        )))
    }

    /// The control plane gives a pod's claims away once its phase is terminal, so this must succeed before that.
    pub(super) async fn release_devices(&mut self, pod: &Pod, view: &PodView) -> Result<(), Next> {
        self.agent.devices.release(pod.uid());
        if !self.agent.devices.claims.pods().contains(pod.uid()) {
            return Ok(());
        }
        let agent = self.agent.clone();
        let unprepare = Box::pin(async {
            // A network device belongs to the sandbox.
            for sandbox in view.sandboxes.iter().filter(|s| s.ready) {
                agent.cri.stop_sandbox(&sandbox.id).await.map_err(|e| e.to_string())?;
            }
            agent.devices.claims.unprepare(pod.uid()).await
        });
        unprepare.await.map_err(|error| {
            tracing::warn!(pod = pod.full_name(), error, "unprepare dynamic resources");
            Next::Wait(Some(self.devices_retry_at()))
        })
    }

    /// Waits as long again as it has been failing.
    fn devices_retry_at(&mut self) -> Instant {
        let failing = self.devices_failing_since.get_or_insert_with(Instant::now).elapsed();
        Instant::now() + failing.clamp(RETRY_MIN, RETRY_MAX)
    }
}
