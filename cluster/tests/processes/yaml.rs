//! YAML as people save it, in each file that a component reads and in requests.

use crate::kubelet::{Machine, invite};
use crate::plane::{Plane, eventually, keelson, port};
use serde_json::Value;
use std::path::Path;
use std::process::Command;

/// As Windows PowerShell 5 writes it, and with a second document.
fn save(path: &Path, text: &str) -> String {
    let text = format!("\u{feff}{text}\n---\nother: document\n---\n").replace('\n', "\r\n");
    std::fs::write(path, Vec::from_iter(text.encode_utf16().flat_map(u16::to_le_bytes))).unwrap();
    path.display().to_string()
}

#[test]
fn every_file_may_be_utf_16_and_have_further_documents() {
    let dir = tempfile::tempdir().unwrap();
    let file = |name: &str, text: &str| save(&dir.path().join(name), text);
    let policy = file(
        "policy",
        "apiVersion: audit.k8s.io/v1\nkind: Policy\nrules: [{level: Metadata, verbs: [create]}]",
    );
    let encryption = file(
        "encryption",
        "apiVersion: apiserver.config.k8s.io/v1\nkind: EncryptionConfiguration
resources: [{resources: [secrets], providers: [{aesgcm: {keys: [{name: k, secret: MDEyMzQ1Njc4OWFiY2RlZg==}]}}]}]",
    );
    let egress = file(
        "egress",
        "apiVersion: apiserver.k8s.io/v1beta1\nkind: EgressSelectorConfiguration
egressSelections: [{name: cluster, connection: {proxyProtocol: Direct}}]",
    );
    let tokens = dir.path().join("tokens");
    std::fs::write(&tokens, "\u{feff}admin-token,admin,1,system:masters\r\n").unwrap();
    let plane = Plane::start(keelson().args([
        "kube-apiserver",
        &format!("--audit-policy-file={policy}"),
        "--audit-log-path=audit.log",
        &format!("--egress-selector-config-file={egress}"),
        &format!("--encryption-provider-config={encryption}"),
        &format!("--token-auth-file={}", tokens.display()),
    ]));
    invite(&plane);
    eventually(
        "an audit event",
        Command::new("cat").arg(plane.path("audit.log")),
        |log| log.contains("joiner"),
    );

    save(
        &plane.path("saved.conf"),
        &std::fs::read_to_string(plane.path("kube-scheduler.conf")).unwrap(),
    );
    let config = file(
        "scheduler",
        "apiVersion: kubescheduler.config.k8s.io/v1\nkind: KubeSchedulerConfiguration
clientConnection: {kubeconfig: saved.conf}\nleaderElection: {leaderElect: yes}",
    );
    let scheduler = plane.component("kube-scheduler", 0, &format!("--config={config}"));
    plane.leader("kube-scheduler", &[scheduler]);

    let [client, peer] = [port(), port()].map(|port| format!("http://127.0.0.1:{port}"));
    let config = file("datastore", &format!(
        "name: a\ndata-dir: saved\nlisten-client-urls: {client}\nadvertise-client-urls: {client}\nlisten-peer-urls: {peer}
initial-advertise-peer-urls: {peer}\ninitial-cluster: a={peer}"));
    let _store = plane.spawn("saved-store", keelson().args(["kvstore", "--config-file", &config]));
    let health = ["-sS", "--noproxy", "*", &format!("{client}/health")];
    eventually("the datastore", Command::new("curl").args(health), |out| {
        out.contains("true")
    });

    let machine = Machine::new(&plane);
    save(
        &plane.path("kubelet.yaml"),
        &std::fs::read_to_string(plane.path("kubelet.yaml")).unwrap(),
    );
    std::fs::create_dir(dir.path().join("pods")).unwrap();
    // No node has this label, so the pod gets no container.
    file("pods/a.yaml", "apiVersion: v1\nkind: Pod\nmetadata: {name: a}\nspec:\n  nodeSelector: {a: b}
  containers: [{name: c, image: localhost/none, imagePullPolicy: Never}]\n  volumes: [{name: v, downwardAPI: {defaultMode: 0640}}]");
    machine.act_as_administrator();
    let flags = format!(
        "--pod-manifest-path={} --anonymous-auth --authorization-mode=AlwaysAllow",
        dir.path().join("pods").display()
    );
    let (_kubelet, https) = machine.kubelet(&flags);
    plane.answers(https, "/pods", &[], r#""defaultMode":416"#);
}

#[test]
fn a_body_is_read_as_by_the_stock_server() {
    let mut stock = Command::new(std::env::var_os("KUBE_APISERVER").expect("KUBE_APISERVER names the stock server"));
    let planes = [Plane::ours(), Plane::start(&mut stock)];
    let values = "0644 0o644 0x1F 0b11 089 1_000 +1 -0 1e3 1.0 1.5 .5 1:30 yes No ON off y N ~ null Null 2001-01-01 \
        '0644' \"\\u00e9\" [a,b] {1:a} = 0. 1e 0x 9223372036854775807";
    let values = values.split(' ').chain([
        "{1: a, true: b, 1.5: c}",
        "!!str 1",
        "!!binary aGk=",
        "|\n    a\n    b",
        ">-\n    a\n    b",
        "{a: &x {b: 1}, c: {<<: *x, d: 2}}",
        "1\n---",
        "1\n---\nb: 2",
        "1\n...",
        "[",
        "*x",
        "a: b",
        "\t1",
    ]);
    for value in values {
        let body = format!(
            "apiVersion: apps/v1\nkind: ControllerRevision\nmetadata: {{name: a}}\nrevision: 1\ndata:\n  v: {value}\n"
        );
        let [ours, theirs] = [&planes[0], &planes[1]].map(|plane| {
            let args = [
                "-H",
                "Authorization: Bearer admin-token",
                "-H",
                "Content-Type: application/yaml",
                "--data-binary",
                &body,
            ];
            let path = "/apis/apps/v1/namespaces/default/controllerrevisions?dryRun=All";
            let out = eventually(value, &mut plane.curl(plane.port, path, &args), |out| {
                !out.contains("NotFound")
            });
            let response: Value = serde_json::from_str(&out).unwrap();
            (response["code"].clone(), response["data"].clone())
        });
        assert_eq!(ours, theirs, "{value}");
    }
}
