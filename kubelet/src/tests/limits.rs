//! A pod that asks for too much fails alone, with an Event that names the limit, and can be deleted.
use super::{delete, in_phase, mounting_all, started};
use crate::fixture::{Node, PODS, pod};
use crate::limits::*;
use serde_json::{Value, json};
use std::time::Duration;

fn many(count: usize, item: impl Fn(usize) -> Value) -> Value {
    (0..count).map(item).collect()
}

/// A pod's spec, with these fields in its one container.
fn with_container(mut fields: Value) -> Value {
    (fields["name"], fields["image"]) = ("c".into(), "app:1".into());
    json!({"containers": [fields]})
}

/// A node with the ConfigMap and the Secret `big`, whose key `k` has 100 kB.
async fn start() -> Node {
    let node = Node::start().await;
    for (kind, resource) in [("ConfigMap", "configmaps"), ("Secret", "secrets")] {
        let big = json!({"apiVersion": "v1", "kind": kind, "metadata": {"name": "big"}, "data": {"k": "YWFh".repeat(25_000)}});
        node.api.create(&format!("/api/v1/namespaces/x/{resource}"), big);
    }
    node
}

async fn fails_alone(case: &str, spec: Value, reason: &str, limit: usize) {
    let node = start().await;
    let mut costly = pod("costly", spec);
    costly["metadata"]["annotations"] = json!({"a": "x".repeat(100_000)});
    node.api.create(PODS, costly);
    let message = node.api.event(reason).await;
    assert!(
        message.contains(&format!("exceed the limit of {limit}")),
        "{case}: {message}"
    );
    let volumes = node.options.root_dir.join("pods/uid-costly/volumes");
    assert!(reason != "FailedMount" || !volumes.exists(), "{case}");
    node.run("other", json!({}));
    in_phase(&node, "other", "Running").await;
    delete(&node, "costly").await;
}

#[tokio::test]
async fn every_way_to_multiply_a_containers_text_is_bounded() {
    let big = json!({"name": "B", "value": "x".repeat(100_000)});
    let doubling = many(30, |n| match n {
        0 => json!({"name": "V0", "value": "0123456789abcdef"}),
        _ => json!({"name": format!("V{n}"), "value": format!("$(V{})", n - 1).repeat(2)}),
    });
    let from = |source: Value| json!({"env": many(100, |n| json!({"name": format!("V{n}"), "valueFrom": source}))});
    let all_of =
        |field: &str| json!({"envFrom": many(100, |n| json!({"prefix": format!("P{n}"), field: {"name": "big"}}))});
    let copies = many(100, |n| {
        if n == 0 {
            big.clone()
        } else {
            json!({"name": "C", "value": "$(B)"})
        }
    });
    let mount = json!([{"name": "v", "mountPath": "/v", "subPathExpr": "$(B)$(B)"}]);
    let (word, total) = (WORD_BYTES_MAX, CONTAINER_TEXT_BYTES_MAX);
    for (case, fields, limit) in [
        ("doubling", json!({"env": doubling}), word),
        (
            "one command",
            json!({"env": [big], "command": ["$(B)".repeat(1000)]}),
            word,
        ),
        ("unclosed", json!({"args": ["$(".repeat(100_000)]}), word),
        ("subPathExpr", json!({"env": [big], "volumeMounts": mount}), word),
        ("copies", json!({"env": copies}), total),
        ("arguments", json!({"env": [big], "args": vec!["$(B)"; 100]}), total),
        ("configMapRef", all_of("configMapRef"), total),
        ("secretRef", all_of("secretRef"), total),
        (
            "configMapKeyRef",
            from(json!({"configMapKeyRef": {"name": "big", "key": "k"}})),
            total,
        ),
        (
            "secretKeyRef",
            from(json!({"secretKeyRef": {"name": "big", "key": "k"}})),
            total,
        ),
        (
            "fieldRef",
            from(json!({"fieldRef": {"fieldPath": "metadata.annotations['a']"}})),
            total,
        ),
    ] {
        fails_alone(case, with_container(fields), "Failed", limit).await;
    }
    let probe = json!({"env": [big], "readinessProbe": {"exec": {"command": vec!["$(B)"; 100]}}});
    fails_alone("probe", with_container(probe), "Unhealthy", total).await;
    let shared = many(
        64,
        |n| json!({"name": format!("c{n}"), "image": "app:1", "env": [big], "args": vec!["$(B)"; 20]}),
    );
    fails_alone(
        "containers",
        json!({"containers": shared}),
        "Failed",
        POD_TEXT_BYTES_MAX / 64,
    )
    .await;
}

#[tokio::test]
async fn every_way_to_multiply_files_is_bounded_before_one_is_written() {
    let items = many(1000, |n| json!({"key": "k", "path": n.to_string()}));
    let fields = many(
        1000,
        |n| json!({"path": n.to_string(), "fieldRef": {"fieldPath": "metadata.annotations"}}),
    );
    let deep = many(20, |n| json!({"key": "k", "path": format!("{n}{}", "/a".repeat(1000))}));
    let sources = many(1000, |_| json!({"secret": {"name": "big"}}));
    for (case, volumes) in [
        (
            "configMap items",
            json!([{"name": "v", "configMap": {"name": "big", "items": items}}]),
        ),
        (
            "secret items",
            json!([{"name": "v", "secret": {"secretName": "big", "items": items}}]),
        ),
        ("downward API", json!([{"name": "v", "downwardAPI": {"items": fields}}])),
        (
            "directories",
            json!([{"name": "v", "configMap": {"name": "big", "items": deep}}]),
        ),
        ("sources", json!([{"name": "v", "projected": {"sources": sources}}])),
        (
            "volumes",
            many(1000, |n| json!({"name": format!("v{n}"), "configMap": {"name": "big"}})),
        ),
    ] {
        fails_alone(
            case,
            mounting_all(json!({"volumes": volumes})),
            "FailedMount",
            VOLUME_FILES_BYTES_MAX,
        )
        .await;
    }
}

#[tokio::test]
async fn every_list_of_a_pod_is_bounded() {
    let named = |limit: usize| many(limit + 1, |n| json!({"name": format!("n{n}"), "mountPath": "/m"}));
    for (case, spec, limit) in [
        (
            "containers",
            json!({"initContainers": named(CONTAINERS_MAX)}),
            CONTAINERS_MAX,
        ),
        ("volumes", json!({"volumes": named(VOLUMES_MAX)}), VOLUMES_MAX),
        (
            "mounts",
            with_container(json!({"volumeMounts": named(MOUNTS_MAX)})),
            MOUNTS_MAX,
        ),
        ("watches", json!({"imagePullSecrets": named(OBJECTS_MAX)}), OBJECTS_MAX),
        ("claims", json!({"resourceClaims": named(CLAIMS_MAX)}), CLAIMS_MAX),
        (
            "groups",
            json!({"initContainers": named(99), "securityContext": {"supplementalGroups": vec![1; 1000]}}),
            GROUPS_MAX,
        ),
    ] {
        fails_alone(case, spec, "PodTooLarge", limit).await;
    }
    let image = json!({"containers": [{"name": "c", "image": "a".repeat(IMAGE_BYTES_MAX + 1)}]});
    fails_alone("image", image, "InspectFailed", IMAGE_BYTES_MAX).await;
}

#[tokio::test]
async fn a_large_pod_within_the_limits_runs() {
    let node = start().await;
    let longest = json!({"name": "L", "value": "x".repeat(WORD_BYTES_MAX - "L=\0".len())});
    let env = many(5000, |n| {
        if n == 0 {
            longest.clone()
        } else {
            json!({"name": format!("V{n}"), "value": "x"})
        }
    });
    let mut spec = with_container(json!({"env": env}));
    let items = many(100, |n| json!({"key": "k", "path": n.to_string()}));
    spec["volumes"] = json!([{"name": "v", "configMap": {"name": "big", "items": items}}]);
    node.run("p", mounting_all(spec));
    in_phase(&node, "p", "Running").await;
    assert_eq!(started(&node, "c").await.envs.len(), 5000);
    let file = node.volume_path("p", "configmap/v/99");
    assert_eq!(std::fs::read_to_string(file).unwrap(), "YWFh".repeat(25_000));
}

#[tokio::test]
async fn a_pull_secret_that_is_named_many_times_is_tried_once() {
    use base64::Engine;
    let node = Node::start().await;
    let config = json!({"auths": {"registry.example": {"username": "u", "password": "wrong"}}}).to_string();
    let data = json!({".dockerconfigjson": base64::engine::general_purpose::STANDARD.encode(config)});
    let secret = json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "login"}, "data": data});
    node.api.create("/api/v1/namespaces/x/secrets", secret);
    let image = "registry.example/app:1";
    let secrets = many(1000, |_| json!({"name": "login"}));
    node.run(
        "p",
        json!({"imagePullSecrets": secrets, "containers": [{"name": "c", "image": image}]}),
    );
    node.api.event("Failed").await;
    assert_eq!(node.state().count("PullImage", image), 1);
}

#[tokio::test]
async fn every_file_that_a_container_can_write_is_counted() {
    let node = Node::start_with(|options, _| options.eviction.interval = Duration::from_millis(50)).await;
    let files = [
        "/etc/hosts",
        "/etc/hostname",
        "/etc/resolv.conf",
        "/dev/termination-log",
    ];
    for (n, file) in files.into_iter().enumerate() {
        let (name, limits) = (format!("p{n}"), json!({"limits": {"ephemeral-storage": "1Mi"}}));
        node.run(
            &name,
            json!({"containers": [{"name": name, "image": "app:1", "resources": limits}]}),
        );
        in_phase(&node, &name, "Running").await;
        let mounts = started(&node, &name).await.mounts;
        assert_eq!(mounts.iter().map(|m| &m.container_path).collect::<Vec<_>>(), files);
        std::fs::write(&mounts[n].host_path, vec![1; 2 << 20]).unwrap();
        assert_eq!(
            in_phase(&node, &name, "Failed").await["status"]["reason"],
            "Evicted",
            "{file}"
        );
    }
}

#[tokio::test]
async fn a_termination_log_that_is_a_fifo_is_not_waited_for() {
    let node = Node::start().await;
    node.run("p", json!({"restartPolicy": "Never"}));
    in_phase(&node, "p", "Running").await;
    let mounts = started(&node, "c").await.mounts;
    let log = &mounts.last().unwrap().host_path;
    std::fs::remove_file(log).unwrap();
    rustix::fs::mkfifoat(rustix::fs::CWD, log.as_str(), rustix::fs::Mode::RUSR).unwrap();
    node.runtime.exit("c", 0);
    in_phase(&node, "p", "Succeeded").await;
}
