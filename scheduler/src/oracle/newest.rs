//! Adds what only the newest Kubernetes version has to a generated cluster.
use super::clusters::zone_term;
use super::dice::Dice;
use crate::config::drop_nulls;
use serde_json::{Value, json};

fn each(list: &mut Value) -> impl Iterator<Item = &mut Value> {
    list.as_array_mut().into_iter().flatten()
}

pub fn extend(seed: u64, case: &mut Value) {
    // If budgets overlap, the victims of 1.37 depend on the order in which it happens to list them.
    if let Some(budgets) = case["poddisruptionbudgets"].as_array_mut() {
        budgets.truncate(1);
    }
    let dice = &Dice::new(!seed);
    let pod = &mut case["pod"]["spec"];
    pod["containers"][0]["restartPolicyRules"] = dice.some(5, 1, |_| json!({"action": "RestartAllContainers"}));
    if pod["volumes"].is_null() {
        pod["volumes"] = dice.some(
            10,
            1,
            |_| json!({"name": "data", "image": {"reference": dice.word("web db:1")}}),
        );
    }
    for node in each(&mut case["nodes"]) {
        node["status"]["declaredFeatures"] = dice.some(70, 1, |_| json!("RestartAllContainersOnContainerExits"));
    }
    for driver in each(&mut case["csidrivers"]) {
        driver["spec"]["preventPodSchedulingIfMissing"] = dice.chance(30).into();
    }
    // Upstream scores by any one of the capacities that a node reaches, so each zone gets only one.
    for (zone, capacity) in each(&mut case["csistoragecapacities"]).enumerate() {
        capacity["nodeTopology"] = json!({"matchLabels": {super::clusters::ZONE: format!("z{zone}")}});
        capacity["capacity"] = dice.word("2Gi 9Gi 20Gi").into();
    }
    if case["resourceslices"].is_array() {
        for feature in [add_shares, add_partitions, add_extended_resources] {
            if dice.chance(50) {
                feature(dice, case);
            }
        }
    }
    drop_nulls(case);
}

fn add_shares(dice: &Dice, case: &mut Value) {
    let policies = [
        Value::Null,
        json!({"default": "1Gi", "validValues": ["1Gi", "3Gi"]}),
        json!({"default": "2Gi", "validRange": {"min": "2Gi", "step": "2Gi"}}),
        json!({"default": "1Gi", "validRange": {"min": "1Gi", "max": "2Gi"}}),
    ];
    let is_shared = |device_name: &Value| device_name != "d1";
    let devices = each(&mut case["resourceslices"]).flat_map(|slice| each(&mut slice["spec"]["devices"]));
    for device in devices.filter(|device| is_shared(&device["name"])) {
        device["allowMultipleAllocations"] = true.into();
        device["capacity"]["memory"]["requestPolicy"] = policies[dice.below(policies.len())].clone();
    }
    let memory = || json!({"memory": dice.word("1Gi 1500Mi 3Gi 5Gi")});
    for claim in each(&mut case["resourceclaims"]) {
        let uid = claim["metadata"]["uid"].clone();
        if let Some(result) = claim.pointer_mut("/status/allocation/devices/results/0")
            && is_shared(&result["device"])
        {
            result["shareID"] = uid;
            result["consumedCapacity"] = memory();
        }
        let devices = &mut claim["spec"]["devices"];
        for request in each(&mut devices["requests"]).filter_map(|request| request.get_mut("exactly")) {
            request["capacity"] = dice.maybe(70, || json!({"requests": memory()}));
        }
        for constraint in each(&mut devices["constraints"]).filter(|_| dice.chance(50)) {
            constraint["distinctAttribute"] = constraint["matchAttribute"].take();
        }
    }
}

fn add_partitions(dice: &Dice, case: &mut Value) {
    let counters = |values| json!({"cores": {"value": dice.word(values)}});
    let mut slices = Vec::new();
    for (index, slice) in each(&mut case["resourceslices"]).enumerate() {
        slice["spec"]["pool"]["resourceSliceCount"] = 2.into();
        let mut of_counters = slice.clone();
        of_counters["metadata"]["name"] = format!("counters{index}").into();
        of_counters["spec"]["devices"].take();
        of_counters["spec"]["sharedCounters"] = json!([{"name": "chip", "counters": counters("3 4 6")}]);
        let has_own_nodes = slice["spec"]["nodeSelector"].take().is_object();
        slice["spec"]["perDeviceNodeSelection"] = has_own_nodes.then_some(true).into();
        for device in each(&mut slice["spec"]["devices"]) {
            let set = if dice.chance(1) { "unknown" } else { "chip" };
            device["consumesCounters"] =
                dice.some(80, 1, |_| json!({"counterSet": set, "counters": counters("1 2 3")}));
            if has_own_nodes {
                device["nodeSelector"] = json!({"nodeSelectorTerms": [zone_term(dice)]});
            }
        }
        slices.extend([of_counters, slice.take()]);
    }
    case["resourceslices"] = slices.into();
}

fn add_extended_resources(dice: &Dice, case: &mut Value) {
    case["deviceclasses"][0]["spec"]["extendedResourceName"] = "example.com/gpu".into();
    // kube-scheduler 1.37.3 crashes if it has to balance a resource that a DeviceClass provides.
    for plugin in each(&mut case["config"]["profiles"][0]["pluginConfig"]) {
        if plugin["name"] == "NodeResourcesBalancedAllocation" {
            plugin["args"] = json!({});
        }
    }
    let pod = &mut case["pod"]["spec"];
    if dice.chance(70) {
        pod["resourceClaims"].take();
    }
    for list in ["containers", "initContainers"] {
        for container in each(&mut pod[list]) {
            let resource = dice.word("example.com/gpu example.com/gpu deviceclass.resource.kubernetes.io/k1");
            container["resources"]["requests"][resource] = dice.word("0 1 1 2").into();
        }
    }
}
