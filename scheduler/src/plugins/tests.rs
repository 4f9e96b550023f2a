use crate::framework::HOSTNAME;
use crate::testing::*;
use serde_json::{Value, json};

/// `wanted` is the best nodes, or `NODE without VICTIMS`, or a part of the message.
#[track_caller]
fn check_with(plugin_config: &str, objects: &[Value], pod: &Value, wanted: &str) {
    let answer = simulator(plugin_config, objects).explain(&pod.to_string()).unwrap();
    match (answer.preemption, answer.gated.or(answer.message)) {
        (Some(p), _) => assert_eq!(format!("{} without {}", p.node, p.victims.join(" ")), wanted),
        (_, Some(message)) => assert!(message.contains(wanted), "{message}"),
        _ => assert_eq!(answer.best.join(" "), wanted),
    }
}

#[track_caller]
fn check(objects: &[Value], pod: &Value, wanted: &str) {
    check_with("", objects, pod, wanted);
}

/// n1 and n2 are in zone a, and n3 is in zone b.
fn zones(more: &[Value]) -> Vec<Value> {
    [&[node("n1", "a"), node("n2", "a"), node("n3", "b")], more].concat()
}

fn requiring(pod: Value, kind: &str, term: Value) -> Value {
    pod.with("spec.affinity", json!({kind: {REQUIRED: [term]}}))
}

#[test]
fn rejections_read_as_upstreams_do() {
    let p = || pod("p", "1");
    check(&[], &p(), "no nodes available to schedule pods");
    let web = json!([{"ports": [{"hostPort": 80}]}]);
    let cluster = [
        node("n1", "a"),
        node("n2", "a").with("spec.taints", json!([{"key": "k", "effect": "NoSchedule"}])),
        node("n3", "a").with("spec.unschedulable", true),
        on("n1", "full", "3500m"),
        on("n1", "web", "0").with("spec.containers", web.clone()),
    ];
    let named = |names: &[&str]| {
        let fields: Value = names
            .iter()
            .map(|n| json!({"key": "metadata.name", "operator": "In", "values": [n]}))
            .collect();
        p().with(
            "spec.affinity.nodeAffinity",
            json!({REQUIRED: {"nodeSelectorTerms": [{"matchFields": fields}]}}),
        )
    };
    for (pod, wanted) in [
        (
            p(),
            "0/3 nodes are available: 1 Insufficient cpu, 1 node(s) had untolerated taint(s), 1 node(s) were",
        ),
        (
            p(),
            "preemption: 0/3 nodes are available: 1 No preemption victims found for incoming pod, 2 Preemption",
        ),
        (pod("p", "10"), "3 Preemption is not helpful for scheduling."),
        (
            p().with("spec.nodeSelector.disk", "ssd"),
            "1 node(s) didn't match Pod's node affinity/selector",
        ),
        (
            p().with("spec.containers", web),
            "1 node(s) didn't have free ports for the requested pod ports",
        ),
        (p().with("spec.tolerations", json!([{"key": "k"}])), "n2"),
        (p().with("spec.tolerations", json!([{"operator": "Exists"}])), "n2 n3"),
        (
            p().with("spec.schedulingGates", json!([{"name": "a"}, {"name": "b"}])),
            "scheduling gates: [a b]",
        ),
        (
            named(&["n1"]),
            "1 Insufficient cpu, 2 node(s) didn't satisfy plugin(s) [NodeAffinity].",
        ),
        (
            named(&["n1", "n2"]),
            "0/3 nodes are available: pod affinity terms conflict.",
        ),
    ] {
        check(&cluster, &pod, wanted);
    }
}

#[test]
fn load_taints_images_and_preferences_rank_nodes() {
    let p = pod("p", "1");
    check(&zones(&[on("n1", "x", "2")]), &p, "n2 n3");
    let soft = json!([{"key": "k", "effect": "PreferNoSchedule"}]);
    check(&zones(&[node("n2", "a").with("spec.taints", soft)]), &p, "n1 n3");
    let images = json!([{"names": ["big:latest"], "sizeBytes": 900 << 20}]);
    check(&zones(&[node("n2", "a").with("status.images", images)]), &p, "n2");
    let in_b = json!({"matchExpressions": [{"key": ZONE, "operator": "In", "values": ["b"]}]});
    check(
        &zones(&[]),
        &p.with(
            "spec.affinity.nodeAffinity",
            json!({PREFERRED: [{"weight": 1, "preference": in_b}]}),
        ),
        "n3",
    );
}

#[test]
fn a_resized_pod_holds_what_it_still_uses() {
    let statuses = json!([{"name": "c", "resources": {"requests": {"cpu": "4"}}}]);
    let shrinking = on("n1", "x", "1").with("status.containerStatuses", statuses);
    check(&[node("n1", ""), shrinking], &pod("p", "1"), "1 Insufficient cpu");
}

#[test]
fn requests_that_overflow_leave_no_trace() {
    let [a, b] = ["a", "b"].map(|name| on("n1", name, "9000000000000000"));
    let mut cluster = vec![node("n1", ""), on("n1", "x", "3"), a.clone(), b.clone()];
    check(&cluster, &pod("p", "0"), "n1");
    cluster.extend([a, b].map(|pod| pod.with("status.phase", "Failed")));
    check(&cluster, &pod("p", "1"), "n1");
    check(&cluster, &pod("p", "2"), "1 Insufficient cpu");
}

#[test]
fn arguments_change_what_fits_and_what_is_best() {
    let cluster = zones(&[on("n1", "p-1", "2"), service("p")]);
    let small = pod("q", "0");
    let gpu = pod("q", "0").with("spec.overhead", json!({"x.com/gpu": "1"}));
    let ratio = json!({"type": "RequestedToCapacityRatio",
        "requestedToCapacityRatio": {"shape": [{"utilization": 0}, {"utilization": 100, "score": 10}]}});
    let ssd = json!({REQUIRED: {"nodeSelectorTerms": [{"matchExpressions": [{"key": "ssd", "operator": "Exists"}]}]}});
    let racks = json!([spread("", "rack").with("labelSelector", ())]);
    for (plugin, args, pod, wanted) in [
        (
            "NodeResourcesFit",
            json!({"scoringStrategy": {"type": "MostAllocated"}}),
            &small,
            "n1",
        ),
        ("NodeResourcesFit", json!({"scoringStrategy": ratio}), &small, "n1"),
        ("NodeResourcesFit", json!({}), &gpu, "3 Insufficient x.com/gpu"),
        (
            "NodeResourcesFit",
            json!({"ignoredResourceGroups": ["x.com"]}),
            &gpu,
            "n2 n3",
        ),
        (
            "NodeAffinity",
            json!({"addedAffinity": ssd}),
            &small,
            "scheduler-enforced node affinity",
        ),
        (
            "PodTopologySpread",
            json!({"defaultingType": "List", "defaultConstraints": racks}),
            &pod("p", "0"),
            "(missing required label)",
        ),
    ] {
        check_with(
            &json!({"name": plugin, "args": args}).to_string(),
            &cluster,
            pod,
            wanted,
        );
    }
}

#[test]
fn pods_spread_by_default_and_by_constraint() {
    let (p, first) = (|| pod("web-2", "1"), || on("n1", "web-1", "1"));
    check(&zones(&[first()]), &p(), "n2 n3");
    check(&zones(&[first(), service("web")]), &p(), "n3");
    let set = service("web")
        .with("kind", "ReplicaSet")
        .with("spec.selector", json!({"matchLabels": {"app": "web"}}));
    let owner = json!([{"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": "web", "controller": true}]);
    check(
        &zones(&[first(), set]),
        &p().with("metadata.ownerReferences", owner),
        "n3",
    );

    let by = |constraint: Value| p().with("spec.topologySpreadConstraints", json!([constraint]));
    let (zone, skewed) = (
        || spread("web", ZONE),
        "2 node(s) didn't match pod topology spread constraints",
    );
    check(&zones(&[first()]), &by(zone()), "n3");
    check(
        &zones(&[first().with("metadata.deletionTimestamp", "x")]),
        &by(zone()),
        "n2 n3",
    );
    check(
        &zones(&[first().with("metadata.namespace", "other")]),
        &by(zone()),
        "n2 n3",
    );
    for (constraint, wanted) in [
        (zone(), "n2"),
        (zone().with("nodeAffinityPolicy", "Ignore"), skewed),
        (zone().with("minDomains", 2), skewed),
    ] {
        check(
            &zones(&[first()]),
            &by(constraint).with("spec.nodeSelector", json!({ZONE: "a"})),
            wanted,
        );
    }
}

#[test]
fn affinity_holds_in_both_directions() {
    let (p, db) = (|| pod("web", "1"), || on("n1", "db", "1"));
    let any_namespace = term("db", ZONE).with("namespaceSelector", json!({}));
    let foreign = || db().with("metadata.namespace", "other");
    let fond = json!({PREFERRED: [{"weight": 5, "podAffinityTerm": term("web", HOSTNAME)}]});
    for (other, pod, wanted) in [
        (db(), requiring(p(), "podAffinity", term("db", HOSTNAME)), "n1"),
        (db(), requiring(p(), "podAffinity", term("web", ZONE)), "n2 n3"),
        (
            foreign(),
            requiring(p(), "podAffinity", term("db", ZONE)),
            "3 node(s) didn't match pod affinity rules",
        ),
        (foreign(), requiring(p(), "podAffinity", any_namespace), "n2"),
        (db(), requiring(p(), "podAntiAffinity", term("db", ZONE)), "n3"),
        (requiring(db(), "podAntiAffinity", term("web", ZONE)), p(), "n3"),
        (db().with("spec.affinity.podAffinity", fond), p(), "n1"),
    ] {
        check(&zones(&[other]), &pod, wanted);
    }
}

#[test]
fn preemption_takes_the_cheapest_victims() {
    let ranked = |node, name, cpu, priority: i32| on(node, name, cpu).with("spec.priority", priority);
    let full = zones(&[
        ranked("n1", "a", "2", 1),
        ranked("n1", "b", "2", 2),
        ranked("n2", "c", "4", 3),
        ranked("n3", "d", "4", 9),
    ]);
    let and = |more: Value| [full.clone(), vec![more]].concat();
    let urgent = |cpu| pod("p", cpu).with("spec.priority", 5);
    let budget = json!({"kind": "PodDisruptionBudget", "metadata": {"namespace": "d", "name": "a"},
        "spec": {"selector": {"matchLabels": {"app": "a"}}}, "status": {"disruptionsAllowed": 0}});
    check(&full, &urgent("2"), "n1 without d/a");
    check(&full, &urgent("3"), "n1 without d/b d/a");
    check(&and(budget.clone()), &urgent("2"), "n1 without d/b");
    check(&and(budget), &urgent("3"), "n2 without d/c");
    check(
        &full,
        &urgent("2").with("spec.preemptionPolicy", "Never"),
        "not eligible due to preemptionPolicy=Never.",
    );
    check(
        &full,
        &requiring(urgent("1"), "podAntiAffinity", term("b", ZONE)),
        "n1 without d/b",
    );
    let nominee = |priority: i32| {
        pod("q", "4")
            .with("spec.priority", priority)
            .with("status.nominatedNodeName", "n1")
    };
    check(&and(nominee(5)), &urgent("2"), "n2 without d/c");
    check(&and(nominee(4)), &urgent("2"), "n1 without d/a");
    let marked = json!([{"type": "DisruptionTarget", "status": "True", "reason": "PreemptionByScheduler"}]);
    let leaving = ranked("n1", "a", "2", 1)
        .with("status.conditions", marked)
        .with("metadata.deletionTimestamp", "x");
    check(
        &and(leaving),
        &nominee(5),
        "not eligible due to a terminating pod on the nominated node.",
    );
}

#[test]
fn every_list_that_is_multiplied_has_a_limit() {
    use crate::limits::{AFFINITY_TERMS_MAX, RESOURCE_CLAIMS_MAX, SPREAD_CONSTRAINTS_MAX, VOLUMES_MAX};
    let many = |count: usize, item: &dyn Fn(usize) -> Value| (0..count).map(item).collect::<Value>();
    let terms = |count| many(count, &|n| term("p", &format!("k{n}")));
    let weighted = |count| many(count, &|_| json!({"weight": 1, "podAffinityTerm": term("p", ZONE)}));
    let claim = |n: usize| json!({"name": format!("v{n}"), "persistentVolumeClaim": {"claimName": "c"}});
    for (path, value, limit) in [
        (
            "affinity.podAffinity",
            json!({REQUIRED: terms(5000)}),
            AFFINITY_TERMS_MAX,
        ),
        (
            "affinity.podAntiAffinity",
            json!({PREFERRED: weighted(5000)}),
            AFFINITY_TERMS_MAX,
        ),
        (
            "topologySpreadConstraints",
            many(5000, &|n| spread("p", &format!("k{n}"))),
            SPREAD_CONSTRAINTS_MAX,
        ),
        ("volumes", many(5000, &claim), VOLUMES_MAX),
        (
            "resourceClaims",
            many(5000, &|n| json!({"name": format!("c{n}"), "resourceClaimName": "c"})),
            RESOURCE_CLAIMS_MAX,
        ),
    ] {
        let pod = pod("p", "1").with(&format!("spec.{path}"), value);
        let claim = json!({"kind": "ResourceClaim", "metadata": {"namespace": "d", "name": "c"}, "spec": {}});
        check(&zones(&[claim]), &pod, &format!("exceed the limit of {limit};"));
    }
    let most = json!({PREFERRED: weighted(AFFINITY_TERMS_MAX)});
    check(
        &zones(&[]),
        &pod("p", "1").with("spec.affinity.podAffinity", most),
        "n1 n2 n3",
    );
}

#[test]
fn a_pod_on_a_node_repels_by_its_first_terms_and_by_any_of_many_labels() {
    let mut terms: Vec<_> = (0..5000).map(|n| term("p", &format!("k{n}"))).collect();
    (terms[1], terms[4999]) = (term("p", HOSTNAME), term("p", ZONE));
    let big = on("n1", "big", "0").with("spec.affinity.podAntiAffinity", json!({REQUIRED: terms}));
    let labelled = (0..1000).fold(pod("p", "1"), |pod, n| pod.with(&format!("metadata.labels.a{n}"), "x"));
    check(&zones(&[big]), &labelled, "n2 n3");
}
