use super::labels;
use super::view::{ContainerView, PodView, SandboxView};
use super::{Abilities, RuntimeHealth};
use crate::metrics::Metrics;
use crate::{Error, Result};
use keelson_proto::cri as pb;
use pb::image_service_client::ImageServiceClient;
use pb::runtime_service_client::RuntimeServiceClient;
use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tonic::transport::Channel;

/// As upstream's CRI client.
const MESSAGE_BYTES_MAX: usize = 16 << 20;
/// A call that does no waiting of its own.
const CALL_TIMEOUT: Duration = Duration::from_secs(120);
/// A sandbox waits for CNI.
const SANDBOX_TIMEOUT: Duration = Duration::from_secs(240);
/// An image pull that makes no end; containerd itself gives up on one without progress.
const PULL_TIMEOUT: Duration = Duration::from_secs(3600);

/// A cheap handle on the runtime. The connection is made at the first call and again after a loss.
#[derive(Clone)]
pub struct Cri {
    runtime: RuntimeServiceClient<Channel>,
    images: ImageServiceClient<Channel>,
    channel: Channel,
    pub(super) metrics: Arc<Metrics>,
    pub(super) known: super::events::Known,
    name: Arc<tokio::sync::OnceCell<String>>,
}

fn request<T>(message: T, timeout: Duration) -> tonic::Request<T> {
    let mut r = keelson_grpc::request(message);
    r.set_timeout(timeout);
    r
}

/// The same timeout on this side, for a runtime that hangs without honouring the header.
async fn bounded<T>(
    timeout: Duration,
    call: impl Future<Output = Result<tonic::Response<T>, tonic::Status>>,
) -> Result<T> {
    let began = std::time::Instant::now();
    match tokio::time::timeout(timeout, call).await {
        Ok(Ok(response)) => Ok(response.into_inner()),
        // gRPC's own timers end at the same moment, and call it a cancellation.
        Ok(Err(status)) if status.code() != tonic::Code::Cancelled || began.elapsed() < timeout => Err(status.into()),
        _ => Err(Error::from(tonic::Status::deadline_exceeded(
            "the container runtime did not answer in time",
        ))),
    }
}

macro_rules! call {
    ($cri:ident.$client:ident, $method:ident, $timeout:expr, $message:expr) => {{
        let (mut client, began) = ($cri.$client.clone(), std::time::Instant::now());
        // A call's future is large, and would be part of every pod's worker and of many stack frames.
        let (span, message) = (
            crate::trace::runtime_call(stringify!($client), stringify!($method)),
            $message,
        );
        let answer = span
            .scope(Box::pin(bounded($timeout, async {
                client.$method(request(message, $timeout)).await
            })))
            .await;
        span.end(answer.as_ref().err());
        $cri.metrics
            .runtime_call(stringify!($method), began.elapsed(), answer.is_err());
        answer
    }};
}

impl Cri {
    /// `endpoint` is a path, with or without `unix://`.
    pub fn new(endpoint: &str, metrics: Arc<Metrics>) -> Result<Self> {
        let path = PathBuf::from(endpoint.strip_prefix("unix://").unwrap_or(endpoint));
        if !path.is_absolute() {
            return Err(Error::Config(format!(
                "container runtime endpoint {endpoint:?} is not the absolute path of a unix socket"
            )));
        }
        let channel = keelson_grpc::unix_channel(path);
        Ok(Cri {
            runtime: RuntimeServiceClient::new(channel.clone())
                .max_decoding_message_size(MESSAGE_BYTES_MAX)
                .max_encoding_message_size(MESSAGE_BYTES_MAX),
            images: ImageServiceClient::new(channel.clone())
                .max_decoding_message_size(MESSAGE_BYTES_MAX)
                .max_encoding_message_size(MESSAGE_BYTES_MAX),
            channel,
            metrics,
            known: Arc::default(),
            name: Arc::default(),
        })
    }

    /// For services beside CRI on the same socket.
    pub(super) fn channel(&self) -> Channel {
        self.channel.clone()
    }

    pub async fn version(&self) -> Result<pb::VersionResponse> {
        let m = pb::VersionRequest { version: "v1".into() };
        call!(self.runtime, version, CALL_TIMEOUT, m)
    }
    async fn status(&self) -> Result<pb::StatusResponse> {
        let m = pb::StatusRequest { verbose: false };
        call!(self.runtime, status, CALL_TIMEOUT, m)
    }
    /// The runtime's configuration in its own JSON; empty if it does not say.
    pub async fn configuration(&self) -> Result<String> {
        let mut answer = call!(self.runtime, status, CALL_TIMEOUT, pb::StatusRequest { verbose: true })?;
        Ok(answer.info.remove("config").unwrap_or_default())
    }
    pub async fn cgroup_driver(&self) -> Result<Option<pb::CgroupDriver>> {
        let answer = call!(self.runtime, runtime_config, CALL_TIMEOUT, pb::RuntimeConfigRequest {})?;
        Ok(answer.linux.map(|linux| linux.cgroup_driver()))
    }
    /// Ranges of several address families are joined by commas.
    pub async fn set_pod_cidr(&self, pod_cidr: String) -> Result<()> {
        let network_config = Some(pb::NetworkConfig { pod_cidr });
        let runtime_config = Some(pb::RuntimeConfig { network_config });
        let m = pb::UpdateRuntimeConfigRequest { runtime_config };
        call!(self.runtime, update_runtime_config, CALL_TIMEOUT, m).map(drop)
    }
    pub async fn health(&self) -> Result<RuntimeHealth> {
        Ok(RuntimeHealth::new(self.status().await?))
    }
    /// What the runtime can do for pods with this RuntimeClass handler; the default one is the empty name.
    pub async fn abilities(&self, handler: &str) -> Result<Abilities> {
        Ok(Abilities::new(&self.status().await?, handler))
    }
    pub async fn run_sandbox(&self, config: pb::PodSandboxConfig, runtime_handler: &str) -> Result<String> {
        let m = pb::RunPodSandboxRequest {
            config: Some(config),
            runtime_handler: runtime_handler.to_owned(),
        };
        let answer: pb::RunPodSandboxResponse = call!(self.runtime, run_pod_sandbox, SANDBOX_TIMEOUT, m)?;
        Ok(answer.pod_sandbox_id)
    }
    pub async fn stop_sandbox(&self, id: &str) -> Result<()> {
        let m = pb::StopPodSandboxRequest {
            pod_sandbox_id: id.to_owned(),
        };
        call!(self.runtime, stop_pod_sandbox, SANDBOX_TIMEOUT, m).map(|_| ())
    }
    pub async fn remove_sandbox(&self, id: &str) -> Result<()> {
        let m = pb::RemovePodSandboxRequest {
            pod_sandbox_id: id.to_owned(),
        };
        call!(self.runtime, remove_pod_sandbox, SANDBOX_TIMEOUT, m).map(|_| ())
    }
    pub async fn sandbox_status(&self, id: &str) -> Result<pb::PodSandboxStatus> {
        let m = pb::PodSandboxStatusRequest {
            pod_sandbox_id: id.to_owned(),
            verbose: false,
        };
        let answer: pb::PodSandboxStatusResponse = call!(self.runtime, pod_sandbox_status, CALL_TIMEOUT, m)?;
        answer
            .status
            .ok_or_else(|| tonic::Status::not_found("sandbox without a status").into())
    }
    /// Returns what the runtime knows of a sandbox, in its own JSON.
    pub async fn sandbox_details(&self, id: &str) -> Result<String> {
        let request = pb::PodSandboxStatusRequest {
            pod_sandbox_id: id.to_owned(),
            verbose: true,
        };
        let mut response: pb::PodSandboxStatusResponse =
            call!(self.runtime, pod_sandbox_status, CALL_TIMEOUT, request)?;
        Ok(response.info.remove("info").unwrap_or_default())
    }
    /// All sandboxes, or those of one pod.
    pub async fn list_sandboxes(&self, pod_uid: Option<&str>) -> Result<Vec<pb::PodSandbox>> {
        let m = pb::ListPodSandboxRequest {
            filter: pod_uid.map(|uid| pb::PodSandboxFilter {
                label_selector: uid_selector(uid),
                ..Default::default()
            }),
        };
        let answer: pb::ListPodSandboxResponse = call!(self.runtime, list_pod_sandbox, CALL_TIMEOUT, m)?;
        Ok(answer.items)
    }

    pub async fn create_container(
        &self,
        sandbox_id: &str,
        config: pb::ContainerConfig,
        sandbox: pb::PodSandboxConfig,
    ) -> Result<String> {
        let m = pb::CreateContainerRequest {
            pod_sandbox_id: sandbox_id.to_owned(),
            config: Some(config),
            sandbox_config: Some(sandbox),
        };
        let answer: pb::CreateContainerResponse = call!(self.runtime, create_container, CALL_TIMEOUT, m)?;
        Ok(answer.container_id)
    }
    pub async fn start_container(&self, id: &str) -> Result<()> {
        let m = pb::StartContainerRequest {
            container_id: id.to_owned(),
        };
        call!(self.runtime, start_container, CALL_TIMEOUT, m).map(|_| ())
    }
    /// Sends the stop signal, waits `grace`, then kills.
    pub async fn stop_container(&self, id: &str, grace: Duration) -> Result<()> {
        let m = pb::StopContainerRequest {
            container_id: id.to_owned(),
            timeout: i64::try_from(grace.as_secs()).unwrap_or(i64::MAX),
        };
        let bound = grace.saturating_add(CALL_TIMEOUT);
        call!(self.runtime, stop_container, bound, m).map(|_| ())
    }
    pub async fn remove_container(&self, id: &str) -> Result<()> {
        let m = pb::RemoveContainerRequest {
            container_id: id.to_owned(),
        };
        call!(self.runtime, remove_container, CALL_TIMEOUT, m).map(|_| ())
    }
    pub async fn container_status(&self, id: &str) -> Result<pb::ContainerStatus> {
        let m = pb::ContainerStatusRequest {
            container_id: id.to_owned(),
            verbose: false,
        };
        let answer: pb::ContainerStatusResponse = call!(self.runtime, container_status, CALL_TIMEOUT, m)?;
        answer
            .status
            .ok_or_else(|| tonic::Status::not_found("container without a status").into())
    }
    /// All containers, or those of one pod.
    pub async fn list_containers(&self, pod_uid: Option<&str>) -> Result<Vec<pb::Container>> {
        let m = pb::ListContainersRequest {
            filter: pod_uid.map(|uid| pb::ContainerFilter {
                label_selector: uid_selector(uid),
                ..Default::default()
            }),
        };
        let answer: pb::ListContainersResponse = call!(self.runtime, list_containers, CALL_TIMEOUT, m)?;
        Ok(answer.containers)
    }
    /// Changes the limits of a container that runs.
    pub async fn update_resources(&self, id: &str, resources: pb::LinuxContainerResources) -> Result<()> {
        let m = pb::UpdateContainerResourcesRequest {
            container_id: id.to_owned(),
            linux: Some(resources),
            annotations: HashMap::new(),
        };
        call!(self.runtime, update_container_resources, CALL_TIMEOUT, m).map(|_| ())
    }
    /// Reports the resources of a resized pod.
    pub async fn update_sandbox_resources(&self, id: &str, pod: &k8s_openapi::api::core::v1::Pod) -> Result<()> {
        let (overhead, resources) = crate::pod::resources::sandbox_resources(pod);
        let request = pb::UpdatePodSandboxResourcesRequest {
            pod_sandbox_id: id.to_owned(),
            overhead: Some(overhead),
            resources: Some(resources),
        };
        call!(self.runtime, update_pod_sandbox_resources, CALL_TIMEOUT, request).map(drop)
    }
    /// Has the runtime write the state of a running container to an archive. Zero seconds mean the usual timeout.
    pub async fn checkpoint(&self, id: &str, location: &str, timeout_seconds: u32) -> Result<()> {
        let timeout = if timeout_seconds == 0 {
            CALL_TIMEOUT
        } else {
            Duration::from_secs(timeout_seconds.into())
        };
        let request = pb::CheckpointContainerRequest {
            container_id: id.to_owned(),
            location: location.to_owned(),
            timeout: timeout.as_secs() as i64,
        };
        call!(self.runtime, checkpoint_container, timeout, request).map(drop)
    }
    pub async fn reopen_log(&self, id: &str) -> Result<()> {
        let m = pb::ReopenContainerLogRequest {
            container_id: id.to_owned(),
        };
        call!(self.runtime, reopen_container_log, CALL_TIMEOUT, m).map(|_| ())
    }
    pub async fn container_stats(&self) -> Result<Vec<pb::ContainerStats>> {
        let m = pb::ListContainerStatsRequest { filter: None };
        let answer: pb::ListContainerStatsResponse = call!(self.runtime, list_container_stats, CALL_TIMEOUT, m)?;
        Ok(answer.stats)
    }
    /// Bytes of memory that a container uses now; `None` when the runtime does not say.
    pub async fn memory_usage(&self, id: &str) -> Result<Option<u64>> {
        let m = pb::ContainerStatsRequest {
            container_id: id.to_owned(),
        };
        let answer: pb::ContainerStatsResponse = call!(self.runtime, container_stats, CALL_TIMEOUT, m)?;
        let memory = answer.stats.and_then(|s| s.memory).unwrap_or_default();
        Ok(memory.usage_bytes.or(memory.working_set_bytes).map(|v| v.value))
    }

    /// Runs a command to its end. A command over `timeout` is killed, and the error says DeadlineExceeded.
    pub async fn exec_sync(&self, id: &str, command: Vec<String>, timeout: Duration) -> Result<pb::ExecSyncResponse> {
        let m = pb::ExecSyncRequest {
            container_id: id.to_owned(),
            cmd: command,
            timeout: i64::try_from(timeout.as_secs().max(1)).unwrap_or(i64::MAX),
        };
        // The runtime's own timer answers first; ours is for one that does not.
        let bound = timeout.saturating_add(Duration::from_secs(10));
        call!(self.runtime, exec_sync, bound, m)
    }
    pub async fn exec(&self, m: pb::ExecRequest) -> Result<String> {
        let answer: pb::ExecResponse = call!(self.runtime, exec, CALL_TIMEOUT, m)?;
        Ok(answer.url)
    }
    pub async fn attach(&self, m: pb::AttachRequest) -> Result<String> {
        let answer: pb::AttachResponse = call!(self.runtime, attach, CALL_TIMEOUT, m)?;
        Ok(answer.url)
    }
    pub async fn port_forward(&self, sandbox_id: &str, ports: Vec<i32>) -> Result<String> {
        let m = pb::PortForwardRequest {
            pod_sandbox_id: sandbox_id.to_owned(),
            port: ports,
        };
        let answer: pb::PortForwardResponse = call!(self.runtime, port_forward, CALL_TIMEOUT, m)?;
        Ok(answer.url)
    }

    pub async fn list_images(&self) -> Result<Vec<pb::Image>> {
        let m = pb::ListImagesRequest { filter: None };
        let answer: pb::ListImagesResponse = call!(self.images, list_images, CALL_TIMEOUT, m)?;
        Ok(answer.images)
    }
    /// `None` when the image is not here.
    pub async fn image_status(&self, image: &str) -> Result<Option<pb::Image>> {
        let m = pb::ImageStatusRequest {
            image: Some(image_spec(image)),
            verbose: false,
        };
        let answer: pb::ImageStatusResponse = call!(self.images, image_status, CALL_TIMEOUT, m)?;
        Ok(answer.image)
    }
    pub async fn pull_image(
        &self,
        image: &str,
        auth: Option<pb::AuthConfig>,
        sandbox: Option<pb::PodSandboxConfig>,
    ) -> Result<String> {
        let m = pb::PullImageRequest {
            image: Some(pb::ImageSpec {
                // Snapshotters and sandboxed runtimes read the pod's annotations here.
                annotations: sandbox.as_ref().map(|s| s.annotations.clone()).unwrap_or_default(),
                ..image_spec(image)
            }),
            auth,
            sandbox_config: sandbox,
        };
        let answer: pb::PullImageResponse = call!(self.images, pull_image, PULL_TIMEOUT, m)?;
        Ok(answer.image_ref)
    }
    pub async fn remove_image(&self, image: &str) -> Result<()> {
        let m = pb::RemoveImageRequest {
            image: Some(image_spec(image)),
        };
        call!(self.images, remove_image, CALL_TIMEOUT, m).map(|_| ())
    }
    pub async fn image_fs(&self) -> Result<pb::ImageFsInfoResponse> {
        let m = pb::ImageFsInfoRequest {};
        let mut response: pb::ImageFsInfoResponse = call!(self.images, image_fs_info, CALL_TIMEOUT, m)?;
        // containerd keeps the writable layers with the images, and does not say so.
        if response.container_filesystems.is_empty() {
            response.container_filesystems = response.image_filesystems.clone();
        }
        Ok(response)
    }

    /// The runtime's stream of container events; Unimplemented before containerd 1.7. The answer may come as late as the
    /// first event.
    pub(super) async fn container_events(&self) -> Result<tonic::Streaming<pb::ContainerEventResponse>> {
        let mut client = self.runtime.clone();
        Ok(client.get_container_events(pb::GetEventsRequest {}).await?.into_inner())
    }

    /// Everything the runtime knows of one pod, newest first.
    pub async fn pod_view(&self, uid: &str) -> Result<PodView> {
        let (sandboxes, containers) =
            tokio::try_join!(self.list_sandboxes(Some(uid)), self.list_containers(Some(uid)))?;
        // Otherwise nothing would wake the pod for a container that comes and goes between two relists.
        for (id, state) in super::events::states(&containers, &sandboxes) {
            self.known.lock().entry(id).or_insert(state);
        }
        let name = || async { self.version().await.map(|version| version.runtime_name) };
        let runtime = self.name.get_or_try_init(name).await?.clone();
        let sandboxes = futures::future::try_join_all(sandboxes.iter().map(|s| self.sandbox_status(&s.id)));
        let containers = futures::future::try_join_all(containers.iter().map(|c| async {
            match self.container_status(&c.id).await {
                Ok(s) => Ok(Some(ContainerView::new(s, &c.pod_sandbox_id))),
                // Removed since the list was made.
                Err(e) if e.is_cri_not_found() => Ok(None),
                Err(e) => Err(e),
            }
        }));
        let (sandboxes, containers) = tokio::try_join!(sandboxes, containers)?;
        let sandboxes = sandboxes.into_iter().map(SandboxView::from).collect();
        Ok(PodView {
            runtime,
            ..PodView::new(sandboxes, containers.into_iter().flatten().collect())
        })
    }
}

fn uid_selector(uid: &str) -> HashMap<String, String> {
    HashMap::from([(labels::POD_UID.to_owned(), uid.to_owned())])
}

fn image_spec(image: &str) -> pb::ImageSpec {
    pb::ImageSpec {
        image: image.to_owned(),
        ..Default::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tonic::Code;

    #[tokio::test]
    async fn a_cancellation_at_the_deadline_is_a_timeout() {
        for (timeout, code, reported) in [
            (Duration::ZERO, Code::Cancelled, Code::DeadlineExceeded),
            (Duration::ZERO, Code::NotFound, Code::NotFound),
            (CALL_TIMEOUT, Code::Cancelled, Code::Cancelled),
        ] {
            let result = bounded::<()>(timeout, async { Err(tonic::Status::new(code, "")) }).await;
            assert!(
                matches!(&result, Err(Error::Cri(s)) if s.code() == reported),
                "{result:?}"
            );
        }
    }
}
