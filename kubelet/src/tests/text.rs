//! A user's text stays text wherever the kubelet writes it.
use super::{in_phase, mounting_all};
use crate::fixture::{Node, PODS, pod};
use serde_json::json;

/// Each tries to end its line and to begin one with `forged`.
const HOSTILE: [&str; 7] = [
    "a\nforged 1",
    "a\r\nforged: 1",
    "a\rforged",
    "a\u{85}forged",
    "a\0forged",
    "a\x0bforged",
    "a\"\nforged=\"1",
];

#[tokio::test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
async fn no_text_begins_a_line_of_a_pods_files() {
    let node = Node::start().await;
    let options = HOSTILE.map(|text| [json!({"name": text}), json!({"name": "ndots", "value": text})]);
    let aliases = HOSTILE.map(|text| [json!({"ip": text}), json!({"ip": "10.0.0.1", "hostnames": [text]})]);
    let item = json!({"path": "a", "fieldRef": {"fieldPath": "metadata.annotations"}});
    let mut p = pod(
        "p",
        json!({
            "dnsPolicy": "None",
            "dnsConfig": {
                "nameservers": ([&HOSTILE[..], &["10.0.0.53"]].concat()),
                "searches": ([&HOSTILE[..], &["a.b", "c"]].concat()),
                "options": ([options.as_flattened(), &[json!({"name": "ndots", "value": "2"})]].concat()),
            },
            "hostAliases": aliases.as_flattened(),
            "volumes": [{"name": "v", "downwardAPI": {"items": [item]}}],
        }),
    );
    p["metadata"]["annotations"] = json!({"k": HOSTILE.concat()});
    p["spec"] = mounting_all(p["spec"].take());
    node.api.create(PODS, p);
    in_phase(&node, "p", "Running").await;
    let read = |file: &str| std::fs::read_to_string(node.options.root_dir.join("pods/uid-p").join(file)).unwrap();
    assert_eq!(
        read("etc-resolv.conf"),
        "search a.b c\nnameserver 10.0.0.53\noptions ndots:2\n"
    );
    assert!(node.api.event("DNSConfigForming").await.contains(r#""a\nforged 1""#));
    assert_eq!(read("etc-hostname"), "p\n");
    assert!(!read("etc-hosts").contains("forged"));
    // The kubelet adds two lines of its own.
    let annotations = read("volumes/kubernetes.io~downward-api/v/a");
    assert!(
        annotations.matches(char::is_control).count() == 2 && annotations.contains(r"a\u0085forged"),
        "{annotations}"
    );
}

#[tokio::test]
async fn no_text_becomes_a_selector_a_path_or_a_second_variable() {
    let container = |value: &str| {
        let mount = json!({"name": "v", "mountPath": "/v", "subPathExpr": "$(A)"});
        json!({"volumes": [{"name": "v", "emptyDir": {}}], "containers": [{"name": "c", "image": "app:1",
            "env": [{"name": "A", "value": value}], "volumeMounts": [mount]}]})
    };
    let named = |name: &str| mounting_all(json!({"volumes": [{"name": "v", "configMap": {"name": name}}]}));
    for (spec, reason, expected) in [
        (
            container("secret\0B=1"),
            "Failed",
            "Error: variable \"A\": the value contains a NUL byte; mount it as a file",
        ),
        (container("a/../.."), "Failed", "must not contain '..'"),
        (container("/etc"), "Failed", "must not be an absolute path"),
        (named("a,metadata.namespace=y"), "FailedMount", "not found"),
        (named("../secrets/a"), "FailedMount", "not found"),
    ] {
        let node = Node::start().await;
        node.run("p", spec);
        let message = node.api.event(reason).await;
        assert!(message.ends_with(expected), "{message}");
    }
}

#[tokio::test]
async fn no_text_adds_a_header_to_a_probe() {
    use crate::probes::{HttpTarget, http_get};
    use tokio::io::AsyncReadExt;
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    for text in HOSTILE.into_iter().filter(|text| text.is_ascii()) {
        for (path, name, value) in [(text, "a", "b"), ("", text, "b"), ("", "a", text)] {
            let target = HttpTarget {
                user_agent: "kube-probe/1.35".into(),
                tls: false,
                host: "127.0.0.1".into(),
                port,
                path: format!("/{path}"),
                headers: vec![(name.into(), value.into())],
            };
            let received = async { listener.accept().await.unwrap().0.read(&mut [0; 64]).await.unwrap() };
            let (outcome, bytes) = tokio::join!(http_get(&target), received);
            assert!(outcome.is_err() && bytes == 0, "{target:?}");
        }
    }
}
