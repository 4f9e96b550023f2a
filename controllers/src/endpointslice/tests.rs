#![allow(clippy::unwrap_used)]
use super::desired::Groups;
use super::plan::plan;
use crate::common::service_pods::ENDPOINTS_PER_SLICE_MAX;
use crate::common::slices::Plan;
use crate::common::untyped::patched;
use expect_test::expect;
use k8s_openapi::api::core::v1::Service;
use k8s_openapi::api::discovery::v1::EndpointSlice;
use keelson_client::ObjectExt;
use keelson_pods::slim::SlimPod;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;

fn desired(
    service: &Service,
    pods: &[Arc<SlimPod>],
    zone: fn(&str) -> Option<String>,
) -> BTreeMap<&'static str, Groups> {
    super::desired::desired(service, pods, zone).unwrap()
}

/// The plan for pods on nodes without a zone.
fn planned(service: &Service, pods: &[Arc<SlimPod>], have: &[Arc<EndpointSlice>]) -> Plan {
    plan(service, desired(service, pods, |_| None), have)
}

fn service(extra: Value) -> Service {
    let spec = json!({"clusterIP": "10.0.0.1", "ipFamilies": ["IPv4"], "selector": {"app": "x"},
        "ports": [{"name": "http", "port": 80, "targetPort": "web", "protocol": "TCP"}]});
    let base = json!({"metadata": {"name": "svc", "namespace": "d", "uid": "s"}, "spec": spec});
    patched(base, &json!({"spec": extra}))
}

fn pod_json(n: usize, port: u16, ready: bool) -> Value {
    json!({"metadata": {"name": format!("p{n}"), "namespace": "d", "uid": format!("u{n}"), "labels": {"app": "x"}},
        "spec": {"nodeName": "n1", "containers": [{"name": "c", "ports": [{"name": "web", "containerPort": port, "protocol": "TCP"}]}]},
        "status": {"phase": "Running", "podIP": format!("10.1.{}.{}", n / 250, n % 250),
            "podIPs": [{"ip": format!("10.1.{}.{}", n / 250, n % 250)}],
            "conditions": [{"type": "Ready", "status": if ready {"True"} else {"False"}}]}})
}

fn pod(n: usize, port: u16, ready: bool, extra: Value) -> Arc<SlimPod> {
    Arc::new(patched(pod_json(n, port, ready), &json!({"metadata": extra})))
}

/// Slices as the server would hold them after the plan.
fn apply(have: Vec<Arc<EndpointSlice>>, p: Plan, seq: &mut usize) -> Vec<Arc<EndpointSlice>> {
    let gone: Vec<_> = p.delete.iter().map(|s| s.metadata.name.clone()).collect();
    let mut out: Vec<Arc<EndpointSlice>> = have
        .into_iter()
        .filter(|s| !gone.contains(&s.metadata.name))
        .map(|s| {
            let new = p.update.iter().find(|u| u.metadata.name == s.metadata.name);
            new.map_or(s, |u| Arc::new(u.clone()))
        })
        .collect();
    for mut s in p.create {
        *seq += 1;
        s.metadata.name = Some(format!("svc-{seq}"));
        out.push(Arc::new(s));
    }
    out
}

fn total(slices: &[Arc<EndpointSlice>]) -> usize {
    slices.iter().map(|s| s.endpoints.len()).sum()
}

#[test]
fn conditions_and_references() {
    let s = service(json!({}));
    let dying = json!({"deletionTimestamp": "2026-01-01T00:00:00Z"});
    let pods = [
        pod(1, 8080, true, json!({})),
        pod(2, 8080, false, json!({})),
        pod(3, 8080, true, dying),
    ];
    let p = plan(&s, desired(&s, &pods, |_| Some("z".into())), &[]);
    let slice = serde_json::to_value(&p.create[0]).unwrap();
    let brief: Vec<String> = slice["endpoints"]
        .as_array()
        .unwrap()
        .iter()
        .map(|e| {
            format!(
                "{} {} {} {}",
                e["addresses"][0], e["conditions"], e["nodeName"], e["targetRef"]["name"]
            )
        })
        .collect();
    expect![[r#"
        "10.1.0.1" {"ready":true,"serving":true,"terminating":false} "n1" "p1"
        "10.1.0.2" {"ready":false,"serving":false,"terminating":false} "n1" "p2"
        "10.1.0.3" {"ready":false,"serving":true,"terminating":true} "n1" "p3""#]]
    .assert_eq(&brief.join("\n"));
    expect![[r#"[{"name":"http","port":8080,"protocol":"TCP"}]"#]].assert_eq(&slice["ports"].to_string());
    expect![[r#"{"endpointslice.kubernetes.io/managed-by":"endpointslice-controller.k8s.io","kubernetes.io/service-name":"svc"}"#]]
        .assert_eq(&slice["metadata"]["labels"].to_string());
}

#[test]
fn publish_not_ready_and_headless() {
    let s = service(json!({"publishNotReadyAddresses": true, "clusterIP": "None", "ports": []}));
    let p = planned(&s, &[pod(1, 80, false, json!({}))], &[]);
    let e = &p.create[0].endpoints[0];
    assert_eq!(e.conditions.as_ref().unwrap().ready, Some(true));
    assert!(p.create[0].ports.as_ref().unwrap().is_empty());
    assert!(p.create[0].label("service.kubernetes.io/headless").is_some());
}

#[test]
fn pods_that_name_their_ports_differently_are_apart() {
    let s = service(json!({}));
    let p = planned(&s, &[pod(1, 80, true, json!({})), pod(2, 81, true, json!({}))], &[]);
    assert_eq!(p.create.len(), 2);
}

#[test]
fn many_endpoints_fill_slices_and_one_change_writes_one_slice() {
    let (s, mut seq) = (service(json!({})), 0);
    let mut pods: Vec<_> = (0..250).map(|i| pod(i, 80, true, json!({}))).collect();
    let mut have = apply(vec![], planned(&s, &pods, &[]), &mut seq);
    assert_eq!((have.len(), total(&have)), (3, 250));
    assert!(have.iter().all(|h| h.endpoints.len() <= ENDPOINTS_PER_SLICE_MAX));
    let p = planned(&s, &pods, &have);
    assert!(p.create.is_empty() && p.update.is_empty() && p.delete.is_empty());
    pods[7] = pod(7, 80, false, json!({}));
    let p = planned(&s, &pods, &have);
    assert_eq!((p.create.len(), p.update.len(), p.delete.len()), (0, 1, 0));
    have = apply(have, p, &mut seq);
    pods.push(pod(250, 80, true, json!({})));
    let p = planned(&s, &pods, &have);
    assert_eq!((p.create.len(), p.update.len(), p.delete.len()), (0, 1, 0));
    have = apply(have, p, &mut seq);
    assert_eq!(total(&have), 251);
    let p = planned(&s, &[], &have);
    have = apply(have, p, &mut seq);
    assert_eq!((have.len(), total(&have)), (1, 0), "a placeholder stays");
    let p = planned(&s, &[], &have);
    assert!(p.create.is_empty() && p.update.is_empty() && p.delete.is_empty());
}

#[test]
fn ports_and_labels_are_repeated_only_up_to_a_limit() {
    let ports: Value = (1..=5000)
        .map(|n| json!({"name": format!("p{n}"), "port": n, "targetPort": "web"}))
        .collect();
    let with_ports = service(json!({"ports": ports}));
    let mut with_labels = service(json!({}));
    with_labels.metadata.labels = Some((0..5000).map(|n| (format!("l{n}"), "x".repeat(60))).collect());
    let pods = |port: fn(u16) -> u16| {
        (0..200)
            .map(|n| pod(n.into(), port(n), true, json!({})))
            .collect::<Vec<_>>()
    };
    for s in [with_ports, with_labels] {
        assert_eq!(planned(&s, &pods(|_| 80), &[]).create.len(), 2);
        let why = super::desired::desired(&s, &pods(|n| 80 + n), |_| None).unwrap_err();
        assert!(why.to_string().contains("exceed the limit of 8388608 bytes"), "{why}");
    }
}

#[tokio::test]
async fn a_pod_without_its_node_is_left_out_until_the_node_is_back() {
    for (publishes, expected) in [(false, 1), (true, 2)] {
        let rig = crate::common::rig::Rig::new(Default::default());
        let mut s = service(json!({"publishNotReadyAddresses": publishes}));
        s.metadata.creation_timestamp = serde_json::from_value(json!("2026-02-03T04:05:06Z")).unwrap();
        let earlier = planned(&s, &[pod(9, 8080, true, json!({}))], &[]);
        rig.put("endpointslices", json!(*apply(Vec::new(), earlier, &mut 0)[0]));
        rig.put("services", json!(s));
        rig.put("nodes", json!({"metadata": {"name": "n1"}}));
        for n in [1, 2] {
            let mut pod = pod_json(n, 8080, true);
            pod["spec"]["nodeName"] = json!(format!("n{n}"));
            rig.put("pods", pod);
        }
        tokio::spawn(super::run(rig.ctx.clone()));
        let count = |slice: &Value| slice["endpoints"].as_array().unwrap().len();
        let slice = rig.written("PUT", "/svc-1").await;
        assert_eq!(count(&slice), expected);
        let trigger = &slice["metadata"]["annotations"][crate::common::trigger_time::ANNOTATION];
        assert_eq!(trigger, "2026-02-03T04:05:06Z");
        if !publishes {
            rig.event("FailedToUpdateEndpointSlices").await;
            rig.put("nodes", json!({"metadata": {"name": "n2"}}));
            while count(&rig.written("PUT", "/svc-1").await) < 2 {}
        }
    }
}

#[tokio::test]
async fn a_refused_write_is_reported_unless_the_namespace_is_being_deleted() {
    let service = |namespace: &str| json!({"metadata": {"name": "web", "namespace": namespace}, "spec": {"selector": {"app": "web"}, "ipFamilies": ["IPv4"]}});
    let rig = crate::common::rig::Rig::new(Default::default());
    rig.refuse("/ending/endpointslices", "NamespaceTerminating");
    rig.refuse("/active/endpointslices", "");
    rig.put("services", service("ending"));
    tokio::spawn(super::run(rig.ctx.clone()));
    rig.written("POST", "/ending/endpointslices").await;
    rig.put("services", service("active"));
    let event = rig.event("FailedToUpdateEndpointSlices").await;
    assert_eq!(event["involvedObject"]["namespace"], "active");
}
