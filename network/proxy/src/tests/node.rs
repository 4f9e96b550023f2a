//! Packets through the running proxy: IPv6, the spread over endpoints, and what depends on the node and its options.

use super::machines::{CLIENT, CLIENT6, NODE, NODE6, Net, PODS, PODS6, options};
use super::traffic::{arrives, endpoint, pass, serve, sockets, syslog};
use crate::{InterfacePattern, NodePortAddresses, Options, PodTraffic};
use keelson_testing::{Api, Machine, eventually};
use serde_json::{Value, json};
use std::io::{ErrorKind, Read, Write};
use std::net::UdpSocket;

fn slice(service: &str, ip: &str, port: u16, protocol: &str) -> Value {
    json!({
        "metadata": {"labels": {"kubernetes.io/service-name": service}},
        "addressType": if ip.contains(':') { "IPv6" } else { "IPv4" },
        "endpoints": [{"addresses": [ip], "nodeName": "n1"}], "ports": [{"port": port, "protocol": protocol}],
    })
}

/// Waits until a new flow arrives with the source `seen`.
#[track_caller]
fn comes_as(from: &Machine, to: &str, server: &UdpSocket, seen: &str) {
    let any = if to.starts_with('[') { "[::]:0" } else { "0.0.0.0:0" };
    eventually(&format!("{seen} at {to}"), || {
        pass(&from.udp(any), to, server).filter(|ip| ip.to_string() == seen)
    });
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn ipv6_is_served_like_ipv4() {
    let (net, api) = (Net::new(), Api::default());
    let pods = [0, 1].map(|i| net.pods[i].udp(&format!("[{}]:5514", PODS6[i])));
    let _proxy = net.proxy(&api);
    let mut spec = json!({"clusterIPs": ["10.96.0.5", "fd96::5"]});
    api.put("services", "syslog", syslog(spec.clone()));
    serve(&api, "syslog", &[endpoint(2, true)]);
    let (client, node_port) = (net.client.udp("[::]:0"), format!("[{NODE6}]:30514"));
    for i in [0, 1] {
        api.put("endpointslices", "six", slice("syslog", PODS6[i], 5514, "UDP"));
        assert_eq!(arrives(&client, &node_port, &pods[i]), NODE6);
    }
    comes_as(&net.client, "192.0.2.9:30514", &sockets(&net)[2], NODE);
    comes_as(&net.pods[0], "[fd96::5]:514", &pods[1], PODS6[0]);
    comes_as(&net.pods[1], "[fd96::5]:514", &pods[1], NODE6);
    (spec["externalTrafficPolicy"], spec["sessionAffinity"]) = (json!("Local"), json!("ClientIP"));
    api.put("services", "syslog", syslog(spec));
    comes_as(&net.client, &node_port, &pods[1], CLIENT6);
    let ports = json!([{"containerPort": 5514, "hostPort": 514, "protocol": "UDP"}]);
    api.put(
        "pods",
        "p",
        json!({"metadata": {}, "spec": {"nodeName": "n1", "containers": [{"name": "c", "ports": ports}]},
            "status": {"podIP": PODS6[0]}}),
    );
    comes_as(&net.client, &format!("[{NODE6}]:514"), &pods[0], CLIENT6);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn connections_are_spread_evenly_over_three_endpoints() {
    let (net, api) = (Net::new(), Api::default());
    let pods = sockets(&net);
    api.put("services", "syslog", syslog(json!({})));
    serve(&api, "syslog", &[0, 1, 2].map(|i| endpoint(i, true)));
    let _proxy = net.proxy(&api);
    comes_as(&net.client, "10.96.0.5:514", &pods[2], NODE);
    pods.iter().for_each(|pod| pod.set_nonblocking(true).unwrap());
    let counts = net.client.run(move || {
        let mut counts = [0; 3];
        for port in 2000..5000 {
            UdpSocket::bind((CLIENT, port))
                .unwrap()
                .send_to(b"x", "10.96.0.5:514")
                .unwrap();
            counts[eventually("a packet", || pods.iter().position(|pod| pod.recv(&mut [0]).is_ok()))] += 1;
        }
        counts
    });
    // The bounds are nearly eight standard deviations from the mean.
    assert!(counts.iter().all(|n| (800..1200).contains(n)), "{counts:?}");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn the_node_and_service_cidrs_are_followed() {
    let (net, api) = (Net::new(), Api::default());
    let pods = sockets(&net);
    let hinted = [0, 1].map(|i| json!({"addresses": [PODS[i]], "hints": {"forZones": [{"name": format!("z{i}")}]}}));
    serve(&api, "syslog", &hinted);
    api.put("services", "syslog", syslog(json!({})));
    let options = Options {
        node_ips: Vec::new(),
        pod_traffic: PodTraffic::NodeRanges,
        node_port_addresses: NodePortAddresses::Primary,
        ..options()
    };
    let _proxy = net.proxy_with(&api, options);
    let own = net.node.udp("0.0.0.0:30514");
    for (i, primary, other) in [(0, NODE, "10.244.0.2"), (1, "10.244.0.2", NODE)] {
        let node = json!({
            "metadata": {"labels": {"topology.kubernetes.io/zone": format!("z{i}")}},
            "spec": {"podCIDRs": ["10.244.0.0/24"]},
            "status": {"addresses": [{"type": "InternalIP", "address": primary}]},
        });
        api.put("nodes", "n1", node);
        comes_as(&net.client, &format!("{primary}:30514"), &pods[i], NODE);
        comes_as(&net.client, &format!("{other}:30514"), &own, CLIENT);
        for _ in 0..10 {
            assert_eq!(
                arrives(
                    &net.pods[2].udp(&format!("{}:0", PODS[2])),
                    &format!("{primary}:30514"),
                    &pods[i]
                ),
                NODE
            );
        }
        comes_as(&net.pods[1 - i], "10.96.0.5:514", &pods[i], PODS[1 - i]);
        comes_as(&net.pods[2], "10.96.0.5:514", &pods[i], NODE);
    }
    let (outside, to) = (net.client.udp("0.0.0.0:9"), format!("{CLIENT}:9"));
    comes_as(&net.pods[0], &to, &outside, NODE);
    api.put(
        "servicecidrs",
        "more",
        json!({"metadata": {}, "spec": {"cidrs": ["198.51.100.0/24", "10.96.0.0/24"]}}),
    );
    eventually("a drop", || net.node.udp("0.0.0.0:0").send_to(b"x", &to).err());
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn options_decide_who_is_masqueraded() {
    let (net, api) = (Net::new(), Api::default());
    let pods = sockets(&net);
    api.put("services", "syslog", syslog(json!({})));
    serve(&api, "syslog", &[endpoint(1, true)]);
    for (pod_traffic, masquerade_all, pod, client) in [
        (PodTraffic::Ranges(Vec::new()), true, NODE, NODE),
        (PodTraffic::Ranges(Vec::new()), false, PODS[0], CLIENT),
        (
            PodTraffic::Interface(InterfacePattern::name("wan3").unwrap()),
            false,
            NODE,
            CLIENT,
        ),
        (
            PodTraffic::Interface(InterfacePattern::prefix("pod").unwrap()),
            false,
            PODS[0],
            NODE,
        ),
    ] {
        let _proxy = net.proxy_with(
            &api,
            Options {
                pod_traffic,
                masquerade_all,
                masquerade_mark: 1 << 31,
                ..options()
            },
        );
        comes_as(&net.pods[0], "10.96.0.5:514", &pods[1], pod);
        comes_as(&net.client, "10.96.0.5:514", &pods[1], client);
        comes_as(&net.node, "127.0.0.1:30514", &pods[1], NODE);
    }
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn dns_goes_to_the_own_server_until_its_service_has_a_selector() {
    let (net, api) = (Net::new(), Api::default());
    let _proxy = net.proxy(&api);
    api.put(
        "endpointslices",
        "kube-system/dns",
        slice("kube-dns", PODS[1], 53, "UDP"),
    );
    for (selector, server) in [(json!({}), &net.node), (json!({"k8s-app": "kube-dns"}), &net.pods[1])] {
        let spec = json!({"selector": selector, "ports": [{"port": 53, "protocol": "UDP"}]});
        api.put("services", "kube-system/kube-dns", syslog(spec));
        comes_as(&net.pods[0], "10.96.0.5:53", &server.udp("0.0.0.0:53"), PODS[0]);
    }
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn clients_of_a_lost_api_server_are_reset_and_closed_ports_refuse() {
    let (net, api) = (Net::new(), Api::default());
    let _servers = [1, 2].map(|i| net.pods[i].listen("0.0.0.0:6443"));
    api.put(
        "services",
        "kubernetes",
        syslog(json!({"ports": [{"port": 443}], "clusterIPs": ["10.96.0.5", "fd96::5"]})),
    );
    api.put("endpointslices", "api", slice("kubernetes", PODS[1], 6443, "TCP"));
    let _proxy = net.proxy(&api);
    eventually("the table", || net.node.nft("list tables\n").find("keelson"));
    for (from, to) in [
        (&net.node, "10.96.0.5:444"),
        (&net.pods[0], "10.96.0.5:444"),
        (&net.pods[0], "[fd96::5]:443"),
    ] {
        assert_eq!(
            from.connect(to).unwrap_err().kind(),
            ErrorKind::ConnectionRefused,
            "{to}"
        );
    }
    let mut stream = net.pods[0].connect("10.96.0.5:443").unwrap();
    stream.set_nonblocking(true).unwrap();
    api.put("endpointslices", "api", slice("kubernetes", PODS[2], 6443, "TCP"));
    eventually("a reset", || {
        let outcome = stream.write_all(b"x").and_then(|()| stream.read(&mut [0]));
        outcome.err().filter(|e| e.kind() == ErrorKind::ConnectionReset)
    });
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn invalid_tcp_packets_of_pods_are_dropped_if_asked() {
    use rustix::net::{AddressFamily, SocketType, ipproto, socket};
    let (net, api) = (Net::new(), Api::default());
    // One byte is no TCP header.
    let raw = || UdpSocket::from(socket(AddressFamily::INET, SocketType::RAW, Some(ipproto::TCP)).unwrap());
    let [from, to] = [0, 1].map(|i| net.pods[i].run(raw));
    to.set_read_timeout(Some(keelson_testing::SILENCE)).unwrap();
    for drop_invalid in [true, false] {
        let _proxy = net.proxy_with(
            &api,
            Options {
                drop_invalid,
                ..options()
            },
        );
        eventually("the setting", || {
            (pass(&from, "10.244.0.21:0", &to).is_none() == drop_invalid).then_some(())
        });
    }
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn dns_goes_to_another_server_while_the_own_socket_is_closed() {
    let net = Net::new();
    let api = Api::default();
    api.put(
        "endpointslices",
        "kube-system/dns",
        slice("kube-dns", PODS[1], 53, "UDP"),
    );
    api.put(
        "services",
        "kube-system/kube-dns",
        syslog(json!({"ports": [{"port": 53, "protocol": "UDP"}]})),
    );
    let _proxy = net.proxy_with(
        &api,
        Options {
            dns_fallback: true,
            ..options()
        },
    );
    for server in [&net.node, &net.pods[1], &net.node] {
        comes_as(&net.pods[0], "10.96.0.5:53", &server.udp("0.0.0.0:53"), PODS[0]);
    }
}
