//! Adds volumes or devices to a generated cluster.
use super::clusters::{PAST, ZONE, ZONES, zone_term};
use super::dice::Dice;
use serde_json::{Value, json};

const DRIVER: &str = "example.com";
const CLAIMS: [&str; 5] = ["c0", "c1", "c2", "c3", "pending-v0"];
const SELECTORS: [&str; 4] = [
    "device.attributes['example.com'].numa == 0",
    "device.capacity['example.com'].memory.isGreaterThan(quantity('4Gi'))",
    "cel.bind(a, device.attributes['example.com'], a.api.isLessThan(semver('1.10.0')))",
    "has(device.attributes['other.io'].fast)",
];

fn each(count: usize, make: impl Fn(usize) -> Value) -> Value {
    (0..count).map(make).collect()
}

fn zones(d: &Dice) -> Value {
    json!({"nodeSelectorTerms": [zone_term(d)]})
}

pub fn add_volumes(d: &Dice, case: &mut Value, nodes: usize) {
    let source = |n: usize| {
        let (kind, source) = match d.below(10) {
            0 => ("iscsi", json!({"iqn": "disk", "readOnly": d.chance(50)})),
            1 => (
                "rbd",
                json!({"monitors": [d.word("a b")], "pool": "p", "image": "i", "readOnly": d.chance(50)}),
            ),
            _ => (
                "persistentVolumeClaim",
                json!({"claimName": CLAIMS[n * 2 + d.below(2)]}),
            ),
        };
        json!({"name": format!("v{n}"), kind: source})
    };
    let namespace = case["pod"]["metadata"]["namespace"].clone();
    // Upstream's preemption takes claims of one name in different namespaces for the same claim.
    for pod in case["pods"]
        .as_array_mut()
        .into_iter()
        .flatten()
        .filter(|pod| pod["metadata"]["namespace"] == namespace)
    {
        pod["spec"]["volumes"] = d.some(40, 2, source);
    }
    case["pod"]["spec"]["volumes"] = d.some(100, 2, source);
    if d.chance(15) {
        case["pod"]["spec"]["volumes"][0] = json!({"name": "v0", "ephemeral": {}});
    }
    let class = || d.word("local local local csi csi csi csi immediate");
    case["persistentvolumeclaims"] = each(5 - d.below(20).saturating_sub(17), |n| {
        let bound = d.chance(40);
        json!({
            "metadata": {"name": CLAIMS[n], "uid": CLAIMS[n], "namespace": namespace,
                "deletionTimestamp": d.maybe(2, || PAST),
                "ownerReferences": d.maybe(90, || json!([{"uid": "pending", "controller": true}])),
                "annotations": {"pv.kubernetes.io/bind-completed": bound.then_some("yes"),
                    "volume.kubernetes.io/selected-node": d.maybe(10, || "n0")}},
            "spec": {"storageClassName": class(), "volumeName": bound.then(|| format!("v{n}")),
                "accessModes": [d.word("ReadWriteOnce ReadWriteOnce ReadWriteOnce ReadWriteOncePod")],
                "selector": d.maybe(10, || json!({"matchLabels": {"fast": "yes"}})),
                "resources": {"requests": {"storage": d.word("1Gi 3Gi 6Gi")}}},
            "status": {"phase": d.maybe(2, || "Lost")},
        })
    });
    // All sizes differ, and no two volumes are reserved for one claim: upstream breaks such ties at random.
    case["persistentvolumes"] = each(3 + d.below(9), |n| {
        json!({
            "metadata": {"name": format!("v{n}"), "deletionTimestamp": d.maybe(5, || PAST),
                "labels": {"fast": d.word("yes no"), ZONE: d.maybe(25, || d.word("z0 z1__z2")),
                    "failure-domain.beta.kubernetes.io/zone": d.maybe(10, || d.word(ZONES))}},
            "spec": {"storageClassName": class(), "capacity": {"storage": format!("{}Gi", 1 + n * 5 % 11)},
                "accessModes": [d.word("ReadWriteOnce ReadWriteOnce ReadWriteOncePod")],
                "volumeMode": d.maybe(20, || d.word("Block Filesystem")),
                "volumeAttributesClassName": d.maybe(5, || "gold"),
                "claimRef": d.maybe(25, || json!({"namespace": namespace, "name": format!("c{n}"),
                    "uid": d.maybe(30, || "c0")})),
                "nodeAffinity": d.maybe(60, || json!({"required": zones(d)})),
                "csi": d.maybe(80, || json!({"driver": DRIVER, "volumeHandle": format!("h{n}")}))},
            "status": {"phase": if d.chance(90) { "Available" } else { "Released" }},
        })
    });
    let late = "WaitForFirstConsumer";
    case["storageclasses"] = json!([
        {"metadata": {"name": "local"}, "provisioner": "kubernetes.io/no-provisioner", "volumeBindingMode": late},
        {"metadata": {"name": "immediate"}, "provisioner": DRIVER, "volumeBindingMode": "Immediate"},
        {"metadata": {"name": "csi"}, "provisioner": DRIVER, "volumeBindingMode": late, "allowedTopologies":
            d.some(40, 2, |_| json!({"matchLabelExpressions": [{"key": ZONE, "values": [d.word(ZONES)]}]}))},
    ]);
    case["csidrivers"] = json!([{"metadata": {"name": DRIVER}, "spec": {"storageCapacity": d.chance(50)}}]);
    case["csistoragecapacities"] = each(4, |n| {
        json!({"metadata": {"name": format!("s{n}"), "namespace": "default"},
        "storageClassName": class(), "capacity": d.maybe(90, || d.word("2Gi 9Gi")),
        "maximumVolumeSize": d.maybe(30, || "3Gi"),
        "nodeTopology": d.maybe(90, || json!({"matchLabels": {ZONE: d.maybe(80, || d.word(ZONES))}}))})
    });
    case["csinodes"] = d.some(70, nodes, |n| {
        json!({"metadata": {"name": format!("n{n}")},
        "spec": {"drivers": [{"name": DRIVER, "allocatable": {"count": d.maybe(90, || d.below(4))}}]}})
    });
    case["volumeattachments"] = d.some(50, 4, |n| {
        json!({"metadata": {"name": format!("a{n}")}, "spec": {
        "attacher": DRIVER, "nodeName": d.word("n0 n1"), "source": {"persistentVolumeName": format!("v{n}")}}})
    });
}

pub fn add_devices(d: &Dice, case: &mut Value, nodes: usize) {
    let selectors = |percent| d.some(percent, 2, |_| json!({"cel": {"expression": SELECTORS[d.below(4)]}}));
    case["deviceclasses"] = each(
        2,
        |n| json!({"metadata": {"name": format!("k{n}")}, "spec": {"selectors": selectors(20)}}),
    );
    let device = |n| {
        json!({"name": format!("d{n}"), "capacity": {"memory": {"value": d.word("4Gi 8Gi 8Gi")}},
        "attributes": {"numa": {"int": d.below(2)}, "api": {"version": d.word("1.2.0 1.9.0 2.0.0")},
            "other.io/fast": d.maybe(70, || json!({"bool": true}))}})
    };
    case["resourceslices"] = each(nodes + d.below(2), |n| {
        json!({"metadata": {"name": format!("s{n}")}, "spec": {
        "driver": DRIVER, "nodeName": (n < nodes).then(|| format!("n{n}")),
        "nodeSelector": (n == nodes).then(|| zones(d)), "devices": d.some(95, 5, device),
        "pool": {"name": format!("n{}", if d.chance(5) { 0 } else { n }), "generation": d.below(2),
            "resourceSliceCount": if d.chance(5) { 2 } else { 1 }}}})
    });
    // Only the first alternative of the first request asks for `All`: elsewhere upstream depends on the order of pools.
    let exactly = |all: usize| {
        let all = d.chance(all);
        json!({"deviceClassName": if d.chance(1) { "unknown" } else { d.word("k0 k1") }, "selectors": selectors(35),
            "allocationMode": if all { "All" } else { "ExactCount" }, "count": (!all).then(|| 1 + d.below(4) / 3)})
    };
    let alternative = |n| {
        let mut request = exactly(if n == 0 { 30 } else { 0 });
        request["name"] = format!("s{n}").into();
        request
    };
    let request = |n| {
        let mut request = json!({"name": format!("r{n}"), "exactly": exactly(0)});
        request["exactly"]["adminAccess"] = d.maybe(15, || true);
        request
    };
    let (namespace, allocated) = (case["pod"]["metadata"]["namespace"].clone(), d.chance(15));
    case["resourceclaims"] = each(5, |n| {
        let devices = match n == 0 && d.chance(50) {
            true => json!({"requests": [{"name": "r0", "firstAvailable": d.some(100, 3, alternative)}]}),
            false => json!({"requests": d.some(100, 2, request), "constraints": d.some(40, 2, |_| json!({
                "matchAttribute": d.word("example.com/numa other.io/fast"), "requests": d.maybe(30, || vec!["r0"])}))}),
        };
        let status = json!({"reservedFor": [{"resource": "pods", "name": "p0", "uid": "p0"}],
            "allocation": {"nodeSelector": d.maybe(80, || zones(d)), "devices": {"results": [{"request": "r0",
                "driver": DRIVER, "pool": format!("n{}", d.below(nodes)), "device": format!("d{}", 4 - n),
                "adminAccess": d.maybe(20, || true)}]}}});
        json!({"metadata": {"name": format!("c{n}"), "uid": format!("c{n}"), "namespace": namespace,
                "resourceVersion": "1", "deletionTimestamp": d.maybe(2, || PAST)},
            "spec": {"devices": devices}, "status": (allocated || n > 1).then_some(status)})
    });
    case["pod"]["spec"]["resourceClaims"] = d.some(
        100,
        2,
        |n| json!({"name": format!("c{n}"), "resourceClaimName": format!("c{n}")}),
    );
}
