//! What the comparison with kube-scheduler does not reach: limits, errors, and allocations in a row.
use crate::testing::{With, node, pod, simulator};
use serde_json::{Value, json};

/// Schedules a pod for each claim on a node with 31 devices. A claim is the list of its requests.
fn schedule(timeout: &str, claims: &[Vec<Value>]) -> String {
    let devices: Value = (0..31).map(|n| json!({"name": format!("d{n}")})).collect();
    let objects = [
        node("n", ""),
        json!({"kind": "DeviceClass", "metadata": {"name": "gpu"}}),
        json!({"kind": "ResourceSlice", "metadata": {"name": "s"}, "spec": {"driver": "x.io", "allNodes": true,
            "pool": {"name": "p", "resourceSliceCount": 1}, "devices": devices}}),
    ];
    let mut cluster = simulator(
        &format!("{{name: DynamicResources, args: {{filterTimeout: {timeout}}}}}"),
        &objects,
    );
    let results = claims.iter().enumerate().map(|(n, requests)| {
        let name = format!("c{n}");
        let requests = requests
            .iter()
            .map(|r| json!({"name": "r", "exactly": r.clone().with("deviceClassName", "gpu")}));
        let claim = json!({"kind": "ResourceClaim", "metadata": {"namespace": "d", "name": name, "uid": name}});
        cluster
            .add(
                &claim
                    .with("spec.devices.requests", requests.collect::<Value>())
                    .to_string(),
            )
            .unwrap();
        let pod = pod(&name, "1m").with("spec.resourceClaims", json!([{"name": "c", "resourceClaimName": name}]));
        let pod = cluster.decode(&pod.to_string()).unwrap();
        cluster.schedule(&pod).map(drop)
    });
    format!("{:?}", results.collect::<Vec<_>>())
}

#[test]
fn the_search_is_bounded_and_respects_what_is_assumed() {
    let count = |n: u64| json!({"count": n});
    let selecting = |text| json!({"selectors": [{"cel": {"expression": text}}]});
    let all = json!({"allocationMode": "All"});
    for (timeout, claims, expected) in [
        ("0s", vec![vec![count(32)]], "cannot allocate all claims"),
        (
            "0s",
            vec![vec![count(u64::MAX), count(1)]],
            "exceeds the claim limit of 32",
        ),
        (
            "50ms",
            vec![vec![count(16), count(16)]],
            "timed out trying to allocate devices",
        ),
        ("0s", vec![vec![count(30)], vec![count(2)]], "[Ok(()), Err("),
        ("0s", vec![vec![count(1)], vec![all.clone()]], "[Ok(()), Err("),
        (
            "0s",
            vec![vec![all.clone().with("adminAccess", true)], vec![all]],
            "[Ok(()), Ok(())]",
        ),
        (
            "0s",
            vec![vec![selecting("device.attributes['x.io'].y")]],
            "claim d/c0: selector #0: CEL runtime error",
        ),
        ("0s", vec![vec![selecting("device.")]], "CEL compile error"),
    ] {
        let results = schedule(timeout, &claims);
        assert!(results.contains(expected), "{claims:?}: {results}");
    }
}
