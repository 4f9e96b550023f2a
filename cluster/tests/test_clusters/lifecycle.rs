//! The processes and files of `up`, `run`, `list` and `down`.

use crate::harness::*;
use serde_json::{Value, json};

#[tokio::test]
async fn a_named_cluster_runs_until_down_and_leaves_nothing() {
    let shell = Shell::new();
    let started: Value = serde_json::from_str(&shell.run(0, "keelson test up --name a -o json")).unwrap();
    assert_eq!(started["simulated"], true);
    assert_has(shell.run(1, "keelson test up --name a"), "keelson test down --name a");
    for command in [
        "list",
        "save --name a base",
        "save --name a base",
        "reset --name a",
        "node --name a add b",
        "fault --name a --clear",
    ] {
        assert_has(shell.run(0, &format!("keelson test {command}")), "simulated");
    }
    assert!(!shell.path(".kube").exists());
    let second =
        "eval \"$(keelson test up --name b --merge-kubeconfig)\"; grep current-context .kube/config; keelson test down";
    assert_has(shell.run(0, second), "simulated-b");
    shell.run(1, "grep simulated-b .kube/config");

    shell.run(0, &format!("kill -KILL {}", started["pid"]));
    shell.wait_until_idle().await;
    assert_eq!(shell.run(0, "keelson test list -o json; ls keelson-test-*"), "[]\n");
    assert_has(
        shell.run(1, "chmod 755 keelson-test-*; keelson test up"),
        "only you can enter",
    );
}

#[tokio::test]
async fn down_follows_the_current_context_and_up_keeps_out_of_a_test_clusters_file() {
    let shell = Shell::new();
    shell.run(
        0,
        "keelson test up --merge-kubeconfig; keelson test up --name other --merge-kubeconfig",
    );
    assert_has(shell.run(0, "keelson test down"), "cluster other");
    assert_has(shell.run(0, "grep current-context .kube/config"), "simulated-default");
    // With this setting, no real cluster starts even if the check is missing.
    let real_start = "KUBECONFIG=$(echo ~/keelson-test-*/default/kubeconfig) keelson up --nodes 1 --node-name refused";
    assert_has(shell.run(1, real_start), "unset KUBECONFIG");
    assert_has(shell.run(0, "keelson test down"), "cluster default");
}

#[tokio::test]
async fn a_new_pod_has_its_problem_at_once() {
    let (_cluster, api) = start("--nodes=1");
    let mut misplaced = pod("misplaced");
    misplaced["spec"]["nodeSelector"] = json!({"absent": "label"});
    api.create(PODS, misplaced).await;
    api.wait_for(PODS, "misplaced", |pod| {
        pod["status"]["conditions"][0]["reason"] == "Unschedulable"
    })
    .await;
    let problems = format!("/apis/{}/{}/problems", keelson_insight::GROUP, keelson_insight::VERSION);
    assert_has(api.get(&problems).await, "misplaced");
}

#[tokio::test]
async fn run_returns_the_exit_code_explains_a_failure_and_ends_with_a_kill() {
    let shell = Shell::new();
    // `kubectl apply` accepts this null, and a plain server-side apply does not.
    let mut early = widget("early");
    early["size"] = Value::Null;
    let mut typed = definition("example.com");
    typed["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"] = json!({"size": {"type": "integer"}});
    shell.write("config/a.yml", early.to_string());
    shell.write("config/deeper/b.json", typed.to_string());
    shell.write("config/.hidden.yaml", "[");
    let output = shell.run(
        7,
        "keelson test run --apply config -- sh -c 'keelson search early; keelson test node add late; exit 7'",
    );
    for expected in ["1 simulated node", "widget/early", "No problems found"] {
        assert_has(&output, expected);
    }
    assert_has(output.split("the last changes").nth(1).unwrap(), "late");

    shell.run(
        137,
        "keelson test run -- sh -c 'kill -KILL $PPID; exec tail -f /dev/null'; exit",
    );
    shell.wait_until_idle().await;
    assert_eq!(shell.run(0, "ls keelson-test-*"), "");
    shell.run(
        0,
        "keelson test run --keep --name kept -- true; keelson test reset --name kept",
    );
}

#[tokio::test]
async fn bad_input_is_named_and_starts_nothing() {
    let shell = Shell::new();
    shell.write("rules.yaml", "- exits: 1");
    shell.write("widget.yaml", widget("early").to_string());
    shell.write(
        "secret.yaml",
        "{apiVersion: v1, kind: Secret, metadata: {name: a}, stringData: {pin: 86420975}}",
    );
    shell.write("kustomized/kustomization.yaml", "");
    for (flags, expected) in [
        ("--pods rules.yaml", "rule 1: unknown field `exits`"),
        ("--pods /dev/zero", "larger than"),
        ("--apply absent", "absent"),
        ("--apply /dev/null", "holds no object"),
        ("--apply kustomized", "kubectl kustomize"),
        ("--apply widget.yaml", "ensure CRDs are installed first"),
        ("--apply secret.yaml", "put it in quotes"),
        ("--controllers jobs", "there is no controller"),
        (
            "--kube-apiserver-arg bind_address=0.0.0.0",
            "sets --bind-address itself",
        ),
        ("--kube-apiserver-arg feature-gates=Absent=true", "Absent"),
    ] {
        let output = shell.run(1, &format!("keelson test up {flags}"));
        assert_has(&output, expected);
        assert!(!output.contains("86420975"), "{output}");
    }
    shell.wait_until_idle().await;
    assert_eq!(shell.run(0, "ls keelson-test-*"), "");
}
