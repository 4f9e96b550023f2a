//! Versions and labels. The API server's tests compare the messages with kube-apiserver's.
use super::*;
use serde_json::json;

#[test]
fn checks_change_with_the_version() {
    use Level::{Baseline, Restricted};
    let context = |context: Value| json!({"hostUsers": false, "containers": [{"securityContext": context}]});
    let sysctl = |name: &str| json!({"securityContext": {"sysctls": [{"name": name}]}});
    let probe = json!({"containers": [{"startupProbe": {"tcpSocket": {"host": "a"}}}]});
    let windows = json!({"os": {"name": "windows"}, "containers": [{}]});
    // Level, spec, reason, a version that reports it, and the adjacent one that does not.
    let cases = [
        (Baseline, sysctl("net.ipv4.ip_local_reserved_ports"), "sysctls", 26, 27),
        (Baseline, sysctl("net.ipv4.tcp_rmem"), "sysctls", 31, 32),
        (Baseline, probe, "probe", 34, 33),
        (Baseline, context(json!({"procMount": "Unmasked"})), "procMount", 34, 35),
        (Restricted, context(json!({})), "allowPrivilegeEscalation", 8, 7),
        (Restricted, context(json!({})), "seccompProfile", 19, 18),
        (Restricted, context(json!({})), "capabilities", 22, 21),
        (Restricted, context(json!({})), "runAsNonRoot", 34, 35),
        (Restricted, context(json!({"runAsUser": 0})), "runAsUser", 23, 22),
        (Restricted, windows, "capabilities", 24, 25),
    ];
    for (level, spec, reason, fails, passes) in cases {
        let reports = |minor| {
            let version = Version::Minor(minor);
            evaluate(Standard { level, version }, &json!({"spec": spec})).is_some_and(|v| v.reasons().contains(reason))
        };
        assert!(reports(fails) && !reports(passes), "{reason}: {spec}");
    }
}

#[test]
fn labels_choose_the_policy() {
    for (labels, enforce, warn, bad) in [
        (json!({}), "privileged:latest", "privileged:latest", 0),
        (
            json!({"enforce": "baseline", "enforce-version": "v1.9"}),
            "baseline:v1.9",
            "baseline:v1.9",
            0,
        ),
        (
            json!({"enforce": "restricted", "warn": "baseline"}),
            "restricted:latest",
            "baseline:latest",
            0,
        ),
        (
            json!({"enforce": "x", "enforce-version": "v1.09"}),
            "restricted:latest",
            "privileged:latest",
            2,
        ),
        (json!({"warn": ""}), "privileged:latest", "privileged:latest", 1),
    ] {
        let (policy, found) =
            Policy::of_namespace(Policy::default(), &|key| labels[&key[LABEL_PREFIX.len()..]].as_str());
        assert_eq!(
            (&*policy.enforce.to_string(), &*policy.warn.to_string(), found.len()),
            (enforce, warn, bad)
        );
    }
}
