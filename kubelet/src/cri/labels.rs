//! Labels and annotations of sandboxes and containers (upstream: pkg/kubelet/kuberuntime/labels.go and
//! staging/src/k8s.io/cri-client). `crictl` and log collectors read them too.

pub const POD_NAME: &str = "io.kubernetes.pod.name";
pub const POD_NAMESPACE: &str = "io.kubernetes.pod.namespace";
pub const POD_UID: &str = "io.kubernetes.pod.uid";
pub const CONTAINER_NAME: &str = "io.kubernetes.container.name";

pub const CONTAINER_HASH: &str = "io.kubernetes.container.hash";
pub const RESTART_COUNT: &str = "io.kubernetes.container.restartCount";
pub const TERMINATION_MESSAGE_PATH: &str = "io.kubernetes.container.terminationMessagePath";
pub const TERMINATION_MESSAGE_POLICY: &str = "io.kubernetes.container.terminationMessagePolicy";
pub const CONTAINER_PORTS: &str = "io.kubernetes.container.ports";
pub const PRE_STOP_HANDLER: &str = "io.kubernetes.container.preStopHandler";
pub const POD_GRACE_PERIOD: &str = "io.kubernetes.pod.terminationGracePeriod";
/// Our own two, for the order in which containers end when no API server says it.
pub const SIDECAR_RANK: &str = "io.keelson.container.sidecarRank";
pub const POD_PRIORITY: &str = "io.keelson.pod.priority";
/// How often all containers of the pod had been restarted when this one was created. It is absent for never.
pub const ROUND: &str = "io.keelson.container.round";
