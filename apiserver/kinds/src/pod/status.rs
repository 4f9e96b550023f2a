//! Updates of a pod's status (upstream: podStatusStrategy, ValidatePodStatusUpdate).
use super::super::field::{Errors, Field};
use super::super::{ip, meta, names};
use super::annotations;
use keelson_machinery::tree::{self, items, text};
use keelson_pods::declared_features::RESTART_ALL_CONTAINERS;
use serde_json::{Value, json};
use std::cell::LazyCell;
use std::collections::{HashMap, HashSet, VecDeque};

/// Conditions that the system sets; others have qualified names.
const OF_SYSTEM: [&str; 3] = ["PodScheduled", "Ready", "Initialized"];

pub fn prepare(object: &mut Value, old: &Value) {
    tree::keep(object, old, "spec");
    tree::keep_in(object, old, "metadata", "ownerReferences");
    tree::keep_in(object, old, "metadata", "deletionTimestamp");
    tree::keep_in(object, old, "metadata", "generation");
    if text(&object["status"]["qosClass"]).is_empty() {
        tree::keep_in(object, old, "status", "qosClass");
    }
    keep_observed_generations(object, old);
    first_address(object);
}

/// `podIP` is the first of `podIPs`. Where they disagree it wins, as older writers know only that field.
fn first_address(object: &mut Value) {
    let status = &object["status"];
    let (single, first) = (status["podIP"].clone(), status["podIPs"][0]["ip"].clone());
    if text(&single).is_empty() && !first.is_null() {
        tree::set(object, "status", "podIP", first);
    } else if text(&single) != text(&first) {
        tree::set(object, "status", "podIPs", json!([{"ip": single}]));
    }
}

/// Writers that know no observed generations do not remove them.
fn keep_observed_generations(object: &mut Value, old: &Value) {
    let generation = |v: &Value| v["observedGeneration"].as_i64().filter(|g| *g != 0);
    if generation(&object["status"]).is_none() && generation(&old["status"]).is_some() {
        tree::keep_in(object, old, "status", "observedGeneration");
    }
    let mut before: HashMap<&str, VecDeque<Option<i64>>> = HashMap::new();
    for c in items(&old["status"]["conditions"]) {
        before.entry(text(&c["type"])).or_default().push_back(generation(c));
    }
    let Some(conditions) = object.pointer_mut("/status/conditions").and_then(Value::as_array_mut) else {
        return;
    };
    for c in conditions {
        let known = before.get_mut(text(&c["type"])).and_then(VecDeque::pop_front).flatten();
        if let (None, Some(g), Some(c)) = (generation(c), known, c.as_object_mut()) {
            c.insert("observedGeneration".into(), g.into());
        }
    }
}

pub fn validate(root: &Field, old: &Value, e: &mut Errors) {
    let (metadata, status, before) = (root.at("metadata"), root.at("status"), &old["status"]);
    annotations::unchanged(&metadata.at("annotations"), &old["metadata"]["annotations"], e);
    conditions(&status.at("conditions"), e);
    nominated(&status.at("nominatedNodeName"), old, e);
    observed_generation(&status, e);
    status.at("qosClass").immutable(&before["qosClass"], e);
    for list in [
        "containerStatuses",
        "initContainerStatuses",
        "ephemeralContainerStatuses",
    ] {
        transitions(&status.at(list), list, old, e);
        status.at(list).items().for_each(|c| user(&c.at("user").at("linux"), e));
    }
    claims(&status.at("resourceClaimStatuses"), &old["spec"]["resourceClaims"], e);
    super::device_status::validate(&status, &old["spec"], e);
    addresses(&status.at("podIPs"), e);
    let hosts = status.at("hostIPs");
    if let Some(first) = hosts.items().next()
        && first.at("ip").text() != status.at("hostIP").text()
    {
        first.at("ip").invalid("must be equal to `hostIP`", e);
    }
    addresses(&hosts, e);
}

fn user(user: &Field, errors: &mut Errors) {
    let groups = user.at("supplementalGroups");
    for id in [user.at("uid"), user.at("gid")].into_iter().chain(groups.items()) {
        id.within(0, i32::MAX.into(), errors);
    }
}

fn observed_generation(of: &Field, errors: &mut Errors) {
    let generation = of.at("observedGeneration");
    if generation.int().is_some_and(|g| g < 0) {
        generation.invalid("must be a non-negative integer", errors);
    }
}

fn conditions(list: &Field, errors: &mut Errors) {
    for c in list.items() {
        observed_generation(&c, errors);
        if !OF_SYSTEM.contains(&c.at("type").text()) {
            meta::label_key(&c.at("Type").with(c.at("type").value), errors);
        }
    }
}

fn nominated(name: &Field, old: &Value, errors: &mut Errors) {
    if name.text().is_empty() || name.text() == text(&old["status"]["nominatedNodeName"]) {
        return;
    }
    name.valid(names::dns_subdomain, errors);
    if !text(&old["spec"]["nodeName"]).is_empty() {
        name.forbidden("may not be set on pods that are already bound to a node", errors);
    }
}

/// A container that ended and is not to run again does not come back.
fn transitions(now: &Field, list: &str, old: &Value, errors: &mut Errors) {
    let spec = match list {
        "containerStatuses" => &old["spec"]["containers"],
        "initContainerStatuses" => &old["spec"]["initContainers"],
        _ => &Value::Null,
    };
    let named = LazyCell::new(|| (tree::by_key(now.value, "name"), tree::by_key(spec, "name")));
    let can_restart_all = LazyCell::new(|| {
        let containers = items(&old["spec"]["containers"])
            .iter()
            .chain(items(&old["spec"]["initContainers"]));
        containers
            .flat_map(|container| items(&container["restartPolicyRules"]))
            .any(|rule| rule["action"] == RESTART_ALL_CONTAINERS)
    });
    let policy = text(&old["spec"]["restartPolicy"]);
    let before = old["status"][list].as_array().into_iter().flatten();
    for (i, was) in before.enumerate().filter(|(_, s)| s["state"]["terminated"].is_object()) {
        let ((statuses, containers), name) = (&*named, text(&was["name"]));
        if statuses.get(name).is_none_or(|n| n["state"]["terminated"].is_object()) {
            continue;
        }
        let exit_code = was["state"]["terminated"]["exitCode"].as_i64().unwrap_or(0);
        if !containers
            .get(name)
            .is_some_and(|c| restarts(c, policy, exit_code) || *can_restart_all)
        {
            let why = "may not be transitioned to non-terminated state";
            now.index(i).at("state").forbidden(why, errors);
        }
    }
}

fn restarts(container: &Value, of_pod: &str, exit_code: i64) -> bool {
    let own = text(&container["restartPolicy"]);
    let matches = |rule: &Value| {
        let listed = items(&rule["exitCodes"]["values"])
            .iter()
            .any(|v| v.as_i64() == Some(exit_code));
        match text(&rule["exitCodes"]["operator"]) {
            "In" => listed,
            "NotIn" => !listed,
            _ => false,
        }
    };
    if !own.is_empty() && items(&container["restartPolicyRules"]).iter().any(matches) {
        return true;
    }
    match if own.is_empty() { of_pod } else { own } {
        "Never" => false,
        "OnFailure" => exit_code != 0,
        _ => true,
    }
}

fn claims(list: &Field, of_spec: &Value, errors: &mut Errors) {
    let (declared, mut seen) = (tree::by_key(of_spec, "name"), HashSet::new());
    for claim in list.items() {
        let name = claim.at("name");
        if !declared.contains_key(name.text()) {
            let why = "must match the name of an entry in `spec.resourceClaims`";
            name.invalid_as(&name.text().into(), why, errors);
        }
        name.unique(&mut seen, errors);
        let made = claim.at("resourceClaimName");
        if made.is_set() {
            for why in names::dns_subdomain(made.text()) {
                name.invalid_as(made.value, &why, errors);
            }
        }
    }
}

/// One address of each family at most.
fn addresses(list: &Field, errors: &mut Errors) {
    let mut all = Vec::new();
    for address in list.items() {
        let text = address.at("ip");
        ip::valid(&address.with(text.value), errors);
        all.push(ip::parse(text.text()));
    }
    if !ip::are_of_different_families(&all) {
        list.invalid("may specify no more than one IP for each IP family", errors);
    }
}
