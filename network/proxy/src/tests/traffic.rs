//! The proxy as it runs on a node: objects go in by the API, packets by the kernel.

use super::machines::{CLIENT, NODE, Net, PODS};
use keelson_testing::{Api, Machine, eventually};
use serde_json::{Value, json};
use std::io::{ErrorKind, Read, Write};
use std::net::{IpAddr, UdpSocket};

pub fn endpoint(pod: usize, is_ready: bool) -> Value {
    let node = ["n1", "n1", "n2"][pod];
    let conditions = json!({"ready": is_ready, "serving": true, "terminating": !is_ready});
    json!({"addresses": [PODS[pod]], "nodeName": node, "conditions": conditions})
}

/// Has Service `name` served by `endpoints`, at port 5514/UDP.
pub fn serve(api: &Api, name: &str, endpoints: &[Value]) {
    let slice = json!({
        "metadata": {"labels": {"kubernetes.io/service-name": name}},
        "addressType": "IPv4", "endpoints": endpoints,
        "ports": [{"name": "", "port": 5514, "protocol": "UDP"}],
    });
    api.put("endpointslices", name, slice);
}

/// A Service for syslog: 514/UDP, and 30514 on nodes.
pub fn syslog(extra: Value) -> Value {
    let mut spec = json!({
        "type": "LoadBalancer", "clusterIP": "10.96.0.5", "clusterIPs": ["10.96.0.5"],
        "ports": [{"port": 514, "nodePort": 30514, "protocol": "UDP"}],
    });
    spec.as_object_mut().unwrap().extend(extra.as_object().unwrap().clone());
    let ingress = json!([{"ip": "203.0.113.10"}]);
    json!({"metadata": {}, "spec": spec, "status": {"loadBalancer": {"ingress": ingress}}})
}

pub fn sockets(net: &Net) -> [UdpSocket; 3] {
    [0, 1, 2].map(|i| net.pods[i].udp(&format!("{}:5514", PODS[i])))
}

/// Sends from `client` to `to`, and returns the source that `server` sees.
pub fn pass(client: &UdpSocket, to: &str, server: &UdpSocket) -> Option<IpAddr> {
    // What came late for an earlier question is not the answer to this one.
    server.set_nonblocking(true).unwrap();
    while server.recv(&mut [0; 64]).is_ok() {}
    server.set_nonblocking(false).unwrap();
    client.send_to(b"x", to).ok()?;
    Some(server.recv_from(&mut [0; 64]).ok()?.1.ip())
}

#[track_caller]
pub fn arrives(client: &UdpSocket, to: &str, server: &UdpSocket) -> String {
    eventually(&format!("a packet to {to}"), || pass(client, to, server)).to_string()
}

/// Whether packets from `machine` are refused; false when nothing comes back.
fn is_refused(machine: &Machine, to: &str) -> bool {
    let socket = machine.udp("0.0.0.0:0");
    socket.connect(to).unwrap();
    socket.send(b"x").unwrap();
    let error = socket.recv(&mut [0; 64]).unwrap_err();
    assert!(
        matches!(error.kind(), ErrorKind::ConnectionRefused | ErrorKind::WouldBlock),
        "{error}"
    );
    error.kind() == ErrorKind::ConnectionRefused
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn udp_clients_follow_the_pods_of_a_service() {
    let (net, api) = (Net::new(), Api::default());
    let pods = sockets(&net);
    let fronts = [
        "192.0.2.9:30514",
        "203.0.113.9:514",
        "203.0.113.10:514",
        "10.96.0.5:514",
    ];
    // A fixed source port each, as syslog and SIP have. The first flow is older than the Service: it ends at the node.
    let clients = [1, 2, 3, 4].map(|p| net.client.udp(&format!("{CLIENT}:{}", 4000 + p)));
    clients[0].send_to(b"x", fronts[0]).unwrap();
    let _proxy = net.proxy(&api);
    api.put("services", "syslog", syslog(json!({"externalIPs": ["203.0.113.9"]})));
    for pod in [0, 1] {
        serve(&api, "syslog", &[endpoint(pod, true)]);
        for (client, to) in clients.iter().zip(fronts) {
            arrives(client, to, &pods[pod]);
        }
    }
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn udp_clients_follow_the_pod_of_a_host_port() {
    let (net, api) = (Net::new(), Api::default());
    let pods = sockets(&net);
    let client = net.client.udp(&format!("{CLIENT}:4001"));
    let _proxy = net.proxy(&api);
    for i in [0, 1] {
        let ports = json!([{"containerPort": 5514, "hostPort": 514, "protocol": "UDP"}]);
        let pod = json!({
            "metadata": {}, "spec": {"nodeName": "n1", "containers": [{"name": "c", "ports": ports}]},
            "status": {"phase": "Running", "podIP": PODS[i]},
        });
        api.put("pods", &format!("p{i}"), pod);
        arrives(&client, "192.0.2.9:514", &pods[i]);
        api.remove("pods", &format!("p{i}"));
    }
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_client_keeps_its_pod_as_long_as_it_comes_back_in_time() {
    let (net, api) = (Net::new(), Api::default());
    let pods = sockets(&net);
    let proxy = net.proxy(&api);
    let sticky = |seconds: u32| {
        let config = json!({"clientIP": {"timeoutSeconds": seconds}});
        let extra = json!({"sessionAffinity": "ClientIP", "sessionAffinityConfig": config});
        api.put("services", "syslog", syslog(extra));
    };
    sticky(600);
    serve(&api, "syslog", &[endpoint(0, true), endpoint(1, true)]);
    let connect = || {
        let client = net.client.udp("0.0.0.0:0");
        eventually("either pod", || {
            (0..2).find(|i| pass(&client, "192.0.2.9:30514", &pods[*i]).is_some())
        })
    };
    let first = connect();
    // How long the kernel keeps the client: `CLIENT timeout 10m expires 9m59s992ms`.
    let left = || {
        let rules = net.node.tool("nft", &["list", "ruleset"], String::new());
        let (_, rest) = rules.split_once(&format!("{{ {CLIENT} timeout ")).unwrap();
        milliseconds(rest.split([' ', ',']).nth(2).unwrap())
    };
    // Any further connection renews it, also by another way to the Service, and goes to the same pod.
    eventually("a renewal", || {
        let aged = left();
        arrives(&net.client.udp("0.0.0.0:0"), "203.0.113.10:514", &pods[first]);
        (left() > aged).then_some(())
    });
    for _ in 0..20 {
        assert_eq!(connect(), first);
    }
    // A restart of the proxy writes the table anew.
    let table = || {
        let rules = net.node.tool("nft", &["-a", "list", "ruleset"], String::new());
        rules.lines().next().unwrap().to_owned()
    };
    let before = table();
    drop(proxy);
    let _proxy = net.proxy(&api);
    eventually("a new table", || (table() != before).then_some(()));
    for _ in 0..20 {
        assert_eq!(connect(), first);
    }
    sticky(30);
    eventually("the new timeout", || {
        assert_eq!(connect(), first);
        (left() <= 30_000).then_some(())
    });
}

/// `9m59s992ms`
fn milliseconds(text: &str) -> u128 {
    keelson_stdx::duration::parse(text).unwrap().as_millis()
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn addresses_of_clients_are_kept_where_the_answer_finds_its_way() {
    let (net, api) = (Net::new(), Api::default());
    let pods = sockets(&net);
    let (outside, inside) = (net.client.udp("0.0.0.0:0"), net.pods[0].udp("0.0.0.0:0"));
    let _proxy = net.proxy(&api);
    api.put("services", "syslog", syslog(json!({})));
    serve(&api, "syslog", &[endpoint(1, true)]);
    assert_eq!(arrives(&outside, "10.96.0.5:514", &pods[1]), NODE);
    assert_eq!(arrives(&inside, "10.96.0.5:514", &pods[1]), PODS[0]);
    assert_eq!(arrives(&outside, "192.0.2.9:30514", &pods[1]), NODE);
    // A pod that reaches itself must get the answer from the Service.
    serve(&api, "syslog", &[endpoint(0, true)]);
    assert_eq!(arrives(&inside, "10.96.0.5:514", &pods[0]), NODE);
    eventually("a refusal", || is_refused(&net.pods[0], "10.96.0.5:515").then_some(()));
    assert!(!is_refused(&net.pods[0], "10.96.0.6:514"));
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn policy_local_drops_outsiders_and_serves_the_cluster() {
    let (net, api) = (Net::new(), Api::default());
    let pods = sockets(&net);
    let (outside, inside) = (net.client.udp("0.0.0.0:0"), net.pods[0].udp("0.0.0.0:0"));
    let node = net.node.udp("0.0.0.0:0");
    let _proxy = net.proxy(&api);
    let port = net.node.listen("0.0.0.0:0").local_addr().unwrap().port();
    let local = json!({"externalTrafficPolicy": "Local", "healthCheckNodePort": port});
    api.put("services", "syslog", syslog(local.clone()));
    let health = || {
        let mut stream = net.client.connect(&format!("{NODE}:{port}")).ok()?;
        stream
            .write_all(b"GET / HTTP/1.1\r\nHost: n1\r\nConnection: close\r\n\r\n")
            .ok()?;
        let mut text = String::new();
        stream.read_to_string(&mut text).ok()?;
        // A port that is closing sends nothing.
        Some((text.split(' ').nth(1)?.to_owned(), text))
    };
    // The only endpoint is on another node.
    serve(&api, "syslog", &[endpoint(2, true)]);
    for to in ["192.0.2.9:30514", "203.0.113.10:514"] {
        assert_eq!(arrives(&inside, to, &pods[2]), PODS[0]);
        assert_eq!(arrives(&node, to, &pods[2]), NODE);
        assert_eq!(pass(&outside, to, &pods[2]), None);
        assert!(
            !is_refused(&net.client, to),
            "{to}: dropped, so that the client tries another node"
        );
    }
    assert_eq!(eventually("the health port", health).0, "503");
    // The last pod here serves until it ends, though balancers are told to go elsewhere.
    serve(&api, "syslog", &[endpoint(2, true), endpoint(1, false)]);
    assert_eq!(arrives(&outside, "192.0.2.9:30514", &pods[1]), CLIENT);
    assert_eq!(health().unwrap().0, "503");
    serve(&api, "syslog", &[endpoint(2, true), endpoint(1, true)]);
    let (_, text) = eventually("a healthy node", || health().filter(|(code, _)| code == "200"));
    assert!(text.contains("x-load-balancing-endpoint-weight: 1\r\n"), "{text}");
    let body: Value = serde_json::from_str(text.split("\r\n\r\n").nth(1).unwrap()).unwrap();
    let service = json!({"namespace": "default", "name": "syslog"});
    assert_eq!(
        body,
        json!({"service": service, "localEndpoints": 1, "serviceProxyHealthy": true})
    );
    // Nobody serves anywhere: said at once.
    serve(&api, "syslog", &[]);
    eventually("a refusal", || is_refused(&net.client, "192.0.2.9:30514").then_some(()));
    api.remove("services", "syslog");
    eventually("the health port to close", || health().is_none().then_some(()));
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_balancers_address_is_open_to_its_source_ranges_only() {
    let (net, api) = (Net::new(), Api::default());
    let pods = sockets(&net);
    let outside = net.client.udp("0.0.0.0:0");
    let _proxy = net.proxy(&api);
    serve(&api, "syslog", &[endpoint(0, true)]);
    let ranges = |r: Value| api.put("services", "syslog", syslog(json!({"loadBalancerSourceRanges": r})));
    ranges(json!(["198.51.100.0/24"]));
    arrives(&outside, "203.0.113.10:514", &pods[0]);
    // Ranges may overlap and need not begin at their first address.
    ranges(json!(["10.0.0.1/8", " 10.1.0.0/16 ", "2001:db8::/32"]));
    eventually("the range", || {
        let stranger = net.client.udp("0.0.0.0:0");
        pass(&stranger, "203.0.113.10:514", &pods[0]).is_none().then_some(())
    });
    arrives(&outside, "192.0.2.9:30514", &pods[0]);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_ruleset_that_others_emptied_or_loaded_again_is_put_right() {
    let (net, api) = (Net::new(), Api::default());
    let pods = sockets(&net);
    let _proxy = net.proxy(&api);
    api.put("services", "syslog", syslog(json!({})));
    serve(&api, "syslog", &[endpoint(0, true)]);
    let serves = |pod: &UdpSocket| {
        let client = net.client.udp("0.0.0.0:0");
        pass(&client, "192.0.2.9:30514", pod).map(|_| ())
    };
    eventually("the Service", || serves(&pods[0]));
    let saved = net.node.tool("nft", &["list", "ruleset"], String::new());
    serve(&api, "syslog", &[endpoint(1, true)]);
    eventually("the new pod", || serves(&pods[1]));
    // As `systemctl restart nftables` does, with an empty file and with one that was saved.
    for loaded in ["", &saved] {
        net.node.nft("flush ruleset\n");
        net.node.nft(&format!("flush ruleset\n{loaded}"));
        eventually("the rules", || serves(&pods[1]));
    }
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn two_services_with_one_address_leave_the_others_alone() {
    let (net, api) = (Net::new(), Api::default());
    let pods = sockets(&net);
    let client = net.client.udp("0.0.0.0:0");
    let _proxy = net.proxy(&api);
    let made = |at: &str, ip: &str| {
        let spec =
            json!({"clusterIP": ip, "externalIPs": ["203.0.113.9"], "ports": [{"port": 514, "protocol": "UDP"}]});
        json!({"metadata": {"creationTimestamp": at}, "spec": spec})
    };
    serve(&api, "old", &[endpoint(0, true)]);
    serve(&api, "new", &[endpoint(1, true)]);
    api.put("services", "new", made("2026-02-02T00:00:00Z", "10.96.0.7"));
    arrives(&client, "203.0.113.9:514", &pods[1]);
    api.put("services", "old", made("2026-01-01T00:00:00Z", "10.96.0.6"));
    arrives(&client, "10.96.0.6:514", &pods[0]);
    arrives(&client, "10.96.0.7:514", &pods[1]);
    let stranger = net.client.udp("0.0.0.0:0");
    arrives(&stranger, "203.0.113.9:514", &pods[0]);
    api.remove("services", "old");
    let stranger = net.client.udp("0.0.0.0:0");
    arrives(&stranger, "203.0.113.9:514", &pods[1]);
}
