//! Two nodes and a client on one link.

use keelson_pod_network::links;
use keelson_testing::{Api, Machine, eventually};
use serde_json::json;
use std::net::IpAddr;
use std::sync::Arc;
use tokio_util::sync::{CancellationToken, DropGuard};

const ADDRESSES: [&str; 2] = ["192.0.2.200", "2001:db8::200"];

fn node(client: &Machine, api: &Api, n: usize) -> (Machine, DropGuard) {
    let machine = Machine::new();
    client.ip(&format!(
        "link add port{n} type veth peer name eth0 netns {}\nlink set port{n} master lan up",
        machine.id()
    ));
    machine.ip(&format!(
        "link set eth0 address 02:00:00:00:00:0{n} up
         address add 192.0.2.{n}/24 dev eth0\naddress add 2001:db8::{n}/64 dev eth0 nodad"
    ));
    let ready = json!({"metadata": {}, "status": {"conditions": [{"type": "Ready", "status": "True"}]}});
    api.put("nodes", &format!("n{n}"), ready);
    let ranges = ADDRESSES.map(|ip| ip.parse::<IpAddr>().unwrap().into());
    let stop = CancellationToken::new();
    let task = super::run(format!("n{n}"), ranges.into(), api.client(), stop.clone());
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap();
    machine.run(|| std::thread::spawn(move || runtime.block_on(task)));
    (machine, stop.drop_guard())
}

fn holds(machine: &Machine, ip: &str) -> bool {
    let links = machine.run(links::all).unwrap();
    links.iter().any(|link| link.has(ip.parse().unwrap()))
}

#[track_caller]
fn wait_until_holding(machine: &Machine, is_held: bool) {
    for ip in ADDRESSES {
        eventually(ip, || (holds(machine, ip) == is_held).then_some(()));
    }
}

/// Waits until the addresses have moved. At every moment, one of the machines must have each.
#[track_caller]
fn wait_for_handover(from: &Machine, to: &Machine) {
    eventually("the handover", || {
        let has_moved = ADDRESSES.map(|ip| {
            let is_given_up = !holds(from, ip);
            assert!(!is_given_up || holds(to, ip), "no machine has {ip}");
            is_given_up
        });
        (has_moved == [true; 2]).then_some(())
    });
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn an_address_has_one_holder_and_moves_when_that_is_cut_off() {
    let (client, api) = (Machine::new(), Arc::<Api>::default());
    client.ip("link add lan address 02:00:00:00:00:08 type bridge\nlink set lan up\naddress add 192.0.2.9/24 dev lan\naddress add 2001:db8::9/64 dev lan nodad");
    let [(first, _first), (second, _second)] = [1, 2].map(|n| node(&client, &api, n));
    eventually("the link", || {
        client
            .tool("ip", &["link", "show", "lan"], String::new())
            .contains("state UP")
            .then_some(())
    });
    // The client sends nothing, so only announcements can correct these entries.
    for ip in ADDRESSES {
        client.ip(&format!(
            "neighbour add {ip} lladdr 02:00:00:00:00:09 dev lan nud stale"
        ));
    }
    let client_learns = |mac: &str| {
        eventually(mac, || {
            let known = client.tool("ip", &["neighbour"], String::new());
            ADDRESSES
                .iter()
                .all(|ip| known.contains(&format!("{ip} dev lan lladdr {mac}")))
                .then_some(())
        });
    };
    let endpoints_on = |nodes: &[&str]| {
        let endpoints: Vec<_> = nodes
            .iter()
            .map(|node| json!({"addresses": [], "nodeName": node}))
            .collect();
        let metadata = json!({"labels": {"kubernetes.io/service-name": "web"}});
        api.put(
            "endpointslices",
            "web",
            json!({"metadata": metadata, "addressType": "IPv4", "endpoints": endpoints}),
        );
    };
    let service = json!({
        "metadata": {},
        "spec": {"type": "LoadBalancer", "externalTrafficPolicy": "Local"},
        "status": {"loadBalancer": {"ingress": ADDRESSES.map(|ip| json!({"ip": ip}))}},
    });
    api.put("services", "web", service);
    endpoints_on(&["n2"]);
    client_learns("02:00:00:00:00:02");

    endpoints_on(&["n1", "n2"]);
    client.ip("link set port2 nomaster");
    client_learns("02:00:00:00:00:01");
    client.ip("link set port2 master lan");
    wait_until_holding(&second, false);
    wait_until_holding(&first, true);

    // The holder's pod is terminating, and another node has a ready one.
    endpoints_on(&["n2"]);
    wait_for_handover(&first, &second);
    client_learns("02:00:00:00:00:02");

    let labels = json!({"svccontroller.k3s.cattle.io/enablelb": "true"});
    let status = json!({"conditions": [{"type": "Ready", "status": "True"}]});
    endpoints_on(&["n1", "n2"]);
    api.put("nodes", "n1", json!({"metadata": {"labels": labels}, "status": status}));
    wait_for_handover(&second, &first);

    api.remove("services", "web");
    wait_until_holding(&first, false);
}
