//! Which sysctls a pod may set (upstream: pkg/kubelet/sysctl, component-helpers/node/util/sysctl).
use crate::pod::PodExt;
use k8s_openapi::api::core::v1::Pod;

/// Safe ones: each pod has its own, and no other pod notices. Since which kernel that is so: major, minor.
const SAFE: &[(&str, (u32, u32))] = &[
    ("kernel.shm_rmid_forced", (0, 0)),
    ("net.ipv4.ip_local_port_range", (0, 0)),
    ("net.ipv4.tcp_syncookies", (0, 0)),
    ("net.ipv4.ping_group_range", (0, 0)),
    ("net.ipv4.ip_unprivileged_port_start", (0, 0)),
    ("net.ipv4.ip_local_reserved_ports", (3, 16)),
    ("net.ipv4.tcp_keepalive_time", (4, 5)),
    ("net.ipv4.tcp_keepalive_intvl", (4, 5)),
    ("net.ipv4.tcp_keepalive_probes", (4, 5)),
    ("net.ipv4.tcp_fin_timeout", (4, 6)),
    ("net.ipv4.tcp_rmem", (4, 15)),
    ("net.ipv4.tcp_wmem", (4, 15)),
    ("net.ipv4.tcp_notsent_lowat", (4, 6)),
    ("net.ipv4.tcp_slow_start_after_idle", (4, 15)),
];

/// `net/ipv4/conf/eth0.1/x` and `net.ipv4.conf.eth0/1.x` are the same: the latter is what runtimes take.
pub fn with_dots(name: &str) -> String {
    if name.chars().find(|c| matches!(c, '.' | '/')) != Some('/') {
        return name.to_owned();
    }
    let swap = |c| match c {
        '.' => '/',
        '/' => '.',
        c => c,
    };
    name.chars().map(swap).collect()
}

fn version(kernel: &str) -> (u32, u32) {
    let mut numbers = kernel
        .split(|c: char| !c.is_ascii_digit())
        .map(|n| n.parse().unwrap_or(0));
    (numbers.next().unwrap_or(0), numbers.next().unwrap_or(0))
}

/// `allowed`: names beside the safe ones, or prefixes with a `*` at the end.
pub fn check(pod: &Pod, allowed: &[String], kernel: &str) -> Result<(), String> {
    let context = pod.security_context();
    for s in context.and_then(|c| c.sysctls.as_ref()).into_iter().flatten() {
        let name = with_dots(&s.name);
        let safe = SAFE.iter().any(|(n, since)| *n == name && version(kernel) >= *since);
        let may = |pattern: &String| match pattern.strip_suffix('*') {
            Some(prefix) => name.starts_with(&with_dots(prefix)),
            None => name == with_dots(pattern),
        };
        if !safe && !allowed.iter().any(may) {
            return Err(format!("forbidden sysctl: {name:?} not allowlisted"));
        }
        let net = name.starts_with("net.");
        let shared = if net {
            pod.host_network()
        } else {
            pod.spec().host_ipc == Some(true)
        };
        if shared {
            let namespace = if net { "Net" } else { "IPC" };
            return Err(format!(
                "forbidden sysctl: {name:?} not allowed with host {namespace} enabled"
            ));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn safe_allowed_and_forbidden() {
        let case = |name: &str, host: bool, kernel: &str| {
            let pod: Pod = serde_json::from_value(json!({"spec": {"containers": [], "hostNetwork": host,
                "securityContext": {"sysctls": [{"name": name, "value": "1"}]}}}))
            .unwrap();
            check(&pod, &["kernel.msg*".into(), "net.core.somaxconn".into()], kernel).err()
        };
        for ok in [
            "kernel.shm_rmid_forced",
            "net/ipv4/tcp_syncookies",
            "kernel.msgmax",
            "net.core.somaxconn",
        ] {
            assert_eq!(case(ok, false, "6.1.0-13-amd64"), None, "{ok}");
        }
        assert_eq!(
            case("vm/swappiness", false, "6.1").unwrap(),
            "forbidden sysctl: \"vm.swappiness\" not allowlisted"
        );
        assert!(
            case("net.ipv4.tcp_rmem", false, "4.14.2").is_some(),
            "the whole machine's on that kernel"
        );
        assert_eq!(
            case("net.ipv4.tcp_syncookies", true, "6.1").unwrap(),
            "forbidden sysctl: \"net.ipv4.tcp_syncookies\" not allowed with host Net enabled"
        );
        assert_eq!(with_dots("net/ipv4/conf/eth0.1/x"), "net.ipv4.conf.eth0/1.x");
    }
}
