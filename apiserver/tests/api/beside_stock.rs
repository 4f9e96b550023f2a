//! Our server and the stock one on one store, in a dual-stack cluster whose primary family is IPv6.
use super::allocation::{ADDRESSES, SERVICES, assert_refused, fill, fixed, service};
use super::harness::{Answer, Cluster, Store, User};
use super::masters::await_endpoints;
use super::peer::Peer;
use super::*;
use regex::Regex;
use std::sync::LazyLock;

const RANGES: [&str; 2] = ["fd00::/112", "10.96.0.0/16"];

#[tokio::test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs kube-apiserver")]
async fn both_servers_agree_on_addresses_ports_families_and_endpoints() {
    let c = Cluster::start_with(tempfile::tempdir().unwrap(), Store::Remote, |options| {
        options.service_cidrs = RANGES.map(|range| range.parse().unwrap()).into();
        options.advertise = "[2001:db8::1]:6443".parse().unwrap();
    })
    .await;
    let flags = [
        format!("--service-cluster-ip-range={}", RANGES.join(",")),
        "--advertise-address=2001:db8::2".into(),
    ];
    // Our lease stays, so only the stock server can have published it.
    c.server.drain().await;
    let peer = Peer::start_on(&c, tempfile::tempdir().unwrap(), &c.store_url(), &flags).await;
    await_endpoints(&peer.admin, &["2001:db8::1", "2001:db8::2"]).await;
    let server = c.second_server().await;
    let (ours, stock) = (&identity_mocks::admin_of(&server), &peer.admin);
    await_endpoints(ours, &["2001:db8::1", "2001:db8::2"]).await;

    let mut records = Vec::new();
    for (first, second, ip, port) in [(ours, stock, "fd00::a", 30009), (stock, ours, "fd00::b", 32767)] {
        first.create(SERVICES, fixed("a", ip, port)).await;
        let record = ours.get(&format!("{ADDRESSES}/{ip}")).await.ok();
        records.push(json!([record["spec"], record["metadata"]["labels"]]));
        assert_refused(
            second.post(SERVICES, fixed("b", ip, 0)).await,
            "IP is already allocated",
        );
        assert_refused(
            second.post(SERVICES, fixed("b", "", port)).await,
            "port is already allocated",
        );
        second.delete(&format!("{SERVICES}/a")).await.ok();
        first.create(SERVICES, fixed(&format!("p{port}"), "", port)).await;
    }
    assert_eq!(records[0], records[1]);
    fill(&[ours, stock], 10).await;
    compare_families(ours, stock).await;

    server.shutdown().await;
    await_endpoints(stock, &["2001:db8::2"]).await;
}

/// Every combination of policy, families and the given lists of addresses.
fn specs(addresses: &[Value]) -> Vec<Value> {
    let mut specs = Vec::new();
    for policy in [
        None,
        Some("SingleStack"),
        Some("PreferDualStack"),
        Some("RequireDualStack"),
    ] {
        for families in [&[][..], &["IPv4"], &["IPv6"], &["IPv4", "IPv6"], &["IPv6", "IPv4"]] {
            let spec = |ips: &Value| json!({"ipFamilyPolicy": policy, "ipFamilies": families, "clusterIP": ips[0], "clusterIPs": ips});
            specs.extend(addresses.iter().map(spec));
        }
    }
    specs
}

static CHOSEN: LazyLock<Regex> = LazyLock::new(|| Regex::new(r"(fd00::|10\.96\.)[0-9a-f.]*").unwrap());

/// An answer without the addresses that a server has chosen.
fn outcome(answer: &Answer) -> String {
    let spec = &answer.json()["spec"];
    let ips = spec["clusterIPs"].as_array().into_iter().flatten();
    let are_ipv6: Vec<_> = ips.map(|ip| ip.as_str().unwrap().contains(':')).collect();
    let told = alike::told(answer);
    // Upstream adds causes to this one that show another field's value.
    if told
        .iter()
        .any(|cause| cause.starts_with("spec.clusterIPs[0]") && cause.contains("may not change once set"))
    {
        return "the first address may not change".into();
    }
    let told = format!("{told:?}");
    format!(
        "{} {} {are_ipv6:?} {}",
        spec["ipFamilyPolicy"],
        spec["ipFamilies"],
        CHOSEN.replace_all(&told, "$1")
    )
}

async fn compare_families(ours: &User, stock: &User) {
    let mut wrong = Vec::new();
    // A PUT creates the Service `absent`, and updates the others.
    for (name, n, stored) in [
        ("absent", 2, None),
        ("single", 3, Some(json!({"clusterIP": "fd00::3"}))),
        (
            "dual",
            4,
            Some(
                json!({"ipFamilyPolicy": "PreferDualStack", "clusterIP": "fd00::4", "clusterIPs": ["fd00::4", "10.96.0.4"]}),
            ),
        ),
        ("headless", 5, Some(json!({"clusterIP": "None"}))),
        (
            "external",
            6,
            Some(json!({"type": "ExternalName", "externalName": "example.com"})),
        ),
    ] {
        if let Some(spec) = stored {
            stock.create(SERVICES, service(name, spec)).await;
        }
        let (v6, v4, path) = (
            format!("fd00::{n}"),
            format!("10.96.0.{n}"),
            format!("{SERVICES}/{name}?dryRun=All"),
        );
        for spec in specs(&[json!([]), json!(["None"]), json!([v6]), json!([v4]), json!([v6, v4])]) {
            let object = service(name, spec.clone());
            let (a, b) = tokio::join!(ours.put(&path, object.clone()), stock.put(&path, object));
            let (a, b) = (outcome(&a), outcome(&b));
            if a != b {
                wrong.push(format!("{name} {spec}\n  ours:  {a}\n  stock: {b}"));
            }
        }
    }
    assert!(wrong.is_empty(), "{} differ\n{}", wrong.len(), wrong.join("\n"));
}
