//! The Node's status.
use crate::agent::Agent;
use crate::cri::RuntimeHealth;
use crate::eviction::Pressure;
use jiff::Timestamp;
use k8s_openapi::api::core::v1::{
    ContainerImage, DaemonEndpoint, NodeAddress, NodeCondition, NodeDaemonEndpoints, NodeFeatures, NodeRuntimeHandler,
    NodeRuntimeHandlerFeatures, NodeStatus, NodeSwapStatus, NodeSystemInfo,
};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use std::collections::BTreeMap;

fn resources(cpu: String, memory: i64, storage: i64, pods: u32) -> BTreeMap<String, Quantity> {
    [
        ("cpu", cpu),
        ("memory", format!("{}Ki", memory / 1024)),
        ("ephemeral-storage", format!("{}Ki", storage / 1024)),
        ("pods", pods.to_string()),
    ]
    .into_iter()
    .map(|(k, v)| (k.to_owned(), Quantity(v)))
    .collect()
}

pub fn compute(
    agent: &Agent,
    runtime: &str,
    health: &RuntimeHealth,
    have: &[NodeCondition],
    images: Vec<ContainerImage>,
) -> NodeStatus {
    let (machine, options) = (&agent.machine, &agent.options);
    let free = machine.allocatable(options);
    let cpu = if free.cpu_milli % 1000 == 0 {
        (free.cpu_milli / 1000).to_string()
    } else {
        format!("{}m", free.cpu_milli)
    };
    let address = |kind: &str, address: String| NodeAddress {
        type_: kind.to_owned(),
        address,
    };
    let port = options.advertise_port.unwrap_or(agent.server_addr.port());
    let internal = options.node_ips().into_iter().map(|ip| address("InternalIP", ip));
    let external = options
        .registration
        .external_ips
        .iter()
        .map(|ip| address("ExternalIP", ip.to_string()));
    let mut status = NodeStatus {
        capacity: Some(resources(
            machine.cpus.to_string(),
            machine.memory_bytes,
            machine.disk_bytes,
            options.pods_max,
        )),
        allocatable: Some(resources(
            cpu,
            free.memory_bytes,
            free.ephemeral_storage_bytes,
            options.pods_max,
        )),
        conditions: Some(conditions(agent, health, have)),
        addresses: Some(
            internal
                .chain(external)
                .chain([address("Hostname", options.hostname())])
                .collect(),
        ),
        daemon_endpoints: Some(NodeDaemonEndpoints {
            kubelet_endpoint: Some(DaemonEndpoint { port: i32::from(port) }),
        }),
        node_info: Some(NodeSystemInfo {
            architecture: machine.arch.to_owned(),
            boot_id: machine.boot_id.clone(),
            container_runtime_version: runtime.to_owned(),
            kernel_version: machine.kernel_version.clone(),
            kube_proxy_version: String::new(),
            kubelet_version: options.features.version().release().to_owned(),
            machine_id: machine.machine_id.clone(),
            operating_system: "linux".to_owned(),
            os_image: machine.os_image.clone(),
            swap: (machine.swap_bytes > 0).then_some(NodeSwapStatus {
                capacity: Some(machine.swap_bytes),
            }),
            system_uuid: machine.system_uuid.clone(),
        }),
        images: (!images.is_empty()).then_some(images),
        declared_features: Some(
            keelson_pods::declared_features::declared(&options.features)
                .into_iter()
                .map(str::to_owned)
                .collect(),
        ),
        runtime_handlers: handlers(health),
        features: health.features.map(|f| NodeFeatures {
            supplemental_groups_policy: Some(f.supplemental_groups_policy),
        }),
        ..Default::default()
    };
    for list in status.capacity.iter_mut().chain(&mut status.allocatable) {
        list.extend(
            machine
                .huge_pages
                .iter()
                .map(|pool| (pool.resource(), Quantity(pool.capacity()))),
        );
    }
    agent.devices.plugins.advertise(&mut status);
    status
}

/// What schedulers and people may count on, by RuntimeClass handler.
fn handlers(health: &RuntimeHealth) -> Option<Vec<NodeRuntimeHandler>> {
    let each = health.handlers.iter().map(|h| NodeRuntimeHandler {
        name: Some(h.name.clone()),
        features: h.features.map(|f| NodeRuntimeHandlerFeatures {
            recursive_read_only_mounts: Some(f.recursive_read_only_mounts),
            user_namespaces: Some(f.user_namespaces),
        }),
    });
    (!health.handlers.is_empty()).then(|| each.collect())
}

fn conditions(agent: &Agent, health: &RuntimeHealth, have: &[NodeCondition]) -> Vec<NodeCondition> {
    let pressures = agent.admission.pressures();
    let pressure = |which: Pressure, yes: (&str, &str), no: (&str, &str)| {
        let (kind, bad) = (which.condition(), pressures.contains(&which));
        let (reason, message) = if bad { yes } else { no };
        condition(have, kind, bad, reason, message)
    };
    let ready = match health.ready() {
        _ if agent.admission.is_shutting_down() => {
            condition(have, "Ready", false, "KubeletNotReady", "node is shutting down")
        }
        true => condition(have, "Ready", true, "KubeletReady", "kubelet is posting ready status"),
        false => condition(have, "Ready", false, "KubeletNotReady", &health.message),
    };
    vec![
        pressure(
            Pressure::Memory,
            (
                "KubeletHasInsufficientMemory",
                "kubelet has insufficient memory available",
            ),
            ("KubeletHasSufficientMemory", "kubelet has sufficient memory available"),
        ),
        pressure(
            Pressure::Disk,
            ("KubeletHasDiskPressure", "kubelet has disk pressure"),
            ("KubeletHasNoDiskPressure", "kubelet has no disk pressure"),
        ),
        pressure(
            Pressure::Pid,
            ("KubeletHasInsufficientPID", "kubelet has insufficient PID available"),
            ("KubeletHasSufficientPID", "kubelet has sufficient PID available"),
        ),
        ready,
    ]
}

fn condition(have: &[NodeCondition], kind: &str, status: bool, reason: &str, message: &str) -> NodeCondition {
    let status = if status { "True" } else { "False" };
    let now = Time(Timestamp::now());
    let old = have.iter().find(|c| c.type_ == kind);
    let since = old
        .filter(|c| c.status == status)
        .and_then(|c| c.last_transition_time.clone());
    NodeCondition {
        type_: kind.to_owned(),
        status: status.to_owned(),
        reason: Some(reason.to_owned()),
        message: Some(message.to_owned()),
        last_heartbeat_time: Some(now.clone()),
        last_transition_time: Some(since.unwrap_or(now)),
    }
}

/// Whether more than heartbeats changed.
pub fn differs(a: &NodeStatus, b: &NodeStatus) -> bool {
    let quiet = |s: &NodeStatus| {
        let mut s = s.clone();
        for c in s.conditions.iter_mut().flatten() {
            c.last_heartbeat_time = None;
            c.last_transition_time = None;
        }
        s
    };
    quiet(a) != quiet(b)
}
