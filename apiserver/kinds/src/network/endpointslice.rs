//! EndpointSlices.
use super::super::field::{Errors, Field, TextRule};
use super::super::{Context, Strategy, ip, meta, names, standard};
use keelson_machinery::tree::{self, same};
use serde_json::Value;
use std::collections::HashSet;

const ENDPOINTS_MAX: usize = 1000;
const ADDRESSES_MAX: usize = 100;
const PORTS_MAX: usize = 20000;
const TOPOLOGY_LABELS_MAX: usize = 16;
/// Zones, and nodes, for which an endpoint is meant.
const HINTS_MAX: usize = 8;

const MANAGED_BY: &str = "endpointslice.kubernetes.io/managed-by";
const CONTROLLERS: [&str; 2] = [
    "endpointslice-controller.k8s.io",
    "endpointslicemirroring-controller.k8s.io",
];

pub struct EndpointSlice;

/// A field of the beta version: this one does not take it.
fn drop_topology(slice: &mut Value) {
    let endpoints = slice.get_mut("endpoints").and_then(Value::as_array_mut);
    for endpoint in endpoints.into_iter().flatten().filter_map(Value::as_object_mut) {
        endpoint.remove("deprecatedTopology");
    }
}

impl Strategy for EndpointSlice {
    fn prepare_for_create(&self, c: &Context<'_>, object: &mut Value) {
        standard::prepare_for_create(c, object);
        drop_topology(object);
    }

    fn prepare_for_update(&self, c: &Context<'_>, object: &mut Value, old: &Value) {
        standard::prepare_for_update(c, object, old);
        let (new, before) = (&object["metadata"], &old["metadata"]);
        if new["generation"] == before["generation"] && !same(&new["labels"], &before["labels"]) {
            let next = before["generation"].as_i64().unwrap_or(0) + 1;
            tree::set(object, "metadata", "generation", next.into());
        }
        if !same(&object["endpoints"], &old["endpoints"]) {
            drop_topology(object);
        }
    }

    fn validate(&self, _c: &Context<'_>, root: &Field, errors: &mut Errors) {
        of_slice(root, errors);
        endpoints(root, errors);
    }

    fn validate_update(&self, _c: &Context<'_>, root: &Field, old: &Value, errors: &mut Errors) {
        of_slice(root, errors);
        // What was taken by an earlier version stays valid.
        if !same(&root.value["endpoints"], &old["endpoints"]) {
            endpoints(root, errors);
        }
        root.at("addressType").immutable_text(&old["addressType"], errors);
    }

    fn warnings(&self, _c: &Context<'_>, object: &Value, old: Option<&Value>) -> Vec<String> {
        let (root, mut found) = (Field::root(object), Vec::new());
        if old.is_none() && root.at("addressType").text() == "FQDN" {
            found.push("spec.addressType: FQDN endpoints are deprecated".into());
        }
        if CONTROLLERS.contains(&tree::text(&object["metadata"]["labels"][MANAGED_BY])) {
            return found;
        }
        for endpoint in root.at("endpoints").items() {
            for address in endpoint.at("addresses").items() {
                ip::warnings(&address, &mut found);
            }
        }
        found
    }
}

fn of_slice(root: &Field, e: &mut Errors) {
    root.at("addressType").one_of(&["FQDN", "IPv4", "IPv6"], e);
    let ports = root.at("ports");
    if ports.len() > PORTS_MAX {
        ports.too_many(PORTS_MAX, e);
        return;
    }
    let mut seen = HashSet::new();
    for port in ports.items() {
        let (name, app) = (port.at("name"), port.at("appProtocol"));
        name.valid_or_empty(names::dns_label, e);
        if !seen.insert(name.text()) {
            name.with(&name.text().into()).duplicate(e);
        }
        port.at("protocol").supported(&["SCTP", "TCP", "UDP"], e);
        app.valid_if_set(names::qualified_name, e);
    }
}

fn endpoints(root: &Field, errors: &mut Errors) {
    let (kind, list) = (root.at("addressType").text(), root.at("endpoints"));
    if list.len() > ENDPOINTS_MAX {
        return list.too_many(ENDPOINTS_MAX, errors);
    }
    for endpoint in list.items() {
        let all = endpoint.at("addresses");
        if all.len() == 0 {
            all.required("must contain at least 1 address", errors);
        } else if all.len() > ADDRESSES_MAX {
            all.too_many(ADDRESSES_MAX, errors);
        }
        all.items().for_each(|a| address(&all, &a, kind, errors));
        let (node, host) = (endpoint.at("nodeName"), endpoint.at("hostname"));
        node.valid_if_set(names::dns_subdomain, errors);
        let topology = endpoint.at("deprecatedTopology");
        topology.at_most_items(TOPOLOGY_LABELS_MAX, errors);
        meta::labels(&topology, errors);
        host.valid_if_set(names::dns_label, errors);
        let hints = endpoint.at("hints");
        hinted(&hints.at("forZones"), names::label_value, errors);
        hinted(&hints.at("forNodes"), names::dns_subdomain, errors);
    }
}

fn address(all: &Field, address: &Field, kind: &str, errors: &mut Errors) {
    let text = address.text();
    let parsed = if kind == "IPv6" {
        text.parse().ok()
    } else {
        ip::parse(text)
    };
    match (kind, parsed) {
        ("FQDN", _) => names::fully_qualified_domain(address, errors),
        ("IPv4" | "IPv6", None) => ip::valid(address, errors),
        ("IPv4" | "IPv6", Some(ip)) => {
            ip::valid(address, errors);
            if ip.is_ipv4() != (kind == "IPv4") {
                let why = format!("must be an {kind} address");
                all.invalid_as(address.value, &why, errors);
            }
            ip::endpoint(address, errors);
        }
        _ => {}
    }
}

fn hinted(list: &Field, check: TextRule, errors: &mut Errors) {
    if list.len() > HINTS_MAX {
        return list.too_many(HINTS_MAX, errors);
    }
    let mut seen = HashSet::new();
    for hint in list.items() {
        let name = hint.at("name");
        name.unique(&mut seen, errors);
        name.valid(check, errors);
    }
}
