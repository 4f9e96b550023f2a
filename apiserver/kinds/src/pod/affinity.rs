//! Where a pod may run, by nodes and by other pods (upstream: validateAffinity, validateTopologySpreadConstraints).
use super::super::field::{Errors, Field};
use super::super::meta::{label_key, label_selector};
use super::super::names;
use keelson_machinery::status::FieldError;
use keelson_machinery::tree::{items, text, text_set};
use std::collections::{HashMap, HashSet};

const REQUIRED: &str = "requiredDuringSchedulingIgnoredDuringExecution";
const PREFERRED: &str = "preferredDuringSchedulingIgnoredDuringExecution";

pub fn affinity(spec: &Field, errors: &mut Errors) {
    let affinity = spec.at("affinity");
    let nodes = affinity.at("nodeAffinity");
    if nodes.at(REQUIRED).is_set() {
        node_selector(&nodes.at(REQUIRED), errors);
    }
    for term in nodes.at(PREFERRED).items() {
        weight(&term, errors);
        node_selector_term(&term.at("preference"), false, errors);
    }
    for kind in ["podAffinity", "podAntiAffinity"] {
        let pods = affinity.at(kind);
        for term in pods.at(REQUIRED).items() {
            pod_term(&term, errors);
        }
        for term in pods.at(PREFERRED).items() {
            weight(&term, errors);
            pod_term(&term.at("podAffinityTerm"), errors);
        }
    }
}

fn weight(term: &Field, errors: &mut Errors) {
    let weight = term.at("weight").int().unwrap_or(0);
    if !(1..=100).contains(&weight) {
        term.at("weight")
            .invalid_as(&weight.into(), "must be in the range 1-100", errors);
    }
}

/// A `NodeSelector`: of pods, and of the volumes that only some nodes reach.
pub fn node_selector(selector: &Field, errors: &mut Errors) {
    let terms = selector.at("nodeSelectorTerms");
    terms.needs_items("must have at least one node selector term", errors);
    for term in terms.items() {
        node_selector_term(&term, true, errors);
    }
}

fn node_selector_term(term: &Field, check_values: bool, errors: &mut Errors) {
    for r in term.at("matchExpressions").items() {
        let values = r.at("values");
        match (r.at("operator").text(), values.len()) {
            ("In" | "NotIn", 0) => values.required("must be specified when `operator` is 'In' or 'NotIn'", errors),
            ("Exists" | "DoesNotExist", 1..) => {
                let why = "may not be specified when `operator` is 'Exists' or 'DoesNotExist'";
                values.forbidden(why, errors);
            }
            ("Gt" | "Lt", n) if n != 1 => {
                values.required("must be specified single value when `operator` is 'Lt' or 'Gt'", errors);
            }
            ("In" | "NotIn" | "Exists" | "DoesNotExist" | "Gt" | "Lt", _) => {}
            (other, _) => r
                .at("operator")
                .invalid_as(&other.into(), "not a valid selector operator", errors),
        }
        label_key(&r.at("key"), errors);
        if check_values {
            values.items().for_each(|v| v.valid(names::label_value, errors));
        }
    }
    for r in term.at("matchFields").items() {
        let (key, values) = (r.at("key"), r.at("values"));
        match r.at("operator").text() {
            "In" | "NotIn" if values.len() != 1 => {
                let why = "must be only one value when `operator` is 'In' or 'NotIn' for node field selector";
                values.required(why, errors);
            }
            "In" | "NotIn" => {}
            other => r
                .at("operator")
                .invalid_as(&other.into(), "not a valid selector operator", errors),
        }
        if key.text() == "metadata.name" {
            values.items().for_each(|v| v.valid(names::dns_subdomain, errors));
        } else {
            key.invalid_as(&key.text().into(), "not a valid field selector key", errors);
        }
    }
}

fn pod_term(term: &Field, errors: &mut Errors) {
    label_selector(&term.at("labelSelector"), errors);
    label_selector(&term.at("namespaceSelector"), errors);
    for name in term.at("namespaces").items() {
        for why in names::dns_label(name.text()) {
            term.at("namespace").invalid_as(name.value, &why, errors);
        }
    }
    label_keys(term, errors);
    let topology = term.at("topologyKey");
    if topology.text().is_empty() {
        topology.required("can not be empty", errors);
    }
    label_key(&topology, errors);
}

/// `matchLabelKeys` and `mismatchLabelKeys`, which add to the selector what the pod itself has.
fn label_keys(term: &Field, errors: &mut Errors) {
    let selector = term.at("labelSelector");
    let (matching, mismatching) = (term.at("matchLabelKeys"), term.at("mismatchLabelKeys"));
    for list in [&matching, &mismatching] {
        if list.len() > 0 && !selector.is_set() {
            list.forbidden("must not be specified when labelSelector is not set", errors);
        } else {
            list.items().for_each(|key| label_key(&key, errors));
        }
    }
    if matching.len() == 0 {
        return;
    }
    let keys = items(matching.value).iter().enumerate().rev();
    let positions: HashMap<&str, usize> = keys.map(|(i, key)| (text(key), i)).collect();
    let mut selected: HashSet<&str> = HashSet::new();
    let labels = selector.at("matchLabels");
    selected.extend(labels.value.as_object().into_iter().flatten().map(|(k, _)| k.as_str()));
    for r in selector.at("matchExpressions").items() {
        let key = r.value["key"].as_str().unwrap_or_default();
        if let (Some(i), false) = (positions.get(key), selected.insert(key)) {
            let why = "exists in both matchLabelKeys and labelSelector";
            errors.push(FieldError::invalid(format!("{term}[{i}]"), &key.into(), why));
        }
    }
    let mismatching = text_set(mismatching.value);
    for key in matching.items() {
        if mismatching.contains(key.text()) {
            key.invalid("exists in both matchLabelKeys and mismatchLabelKeys", errors);
        }
    }
}

pub fn spread(list: &Field, errors: &mut Errors) {
    let pairs = items(list.value)
        .iter()
        .map(|c| (text(&c["topologyKey"]), text(&c["whenUnsatisfiable"])));
    let last: HashMap<(&str, &str), usize> = pairs.zip(0..).collect();
    for (i, c) in list.items().enumerate() {
        let (skew, topology, action) = (c.at("maxSkew"), c.at("topologyKey"), c.at("whenUnsatisfiable"));
        if skew.int().unwrap_or(0) <= 0 {
            let shown = skew.int().unwrap_or(0).into();
            skew.invalid_as(&shown, "must be greater than zero", errors);
        }
        if topology.text().is_empty() {
            topology.required("can not be empty", errors);
        }
        action.supported(&["DoNotSchedule", "ScheduleAnyway"], errors);
        if last.get(&(topology.text(), action.text())) != Some(&i) {
            let shown = format!("{{{}, {}}}", topology.text(), action.text());
            let at = format!("{c}.{{topologyKey, whenUnsatisfiable}}");
            errors.push(FieldError::duplicate(at, &shown.into()));
        }
        let domains = c.at("minDomains");
        domains.at_least(1, "must be greater than zero", errors);
        if domains.is_set() && action.text() != "DoNotSchedule" {
            let action = action.text();
            let why = format!("can only use minDomains if whenUnsatisfiable=DoNotSchedule, not {action}");
            domains.invalid(&why, errors);
        }
        for policy in ["nodeAffinityPolicy", "nodeTaintsPolicy"] {
            c.at(policy).one_of_if_set(&["Honor", "Ignore"], errors);
        }
        label_keys(&c, errors);
        label_selector(&c.at("labelSelector"), errors);
    }
}
