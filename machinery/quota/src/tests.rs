use super::*;
use k8s_openapi::jiff::Timestamp;
use serde_json::{Value, json};

/// Also checks that both forms of a pod agree, and that each name leads back to the resource.
fn footprint(resource: &str, object: &Value) -> Footprint {
    let now: Timestamp = "2026-01-01T00:01:00Z".parse().unwrap();
    let footprint = Footprint::of(resource, object, now);
    if resource == PODS {
        let typed = serde_json::from_value(object.clone()).unwrap();
        assert_eq!(Footprint::of_pod(&typed, now), footprint, "{object}");
    }
    for name in footprint.usage.names() {
        assert_eq!(resource_of(name), Some(resource), "{name}");
    }
    footprint
}

#[test]
fn what_objects_consume() {
    let deleted =
        |grace| json!({"metadata": {"deletionTimestamp": "2026-01-01T00:00:00Z", "deletionGracePeriodSeconds": grace}});
    let resources = json!({"requests": {"cpu": "1", "hugepages-2Mi": "4Mi", "a.io/gpu": "2"},
        "limits": {"memory": "1Gi", "a.io/gpu": "2"}});
    let ports = json!([{"port": 1, "nodePort": 30001}, {"port": 2}]);
    let devices = |class, count| json!({"deviceClassName": class, "allocationMode": "ExactCount", "count": count});
    for (resource, object, expected) in [
        ("boats.a.io", json!({}), ""),
        ("secrets", json!({}), "secrets=1"),
        (PODS, json!({"status": {"phase": "Failed"}}), ""),
        (PODS, deleted(59), ""),
        (PODS, deleted(61), "pods=1"),
        (PODS, deleted(i64::MAX), "pods=1"),
        (
            PODS,
            json!({"spec": {"overhead": {"cpu": "100m"}, "containers": [{"name": "c", "resources": resources}]}}),
            "cpu=1100m hugepages-2Mi=4Mi limits.memory=1Gi pods=1 requests.a.io/gpu=2 requests.cpu=1100m \
             requests.hugepages-2Mi=4Mi",
        ),
        (
            "services",
            json!({"spec": {"type": "NodePort", "ports": ports}}),
            "services=1 services.nodeports=2",
        ),
        (
            "services",
            json!({"spec": {"type": "LoadBalancer", "allocateLoadBalancerNodePorts": false, "ports": ports}}),
            "services=1 services.loadbalancers=1 services.nodeports=1",
        ),
        (
            CLAIMS,
            json!({"spec": {"storageClassName": "a", "resources": {"requests": {"storage": "1Gi"}}},
                "status": {"allocatedResources": {"storage": "2Gi"}}}),
            "a.storageclass.storage.k8s.io/persistentvolumeclaims=1 a.storageclass.storage.k8s.io/requests.storage=2Gi \
             persistentvolumeclaims=1 requests.storage=2Gi",
        ),
        (
            "resourceclaims.resource.k8s.io",
            json!({"spec": {"devices": {"requests": [{"exactly": devices("a", 1)},
                {"firstAvailable": [devices("a", 4), devices("a", 2)]},
                {"exactly": {"deviceClassName": "b", "allocationMode": "All"}}]}}}),
            "a.deviceclass.resource.k8s.io/devices=5 b.deviceclass.resource.k8s.io/devices=32",
        ),
    ] {
        let (usage, count) = (footprint(resource, &object).usage, format!("count/{resource}"));
        assert_eq!(usage.text(&count), "1");
        let others = usage
            .names()
            .filter(|name| *name != count)
            .map(|name| format!("{name}={}", usage.text(name)));
        assert_eq!(others.collect::<Vec<_>>().join(" "), expected, "{object}");
    }
    for name in ["count/events", "limits.a.io/gpu", "a.io/gpu", "limits.hugepages-2Mi"] {
        assert_eq!(resource_of(name), None, "{name}");
    }
}

#[test]
fn scopes_select_objects() {
    let term = json!({"weight": 1, "podAffinityTerm": {"topologyKey": "zone", "namespaceSelector": {}}});
    let special = json!({"activeDeadlineSeconds": 5, "priorityClassName": "gold",
        "affinity": {"podAntiAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": [term]}},
        "containers": [{"name": "c", "resources": {"requests": {"cpu": "1"}}}]});
    let objects = [
        ("plain", PODS, json!({"containers": [{"name": "c"}]})),
        ("special", PODS, special),
        ("claim", CLAIMS, json!({})),
        ("gold claim", CLAIMS, json!({"volumeAttributesClassName": "gold"})),
        ("secret", "secrets", json!({})),
    ];
    for (scope, operator, expected) in [
        ("Terminating", "Exists", "special"),
        ("NotTerminating", "Exists", "plain"),
        ("BestEffort", "Exists", "plain"),
        ("NotBestEffort", "Exists", "special"),
        ("CrossNamespacePodAffinity", "Exists", "special"),
        ("PriorityClass", "Exists", "special"),
        ("PriorityClass", "DoesNotExist", "plain"),
        ("PriorityClass", "In", "special"),
        ("PriorityClass", "NotIn", "plain"),
        ("VolumeAttributesClass", "In", "gold claim"),
        ("VolumeAttributesClass", "NotIn", "claim"),
    ] {
        let expression = json!({"scopeName": scope, "operator": operator, "values": ["gold"]});
        let quota = Quota::read(
            "q",
            &json!({"scopeSelector": {"matchExpressions": [expression]}}),
            &Value::Null,
        );
        let selected = objects
            .iter()
            .filter(|(_, resource, spec)| quota.selects(&footprint(resource, &json!({"spec": spec}))));
        assert_eq!(
            selected.map(|o| o.0).collect::<Vec<_>>(),
            [expected],
            "{scope} {operator}"
        );
    }
}
