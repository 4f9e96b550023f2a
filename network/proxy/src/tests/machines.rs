//! A node with pods and a client around it, as network namespaces.

use crate::{Family, Options, PodTraffic};
use keelson_testing::{Api, Machine};
use std::thread::JoinHandle;
use tokio_util::sync::CancellationToken;

pub const NODE: &str = "192.0.2.9";
pub const NODE6: &str = "2001:db8::9";
/// The last pod is on another node.
pub const PODS: [&str; 3] = ["10.244.0.20", "10.244.0.21", "10.244.1.30"];
pub const PODS6: [&str; 3] = ["fd44::20", "fd44::21", "fd44:0:0:1::30"];
pub const CLIENT: &str = "198.51.100.7";
pub const CLIENT6: &str = "2001:db8:1::7";

/// The node routes between the others: over `pod0` to `pod2`, and `wan3`. It also has the address 10.244.0.2.
pub struct Net {
    pub node: Machine,
    pub pods: [Machine; 3],
    pub client: Machine,
}

/// Dropping it stops the proxy, and asserts that the kernel accepted every transaction.
pub struct Running {
    stop: CancellationToken,
    thread: Option<JoinHandle<()>>,
    options: Options,
}

impl Drop for Running {
    fn drop(&mut self) {
        self.stop.cancel();
        let ended = self.thread.take().unwrap().join();
        if !std::thread::panicking() {
            ended.unwrap();
            assert!(!self.options.metrics.render().contains("sync_failures_total{"));
        }
    }
}

fn machine() -> Machine {
    let machine = Machine::new();
    machine.sysctl("ipv6/conf/default/accept_dad", "0");
    machine
}

impl Net {
    pub fn new() -> Net {
        let net = Net {
            node: machine(),
            pods: [(); 3].map(|()| machine()),
            client: machine(),
        };
        net.node.ip(
            "link add out type bridge\naddress add 192.0.2.9/24 dev out\nlink set out up\nroute add default dev out\n\
                     address add 10.244.0.2/32 dev lo\n",
        );
        let pods = (0..3).map(|i| (&net.pods[i], "pod", PODS[i], PODS6[i]));
        for (i, (machine, kind, v4, v6)) in pods.chain([(&net.client, "wan", CLIENT, CLIENT6)]).enumerate() {
            // With fixed neighbours, no packet waits for address resolution.
            let (link, mac) = (format!("{kind}{i}"), "02:00:00:00:00:01");
            let end = |link: &str, own: &str, peer: &str| {
                format!(
                    "link set {link} up\naddress add {own} dev {link}\nroute add {peer} dev {link}\n\
                 neighbour add {peer} lladdr {mac} dev {link}\n"
                )
            };
            let pair = format!(
                "link add {link} address {mac} type veth peer name eth0 address {mac} netns {}\n",
                machine.id()
            );
            net.node.ip(&(pair + &end(&link, NODE, v4) + &end(&link, NODE6, v6)));
            let routes = format!("route add default via {NODE}\nroute add ::/0 via {NODE6}\n");
            machine.ip(&(end("eth0", v4, NODE) + &end("eth0", v6, NODE6) + &routes));
        }
        for name in [
            "ipv4/ip_forward",
            "ipv6/conf/all/forwarding",
            "ipv4/conf/all/route_localnet",
        ] {
            net.node.sysctl(name, "1");
        }
        // Tests ask more often whether they are refused than the kernel would tell.
        net.node.sysctl("ipv4/icmp_ratemask", "0");
        net
    }

    pub fn proxy(&self, api: &Api) -> Running {
        self.proxy_with(api, options())
    }

    pub fn proxy_with(&self, api: &Api, options: Options) -> Running {
        let stop = CancellationToken::new();
        let work = crate::run(options.clone(), api.client(), stop.clone());
        let thread = self
            .node
            .run(|| std::thread::spawn(|| runtime().block_on(work).unwrap()));
        Running {
            stop,
            thread: Some(thread),
            options,
        }
    }
}

pub fn runtime() -> tokio::runtime::Runtime {
    tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap()
}

pub fn options() -> Options {
    let pods = vec!["10.244.0.0/16".parse().unwrap(), "fd44::/56".parse().unwrap()];
    Options {
        node_ips: vec![NODE.parse().unwrap()],
        families: Family::ALL.to_vec(),
        service_cidrs: vec!["10.96.0.0/16".parse().unwrap()],
        pod_traffic: PodTraffic::Ranges(pods.clone()),
        masquerade_cidrs: pods,
        host_ports: true,
        localhost_node_ports: true,
        local_dns: vec![[10, 244, 0, 2].into()],
        ..Options::new("n1".into(), "keelson-test".into())
    }
}
