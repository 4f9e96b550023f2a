//! A relayed connection never comes back to the ingress, whether namespaces are isolated or not.

use super::*;
use crate::tests::external::external_name;
use crate::tests::peers::ask_tls;

async fn relay_to(fixture: &Fixture, server: SocketAddr, further: Vec<Value>) {
    let mut objects = vec![
        ingress("pass/ Prefix external", &[("ssl-passthrough", "true")]),
        external_name(&name_of(&server.ip().to_string()), server.port()),
    ];
    objects.extend(further);
    fixture.apply(&objects);
    assert_eq!(
        ask_tls(fixture.connect(443).await, "pass", &[], "GET pass/").await,
        "refused"
    );
}

#[tokio::test]
async fn no_connection_is_relayed_to_a_port_of_the_ingress_on_any_node() {
    // This machine, another node, the two addresses of that node in its pod range, and a server that is no node.
    for (ip, expected) in [
        ("127.0.0.1", 0),
        ("127.3.0.2", 0),
        ("127.1.9.0", 0),
        ("127.1.9.1", 0),
        ("127.4.0.1", 1),
    ] {
        let cluster = Cluster::new(false).await;
        let server = Server::start(ip).await;
        let cluster_ip = Server::start("127.2.0.1").await;
        let ports = json!([{"name": "web", "port": cluster_ip.address.port()}]);
        cluster.service(
            "x/disguise",
            json!({"clusterIPs": ["127.2.0.1"], "ports": ports}),
            server.address,
        );
        cluster.watch().await;
        for target in [&server, &cluster_ip] {
            // The Gateway makes the server's port a port of the ingress.
            let gateway = gateway_route("TLSRoute", server.address.port(), json!({}));
            relay_to(&cluster.fixture, target.address, gateway).await;
            assert_eq!(target.connections(), expected, "{ip} by {}", target.address);
        }
    }
}

#[tokio::test]
async fn a_connection_that_returns_through_a_load_balancer_is_not_relayed_again() {
    let fixture = fixture(false).await;
    let ingress = fixture.ports[&443].0;
    let balancer = TcpListener::bind("127.4.0.1:0").await.unwrap();
    let address = balancer.local_addr().unwrap();
    let rounds = Arc::new(AtomicUsize::new(0));
    let counter = rounds.clone();
    tokio::spawn(async move {
        // A loop would end after three rounds, so that this test fails quickly.
        while counter.load(Ordering::SeqCst) < 3 {
            let (mut client, _) = balancer.accept().await.unwrap();
            counter.fetch_add(1, Ordering::SeqCst);
            let mut server = TcpStream::connect(ingress).await.unwrap();
            tokio::spawn(async move { tokio::io::copy_bidirectional(&mut client, &mut server).await });
        }
    });
    relay_to(&fixture, address, Vec::new()).await;
    assert_eq!(rounds.load(Ordering::SeqCst), 1);
}
