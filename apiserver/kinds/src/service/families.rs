//! `ipFamilyPolicy` and `ipFamilies` of a Service, from what it asks for and what the cluster has (KEP-563).
use super::super::field::{Errors, Field};
use super::super::ip;
use super::{is_headless, needs_cluster_ip, validate};
use keelson_machinery::tree::{self, items, text};
use serde_json::Value;
use std::net::IpAddr;

const SINGLE: &str = "SingleStack";
const PREFER: &str = "PreferDualStack";
const REQUIRE: &str = "RequireDualStack";
/// The lists with one entry for each family, and what errors call one entry and several.
const LISTS: [(&str, &str, &str); 2] = [
    ("clusterIPs", "cluster IP", "cluster IPs"),
    ("ipFamilies", "IP family", "IP families"),
];

/// An IP family.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Family {
    V4,
    V6,
}

impl Family {
    const ALL: [Family; 2] = [Family::V4, Family::V6];

    pub fn of(ip: IpAddr) -> Family {
        if ip.is_ipv4() { Family::V4 } else { Family::V6 }
    }

    /// The name in the API.
    pub fn name(self) -> &'static str {
        match self {
            Family::V4 => "IPv4",
            Family::V6 => "IPv6",
        }
    }

    /// The `ipFamilies` of a Service.
    pub fn listed(service: &Value) -> Vec<Family> {
        let parse = |name: &Value| Family::ALL.into_iter().find(|family| name == family.name());
        items(&service["spec"]["ipFamilies"]).iter().filter_map(parse).collect()
    }
}

fn checked(errors: Errors) -> Result<(), Errors> {
    if errors.is_empty() { Ok(()) } else { Err(errors) }
}

/// Such a Service needs nothing of the cluster's network, so it may have any family.
fn is_external(service: &Value) -> bool {
    is_headless(service) && tree::is_empty(&service["spec"]["selector"])
}

/// Fills in both fields. `cluster` has the primary family first.
pub fn settle_families(service: &mut Value, old: Option<&Value>, cluster: &[Family]) -> Result<(), Errors> {
    let before = old.map_or(&Value::Null, |old| &old["spec"]);
    let is_unchanged = |key: &str| tree::same(&service["spec"][key], &before[key]);
    // An unrelated update adds no family that the cluster has gained meanwhile.
    let stays = before["ipFamilyPolicy"] == PREFER
        && ["type", "ipFamilyPolicy", "clusterIPs", "ipFamilies"]
            .into_iter()
            .all(is_unchanged);
    if stays || !needs_cluster_ip(service) {
        return Ok(());
    }
    let given = service["spec"]["ipFamilyPolicy"]
        .as_str()
        .or(before["ipFamilyPolicy"].as_str());
    let policy = given
        .unwrap_or(if is_external(service) { REQUIRE } else { SINGLE })
        .to_owned();
    tree::set(service, "spec", "ipFamilyPolicy", policy.as_str().into());
    checked(validate::addresses(service))?;
    for (key, ..) in LISTS {
        // The policy alone is enough to give up the second family.
        if let (SINGLE, [first, _], true) = (&*policy, items(&before[key]), service["spec"][key] == before[key]) {
            tree::set(service, "spec", key, vec![first.clone()].into());
        }
    }
    let mut families = asked(service, before, cluster)?;
    let mut available = cluster.to_vec();
    match is_external(service) {
        true => available.extend(Family::ALL),
        false => check_configured(service, cluster)?,
    }
    for family in available {
        if families.is_empty() || (policy != SINGLE && !families.contains(&family)) {
            families.push(family);
        }
    }
    tree::set(
        service,
        "spec",
        "ipFamilies",
        families.into_iter().map(Family::name).collect(),
    );
    Ok(())
}

/// The families that a Service names, directly or by addresses, if they fit its policy.
fn asked(service: &Value, before: &Value, cluster: &[Family]) -> Result<Vec<Family>, Errors> {
    let (root, mut errors) = (Field::root(service), Errors::new());
    let spec = root.at("spec");
    let (policy, addresses) = (spec.at("ipFamilyPolicy"), spec.at("clusterIPs"));
    for (key, one, several) in LISTS {
        let why = match (policy.text() == SINGLE, spec.at(key).len(), items(&before[key]).len()) {
            (true, 2, _) => format!("must be '{REQUIRE}' or '{PREFER}' when multiple {several} are specified"),
            (false, 1, 2) => format!("must be '{SINGLE}' to release the secondary {one}"),
            _ => continue,
        };
        policy.invalid(&why, &mut errors);
    }
    let mut families = Family::listed(service);
    for address in addresses.items().skip(families.len()) {
        match ip::parse(address.text()).map(Family::of) {
            Some(family) if cluster.contains(&family) => families.push(family),
            Some(family) => {
                let why = format!("{} is not configured on this cluster", family.name());
                address.invalid_as(addresses.value, &why, &mut errors);
            }
            None => {}
        }
    }
    checked(errors).map(|()| families)
}

fn check_configured(service: &Value, cluster: &[Family]) -> Result<(), Errors> {
    let (root, mut errors) = (Field::root(service), Errors::new());
    let spec = root.at("spec");
    if text(&spec.value["ipFamilyPolicy"]) == REQUIRE && cluster.len() < 2 {
        spec.at("ipFamilyPolicy")
            .invalid("this cluster is not configured for dual-stack services", &mut errors);
    }
    for listed in spec.at("ipFamilies").items() {
        if cluster.iter().all(|family| family.name() != listed.text()) {
            listed.invalid("not configured on this cluster", &mut errors);
        }
    }
    checked(errors)
}
