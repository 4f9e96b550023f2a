//! A node with the engine and three pods, as network namespaces.

use crate::{DnsServer, Gate, Options};
use keelson_testing::{Api, Machine, PATIENCE, eventually};
use serde_json::{Value, json};
use std::cell::Cell;
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Runtime;

/// Hosts, which are also the ends of their addresses. `C` counts as a pod of another node.
pub const NODE: usize = 1;
pub const A: usize = 2;
pub const B: usize = 3;
pub const C: usize = 4;

pub fn ips(host: usize) -> [IpAddr; 2] {
    [format!("10.244.0.{host}"), format!("fd00::{host}")].map(|ip| ip.parse().unwrap())
}

/// A pod with the label `app: NAME`. Its port `web` is 8000 plus its host number.
pub fn pod(name: &str, host: usize) -> Value {
    let ports = json!([{"name": "web", "protocol": "UDP", "containerPort": 8000 + host}]);
    json!({
        "metadata": {"uid": name, "namespace": "default", "labels": {"app": name}},
        "spec": {"nodeName": if host == C { "there" } else { "here" }, "containers": [{"name": "c", "ports": ports}]},
        "status": {"podIPs": ips(host).map(|ip| json!({"ip": ip}))},
    })
}

/// Whether a datagram that is sent to `address` now arrives at `receiver`.
pub fn arrives(sender: &UdpSocket, address: SocketAddr, receiver: &UdpSocket) -> bool {
    let (sent, mut received) = (rand::random::<[u8; 8]>(), [0; 8]);
    sender.send_to(&sent, address).unwrap();
    while received != sent && receiver.recv(&mut received).is_ok() {}
    received == sent
}

pub struct Net {
    engine: Option<Runtime>,
    machines: [Machine; 4],
    /// Each client gets a new port, so that it continues no earlier connection.
    last_port: Cell<u16>,
    pub api: Api,
    pub gate: Arc<Gate>,
}

impl Net {
    pub fn new() -> Net {
        let mut net = Net {
            engine: None,
            machines: Default::default(),
            last_port: Cell::new(20_000),
            api: Default::default(),
            gate: Arc::default(),
        };
        net.machines
            .iter()
            .for_each(|machine| machine.sysctl("ipv6/conf/default/accept_dad", "0"));
        let node = net.host(NODE);
        node.sysctl("ipv4/ip_forward", "1");
        node.sysctl("ipv6/conf/all/forwarding", "1");
        node.sysctl("ipv4/conf/all/rp_filter", "0");
        node.sysctl("ipv4/conf/default/rp_filter", "0");
        for (name, host) in [("a", A), ("b", B), ("c", C)] {
            node.ip(&format!(
                "link add veth{host} up type veth peer name eth0 netns {}",
                net.host(host).id()
            ));
            for (ip, gateway) in ips(host).into_iter().zip(ips(NODE)) {
                net.host(host).ip(&format!(
                    "link set eth0 up\naddress add {ip} dev eth0\nroute add default via {gateway} dev eth0 onlink"
                ));
                node.ip(&format!(
                    "address add {gateway} dev veth{host}\nroute add {ip} dev veth{host}"
                ));
            }
            net.api.put("pods", name, pod(name, host));
        }
        for name in ["default", "kube-system"] {
            net.api
                .put("namespaces", name, json!({"metadata": {"labels": {"name": name}}}));
        }
        net.start();
        net.expect(&[(A, B, 1), (B, C, 1), (C, A, 1)], &[]);
        net
    }

    pub fn host(&self, host: usize) -> &Machine {
        &self.machines[host - 1]
    }

    pub fn start(&mut self) {
        let dns = ips(NODE)
            .into_iter()
            .zip(ips(10))
            .map(|(address, service)| DnsServer { address, service });
        let options = Options {
            node_name: "here".into(),
            table: "keelson.policy".into(),
            dns: dns.collect(),
        };
        // The runtime's threads inherit the namespace.
        let runtime = self.host(NODE).run(|| Runtime::new().unwrap());
        runtime.spawn(crate::run(
            options,
            self.api.client(),
            self.gate.clone(),
            Default::default(),
        ));
        self.engine = Some(runtime);
    }

    pub fn stop(&mut self) {
        self.engine = None;
    }

    /// Whether the gate lets a pod start within `time`.
    pub fn admits(&self, name: &str, host: usize, time: Duration) -> bool {
        self.gate
            .set_addresses(&serde_json::from_value(pod(name, host)).unwrap(), ips(host).into());
        Runtime::new()
            .unwrap()
            .block_on(async { tokio::time::timeout(time, self.gate.wait(name)).await.is_ok() })
    }

    /// Replaces the policy of the pod `app`, and waits until it is in force.
    pub fn policy(&self, app: &str, mut spec: Value) {
        let types = ["Ingress", "Egress"]
            .into_iter()
            .filter(|t| spec.get(t.to_lowercase()).is_some());
        spec["policyTypes"] = types.collect();
        spec["podSelector"] = json!({"matchLabels": {"app": app}});
        self.api
            .put("networkpolicies", app, json!({"metadata": {}, "spec": spec}));
        // Policies arrive in order, so a later one for a pod that has no machine shows that this one has.
        assert!(self.admits("marker", 99, PATIENCE));
        let port = self.next_port();
        let rules = json!([{"ports": [{"port": port}]}]);
        let marker =
            json!({"podSelector": {"matchLabels": {"app": "marker"}}, "policyTypes": ["Ingress"], "ingress": rules});
        self.api
            .put("networkpolicies", "marker", json!({"metadata": {}, "spec": marker}));
        self.wait_for_rules(|rules| rules.contains(&format!(" {port} ")));
    }

    pub fn wait_for_rules(&self, hold: impl Fn(&str) -> bool) {
        eventually("the rules", || hold(&self.host(NODE).nft("list ruleset")).then_some(()));
    }

    fn next_port(&self) -> u16 {
        self.last_port.replace(self.last_port.get() + 1)
    }

    /// A process that another test is starting may hold the port's last socket for a moment.
    pub fn server(&self, host: usize, address: SocketAddr) -> UdpSocket {
        let socket = eventually("the port", || {
            self.host(host).run(move || UdpSocket::bind(address).ok())
        });
        socket.set_read_timeout(Some(keelson_testing::SILENCE)).unwrap();
        socket
    }

    pub fn client(&self, host: usize, ip: IpAddr) -> UdpSocket {
        self.server(host, SocketAddr::new(ip, self.next_port()))
    }

    /// Checks connections (client, server, UDP port) in both families. Allowed ones must carry replies too.
    #[track_caller]
    pub fn expect(&self, allowed: &[(usize, usize, u16)], denied: &[(usize, usize, u16)]) {
        for case @ (from, to, port) in allowed.iter().chain(denied) {
            for (source, destination) in ips(*from).into_iter().zip(ips(*to)) {
                let address = SocketAddr::new(destination, *port);
                let (client, server) = (self.client(*from, source), self.server(*to, address));
                let what = format!("{source} to {address}");
                if allowed.contains(case) {
                    eventually(&what, || arrives(&client, address, &server).then_some(()));
                    eventually(&what, || {
                        arrives(&server, client.local_addr().unwrap(), &client).then_some(())
                    });
                } else {
                    assert!(!arrives(&client, address, &server), "{what}");
                }
            }
        }
    }
}
