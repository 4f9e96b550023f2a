//! Rules on Services (upstream: ValidateService, ValidateServiceUpdate).
use super::super::field::{Errors, Field};
use super::super::{ip, meta, names, pod};
use super::{externally_accessible, is_headless, needs_health_check};
use keelson_machinery::tree::{items, same, text};
use serde_json::{Value, json};
use std::collections::HashSet;

pub const TOPOLOGY_HINTS: &str = "service.kubernetes.io/topology-aware-hints";
const TOPOLOGY_MODE: &str = "service.kubernetes.io/topology-mode";
const SOURCE_RANGES: &str = "service.beta.kubernetes.io/load-balancer-source-ranges";
const TIMEOUT_SECONDS_MAX: i64 = 86400;

pub fn service(root: &Field, e: &mut Errors) {
    let (metadata, spec) = (root.at("metadata"), root.at("spec"));
    let annotations = metadata.at("annotations");
    let (hints, mode) = (annotations.key(TOPOLOGY_HINTS), annotations.key(TOPOLOGY_MODE));
    if hints.is_set() && mode.is_set() && hints.value != mode.value {
        let why = format!("must match annotations[{TOPOLOGY_HINTS}] when both are specified");
        mode.invalid(&why, e);
    }
    let (kind, headless) = (spec.at("type"), is_headless(root.value));
    if spec.at("ports").len() == 0 && !headless && kind.text() != "ExternalName" {
        spec.at("ports").required("", e);
    }
    match kind.text() {
        "LoadBalancer" | "NodePort" if headless => {
            let why = format!("may not be set to 'None' for {} services", kind.text());
            spec.at("clusterIPs").index(0).invalid_as(&"None".into(), &why, e);
        }
        "ExternalName" => external_name(&spec, e),
        _ => {}
    }
    ports(&spec.at("ports"), e);
    meta::labels(&spec.at("selector"), e);
    session_affinity(&spec, e);
    if kind.text() != "ExternalName" {
        cluster_ips(&spec, headless, e);
    }
    for address in spec.at("externalIPs").items() {
        ip::valid(&address, e);
        if ip::parse(address.text()).is_some() {
            ip::endpoint(&address, e);
        }
    }
    kind.one_of(&["ClusterIP", "ExternalName", "LoadBalancer", "NodePort"], e);
    port_numbers(&spec, e);
    source_ranges(&spec, &annotations, e);
    load_balancer(&spec, e);
    traffic_policies(&spec, root.value, e);
}

fn external_name(spec: &Field, errors: &mut Errors) {
    for key in ["clusterIPs", "ipFamilies", "ipFamilyPolicy"] {
        let field = spec.at(key);
        if field.len() > 0 || !field.text().is_empty() {
            field.forbidden("may not be set for ExternalName services", errors);
        }
    }
    let field = spec.at("externalName");
    let name = field.text().strip_suffix('.').unwrap_or(field.text());
    if name.is_empty() {
        field.required("", errors);
    }
    for why in names::dns_subdomain(name).iter().filter(|_| !name.is_empty()) {
        field.invalid_as(&name.into(), why, errors);
    }
}

fn ports(list: &Field, errors: &mut Errors) {
    let mut seen = HashSet::new();
    for port in list.items() {
        let (name, number, app) = (port.at("name"), port.at("port"), port.at("appProtocol"));
        if !name.text().is_empty() {
            name.valid(names::dns_label, errors);
            name.unique(&mut seen, errors);
        } else if list.len() > 1 {
            name.required("", errors);
        }
        pod::port_number(&number, errors);
        port.at("protocol").one_of(&["SCTP", "TCP", "UDP"], errors);
        pod::port(&port.at("targetPort"), errors);
        app.valid_if_set(names::qualified_name, errors);
    }
}

/// Each number once for a protocol.
fn port_numbers(spec: &Field, errors: &mut Errors) {
    let list = spec.at("ports");
    let number = |port: &Field, key: &str| port.at(key).int().unwrap_or(0);
    let node_ports = || list.items().filter(|port| number(port, "nodePort") != 0);
    if spec.at("type").text() == "ClusterIP" {
        for port in node_ports() {
            let why = "may not be used when `type` is 'ClusterIP'";
            port.at("nodePort").forbidden(why, errors);
        }
    }
    let mut seen = HashSet::new();
    for port in node_ports() {
        if !seen.insert((port.at("protocol").text(), number(&port, "nodePort"))) {
            port.at("nodePort").duplicate(errors);
        }
    }
    let mut seen = HashSet::new();
    for port in list.items() {
        let key = (port.at("protocol").text(), number(&port, "port"));
        if !seen.insert(key) {
            let shown = json!({"port": key.1, "protocol": key.0});
            port.with(&shown).duplicate_type("core.v1.ServicePort", errors);
        }
    }
}

fn session_affinity(spec: &Field, errors: &mut Errors) {
    let (affinity, config) = (spec.at("sessionAffinity"), spec.at("sessionAffinityConfig"));
    affinity.one_of(&["ClientIP", "None"], errors);
    if affinity.text() == "None" && config.is_set() {
        return config.forbidden("must not be set when session affinity is None", errors);
    }
    if affinity.text() != "ClientIP" {
        return;
    }
    let of_client = config.at("clientIP");
    let timeout = of_client.at("timeoutSeconds");
    for level in [&config, &of_client, &timeout] {
        if !level.is_set() {
            return level.required("when session affinity type is ClientIP", errors);
        }
    }
    if timeout.int().is_some_and(|n| !(1..=TIMEOUT_SECONDS_MAX).contains(&n)) {
        let why = format!("must be greater than 0 and less than {TIMEOUT_SECONDS_MAX}");
        timeout.invalid(&why, errors);
    }
}

/// Whether addresses and families agree with each other, before any is allocated.
pub fn addresses(object: &Value) -> Errors {
    let mut errors = Errors::new();
    let root = Field::root(object);
    cluster_ips(&root.at("spec"), is_headless(object), &mut errors);
    errors
}

fn cluster_ips(spec: &Field, headless: bool, errors: &mut Errors) {
    let (first, all) = (spec.at("clusterIP").text(), spec.at("clusterIPs"));
    match (first.is_empty(), all.items().next()) {
        (false, None) => all.required("", errors),
        (false, Some(ip)) if ip.text() != first => {
            all.invalid("first value must match `clusterIP`", errors);
        }
        (true, Some(_)) => all.invalid("must be empty when `clusterIP` is not specified", errors),
        _ => {}
    }
    let (families, mut seen) = (spec.at("ipFamilies"), HashSet::new());
    for family in families.items() {
        family.one_of_if_set(&["IPv4", "IPv6"], errors);
        family.unique(&mut seen, errors);
    }
    let policies = ["PreferDualStack", "RequireDualStack", "SingleStack"];
    spec.at("ipFamilyPolicy").one_of_if_set(&policies, errors);
    let before = errors.len();
    if headless && all.len() > 1 {
        all.invalid("'None' must be the first and only value", errors);
    }
    let given = || all.items().enumerate().filter(|(i, ip)| *i > 0 || ip.text() != "None");
    given().for_each(|(_, address)| ip::valid(&address, errors));
    let is_valid = errors.len() == before;
    if all.len() > 2 {
        all.invalid("may only hold up to 2 values", errors);
    }
    if !is_valid {
        return;
    }
    let parsed: Vec<_> = given().map(|(_, address)| ip::parse(address.text())).collect();
    if parsed.len() == 2 && !ip::are_of_different_families(&parsed) {
        all.invalid("may specify no more than one IP for each IP family", errors);
    }
    for ((i, address), (parsed, family)) in given().zip(parsed.iter().zip(families.items())) {
        let is_v6 = parsed.is_some_and(|ip| ip.is_ipv6());
        if matches!((family.text(), is_v6), ("IPv4", true) | ("IPv6", false)) {
            let why = format!("expected an {} value as indicated by `ipFamilies[{i}]`", family.text());
            address.invalid(&why, errors);
        }
    }
}

fn source_ranges(spec: &Field, annotations: &Field, errors: &mut Errors) {
    let (ranges, annotation) = (spec.at("loadBalancerSourceRanges"), annotations.key(SOURCE_RANGES));
    let balanced = spec.at("type").text() == "LoadBalancer";
    let why = "may only be used when `type` is 'LoadBalancer'";
    if ranges.len() > 0 {
        // Upstream's path begins with a capital.
        let shown = spec.at("LoadBalancerSourceRanges").with(ranges.value);
        if !balanced {
            shown.forbidden(why, errors);
        }
        for range in shown.items() {
            ip::valid_range(&range.with(&range.text().trim().into()), errors);
        }
    } else if annotation.is_set() {
        if !balanced {
            annotation.forbidden(why, errors);
        }
        let listed = annotation.text().trim();
        for range in listed.split(',').filter(|_| !listed.is_empty()) {
            ip::valid_range(&annotation.with(&range.trim().into()), errors);
        }
    }
}

fn load_balancer(spec: &Field, errors: &mut Errors) {
    let (class, allocate) = (spec.at("loadBalancerClass"), spec.at("allocateLoadBalancerNodePorts"));
    if spec.at("type").text() == "LoadBalancer" {
        class.valid_if_set(names::qualified_name, errors);
        return;
    }
    for field in [allocate, class].iter().filter(|f| f.is_set()) {
        field.forbidden("may only be used when `type` is 'LoadBalancer'", errors);
    }
}

fn traffic_policies(spec: &Field, object: &Value, errors: &mut Errors) {
    let external = spec.at("externalTrafficPolicy");
    if externally_accessible(object) {
        external.one_of(&["Cluster", "Local"], errors);
    } else if !external.text().is_empty() {
        external.invalid("may only be set for externally-accessible services", errors);
    }
    let check = spec.at("healthCheckNodePort");
    match (needs_health_check(object), check.int().unwrap_or(0)) {
        (false, 0) => {}
        (false, _) => {
            let why = "may only be set when `type` is 'LoadBalancer' and `externalTrafficPolicy` is 'Local'";
            check.invalid(why, errors);
        }
        (true, 0) => check.required("", errors),
        (true, _) => pod::port_number(&check, errors),
    }
    let internal = spec.at("internalTrafficPolicy");
    if !internal.is_set() && matches!(spec.at("type").text(), "ClusterIP" | "NodePort" | "LoadBalancer") {
        internal.required("", errors);
    }
    internal.one_of_if_set(&["Cluster", "Local"], errors);
    let distributions = ["PreferClose", "PreferSameZone", "PreferSameNode"];
    spec.at("trafficDistribution").one_of_if_set(&distributions, errors);
}

/// What an update may not change.
pub fn changes(root: &Field, old: &Value, e: &mut Errors) {
    let (spec, before) = (root.at("spec"), &old["spec"]);
    let has_addresses = |v: &Value| text(&v["spec"]["type"]) != "ExternalName";
    if has_addresses(root.value) && has_addresses(old) {
        let (new, was) = (is_headless(root.value), is_headless(old));
        if !new || !was {
            kept(&spec, before, "clusterIPs", "clusterIP", e);
        }
        if !new && !was {
            kept(&spec, before, "ipFamilies", "ipFamily", e);
        }
    }
    let class = spec.at("loadBalancerClass");
    let balanced = |v: &Value| text(&v["spec"]["type"]) == "LoadBalancer";
    if balanced(root.value) && balanced(old) && !same(class.value, &before["loadBalancerClass"]) {
        class.invalid("may not change once set", e);
    }
    let check = spec.at("healthCheckNodePort");
    let had = before["healthCheckNodePort"].as_i64().unwrap_or(0);
    // Services of earlier versions have none yet.
    if needs_health_check(root.value) && needs_health_check(old) && had != 0 && check.int() != Some(had) {
        check.forbidden("field is immutable", e);
    }
}

/// The first of a list stays, and the second may come and go.
fn kept(spec: &Field, old: &Value, key: &str, item: &str, errors: &mut Errors) {
    let (list, before) = (spec.at(key), items(&old[key]));
    let refuse = |i: usize, why: &str, errors: &mut Errors| {
        list.index(i).invalid_as(list.value, why, errors);
    };
    if list.len() == before.len() {
        for (i, _) in list.items().enumerate().filter(|(i, new)| *new.value != before[*i]) {
            refuse(i, "may not change once set", errors);
        }
        return;
    }
    match (list.items().next(), before.first()) {
        (None, Some(_)) => refuse(0, &format!("primary {item} can not be unset"), errors),
        (Some(new), Some(old)) if new.value != old => refuse(0, "may not change once set", errors),
        _ => {}
    }
    let policy = spec.at("ipFamilyPolicy");
    if list.len() == 1 && before.len() > 1 && policy.text() != "SingleStack" {
        let why = format!("must be set to 'SingleStack' when releasing the secondary {item}");
        policy.invalid(&why, errors);
    }
}
