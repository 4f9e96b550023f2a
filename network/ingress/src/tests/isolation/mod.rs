//! An Ingress reaches only what a pod of its namespace could reach, and acts only on its own hosts.
//!
//! The tenant has the namespace `x`, and its neighbour has `other`. Loopback stands for the cluster's network: 127.1/16
//! has the pods, 127.2/16 the cluster IPs, 127.3/16 the nodes, and 127.4/16 everything else.

mod hosts;
mod policies;
mod relays;
mod walk;

use super::*;
use crate::guard::services::Services;
use keelson_testing::Api;
use std::sync::atomic::{AtomicUsize, Ordering};
use tokio_util::sync::CancellationToken;

/// A proxy whose guard follows an API server in memory.
struct Cluster {
    fixture: Fixture,
    api: Api,
    stop: CancellationToken,
}

/// A server that counts its connections, and responds with `<reached>`.
struct Server {
    address: SocketAddr,
    connections: Arc<AtomicUsize>,
}

impl Server {
    async fn start(ip: &str) -> Server {
        let listener = TcpListener::bind((ip, 0)).await.unwrap();
        let address = listener.local_addr().unwrap();
        let connections = Arc::new(AtomicUsize::new(0));
        let counter = connections.clone();
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                counter.fetch_add(1, Ordering::SeqCst);
                let respond = |_| std::future::ready(http::Response::builder().body("<reached>".to_owned()));
                tokio::spawn(async move {
                    let builder = hyper_util::server::conn::auto::Builder::new(TokioExecutor::new());
                    let service = hyper::service::service_fn(respond);
                    builder.serve_connection(TokioIo::new(stream), service).await
                });
            }
        });
        Server { address, connections }
    }

    fn connections(&self) -> usize {
        self.connections.load(Ordering::SeqCst)
    }

    fn url(&self) -> String {
        format!(
            "http://{}:{}/",
            name_of(&self.address.ip().to_string()),
            self.address.port()
        )
    }
}

async fn fixture(isolates_namespaces: bool) -> Fixture {
    let options = Options {
        isolates_namespaces,
        has_network_policies: true,
        node_name: "own".into(),
        pod_ranges: vec!["127.1.0.0/16".parse().unwrap()],
        service_ranges: vec!["127.2.0.0/16".parse().unwrap()],
        ..Options::default()
    };
    Fixture::with_options(|address| address.is_loopback(), options).await
}

impl Cluster {
    /// Returns a cluster with both namespaces, the node `far`, and the pod behind the fixture's Services.
    async fn new(isolates_namespaces: bool) -> Cluster {
        let cluster = Cluster {
            fixture: fixture(isolates_namespaces).await,
            api: Api::default(),
            stop: CancellationToken::new(),
        };
        for name in ["x", "other"] {
            cluster
                .api
                .put("namespaces", name, json!({"metadata": {"labels": {"name": name}}}));
        }
        let addresses = json!([{"type": "InternalIP", "address": "127.3.0.2"}]);
        let node = json!({"metadata": {}, "spec": {"podCIDRs": ["127.1.9.0/24"]}, "status": {"addresses": addresses}});
        cluster.api.put("nodes", "far", node);
        cluster.pod("x/own", ([127, 0, 0, 1], cluster.fixture.a).into(), None);
        cluster
    }

    /// Adds a pod that has its name in the label `app`, and calls its port `web`.
    fn pod(&self, key: &str, address: SocketAddr, host_port: Option<u16>) {
        let port = json!({"name": "web", "containerPort": address.port(), "hostPort": host_port});
        let pod = json!({
            "metadata": {"uid": key, "labels": {"app": key.split_once('/').unwrap().1}},
            "spec": {"nodeName": "far", "containers": [{"name": "main", "ports": [port]}]},
            "status": {"podIPs": [{"ip": address.ip()}]},
        });
        self.api.put("pods", key, pod);
    }

    /// Adds a Service whose port `web` leads to `endpoint`.
    fn service(&self, key: &str, spec: Value, endpoint: SocketAddr) {
        self.api.put("services", key, json!({"metadata": {}, "spec": spec}));
        let slice = json!({
            "metadata": {"labels": {"kubernetes.io/service-name": key.split_once('/').unwrap().1}},
            "addressType": "IPv4",
            "ports": [{"name": "web", "port": endpoint.port()}],
            "endpoints": [{"addresses": [endpoint.ip()]}],
        });
        self.api.put("endpointslices", key, slice);
    }

    fn policy(&self, key: &str, spec: Value) {
        self.api
            .put("networkpolicies", key, json!({"metadata": {}, "spec": spec}));
    }

    /// Denies all ingress to the pod `other/closed`.
    fn close(&self) {
        let spec = json!({"podSelector": {"matchLabels": {"app": "closed"}}, "policyTypes": ["Ingress"]});
        self.policy("other/closed", spec);
    }

    /// Starts the guard's watches as a node does, and returns when they have read everything.
    async fn watch(&self) {
        let client = self.api.client();
        let guard = &self.fixture.proxy.guard;
        // First, so that the Nodes have arrived when the later watches have.
        guard.watch_nodes(&client, &self.stop);
        let services = keelson_client::node::services(&client, &self.stop);
        services.wait_synced().await;
        let slices = keelson_client::node::slices(&client, Default::default(), &self.stop);
        slices.wait_synced().await;
        guard.use_services(|| Services::new(services.store(), slices.store()));
        if self.fixture.options.isolates_namespaces {
            guard.watch_policies(&client, &self.stop).await;
        }
    }
}

/// Returns a DNS name for `host`, if that is an address. The translation rejects a literal address of loopback.
fn name_of(host: &str) -> String {
    match host.parse::<IpAddr>() {
        Ok(_) => format!("{}.address.test", host.replace('.', "-")),
        Err(_) => host.into(),
    }
}

/// Moves an object into the neighbour's namespace.
fn of_neighbour(mut object: Value) -> Value {
    object["metadata"]["namespace"] = "other".into();
    object
}

/// Returns a Gateway with one listener for the host `h`, and a route with this rule.
fn gateway_route(kind: &str, port: u16, rule: Value) -> Vec<Value> {
    let protocol = if kind == "TLSRoute" { "TLS" } else { "HTTP" };
    let listener =
        json!({"name": "l", "protocol": protocol, "port": port, "hostname": "h", "tls": {"mode": "Passthrough"}});
    vec![
        gateways::class(),
        object(
            "Gateway",
            "g",
            json!({"gatewayClassName": "class", "listeners": [listener]}),
        ),
        object(kind, "r", json!({"parentRefs": [{"name": "g"}], "rules": [rule]})),
    ]
}
