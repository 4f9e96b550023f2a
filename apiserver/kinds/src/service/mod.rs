//! Services (upstream: pkg/registry/core/service). Addresses and node ports are allocated by the server.
use super::field::{Errors, Field};
use super::{Context, Strategy, ip, names, standard};
use keelson_machinery::tree;
use keelson_upstream::KubernetesVersion;
use serde_json::Value;
use std::collections::{HashMap, HashSet};
use tree::{items, same, text};

mod families;
mod status;
mod validate;

pub use families::{Family, settle_families};
pub(super) use status::load_balancer;

pub struct Service;

fn kind(s: &Value) -> &str {
    text(&s["spec"]["type"])
}

pub fn is_headless(s: &Value) -> bool {
    s["spec"]["clusterIP"] == "None" || items(&s["spec"]["clusterIPs"]).iter().any(|ip| ip == "None")
}

pub fn needs_cluster_ip(s: &Value) -> bool {
    kind(s) != "ExternalName"
}

pub fn may_have_node_ports(s: &Value) -> bool {
    matches!(kind(s), "NodePort" | "LoadBalancer")
}

/// Whether ports that name no node port get one.
pub fn needs_node_port(s: &Value) -> bool {
    kind(s) == "NodePort" || (kind(s) == "LoadBalancer" && s["spec"]["allocateLoadBalancerNodePorts"] != false)
}

/// Whether a load balancer asks the nodes for endpoints of their own.
pub fn needs_health_check(s: &Value) -> bool {
    kind(s) == "LoadBalancer" && s["spec"]["externalTrafficPolicy"] == "Local"
}

fn externally_accessible(s: &Value) -> bool {
    may_have_node_ports(s) || (kind(s) == "ClusterIP" && !items(&s["spec"]["externalIPs"]).is_empty())
}

/// Makes `clusterIP` and `clusterIPs` agree where one of them was given or changed (KEP-563).
fn normalize_cluster_ips(s: &mut Value, old: Option<&Value>) {
    let (ip, ips) = (
        text(&s["spec"]["clusterIP"]).to_owned(),
        s["spec"]["clusterIPs"].clone(),
    );
    let Some(old) = old else {
        // Not the other way round: who knows the list knows both fields.
        if !ip.is_empty() && items(&ips).is_empty() {
            tree::set(s, "spec", "clusterIPs", vec![ip].into());
        }
        return;
    };
    let ip_changed = ip != text(&old["spec"]["clusterIP"]);
    let ips_same = same(&ips, &old["spec"]["clusterIPs"]);
    if !ip_changed && items(&ips).is_empty() {
        return tree::keep_in(s, old, "spec", "clusterIPs");
    }
    if ip_changed && (ips_same || items(&ips).is_empty()) {
        if ip.is_empty() {
            tree::remove(s, "spec", "clusterIPs");
        } else {
            tree::set(s, "spec", "clusterIPs", vec![ip].into());
        }
    }
}

/// What an update leaves out and the server once chose stays as it is.
fn patch_allocated(s: &mut Value, old: &Value) {
    if needs_cluster_ip(s) && needs_cluster_ip(old) {
        if text(&s["spec"]["clusterIP"]).is_empty() {
            tree::keep_in(s, old, "spec", "clusterIP");
        }
        if items(&s["spec"]["clusterIPs"]).is_empty() && s["spec"]["clusterIP"] == old["spec"]["clusterIP"] {
            tree::keep_in(s, old, "spec", "clusterIPs");
        }
    }
    if needs_health_check(s) && needs_health_check(old) && s["spec"]["healthCheckNodePort"].as_i64().unwrap_or(0) == 0 {
        tree::keep_in(s, old, "spec", "healthCheckNodePort");
    }
    if !needs_node_port(s) || !needs_node_port(old) {
        return;
    }
    let number = |port: &Value| port["nodePort"].as_i64().filter(|n| *n != 0);
    let before: HashMap<&str, i64> = items(&old["spec"]["ports"])
        .iter()
        .filter_map(|p| Some((text(&p["name"]), number(p)?)))
        .collect();
    let used: HashSet<i64> = items(&s["spec"]["ports"]).iter().filter_map(number).collect();
    let ports = s.pointer_mut("/spec/ports").and_then(Value::as_array_mut);
    for port in ports.into_iter().flatten().filter(|p| number(p).is_none()) {
        let kept = before.get(text(&port["name"])).filter(|n| !used.contains(n));
        if let (Some(n), Some(port)) = (kept, port.as_object_mut()) {
            port.insert("nodePort".into(), (*n).into());
        }
    }
}

/// A changed type clears what only the old type had, unless the update says otherwise.
fn drop_dependent(s: &mut Value, old: &Value) {
    let unchanged = |s: &Value, key: &str| same(&s["spec"][key], &old["spec"][key]);
    if needs_cluster_ip(old) && !needs_cluster_ip(s) {
        if unchanged(s, "clusterIPs") {
            tree::remove(s, "spec", "clusterIP");
            tree::remove(s, "spec", "clusterIPs");
        }
        for key in ["ipFamilies", "ipFamilyPolicy", "internalTrafficPolicy"] {
            if unchanged(s, key) {
                tree::remove(s, "spec", key);
            }
        }
    }
    if may_have_node_ports(old) && !may_have_node_ports(s) {
        let numbers = |v: &Value| -> HashSet<i64> {
            let ports = items(&v["spec"]["ports"]).iter();
            ports
                .filter_map(|p| p["nodePort"].as_i64().filter(|n| *n != 0))
                .collect()
        };
        let same_ports = numbers(s).is_subset(&numbers(old));
        if let (true, Some(ports)) = (same_ports, s.pointer_mut("/spec/ports").and_then(Value::as_array_mut)) {
            for p in ports.iter_mut().filter_map(Value::as_object_mut) {
                p.remove("nodePort");
            }
        }
    }
    let balanced = |v: &Value| kind(v) == "LoadBalancer";
    if balanced(old) && !balanced(s) {
        for key in ["allocateLoadBalancerNodePorts", "loadBalancerClass"] {
            if unchanged(s, key) {
                tree::remove(s, "spec", key);
            }
        }
    }
    if needs_health_check(old) && !needs_health_check(s) && unchanged(s, "healthCheckNodePort") {
        tree::remove(s, "spec", "healthCheckNodePort");
    }
    if !balanced(s) {
        tree::set(s, "status", "loadBalancer", serde_json::json!({}));
    }
    if externally_accessible(old) && !externally_accessible(s) && unchanged(s, "externalTrafficPolicy") {
        tree::remove(s, "spec", "externalTrafficPolicy");
    }
}

impl Strategy for Service {
    fn returns_deleted(&self) -> bool {
        true
    }
    fn prepare_for_create(&self, c: &Context<'_>, object: &mut Value) {
        standard::prepare_for_create(c, object);
        tree::set(object, "status", "loadBalancer", serde_json::json!({}));
        normalize_cluster_ips(object, None);
    }

    fn prepare_for_update(&self, c: &Context<'_>, object: &mut Value, old: &Value) {
        standard::prepare_for_update(c, object, old);
        if c.subresource.is_empty() {
            normalize_cluster_ips(object, Some(old));
            drop_dependent(object, old);
            patch_allocated(object, old);
        }
    }

    fn validate(&self, _c: &Context<'_>, root: &Field, errors: &mut Errors) {
        validate::service(root, errors);
    }

    fn validate_update(&self, c: &Context<'_>, root: &Field, old: &Value, errors: &mut Errors) {
        match c.subresource {
            "" => {
                validate::changes(root, old, errors);
                validate::service(root, errors);
            }
            "status" => status::validate(root, errors),
            _ => {}
        }
    }

    fn warnings(&self, c: &Context<'_>, object: &Value, _old: Option<&Value>) -> Vec<String> {
        let (root, mut found) = (Field::root(object), Vec::new());
        match c.subresource {
            "" => warnings(&root, c.features.version(), &mut found),
            "status" => {
                for ingress in root.at("status").at("loadBalancer").at("ingress").items() {
                    ip::warnings(&ingress.with(ingress.at("ip").value), &mut found);
                }
            }
            _ => {}
        }
        found
    }

    fn selectable_fields(&self) -> &'static [&'static str] {
        &["spec.clusterIP", "spec.type"]
    }

    fn name_rule(&self) -> names::Rule {
        names::Rule::Dns1035Label
    }

    fn allow_create_on_update(&self) -> bool {
        true
    }
}

fn warnings(root: &Field, version: KubernetesVersion, found: &mut Vec<String>) {
    let (metadata, spec) = (root.at("metadata"), root.at("spec"));
    let mut tell = |when: bool, what: &str| {
        if when {
            found.push(what.to_owned());
        }
    };
    tell(
        metadata.at("annotations").key(validate::TOPOLOGY_HINTS).is_set(),
        "annotation service.kubernetes.io/topology-aware-hints is deprecated, please use service.kubernetes.io/topology-mode instead",
    );
    let (kind, external_ips) = (spec.at("type").text(), spec.at("externalIPs"));
    if is_headless(root.value) {
        let balancer = !spec.at("loadBalancerIP").text().is_empty();
        tell(balancer, "spec.loadBalancerIP is ignored for headless services");
        tell(
            external_ips.len() > 0,
            "spec.externalIPs is ignored for headless services",
        );
        let affinity = spec.at("sessionAffinity").text() != "None";
        tell(affinity, "spec.SessionAffinity is ignored for headless services");
    }
    tell(
        version >= KubernetesVersion::V1_36
            && external_ips.len() > 0
            && kind != "ExternalName"
            && !is_headless(root.value),
        "spec.externalIPs is deprecated and may no longer be implemented in some clusters",
    );
    tell(
        kind == "ExternalName" && external_ips.len() > 0,
        "spec.externalIPs is ignored when spec.type is \"ExternalName\"",
    );
    tell(
        kind != "ExternalName" && !spec.at("externalName").text().is_empty(),
        "spec.externalName is ignored when spec.type is not \"ExternalName\"",
    );
    tell(
        spec.at("trafficDistribution").text() == "PreferClose",
        "spec.trafficDistribution: \"PreferClose\" is deprecated; use \"PreferSameZone\"",
    );
    for list in ["clusterIPs", "externalIPs"] {
        spec.at(list).items().for_each(|address| ip::warnings(&address, found));
    }
    ip::warnings(&spec.at("loadBalancerIP"), found);
    let ranges = spec.at("loadBalancerSourceRanges");
    ranges.items().for_each(|range| ip::range_warnings(&range, found));
}
