//! Which pod is evicted, and with which message.
use super::disk_layout::DiskLayout;
use super::monitor::Breach;
use super::settings::Signal;
use crate::pod::PodExt;
use crate::pod::resources::{self, pod_request};
use crate::stats::PodStats;
use k8s_openapi::api::core::v1::{Container, Pod};
use keelson_machinery::quantity::{Format, Quantity};
use std::cmp::Reverse;

const STORAGE: &str = "ephemeral-storage";

/// The resource that a signal measures.
pub fn resource(signal: Signal) -> &'static str {
    match signal {
        Signal::Memory | Signal::AllocatableMemory => "memory",
        Signal::NodeFs | Signal::ImageFs => STORAGE,
        Signal::NodeFsInodes | Signal::ImageFsInodes => "inodes",
        Signal::Pids => "pids",
    }
}

fn signed(amount: u64) -> i64 {
    i64::try_from(amount).unwrap_or(i64::MAX)
}

fn quantity(amount: i64) -> String {
    Quantity::from_units(amount).to_text(Format::BinarySi)
}

fn usage(stats: &PodStats, signal: Signal, layout: DiskLayout) -> Option<u64> {
    let disk = match (layout.holds_pod_files(signal), layout.holds_writable_layers(signal)) {
        (true, true) => stats.ephemeral_storage(),
        (false, true) => stats.writable_layers(),
        (true, false) => stats.files.on_disk(),
        (false, false) => Default::default(),
    };
    match signal {
        Signal::Memory | Signal::AllocatableMemory => stats.usage.map(|usage| usage.memory.working_set),
        Signal::NodeFs | Signal::ImageFs => Some(disk.bytes),
        Signal::NodeFsInodes | Signal::ImageFsInodes => Some(disk.inodes),
        Signal::Pids => stats.pids,
    }
}

/// Ranks by: no figures, usage above the request, low priority, large excess. Process ids have no request.
pub fn first(pods: &[PodStats], signal: Signal, layout: DiskLayout) -> Option<&PodStats> {
    pods.iter().min_by_key(|stats| {
        let request = pod_request(&stats.pod, resource(signal));
        let excess = usage(stats, signal, layout).map(|used| signed(used).saturating_sub(request));
        let within_request = excess.filter(|_| signal != Signal::Pids).map(|excess| excess <= 0);
        (
            within_request,
            stats.pod.spec().priority.unwrap_or(0),
            excess.map(Reverse),
        )
    })
}

fn containers(pod: &Pod) -> impl Iterator<Item = &Container> {
    pod.containers()
}

/// The `status.message` of a pod that is evicted under pressure.
pub fn message(stats: &PodStats, breach: &Breach) -> String {
    let resource = resource(breach.threshold.signal);
    let (threshold, available) = (
        breach.threshold.amount.of(breach.observed.capacity),
        breach.observed.available,
    );
    let offenders = containers(&stats.pod).filter_map(|declared| {
        let name = &declared.name;
        let container = stats.containers.iter().find(|c| c.name == *name)?;
        let used = signed(match resource {
            "memory" => container.usage.memory.working_set,
            STORAGE => container.writable_layer.plus(stats.files.logs_of(name)).bytes,
            _ => return None,
        });
        let request = declared
            .resources
            .as_ref()
            .and_then(|r| r.requests.as_ref()?.get(resource));
        (used > request.map_or(0, |request| resources::parse(request).value())).then(|| {
            let (used, request) = (quantity(used), request.map_or("0", |request| &request.0));
            format!("Container {name} was using {used}, request is {request}, has larger consumption of {resource}. ")
        })
    });
    format!(
        "The node was low on resource: {resource}. Threshold quantity: {}, available: {}. {}",
        quantity(threshold),
        quantity(available),
        offenders.collect::<String>()
    )
}

/// The name of a volume or container, and its limit in bytes and as written.
type Limit<'a> = (&'a str, i64, &'a str);

fn limit<'a>(name: &'a str, written: &'a str) -> Option<Limit<'a>> {
    let bytes = Quantity::parse(written).ok()?.value();
    (bytes > 0).then_some((name, bytes, written))
}

/// The `sizeLimit` of each emptyDir that has one.
pub fn volume_limits(pod: &Pod) -> impl Iterator<Item = Limit<'_>> {
    pod.spec()
        .volumes
        .iter()
        .flatten()
        .filter_map(|v| limit(&v.name, &v.empty_dir.as_ref()?.size_limit.as_ref()?.0))
}

/// The `ephemeral-storage` limit of each container that has one.
pub fn container_limits(pod: &Pod) -> impl Iterator<Item = Limit<'_>> {
    containers(pod).filter_map(|c| limit(&c.name, &c.resources.as_ref()?.limits.as_ref()?.get(STORAGE)?.0))
}

/// The signal and the message, if the pod stores more than it may.
pub fn exceeded_limit(stats: &PodStats, separate_image_fs: bool) -> Option<(&'static str, String)> {
    for (name, bytes, written) in volume_limits(&stats.pod) {
        if stats
            .files
            .volumes
            .iter()
            .any(|volume| volume.name == name && signed(volume.used.bytes) > bytes)
        {
            return Some((
                "emptydirfs.limit",
                format!("Usage of EmptyDir volume {name:?} exceeds the limit {written:?}. "),
            ));
        }
    }
    let (total, format) = *keelson_pods::limits(stats.pod.as_ref(), keelson_pods::Options::default()).get(STORAGE)?;
    if !total.is_zero() && signed(stats.ephemeral_storage().bytes) > total.value() {
        let total = total.to_text(format);
        let message = format!("Pod ephemeral local storage usage exceeds the total limit of containers {total}. ");
        return Some(("ephemeralpodfs.limit", message));
    }
    let (name, _, written) = container_limits(&stats.pod).find(|(name, bytes, _)| {
        let layer = stats
            .containers
            .iter()
            .find(|c| c.name == *name && !separate_image_fs)
            .map(|c| c.writable_layer);
        signed(stats.files.logs_of(name).plus(layer.unwrap_or_default()).bytes) > *bytes
    })?;
    Some((
        "ephemeralcontainerfs.limit",
        format!("Container {name} exceeded its local ephemeral storage limit {written:?}. "),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::typed_pod;
    use crate::stats::{ContainerStats, Usage};
    use serde_json::json;

    #[test]
    fn ranking() {
        let pod = |(name, priority, request, used): (&str, i32, &str, Option<u64>)| {
            let usage = used.map(|bytes| {
                let mut usage = Usage::default();
                usage.memory.working_set = bytes;
                usage
            });
            let spec = json!({"priority": priority, "resources": {"requests": {"memory": request}}});
            PodStats {
                pod: typed_pod(name, spec),
                usage,
                pids: used,
                ..PodStats::default()
            }
        };
        for (signal, expected) in [
            (Signal::Memory, ["unknown", "far-over", "over", "important", "within"]),
            (Signal::Pids, ["within", "over", "far-over", "important", "unknown"]),
        ] {
            let all = [
                ("within", -1, "900", Some(900)),
                ("important", 5, "1", Some(800)),
                ("over", 0, "500", Some(510)),
                ("far-over", 0, "1", Some(100)),
                ("unknown", 9, "1", None),
            ];
            let mut pods = Vec::from(all.map(pod));
            for name in expected {
                assert_eq!(first(&pods, signal, DiskLayout::Single).unwrap().pod.name(), name);
                pods.retain(|stats| stats.pod.name() != name);
            }
        }
    }

    #[test]
    fn limits_of_containers_and_of_their_sum() {
        let limited = |name: &str| json!({"name": name, "resources": {"limits": {STORAGE: "1Ki"}}});
        for (bytes, separate_image_fs, signal) in [
            (1024, false, None),
            (1025, false, Some("ephemeralcontainerfs.limit")),
            (1025, true, None),
            (2049, true, Some("ephemeralpodfs.limit")),
        ] {
            let mut container = ContainerStats {
                name: "a".into(),
                ..ContainerStats::default()
            };
            container.writable_layer.bytes = bytes;
            let pod = typed_pod("p", json!({"containers": [limited("a"), limited("b")]}));
            let stats = PodStats {
                pod,
                containers: vec![container],
                ..PodStats::default()
            };
            assert_eq!(
                exceeded_limit(&stats, separate_image_fs).map(|(signal, _)| signal),
                signal,
                "{bytes}"
            );
        }
    }
}
