//! `kubectl apply` in both ways on manifests of the shapes that projects publish, and from the one to the other.

use crate::harness::{Cluster, Flow, cluster_flow, flow};
use serde_json::Value;
use std::collections::BTreeMap;

const SHAPES: &str = include_str!("shapes.yaml");
/// An object of the kind that the manifests define: it can be applied once that is served.
const BOAT: &str = r#"
apiVersion: shapes.keelson.dev/v1
kind: Boat
metadata: {name: argo, namespace: shapes}
spec:
  sails: 1
  length: 20m
  free: {any: [1, {thing: true}]}
  crew: [{name: jason, role: captain}, {name: orpheus, role: sailor}]
  flags: [red, blue]
"#;

/// The client sends these selectors and templates again each time, since it merges them as a whole; nothing changes by it.
const ALWAYS_CONFIGURED: [&str; 2] = ["poddisruptionbudget", "statefulset"];

pub fn flows() -> Vec<Flow> {
    vec![
        cluster_flow(
            "apply: again and diff find nothing, from the client and on the server",
            both_ways,
        ),
        flow("apply: what the client owned goes over to the server", migration),
        flow("apply: managers get in each other's way, and one gives in", conflicts),
    ]
}

/// The versions of all objects of the manifests, which a write changes.
fn versions(c: &Cluster) -> BTreeMap<String, String> {
    let line = "{range .items[*]}{.kind}/{.metadata.name} {.metadata.resourceVersion}{\"\\n\"}{end}";
    let out = c.kubectl_with(&format!("get -f - -o 'jsonpath={line}'"), SHAPES);
    let pair = |l: &str| l.split_once(' ').map(|(name, v)| (name.to_owned(), v.to_owned()));
    out.lines().filter_map(pair).collect()
}

/// Applies everything, the custom object as soon as its kind is served; returns a line an object.
fn apply(c: &Cluster, server: &str) -> Vec<String> {
    let mut out = c.kubectl_with(&format!("apply {server} -f -"), SHAPES);
    let definition = "customresourcedefinition/boats.shapes.keelson.dev";
    c.kubectl(&format!("wait --for=condition=Established {definition} --timeout=30s"));
    // Their controllers write a status once.
    for (kind, field) in [
        ("resourcequota", "used.pods"),
        ("statefulset,daemonset,pdb", "observedGeneration"),
        ("hpa", r#"conditions[?(@.type=="ScalingActive")].reason"#),
    ] {
        let written = format!("--for=jsonpath={{.status.{field}}}");
        c.kubectl(&format!("wait -n shapes {kind} --all {written} --timeout=60s"));
    }
    out += &c.kubectl_with(&format!("apply {server} -f -"), BOAT);
    // Controllers complete these two.
    for (object, field) in [
        ("pv/shapes-disk", "{.status.phase}=Available"),
        ("clusterrole/shapes-sum", "{.rules[0]}"),
    ] {
        c.kubectl(&format!("wait -n shapes {object} --for=jsonpath={field} --timeout=60s"));
    }
    out.lines().map(str::to_owned).collect()
}

fn both_ways(c: &Cluster) {
    for (server, first, again) in [
        ("--server-side=false", " created", " unchanged"),
        ("--server-side=true", " serverside-applied", " serverside-applied"),
    ] {
        let made = apply(c, server);
        let other: Vec<&String> = made.iter().filter(|l| !l.ends_with(first)).collect();
        assert!(made.len() > 25 && other.is_empty(), "{server}: {other:?}");
        let before = versions(c);
        let repeated = apply(c, server);
        let other: Vec<&String> = repeated
            .iter()
            .filter(|l| !l.ends_with(again) && !ALWAYS_CONFIGURED.iter().any(|a| l.starts_with(a)))
            .collect();
        assert!(other.is_empty(), "{server}, again: {other:?}");
        for manifest in [SHAPES, BOAT] {
            let diff = c.try_kubectl_with(&format!("diff {server} -f -"), manifest);
            assert!(diff.ok && diff.out.is_empty(), "{server}: {}{}", diff.out, diff.err);
        }
        // Controllers write as well, but not to these.
        let mut after = versions(c);
        after.retain(|name, version| before.get(name) != Some(version) && !name.contains("Deployment"));
        assert!(after.is_empty(), "{server} wrote: {after:?}");
        c.kubectl_with("delete --timeout=60s -f -", BOAT);
        // The namespace may take its objects away first.
        c.kubectl_with("delete --ignore-not-found --timeout=60s -f -", SHAPES);
    }
}

const MAP: &str = r#"
apiVersion: v1
kind: ConfigMap
metadata: {name: mine, labels: {from: client}}
data: {stays: "1", goes: "1"}
"#;

fn managers(c: &Cluster) -> Vec<(String, String)> {
    let map = c.get("configmap mine --show-managed-fields");
    let entries = map["metadata"]["managedFields"].as_array().unwrap();
    let text = |v: &Value| v.as_str().unwrap().to_owned();
    entries
        .iter()
        .map(|e| (text(&e["manager"]), text(&e["operation"])))
        .collect()
}

fn migration(c: &Cluster) {
    let owner = |manager: &str, operation: &str| vec![(manager.to_owned(), operation.to_owned())];
    c.kubectl_with("apply -f -", MAP);
    assert_eq!(managers(c), owner("kubectl-client-side-apply", "Update"));
    // What the client owned is the server-side manager's now, so that leaving it out removes it.
    let less = MAP.replace(r#", goes: "1""#, "");
    c.kubectl_with("apply --server-side -f -", &less);
    let map = c.get("configmap mine");
    assert_eq!(map["data"], serde_json::json!({"stays": "1"}));
    let now = managers(c);
    assert!(now.contains(&("kubectl".to_owned(), "Apply".to_owned())), "{now:?}");
    assert!(now.iter().all(|(_, operation)| operation == "Apply"), "{now:?}");
    // And back.
    let told = c.kubectl_with("apply -f -", MAP);
    assert!(told.contains("configured"), "{told}");
    assert_eq!(c.get("configmap mine")["data"]["goes"], "1");
    c.kubectl("delete configmap mine");
}

fn conflicts(c: &Cluster) {
    c.kubectl_with("apply --server-side -f -", MAP);
    let theirs = MAP.replace(r#"stays: "1""#, r#"stays: "2""#);
    let other = "apply --server-side --field-manager=other -f -";
    let refused = c.try_kubectl_with(other, &theirs);
    assert!(
        !refused.ok && refused.err.contains("conflict with \"kubectl\": .data.stays"),
        "{}",
        refused.err
    );
    c.kubectl_with(&format!("{other} --force-conflicts"), &theirs);
    assert_eq!(c.get("configmap mine")["data"]["stays"], "2");
    let refused = c.try_kubectl_with("apply --server-side -f -", MAP);
    assert!(refused.err.contains("conflict with \"other\""), "{}", refused.err);
    // Who no longer names a field gives it up; the other one keeps it.
    let without = MAP.replace(r#"stays: "1", "#, "");
    c.kubectl_with("apply --server-side -f -", &without);
    assert_eq!(c.get("configmap mine")["data"]["stays"], "2");
    c.kubectl("delete configmap mine");
}
