//! One object that asks for too much costs only itself.

use crate::harness::{Cluster, Flow, cluster_flow, flow};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use std::fs;

pub fn flows() -> Vec<Flow> {
    vec![
        flow(
            "limits: variables that double fail their container, also after a restart",
            doubling,
        ),
        cluster_flow(
            "limits: an Ingress does not cost its paths times its settings",
            large_ingress,
        ),
        flow(
            "limits: a Service of too many ports times addresses gets an Event",
            large_service,
        ),
        flow(
            "limits: what a pod writes to its hosts, resolver and termination files counts",
            written_files,
        ),
        flow("limits: runAsNonRoot refuses a user that is 0 in 32 bits", wrapped_user),
    ]
}

const DEMO: &str = "localhost/keelson/demo:1.0";
/// What the cluster's process may grow by for one object, in KiB.
const GROWTH_KIB_MAX: u64 = 300 << 10;

fn create(c: &Cluster, object: &Value) {
    c.kubectl_with("create --validate=false -f -", &object.to_string());
}

/// A pod whose one container has these fields.
fn pod(name: &str, mut container: Value) -> Value {
    (container["name"], container["imagePullPolicy"]) = ("c".into(), "Never".into());
    json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name},
        "spec": {"terminationGracePeriodSeconds": 1, "containers": [container]}})
}

/// Waits until the JSON path of an object shows `text`.
fn shows(c: &Cluster, object: &str, path: &str, text: &str) {
    c.await_output(&format!("get -o jsonpath={{{path}}} {object}"), |shown| {
        shown.contains(text)
    });
}

fn warned(c: &Cluster, name: &str, text: &str) {
    let selector = format!("--field-selector=type=Warning,involvedObject.name={name}");
    shows(c, &format!("events {selector}"), ".items[*].message", text);
}

/// Runs `work`, during which the cluster's process may neither end nor grow much.
fn stays_small(c: &Cluster, work: impl FnOnce()) {
    let process = format!("/proc/{}", c.status()["pids"]["apiserver"]);
    let peak_kib = || -> u64 {
        let status = fs::read_to_string(format!("{process}/status")).unwrap();
        let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).unwrap();
        line.trim_end_matches("kB").trim().parse().unwrap()
    };
    // This sets the peak to the present size.
    fs::write(format!("{process}/clear_refs"), "5").unwrap();
    let before = peak_kib();
    work();
    let growth = peak_kib().saturating_sub(before);
    assert!(growth < GROWTH_KIB_MAX, "the process grew by {growth} KiB");
}

fn doubling(c: &Cluster) {
    let variable = |n: usize| match n {
        0 => json!({"name": "V0", "value": "0123456789abcdef"}),
        _ => json!({"name": format!("V{n}"), "value": format!("$(V{})", n - 1).repeat(2)}),
    };
    // The last would have 512 MiB: enough to be seen, and too little to end the machine that runs this test.
    let env: Value = (0..26).map(variable).collect();
    let why = r#"variable "V13": the contents of one variable or argument exceed the limit of 131072 bytes"#;
    stays_small(c, || {
        create(c, &pod("doubling", json!({"image": DEMO, "env": env})));
        warned(c, "doubling", why);
    });
    assert!(c.keelson(&["down"]).ok && c.keelson(&["up"]).ok);
    stays_small(c, || {
        create(c, &pod("beside", json!({"image": DEMO})));
        c.kubectl("wait pod/beside --for=condition=Ready --timeout=60s");
        shows(
            c,
            "pod doubling",
            ".status.containerStatuses[0].state.waiting.message",
            why,
        );
        c.kubectl("delete pod doubling beside --timeout=60s");
    });
}

fn large_ingress(c: &Cluster) {
    let backend = json!({"service": {"name": "kubernetes", "port": {"number": 443}}});
    let path = |n| json!({"path": format!("/{n}"), "pathType": "Prefix", "backend": backend});
    let annotations = json!({"nginx.ingress.kubernetes.io/denylist-source-range": (["::1"; 50_000].join(","))});
    let rule = json!({"host": "large.example", "http": {"paths": (0..2000).map(path).collect::<Value>()}});
    stays_small(c, || {
        create(
            c,
            &json!({"apiVersion": "networking.k8s.io/v1", "kind": "Ingress",
            "metadata": {"name": "large", "annotations": annotations}, "spec": {"rules": [rule]}}),
        );
        shows(c, "ingress large", ".status.loadBalancer.ingress", "ip");
        c.kubectl("delete ingress large");
    });
}

fn large_service(c: &Cluster) {
    let ports: Value = (1..=1000)
        .map(|n| json!({"name": format!("p{n}"), "port": n}))
        .collect();
    let addresses: Value = (1..=1000).map(|n| format!("198.18.{}.{}", n / 250, n % 250)).collect();
    stays_small(c, || {
        create(
            c,
            &json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": "wide"},
            "spec": {"ports": ports, "externalIPs": addresses}}),
        );
        warned(c, "wide", "exceed the limit of 200000");
        c.kubectl("delete service wide");
    });
}

fn written_files(c: &Cluster) {
    let files = [
        "/etc/hosts",
        "/etc/hostname",
        "/etc/resolv.conf",
        "/dev/termination-log",
    ];
    let names = ["writes-hosts", "writes-hostname", "writes-resolver", "writes-message"];
    for (name, file) in names.into_iter().zip(files) {
        let script = format!("dd if=/dev/zero of={file} bs=1M count=30; exec sleep 3600");
        let resources = json!({"limits": {"ephemeral-storage": "5Mi"}});
        let container = json!({"image": DEMO, "command": ["sh", "-c", script], "resources": resources});
        create(c, &pod(name, container));
    }
    for name in names {
        let status = c.await_storage_eviction(name);
        let message = status["message"].as_str().unwrap_or_default();
        assert!(message.contains("ephemeral local storage usage exceeds"), "{status}");
    }
    c.kubectl(&format!("delete pod {}", names.join(" ")));
}

/// An archive of an image without files, as `docker save` writes it.
fn image_of_user(tag: &str, user: &str) -> Vec<u8> {
    let archive = |files: &[(&str, &[u8])]| {
        let mut tar = tar::Builder::new(Vec::new());
        for (path, bytes) in files {
            let mut header = tar::Header::new_gnu();
            header.set_size(bytes.len() as u64);
            header.set_mode(0o644);
            tar.append_data(&mut header, path, *bytes).unwrap();
        }
        tar.into_inner().unwrap()
    };
    let layer = archive(&[]);
    let config = json!({
        "os": "linux", "architecture": if cfg!(target_arch = "aarch64") { "arm64" } else { "amd64" },
        "config": {"User": user, "Cmd": ["/none"]},
        "rootfs": {"type": "layers", "diff_ids": [format!("sha256:{}", hex::encode(Sha256::digest(&layer)))]},
    });
    let manifest = json!([{"Config": "config.json", "RepoTags": [tag], "Layers": ["layer.tar"]}]);
    archive(&[
        ("layer.tar", &layer),
        ("config.json", config.to_string().as_bytes()),
        ("manifest.json", manifest.to_string().as_bytes()),
    ])
}

fn wrapped_user(c: &Cluster) {
    let (tag, file) = ("localhost/keelson/wrapped:1", c.dir.join("wrapped.tar"));
    fs::write(&file, image_of_user(tag, "4294967296")).unwrap();
    c.keelson_ok(&["images", "import", file.to_str().unwrap()]);
    let container = json!({"image": tag, "securityContext": {"runAsNonRoot": true}});
    create(c, &pod("wrapped", container));
    warned(
        c,
        "wrapped",
        "container has runAsNonRoot and image has an invalid user id (4294967296)",
    );
    c.kubectl("delete pod wrapped");
    assert!(c.keelson(&["images", "remove", tag]).ok);
}
