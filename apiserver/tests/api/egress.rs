//! Every kind of outgoing connection takes the proxy that the EgressSelectorConfiguration names for its network.

use super::harness::{Cluster, until, write};
use super::identity_mocks::{Mock, admin_of, bearer, configure};
use base64::prelude::{BASE64_STANDARD, Engine};
use futures::{StreamExt, stream};
use keelson_apiserver::{EgressNetwork, EgressSelector, audit};
use keelson_auth::WebhookOptions;
use keelson_auth::modes::Mode;
use keelson_proto_konnectivity::proxy_service_server::{ProxyService, ProxyServiceServer};
use keelson_proto_konnectivity::{Opened, Packet, Step, Transfer};
use keelson_storage::etcd_client;
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream, UnixListener};
use tonic::{Request, Response, Streaming};

/// A proxy that leads every connection to one server, and records the ports that were requested.
struct Proxy {
    server: String,
    ports: Mutex<BTreeSet<u16>>,
}

impl Proxy {
    fn leading_to(url: &str) -> Arc<Proxy> {
        Arc::new(Proxy {
            server: url.rsplit('/').next().unwrap().into(),
            ports: Mutex::default(),
        })
    }

    async fn open(&self, address: &str) -> TcpStream {
        self.ports
            .lock()
            .insert(address.rsplit(':').next().unwrap().parse().unwrap());
        TcpStream::connect(&self.server).await.unwrap()
    }

    async fn serve_connect(self: Arc<Self>, client: impl keelson_net::client::Io) -> std::io::Result<()> {
        let mut client = BufReader::new(client);
        let mut head = String::new();
        while client.read_line(&mut head).await? > 2 {}
        let mut server = self.open(head.split(' ').nth(1).unwrap()).await;
        client.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await?;
        tokio::io::copy_bidirectional(&mut client, &mut server).await.map(drop)
    }

    async fn listen_on_tcp(self: Arc<Self>) -> Value {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                tokio::spawn(self.clone().serve_connect(client));
            }
        });
        json!({"proxyProtocol": "HTTPConnect", "transport": {"tcp": {"url": url}}})
    }

    fn listen_on_socket(self: Arc<Self>, directory: &Path, protocol: &str) -> Value {
        let socket = directory.join(protocol);
        let clients = tokio_stream::wrappers::UnixListenerStream::new(UnixListener::bind(&socket).unwrap());
        if protocol == "GRPC" {
            tokio::spawn(
                tonic::transport::Server::builder()
                    .add_service(ProxyServiceServer::from_arc(self))
                    .serve_with_incoming(clients),
            );
        } else {
            tokio::spawn(
                clients
                    .map(move |client| tokio::spawn(self.clone().serve_connect(client.unwrap())))
                    .count(),
            );
        }
        json!({"proxyProtocol": protocol, "transport": {"uds": {"udsName": socket}}})
    }
}

#[tonic::async_trait]
impl ProxyService for Proxy {
    type ProxyStream = stream::BoxStream<'static, tonic::Result<Packet>>;

    async fn proxy(&self, request: Request<Streaming<Packet>>) -> tonic::Result<Response<Self::ProxyStream>> {
        let connection_id = 7;
        let mut packets = request.into_inner();
        let address = packets.message().await?.unwrap().open.unwrap().address;
        let (reader, mut writer) = self.open(&address).await.into_split();
        tokio::spawn(async move {
            while let Ok(Some(Packet {
                transfer: Some(transfer),
                ..
            })) = packets.message().await
            {
                assert_eq!(transfer.connection_id, connection_id);
                writer.write_all(&transfer.bytes).await.unwrap();
            }
        });
        let opened = Packet {
            step: Step::Opened.into(),
            opened: Some(Opened {
                connection_id,
                error: String::new(),
            }),
            ..Packet::default()
        };
        let transfers = tokio_util::io::ReaderStream::new(reader).map(move |bytes| {
            Ok(Packet {
                step: Step::Transfer.into(),
                transfer: Some(Transfer {
                    connection_id,
                    bytes: bytes?.into(),
                }),
                ..Packet::default()
            })
        });
        Ok(Response::new(stream::iter([Ok(opened)]).chain(transfers).boxed()))
    }
}

fn read_selector(directory: &Path, selections: &[(&str, Value)]) -> Result<EgressSelector, String> {
    let selections = selections
        .iter()
        .map(|(name, connection)| json!({"name": name, "connection": connection}));
    let file = json!({"apiVersion": "apiserver.k8s.io/v1beta1", "kind": "EgressSelectorConfiguration",
        "egressSelections": Vec::from_iter(selections)});
    EgressSelector::read(&write(directory, "egress.yaml", &format!("\u{feff}{file}\r\n")))
}

/// Each caller has a port of its own: those of the control plane are below 10.
#[tokio::test]
async fn every_caller_takes_the_proxy_of_its_network() {
    let cluster = Cluster::start_with(tempfile::tempdir().unwrap(), super::harness::Store::Remote, |_| {}).await;
    let directory = cluster.dir.path();
    let long_response = "a line\n".repeat(100_000);
    let served = json!(long_response);
    let mock = Mock::start(Arc::new(move |_, path, _| {
        (
            200,
            if path.contains("Logs") {
                served.clone()
            } else {
                json!({"status": {}})
            },
        )
    }))
    .await;
    let to_cluster = Proxy::leading_to(&mock.url);
    let to_control_plane = Proxy::leading_to(&mock.url);
    let to_etcd = Proxy::leading_to(&cluster.store_url());
    let selections = [
        ("cluster", to_cluster.clone().listen_on_socket(directory, "GRPC")),
        (
            "controlplane",
            to_control_plane.clone().listen_on_socket(directory, "HTTPConnect"),
        ),
        ("etcd", to_etcd.listen_on_tcp().await),
    ];
    let egress = read_selector(directory, &selections).unwrap();
    let etcd = etcd_client::Options {
        endpoints: vec!["http://127.0.0.1:1".into()],
        egress: egress.select(EgressNetwork::Etcd),
        ..Default::default()
    };
    let url = |port: u16| format!("https://127.0.0.1:{port}");
    let kubeconfig = |port: u16| {
        let server = json!({"server": url(port), "certificate-authority-data": BASE64_STANDARD.encode(&mock.ca)});
        write(
            directory,
            &format!("{port}.yaml"),
            &json!({"clusters": [{"cluster": server}]}).to_string(),
        )
    };
    let reviewer = |port| WebhookOptions {
        kubeconfig: kubeconfig(port),
        version: "v1".into(),
        accepted_ttl: Duration::ZERO,
        refused_ttl: Duration::ZERO,
    };
    let issuers = [(4, "controlplane"), (11, "cluster")].map(|(port, network)| {
        json!({"issuer": {"url": url(port), "audiences": ["app"], "egressSelectorType": network},
            "claimMappings": {"username": {"expression": "claims.sub"}}})
    });
    let starting = cluster.server_with(Arc::new(etcd_client::connect(&etcd).unwrap()), |options| {
        options.egress = egress;
        options.kubelet.ca = None;
        options.access.identity.token_webhook = Some(reviewer(1));
        options.access.identity.authorization_webhook = Some(reviewer(2));
        options.access.authorization.push(Mode::Webhook);
        options.access.identity.authentication_config = configure(&cluster, "Authentication", json!({"jwt": issuers}));
        options.audit.policy = Some(write(directory, "policy.yaml", include_str!("audit.yaml")));
        options.audit.webhook = Some(audit::WebhookOptions {
            kubeconfig: kubeconfig(3),
            initial_backoff: Duration::ZERO,
            delivery: Default::default(),
        });
    });
    let server = starting.await.unwrap();
    assert_eq!(bearer(&cluster, &server, Some("unknown")).get("/api").await.code, 401);
    assert_eq!(bearer(&cluster, &server, None).get("/api").await.code, 403);

    let admin = admin_of(&server);
    let service = |port: u16| json!({"namespace": "default", "name": "called", "port": port});
    let webhooks = [("url", json!(url(5))), ("service", service(12))].map(|(field, place)| {
        json!({"name": format!("{field}.example.com"), "admissionReviewVersions": ["v1"], "sideEffects": "None",
            "failurePolicy": "Ignore", "clientConfig": {field: place},
            "rules": [{"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["pods"]}]})
    });
    for (path, name, mut object) in [
        (
            "/api/v1/namespaces/default/services",
            "called",
            json!({"spec": {"type": "ExternalName", "externalName": "localhost"}}),
        ),
        (
            "/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations",
            "both",
            json!({"webhooks": webhooks}),
        ),
        (
            super::aggregated::SERVICES,
            "v1.example.com",
            json!({"spec": {"group": "example.com", "version": "v1", "groupPriorityMinimum": 1, "versionPriority": 1,
                "service": service(13)}}),
        ),
        (
            "/api/v1/nodes",
            "worker",
            json!({"status": {"addresses": [{"type": "InternalIP", "address": "127.0.0.1"}],
                "daemonEndpoints": {"kubeletEndpoint": {"Port": 14}}}}),
        ),
        ("/api/v1/namespaces/default/serviceaccounts", "web", json!({})),
        (
            "/api/v1/namespaces/default/pods",
            "web",
            json!({"spec": {"nodeName": "worker", "serviceAccountName": "web", "containers": [{"name": "c", "image": "app"}]}}),
        ),
    ] {
        object["metadata"] = json!({"name": name});
        admin.create(path, object).await;
    }
    let log = admin.get("/api/v1/namespaces/default/pods/web/log").await;
    assert!(log.text() == long_response, "{:.300}", log.text());
    until("the calls to the cluster", async || {
        *to_cluster.ports.lock() == (11..=14).collect()
    })
    .await;
    until("the calls to the control plane", async || {
        *to_control_plane.ports.lock() == (1..=5).collect()
    })
    .await;
}

#[test]
fn an_invalid_selection_is_refused_with_its_field() {
    let directory = tempfile::tempdir().unwrap();
    let direct = json!({"proxyProtocol": "Direct"});
    let over_tcp = |protocol: &str, url: &str| json!({"proxyProtocol": protocol, "transport": {"tcp": {"url": url}}});
    for (name, connection, expected) in [
        ("etcd", direct.clone(), "name: Duplicate"),
        ("nodes", direct.clone(), "name: must be"),
        ("cluster", json!({"proxyProtocol": "SOCKS"}), "connection.proxyProtocol"),
        (
            "cluster",
            json!({"proxyProtocol": "HTTPConnect"}),
            "connection.transport",
        ),
        (
            "cluster",
            over_tcp("Direct", "http://localhost"),
            "connection.transport",
        ),
        ("cluster", over_tcp("GRPC", "http://localhost"), "connection.transport"),
        (
            "cluster",
            over_tcp("HTTPConnect", "https://localhost"),
            "connection.transport.tcp: tlsConfig",
        ),
        (
            "cluster",
            over_tcp("HTTPConnect", "ftp://user:password@localhost"),
            "connection.transport.tcp",
        ),
    ] {
        let error = read_selector(directory.path(), &[("etcd", direct.clone()), (name, connection)]).unwrap_err();
        assert!(error.contains(&format!("egressSelections[1].{expected}")), "{error}");
        assert!(!error.contains("password"), "{error}");
    }
}
