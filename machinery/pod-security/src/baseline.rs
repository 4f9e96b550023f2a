//! The checks of the level `baseline`, which prevent known privilege escalations.

use crate::pod::{Pod, containers, items, joined, named, plural, quoted, uses, violation};
use crate::{Violation, restricted};
use keelson_machinery::tree::text;
use serde_json::Value;
use std::collections::BTreeSet;

const DEFAULT_CAPABILITIES: [&str; 13] = [
    "AUDIT_WRITE",
    "CHOWN",
    "DAC_OVERRIDE",
    "FOWNER",
    "FSETID",
    "KILL",
    "MKNOD",
    "NET_BIND_SERVICE",
    "SETFCAP",
    "SETGID",
    "SETPCAP",
    "SETUID",
    "SYS_CHROOT",
];

/// Values, each with the minor version since which it is allowed.
type Allowed = &'static [(&'static str, u64)];

const SYSCTLS: Allowed = &[
    ("kernel.shm_rmid_forced", 0),
    ("net.ipv4.ip_local_port_range", 0),
    ("net.ipv4.ip_local_reserved_ports", 27),
    ("net.ipv4.ip_unprivileged_port_start", 0),
    ("net.ipv4.ping_group_range", 0),
    ("net.ipv4.tcp_fin_timeout", 29),
    ("net.ipv4.tcp_keepalive_intvl", 29),
    ("net.ipv4.tcp_keepalive_probes", 29),
    ("net.ipv4.tcp_keepalive_time", 29),
    ("net.ipv4.tcp_notsent_lowat", 37),
    ("net.ipv4.tcp_rmem", 32),
    ("net.ipv4.tcp_slow_start_after_idle", 37),
    ("net.ipv4.tcp_syncookies", 0),
    ("net.ipv4.tcp_wmem", 32),
];
const SE_LINUX_TYPES: Allowed = &[
    ("", 0),
    ("container_engine_t", 31),
    ("container_init_t", 0),
    ("container_kvm_t", 0),
    ("container_t", 0),
];

fn is_allowed(allowed: Allowed, pod: &Pod<'_>, value: &str) -> bool {
    allowed
        .iter()
        .any(|(name, since)| *name == value && pod.minor >= *since)
}

/// The type of an AppArmor or seccomp profile that does not confine.
fn unconfined_type(profile: &Value) -> Option<String> {
    let kind = text(&profile["type"]);
    (!matches!(kind, "RuntimeDefault" | "Localhost")).then(|| kind.to_owned())
}

/// The annotations that `applies` selects by key and value, and that name no confining profile.
fn unconfined_annotations(pod: &Pod<'_>, applies: &dyn Fn(&str, &str) -> bool) -> BTreeSet<String> {
    pod.annotations()
        .filter(|(key, value)| applies(key, value) && *value != "runtime/default" && !value.starts_with("localhost/"))
        .map(|(key, value)| format!("{key}={value:?}"))
        .collect()
}

pub fn app_armor(pod: &Pod<'_>) -> Option<Violation> {
    let fields = pod.find_in_contexts("appArmorProfile", &unconfined_type);
    let annotations = unconfined_annotations(pod, &|key, value| {
        key.starts_with("container.apparmor.security.beta.kubernetes.io/") && !value.is_empty()
    });
    let reason = match fields.values.len() + annotations.len() {
        0 => return None,
        1 => "forbidden AppArmor profile",
        _ => "forbidden AppArmor profiles",
    };
    let annotated = (!annotations.is_empty()).then(|| plural("annotation", annotations.len()));
    let who = joined(fields.subject().into_iter().chain(annotated), " and ");
    let values = quoted(fields.values.iter().chain(&annotations));
    violation(reason, format!("{who} must not set AppArmor profile type to {values}"))
}

/// The complaint about added capabilities other than the allowed ones.
pub fn added_capabilities(pod: &Pod<'_>, allowed: &[&str]) -> Option<String> {
    let found = pod.find_in_containers(&|container| {
        let added = items(&container["securityContext"]["capabilities"]["add"]).map(text);
        added
            .filter(|name| !allowed.contains(name))
            .map(str::to_owned)
            .collect()
    });
    let (who, values) = (found.subject()?, quoted(&found.values));
    Some(format!(
        "{who} must not include {values} in securityContext.capabilities.add"
    ))
}

pub fn capabilities(pod: &Pod<'_>) -> Option<Violation> {
    violation(
        "non-default capabilities",
        added_capabilities(pod, &DEFAULT_CAPABILITIES)?,
    )
}

pub fn host_namespaces(pod: &Pod<'_>) -> Option<Violation> {
    let shared = ["hostNetwork", "hostPID", "hostIPC"]
        .into_iter()
        .filter(|field| pod.spec[field] == true);
    violation(
        "host namespaces",
        joined(shared.map(|field| format!("{field}=true")), ", "),
    )
}

pub fn host_paths(pod: &Pod<'_>) -> Option<Violation> {
    let volumes = items(&pod.spec["volumes"]).filter(|volume| !volume["hostPath"].is_null());
    let names: Vec<_> = volumes.map(|volume| text(&volume["name"])).collect();
    if names.is_empty() {
        return None;
    }
    violation("hostPath volumes", named("volume", names))
}

pub fn host_ports(pod: &Pod<'_>) -> Option<Violation> {
    let found = pod.find_in_containers(&|container| {
        let ports = items(&container["ports"]).filter_map(|port| port["hostPort"].as_f64());
        ports.filter(|port| *port != 0.0).map(|port| port.to_string()).collect()
    });
    let (who, verb) = (found.subject()?, uses(found.containers.len()));
    let (noun, ports) = (plural("hostPort", found.values.len()), joined(&found.values, ", "));
    violation("hostPort", format!("{who} {verb} {noun} {ports}"))
}

pub fn probe_hosts(pod: &Pod<'_>) -> Option<Violation> {
    const REASON: &str = "probe or lifecycle host";
    let mut found = pod.find_in_containers(&|container| {
        let probes = ["livenessProbe", "readinessProbe", "startupProbe"].map(|probe| &container[probe]);
        let hooks = ["postStart", "preStop"].map(|hook| &container["lifecycle"][hook]);
        let handlers = probes.into_iter().chain(hooks);
        let hosts = handlers.flat_map(|handler| ["httpGet", "tcpSocket"].map(|action| text(&handler[action]["host"])));
        hosts.filter(|host| !host.is_empty()).map(str::to_owned).collect()
    });
    found.containers.sort_unstable();
    let (who, verb) = (found.subject()?, uses(found.containers.len()));
    violation(REASON, format!("{who} {verb} {}", named(REASON, &found.values)))
}

pub fn privileged(pod: &Pod<'_>) -> Option<Violation> {
    let who = pod.containers_where("privileged", &|value| value == true).subject()?;
    violation(
        "privileged",
        format!("{who} must not set securityContext.privileged=true"),
    )
}

pub fn proc_mount(pod: &Pod<'_>) -> Option<Violation> {
    restricted::proc_mount(pod).filter(|_| !pod.has_user_namespace())
}

pub fn se_linux(pod: &Pod<'_>) -> Option<Violation> {
    const FIELD: &str = "seLinuxOptions";
    let has_bad_type = |options: &Value| !is_allowed(SE_LINUX_TYPES, pod, text(&options["type"]));
    let sets = |options: &Value, key: &str| !text(&options[key]).is_empty();
    let who = pod
        .contexts_where(FIELD, &|o| has_bad_type(o) || sets(o, "user") || sets(o, "role"))
        .subject()?;
    let types = pod
        .find_in_contexts(FIELD, &|o| has_bad_type(o).then(|| text(&o["type"]).to_owned()))
        .values;
    let mut what = Vec::from_iter((!types.is_empty()).then(|| named("type", &types)));
    for key in ["user", "role"] {
        if pod.contexts_where(FIELD, &|o| sets(o, key)).subject().is_some() {
            what.push(format!("{key} may not be set"));
        }
    }
    violation(
        FIELD,
        format!("{who} set forbidden securityContext.{FIELD}: {}", what.join("; ")),
    )
}

pub fn seccomp(pod: &Pod<'_>) -> Option<Violation> {
    if pod.minor < 19 {
        return seccomp_annotations(pod);
    }
    let found = pod.find_in_contexts("seccompProfile", &unconfined_type);
    let (who, values) = (found.subject()?, quoted(&found.values));
    violation(
        "seccompProfile",
        format!("{who} must not set securityContext.seccompProfile.type to {values}"),
    )
}

fn seccomp_annotations(pod: &Pod<'_>) -> Option<Violation> {
    let names: BTreeSet<_> = containers(pod.object).map(|c| text(&c["name"])).collect();
    let found = unconfined_annotations(pod, &|key, value| {
        let container = key.strip_prefix("container.seccomp.security.alpha.kubernetes.io/");
        let applies = key == "seccomp.security.alpha.kubernetes.io/pod" || container.is_some_and(|c| names.contains(c));
        applies && value != "docker/default"
    });
    if found.is_empty() {
        return None;
    }
    let noun = plural("annotation", found.len());
    violation("seccompProfile", format!("forbidden {noun} {}", joined(&found, ", ")))
}

pub fn sysctls(pod: &Pod<'_>) -> Option<Violation> {
    let names = items(&pod.spec["securityContext"]["sysctls"]).map(|sysctl| text(&sysctl["name"]));
    violation(
        "forbidden sysctls",
        joined(names.filter(|name| !is_allowed(SYSCTLS, pod, name)), ", "),
    )
}

pub fn host_process(pod: &Pod<'_>) -> Option<Violation> {
    let who = pod
        .contexts_where("windowsOptions", &|options| options["hostProcess"] == true)
        .subject()?;
    violation(
        "hostProcess",
        format!("{who} must not set securityContext.windowsOptions.hostProcess=true"),
    )
}
