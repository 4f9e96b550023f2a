use super::graph::*;
use crate::common::discovery::Kind;
use crate::common::untyped::{gvr, patched};
use expect_test::{Expect, expect};
use serde_json::{Value, json};
use std::sync::Arc;

fn kind(name: &str) -> Arc<Kind> {
    Arc::new(Kind {
        gvr: gvr("", "v1", name),
        kind: name.into(),
        namespaced: true,
        delete_collection: true,
    })
}

fn see(g: &mut Graph, uid: &str, owners: &[(&str, bool)], extra: Value) -> Vec<Work> {
    let refs: Vec<Value> = owners
        .iter()
        .map(|(o, b)| json!({"apiVersion": "v1", "kind": "K", "name": o, "uid": o, "blockOwnerDeletion": b}))
        .collect();
    let meta = json!({"name": uid, "namespace": "d", "uid": uid, "ownerReferences": refs});
    g.observe(&kind("K"), patched(meta, &extra))
}
fn check(mut work: Vec<Work>, want: Expect) {
    work.sort();
    let lines: Vec<String> = work.iter().map(|w| format!("{w:?}")).collect();
    want.assert_eq(&lines.join("\n"));
}

#[test]
fn an_unknown_owner_is_doubtful_and_a_known_one_is_not() {
    let mut g = Graph::default();
    check(
        see(&mut g, "pod", &[("rs", true)], json!({})),
        expect![[r#"Examine("pod")"#]],
    );
    check(see(&mut g, "rs", &[], json!({})), expect![""]);
    check(see(&mut g, "pod2", &[("rs", true)], json!({})), expect![""]);
    check(
        g.remove("rs"),
        expect![[r#"
            Examine("pod")
            Examine("pod2")"#]],
    );
}

#[test]
fn foreground_deletion_wakes_dependents_and_then_the_owner() {
    let mut g = Graph::default();
    see(&mut g, "rs", &[], json!({}));
    see(&mut g, "pod", &[("rs", true)], json!({}));
    let gone = json!({"deletionTimestamp": "2026-01-01T00:00:00Z", "finalizers": [FOREGROUND]});
    check(
        see(&mut g, "rs", &[], gone),
        expect![[r#"
            Examine("pod")
            Examine("rs")"#]],
    );
    assert!(g.is_blocked("rs"));
    check(g.remove("pod"), expect![[r#"Examine("rs")"#]]);
    assert!(!g.is_blocked("rs"));
}

#[test]
fn unblocking_a_reference_wakes_the_owner() {
    let mut g = Graph::default();
    see(&mut g, "rs", &[], json!({}));
    see(&mut g, "pod", &[("rs", true)], json!({}));
    let work = see(&mut g, "pod", &[("rs", false)], json!({}));
    assert!(work.contains(&Work::Examine("rs".into())));
    assert!(!g.is_blocked("rs"));
    check(see(&mut g, "pod", &[], json!({})), expect![""]);
    assert!(g.dependents("rs").is_empty());
}

#[test]
fn orphaning_comes_before_deletion() {
    let mut g = Graph::default();
    see(&mut g, "rs", &[], json!({}));
    let gone = json!({"deletionTimestamp": "2026-01-01T00:00:00Z", "finalizers": [ORPHAN]});
    check(see(&mut g, "rs", &[], gone), expect![[r#"Orphan("rs")"#]]);
}

#[test]
fn a_late_dependent_of_a_waiting_owner_is_examined() {
    let mut g = Graph::default();
    let waiting = json!({"deletionTimestamp": "2026-01-01T00:00:00Z", "finalizers": [FOREGROUND]});
    see(&mut g, "rs", &[], waiting);
    assert_eq!(
        see(&mut g, "pod", &[("rs", true)], json!({})),
        [Work::Examine("pod".into())]
    );
}

#[test]
fn a_deleted_owner_is_remembered_while_it_has_dependents() {
    let mut g = Graph::default();
    see(&mut g, "rs", &[], json!({}));
    see(&mut g, "pod", &[("rs", true)], json!({}));
    let mut reference = g.get("pod").unwrap().owners[0].clone();
    reference.api_version = "v2".into();
    assert!(g.knows_owner(&reference, "d") && !g.saw_deleted(&reference, "d"));
    g.delete("rs");
    assert!(g.saw_deleted(&reference, "d"));
    assert!(!g.saw_deleted(&reference, ""), "not for a cluster-scoped dependent");
    g.delete("pod");
    assert!(!g.saw_deleted(&reference, "d"));
}

#[test]
fn a_relist_sweeps_its_own_kind_and_proves_no_deletion() {
    let mut g = Graph::default();
    see(&mut g, "rs", &[], json!({}));
    see(&mut g, "pod", &[("rs", true)], json!({}));
    assert_eq!(g.sweep(&kind("Other"), &[]), []);
    let listed = [serde_json::from_value(json!({"uid": "pod"})).unwrap()];
    assert_eq!(g.sweep(&kind("K"), &listed), [Work::Examine("pod".into())]);
    assert!(g.get("rs").is_none());
    assert!(!g.saw_deleted(&g.get("pod").unwrap().owners[0], "d"));
}
