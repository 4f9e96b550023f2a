//! The slices that mirror an Endpoints object. Pure.
use super::MANAGED_BY;
use crate::common::limits::{EndpointsBudget, Exceeded, json_bytes};
use crate::common::slices::{MANAGED_BY_LABEL, Plan, SERVICE_LABEL};
use crate::endpointslice::desired::{PortKey, port_key, ports_of};
use k8s_openapi::api::core::v1::{EndpointAddress, EndpointSubset, Endpoints};
use k8s_openapi::api::discovery::v1::{Endpoint, EndpointConditions, EndpointPort, EndpointSlice};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use keelson_client::events::controller_ref;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

/// Addresses mirrored of one subset (upstream `--mirroring-max-endpoints-per-subset`).
pub const ADDRESSES_PER_SUBSET_MAX: usize = 1000;
/// What a slice, or an endpoint in one, has beyond the fields that are copied into it, in bytes of JSON.
const SLICE_BYTES: usize = 4096;
const ENDPOINT_BYTES: usize = 64;
/// Annotations that say something of the Endpoints object itself.
const OWN_ANNOTATIONS: [&str; 2] = [
    "endpoints.kubernetes.io/last-change-trigger-time",
    "kubectl.kubernetes.io/last-applied-configuration",
];

/// Addresses that are not mirrored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Skipped {
    /// Not IP addresses.
    pub invalid: usize,
    /// Beyond [`ADDRESSES_PER_SUBSET_MAX`].
    pub surplus: usize,
}

/// An address as it is told apart: by IP, and by whom it leads to.
type Identity<'a> = (&'a str, &'a str);
/// Addresses with whether they are ready.
type Addresses<'a> = BTreeMap<Identity<'a>, (&'a EndpointAddress, bool)>;

/// Old objects have addresses like `010.0.0.1`, which mean decimals.
fn parse(ip: &str) -> Option<IpAddr> {
    if let Ok(ip) = ip.parse::<IpAddr>() {
        return Some(ip.to_canonical());
    }
    let octet = |o: &str| o.bytes().all(|b| b.is_ascii_digit()).then(|| o.parse().ok())?;
    let octets: Option<Vec<u8>> = ip.split('.').map(octet).collect();
    Some(Ipv4Addr::from(<[u8; 4]>::try_from(octets?).ok()?).into())
}

/// Subsets with each port once, and with all ports together that have the same addresses (upstream `RepackSubsets`).
/// `metadata_bytes` is what each slice repeats.
fn repack(subsets: &[EndpointSubset], metadata_bytes: usize) -> Result<Vec<(PortKey, Addresses<'_>)>, Exceeded> {
    // Ports that are in the same subsets have the same addresses, so these are listed once for all of them.
    let mut subsets_of: BTreeMap<PortKey, BTreeSet<usize>> = BTreeMap::new();
    for (at, s) in subsets.iter().enumerate() {
        let ports = s.ports.iter().flatten().map(|p| {
            port_key(&[EndpointPort {
                name: p.name.clone(),
                port: Some(p.port),
                protocol: p.protocol.clone(),
                app_protocol: p.app_protocol.clone(),
            }])
        });
        for port in ports.chain(s.ports.as_ref().is_none_or(Vec::is_empty).then(PortKey::new)) {
            subsets_of.entry(port).or_default().insert(at);
        }
    }
    // Addresses without a port are never joined with others.
    let mut ports_in: BTreeMap<(bool, BTreeSet<usize>), PortKey> = BTreeMap::new();
    for (port, members) in subsets_of {
        ports_in.entry((port.is_empty(), members)).or_default().extend(port);
    }
    let bytes_of = |s| listed(s).map(|(a, _)| json_bytes(a) + ENDPOINT_BYTES).sum();
    let bytes: Vec<usize> = subsets.iter().map(bytes_of).collect();
    let mut budget = EndpointsBudget::default();
    budget.spend(ports_in.len(), metadata_bytes + SLICE_BYTES)?;
    budget.spend(
        1,
        ports_in
            .keys()
            .flat_map(|(_, members)| members)
            .map(|at| bytes[*at])
            .sum(),
    )?;

    let mut out: BTreeMap<_, (PortKey, Addresses)> = BTreeMap::new();
    for ((portless, members), ports) in ports_in {
        let mut addresses = Addresses::new();
        for (a, ready) in members.into_iter().flat_map(|at| listed(&subsets[at])) {
            let uid = a.target_ref.as_ref().and_then(|t| t.uid.as_deref()).unwrap_or_default();
            // An address that is listed twice is ready only if it is so both times.
            addresses.entry((&a.ip, uid)).or_insert((a, ready)).1 &= ready;
        }
        let same: Vec<_> = addresses
            .iter()
            .map(|(identity, (_, ready))| (*identity, *ready))
            .collect();
        out.entry((portless, same))
            .or_insert((PortKey::new(), addresses))
            .0
            .extend(ports);
    }
    let mut out: Vec<_> = out.into_values().collect();
    for (ports, _) in &mut out {
        ports.sort();
    }
    Ok(out)
}

/// The addresses of a subset, with whether they are ready.
fn listed(s: &EndpointSubset) -> impl Iterator<Item = (&EndpointAddress, bool)> {
    let ready = s.addresses.iter().flatten().map(|a| (a, true));
    ready.chain(s.not_ready_addresses.iter().flatten().map(|a| (a, false)))
}

fn endpoint(a: &EndpointAddress, ip: IpAddr, ready: bool) -> Endpoint {
    Endpoint {
        addresses: vec![ip.to_string()],
        conditions: Some(EndpointConditions {
            ready: Some(ready),
            ..EndpointConditions::default()
        }),
        hostname: a.hostname.clone().filter(|h| !h.is_empty()),
        node_name: a.node_name.clone(),
        target_ref: a.target_ref.clone(),
        ..Endpoint::default()
    }
}

/// Endpoints by address type and ports.
type Wanted = BTreeMap<(&'static str, PortKey), Vec<Endpoint>>;

fn wanted(of: &Endpoints) -> Result<(Wanted, Skipped), Exceeded> {
    let metadata_bytes = json_bytes(&new_slice(of, "", &PortKey::new(), Vec::new()).metadata);
    let (mut out, mut skipped) = (Wanted::new(), Skipped::default());
    for (ports, addresses) in repack(of.subsets.as_deref().unwrap_or_default(), metadata_bytes)? {
        let mut by_kind = BTreeMap::<_, Vec<_>>::new();
        let mut taken = 0;
        // Ready ones first: they are worth more where there are too many.
        let (ready, unready): (Vec<_>, Vec<_>) = addresses.values().partition(|(_, ready)| *ready);
        for (a, ready) in ready.into_iter().chain(unready) {
            let Some(ip) = parse(&a.ip) else {
                skipped.invalid += 1;
                continue;
            };
            if taken == ADDRESSES_PER_SUBSET_MAX {
                skipped.surplus += 1;
                continue;
            }
            taken += 1;
            let kind = if ip.is_ipv4() { "IPv4" } else { "IPv6" };
            by_kind.entry(kind).or_default().push(endpoint(a, ip, ready));
        }
        out.extend(
            by_kind
                .into_iter()
                .map(|(kind, endpoints)| ((kind, ports.clone()), endpoints)),
        );
    }
    Ok((out, skipped))
}

fn new_slice(of: &Endpoints, kind: &str, ports: &PortKey, endpoints: Vec<Endpoint>) -> EndpointSlice {
    let name = of.metadata.name.clone().unwrap_or_default();
    let mut labels = of.metadata.labels.clone().unwrap_or_default();
    labels.insert(SERVICE_LABEL.into(), name.clone());
    labels.insert(MANAGED_BY_LABEL.into(), MANAGED_BY.into());
    let mut annotations = of.metadata.annotations.clone().unwrap_or_default();
    annotations.retain(|k, _| !OWN_ANNOTATIONS.contains(&k.as_str()));
    EndpointSlice {
        metadata: ObjectMeta {
            generate_name: Some(format!("{name}-")),
            namespace: of.metadata.namespace.clone(),
            labels: Some(labels),
            annotations: (!annotations.is_empty()).then_some(annotations),
            owner_references: Some(vec![controller_ref(of)]),
            ..ObjectMeta::default()
        },
        address_type: kind.to_owned(),
        endpoints,
        ports: Some(ports_of(ports)),
    }
}

/// Whether the slice that there is says what `want` does, in whatever order.
fn says(have: &EndpointSlice, want: &EndpointSlice) -> bool {
    let texts = |s: &EndpointSlice| -> BTreeSet<String> {
        let text = |e: &Endpoint| serde_json::to_string(e).unwrap_or_default();
        s.endpoints.iter().map(text).collect()
    };
    let annotations = |s: &EndpointSlice| s.metadata.annotations.clone().unwrap_or_default();
    have.metadata.labels == want.metadata.labels
        && annotations(have) == annotations(want)
        && have.metadata.owner_references == want.metadata.owner_references
        && have.endpoints.len() == want.endpoints.len()
        && texts(have) == texts(want)
}

/// Turns a slice that is there into `want`.
fn over(have: &EndpointSlice, mut want: EndpointSlice) -> EndpointSlice {
    want.metadata.generate_name = have.metadata.generate_name.clone();
    want.metadata.name = have.metadata.name.clone();
    want.metadata.uid = have.metadata.uid.clone();
    want.metadata.resource_version = have.metadata.resource_version.clone();
    want
}

pub fn plan(of: &Endpoints, existing: &[Arc<EndpointSlice>]) -> Result<(Plan, Skipped), Exceeded> {
    let (wanted, skipped) = wanted(of)?;
    let mut plan = Plan::default();
    let mut by_ports = BTreeMap::<_, Vec<_>>::new();
    for s in existing {
        let ports = port_key(s.ports.as_deref().unwrap_or_default());
        by_ports
            .entry((s.address_type.as_str(), ports))
            .or_default()
            .push(s.clone());
    }
    let mut new = Vec::new();
    for ((kind, ports), endpoints) in wanted {
        let want = new_slice(of, kind, &ports, endpoints);
        match by_ports.get_mut(&(kind, ports)).and_then(Vec::pop) {
            Some(have) if says(&have, &want) => {}
            Some(have) => plan.update.push(over(&have, want)),
            None => new.push(want),
        }
    }
    let mut left: Vec<_> = by_ports.into_values().flatten().collect();
    for want in new {
        // A slice that is not wanted any more serves again, so that no address is missing in between.
        match left.iter().position(|s| s.address_type == want.address_type) {
            Some(at) => plan.update.push(over(&left.swap_remove(at), want)),
            None => plan.create.push(want),
        }
    }
    plan.delete = left;
    Ok((plan, skipped))
}

#[cfg(test)]
mod tests {
    use super::*;
    use expect_test::expect;
    use serde_json::{Value, json};

    fn endpoints(subsets: Value) -> Endpoints {
        serde_json::from_value(json!({
            "metadata": {"name": "db", "namespace": "d", "uid": "u", "labels": {"team": "x"}, "annotations": {
                "kubectl.kubernetes.io/last-applied-configuration": "{}", "note": "n"}},
            "subsets": subsets}))
        .unwrap()
    }

    /// The slices after a plan was carried out.
    fn apply(existing: &[Arc<EndpointSlice>], plan: Plan) -> Vec<Arc<EndpointSlice>> {
        let mut out: Vec<_> = existing.to_vec();
        out.retain(|s| !plan.delete.iter().any(|d| Arc::ptr_eq(d, s)));
        for u in plan.update {
            let at = out.iter().position(|s| s.metadata.name == u.metadata.name).unwrap();
            out[at] = Arc::new(u);
        }
        for (i, mut c) in plan.create.into_iter().enumerate() {
            c.metadata.name = Some(format!("db-{}", existing.len() + i));
            out.push(Arc::new(c));
        }
        out
    }

    fn brief(slices: &[Arc<EndpointSlice>]) -> String {
        let one = |s: &Arc<EndpointSlice>| {
            let ports: Vec<_> = s.ports.iter().flatten().map(|p| p.port.unwrap().to_string()).collect();
            let of = |e: &Endpoint| {
                let ready = e.conditions.as_ref().unwrap().ready.unwrap();
                format!("{}{}", e.addresses[0], if ready { "" } else { "!" })
            };
            let all: Vec<_> = s.endpoints.iter().map(of).collect();
            format!(
                "{} {} [{}] {}",
                s.metadata.name.as_deref().unwrap(),
                s.address_type,
                ports.join(" "),
                all.join(" ")
            )
        };
        slices.iter().map(one).collect::<Vec<_>>().join("\n")
    }

    #[test]
    fn subsets_become_slices_and_follow() {
        let ip = |a: &str| json!({"ip": a});
        let first = endpoints(json!([
            {"addresses": [ip("10.0.0.1"), ip("fd00::1")], "notReadyAddresses": [ip("010.0.0.2")], "ports": [{"port": 5432}]},
            {"addresses": [ip("10.0.0.1"), ip("fd00::1")], "notReadyAddresses": [ip("010.0.0.2")], "ports": [{"port": 9187, "name": "m"}]},
            {"addresses": [ip("10.0.0.9"), ip("nonsense")], "ports": [{"port": 80}]}]));
        let (p, skipped) = plan(&first, &[]).unwrap();
        assert_eq!(skipped, Skipped { invalid: 1, surplus: 0 });
        let meta = serde_json::to_value(&p.create[0].metadata).unwrap();
        expect![[r#"{"annotations":{"note":"n"},"generateName":"db-","labels":{"endpointslice.kubernetes.io/managed-by":"endpointslicemirroring-controller.k8s.io","kubernetes.io/service-name":"db","team":"x"},"namespace":"d","ownerReferences":[{"apiVersion":"v1","blockOwnerDeletion":true,"controller":true,"kind":"Endpoints","name":"db","uid":"u"}]}"#]]
            .assert_eq(&meta.to_string());
        let have = apply(&[], p);
        expect![[r#"
            db-0 IPv4 [80] 10.0.0.9
            db-1 IPv4 [5432 9187] 10.0.0.1 10.0.0.2!
            db-2 IPv6 [5432 9187] fd00::1"#]]
        .assert_eq(&brief(&have));
        let (p, _) = plan(&first, &have).unwrap();
        assert!(p.create.is_empty() && p.update.is_empty() && p.delete.is_empty());

        let second = endpoints(json!([{"addresses": [ip("10.0.0.3")], "ports": [{"port": 5433}]}]));
        let (p, _) = plan(&second, &have).unwrap();
        assert_eq!(
            (p.create.len(), p.update.len(), p.delete.len()),
            (0, 1, 2),
            "one serves again"
        );
        let have = apply(&have, p);
        assert!(brief(&have).ends_with("IPv4 [5433] 10.0.0.3"), "{}", brief(&have));
        let (p, _) = plan(&endpoints(json!([])), &have).unwrap();
        assert_eq!((p.create.len(), p.update.len(), p.delete.len()), (0, 0, 1));
    }

    #[test]
    fn a_subset_has_its_limit_and_what_is_ready_comes_first() {
        let of = |n: usize| json!({"ip": format!("10.0.{}.{}", n / 250, n % 250)});
        let all: Vec<Value> = (0..1100).map(of).collect();
        let e = endpoints(json!([{"notReadyAddresses": all[..200], "addresses": all[200..], "ports": []}]));
        let (p, skipped) = plan(&e, &[]).unwrap();
        assert_eq!(
            skipped,
            Skipped {
                invalid: 0,
                surplus: 100
            }
        );
        let ready = |e: &&Endpoint| e.conditions.as_ref().unwrap().ready == Some(true);
        assert_eq!(p.create[0].endpoints.iter().filter(ready).count(), 900);
        assert_eq!(p.create[0].ports.as_ref().unwrap().len(), 0);
    }

    #[test]
    fn ports_times_addresses_are_not_built_and_other_products_are_bounded() {
        let addresses = |count: usize| {
            (0..count)
                .map(|n| json!({"ip": format!("10.0.{}.{}", n / 250, n % 250)}))
                .collect::<Value>()
        };
        let port = |n: usize| json!({"name": format!("p{n}"), "port": n + 1});
        let wide = json!({"addresses": addresses(10_000), "ports": (0..10_000).map(port).collect::<Value>()});
        let (p, skipped) = plan(&endpoints(json!([wide])), &[]).unwrap();
        let sizes: Vec<_> = p
            .create
            .iter()
            .map(|s| (s.endpoints.len(), s.ports.as_ref().unwrap().len()))
            .collect();
        assert_eq!(
            (sizes, skipped.surplus),
            (vec![(ADDRESSES_PER_SUBSET_MAX, 10_000)], 9000)
        );

        let narrow = || (0..100).map(|n| json!({"addresses": [{"ip": format!("10.1.0.{n}")}], "ports": [port(n)]}));
        assert_eq!(plan(&endpoints(narrow().collect()), &[]).unwrap().0.create.len(), 100);
        let mut annotated = endpoints(narrow().collect());
        annotated.metadata.annotations = Some([("a".into(), "x".repeat(200_000))].into());
        for costly in [annotated, endpoints(narrow().chain([wide]).collect())] {
            let why = plan(&costly, &[]).unwrap_err().to_string();
            assert!(why.contains("exceed the limit of 8388608 bytes"), "{why}");
        }
    }
}
