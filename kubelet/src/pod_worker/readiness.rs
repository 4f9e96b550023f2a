//! Keeps readiness current while a worker waits for a pull, a hook or a stop (upstream: SetContainerReadiness in
//! pkg/kubelet/status). Otherwise Services would send traffic to a failing container for as long as that takes.
use super::Worker;
use k8s_openapi::api::core::v1::Pod;

impl Worker {
    /// Awaits `work`, and reports what probes find meanwhile. Returns `None` when the pod is to stop first.
    ///
    /// This uses up the worker's wake-ups, so the caller must look at the runtime again afterwards.
    pub(super) async fn with_readiness<T>(&mut self, pod: &Pod, work: impl Future<Output = T>) -> Option<T> {
        let (wake, interrupted) = (self.wake.clone(), self.interrupted());
        let report = async {
            loop {
                wake.notified().await;
                // A new view would show the work half done, such as a container whose postStart hook still runs.
                let view = self.last_view.clone();
                self.report(pod, &view);
            }
        };
        tokio::select! {
            done = work => Some(done),
            () = interrupted => None,
            () = report => None,
        }
    }
}
