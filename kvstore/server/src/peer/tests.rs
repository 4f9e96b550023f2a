//! Three members over real sockets: TCP, unix, TLS with certificates on both sides; and what does not belong on the port.
#![allow(clippy::unwrap_used)]
use super::{from_status, to_status};
use crate::requests::{get, put};
use crate::{Bootstrap, ListenAddr, Options, Peers, Server};
use futures::future::try_join_all;
use keelson_proto::peer as peerpb;
use keelson_raft::TransportError;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, ExtendedKeyUsagePurpose, IsCa, KeyPair};
use rustls::RootCertStore;
use rustls::server::WebPkiClientVerifier;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

const PATIENCE: Duration = Duration::from_secs(30);

#[allow(dead_code, reason = "the test programs use the rest")]
#[path = "../../tests/common/free.rs"]
mod free;

struct Place {
    url: String,
    listener: ListenAddr,
}

fn options(dir: &Path, name: &str, places: &BTreeMap<String, Place>, tls: Option<&Tls>) -> Options {
    let mut o = Options::new(name, dir.join(name));
    let members = places.iter().map(|(n, p)| (n.clone(), vec![p.url.clone()])).collect();
    o.bootstrap = Bootstrap::New {
        members,
        token: "tkn".into(),
    };
    o.raft.heartbeat = Duration::from_millis(50);
    o.raft.election = Duration::from_millis(500);
    let place = &places[name];
    o.peers = Peers {
        listeners: vec![place.listener.clone()],
        advertise_urls: vec![place.url.clone()],
        server_tls: tls.map(|t| t.server.clone()),
        client_tls: tls.map(|t| t.client.clone()),
        ..Peers::default()
    };
    o
}

async fn start(dir: &Path, places: &BTreeMap<String, Place>, tls: Option<&Tls>) -> Vec<Server> {
    let starting = places.keys().map(|name| Server::start(options(dir, name, places, tls)));
    try_join_all(starting).await.unwrap()
}

fn leader(servers: &[Server]) -> Option<usize> {
    servers.iter().position(|s| s.core.log.is_leader())
}

async fn wait(what: &str, until: impl Fn() -> bool) {
    let begun = Instant::now();
    while !until() {
        assert!(begun.elapsed() < PATIENCE, "{what}");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

/// A put by each member, read at each member.
async fn works(servers: &[Server]) {
    for (i, s) in servers.iter().enumerate() {
        let key = format!("k{i}");
        s.kv().put(put(&key, vec![7; 100_000])).await.unwrap();
        for reader in servers {
            let read = reader.kv().range(get(&key)).await;
            let view = |s: &Server| (s.core.name.clone(), s.core.log.leader(), s.core.log.applied_index());
            let views: Vec<_> = servers.iter().map(view).collect();
            assert_eq!(
                read.as_ref().map(|r| r.count).ok(),
                Some(1),
                "{read:?} by {} among {views:?}",
                reader.core.name
            );
        }
    }
}

fn tcp_places() -> BTreeMap<String, Place> {
    let place = || {
        let addr = SocketAddr::from(([127, 0, 0, 1], free::port()));
        Place {
            url: format!("http://{addr}"),
            listener: ListenAddr::Tcp(addr),
        }
    };
    (0..3).map(|i| (format!("m{i}"), place())).collect()
}

async fn stop(servers: Vec<Server>) {
    for s in servers {
        s.shutdown().await;
    }
}

#[tokio::test]
async fn three_members_over_tcp() {
    let dir = tempfile::tempdir().unwrap();
    let places = tcp_places();
    let mut servers = start(dir.path(), &places, None).await;
    works(&servers).await;
    wait("nobody leads", || leader(&servers).is_some()).await;
    let first = leader(&servers).unwrap();
    let (name, term) = (servers[first].core.name.clone(), servers[first].core.log.term());
    // One that stops hands over.
    servers.remove(first).shutdown().await;
    wait("nobody took over", || leader(&servers).is_some()).await;
    assert_eq!(servers[leader(&servers).unwrap()].core.log.term(), term + 1);
    works(&servers).await;
    // And comes back to what it missed.
    servers.push(Server::start(options(dir.path(), &name, &places, None)).await.unwrap());
    works(&servers).await;
    stop(servers).await;
}

#[tokio::test]
async fn three_members_over_unix_sockets() {
    let dir = tempfile::tempdir().unwrap();
    let place = |i: usize| {
        let path = dir.path().join(format!("s{i}"));
        let place = Place {
            url: format!("unix://{}", path.display()),
            listener: ListenAddr::Unix(path),
        };
        (format!("m{i}"), place)
    };
    let places = (0..3).map(place).collect();
    let servers = start(dir.path(), &places, None).await;
    works(&servers).await;
    stop(servers).await;
}

/// Connections in a second to a member that is away: heartbeats, greetings, and replication with its growing pauses.
const DIALS_MAX: usize = 120;

#[tokio::test]
async fn a_member_that_is_away_is_not_dialled_all_the_time() {
    let dir = tempfile::tempdir().unwrap();
    let mut places = tcp_places();
    let away = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let place = places.get_mut("m2").unwrap();
    place.url = format!("http://{}", away.local_addr().unwrap());
    let starting = ["m0", "m1"].map(|name| Server::start(options(dir.path(), name, &places, None)));
    let servers = try_join_all(starting).await.unwrap();
    works(&servers).await;
    let mut dials = 0;
    let counting = async {
        loop {
            drop(away.accept().await.unwrap());
            dials += 1;
        }
    };
    assert!(tokio::time::timeout(Duration::from_secs(1), counting).await.is_err());
    assert!((2..DIALS_MAX).contains(&dials), "{dials} connections");
    stop(servers).await;
}

struct Tls {
    server: Arc<rustls::ServerConfig>,
    client: Arc<rustls::ClientConfig>,
}

fn tls() -> Tls {
    let mut authority = CertificateParams::new(Vec::new()).unwrap();
    authority.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let issuer = CertifiedIssuer::self_signed(authority, KeyPair::generate().unwrap()).unwrap();
    let key = KeyPair::generate().unwrap();
    let mut params = CertificateParams::new(vec!["127.0.0.1".to_owned()]).unwrap();
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
    let certificate = params.signed_by(&key, &issuer).unwrap();
    let chain = vec![certificate.der().clone()];
    let secret = || rustls_pki_types::PrivateKeyDer::try_from(key.serialize_der()).unwrap();
    let mut roots = RootCertStore::empty();
    roots.add(issuer.der().clone()).unwrap();
    let roots = Arc::new(roots);
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let verifier = WebPkiClientVerifier::builder_with_provider(roots.clone(), provider.clone())
        .build()
        .unwrap();
    let server = rustls::ServerConfig::builder_with_provider(provider.clone())
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_client_cert_verifier(verifier)
        .with_single_cert(chain.clone(), secret())
        .unwrap();
    let client = rustls::ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(roots)
        .with_client_auth_cert(chain, secret())
        .unwrap();
    Tls {
        server: Arc::new(server),
        client: Arc::new(client),
    }
}

#[tokio::test]
async fn three_members_with_certificates() {
    let dir = tempfile::tempdir().unwrap();
    let mut places = tcp_places();
    for place in places.values_mut() {
        place.url = place.url.replace("http:", "https:");
    }
    let tls = tls();
    let servers = start(dir.path(), &places, Some(&tls)).await;
    works(&servers).await;
    // Whoever shows none is not spoken with.
    let ListenAddr::Tcp(addr) = places["m0"].listener else {
        panic!("a TCP port");
    };
    let mut plain = TcpStream::connect(addr).await.unwrap();
    plain
        .write_all(b"GET /members HTTP/1.1\r\nhost: x\r\n\r\n")
        .await
        .unwrap();
    let mut answer = Vec::new();
    let end = tokio::time::timeout(PATIENCE, plain.read_to_end(&mut answer))
        .await
        .unwrap();
    assert!(end.is_err() || !answer.starts_with(b"HTTP"), "{answer:?}");
    stop(servers).await;
}

/// Two members of which the first refuses whoever calls it: whichever leads, both serve.
#[tokio::test]
async fn a_member_that_nobody_can_call_is_reached_on_its_own_connections() {
    let dir = tempfile::tempdir().unwrap();
    let mut places = tcp_places();
    places.remove("m2");
    for place in places.values_mut() {
        place.url = place.url.replace("http:", "https:");
    }
    let tls = tls();
    let starting = places.keys().map(|name| {
        let mut options = options(dir.path(), name, &places, Some(&tls));
        if name == "m0" {
            options.peers.caller_check = Some(Arc::new(|_, _| Box::pin(async { Err("not from there".to_owned()) })));
        }
        Server::start(options)
    });
    let servers = try_join_all(starting).await.unwrap();
    works(&servers).await;
    for _ in 0..3 {
        wait("nobody leads", || leader(&servers).is_some()).await;
        let leads = leader(&servers).unwrap();
        let next = servers[1 - leads].core.member_id;
        servers[leads].core.cluster.move_leader(next).await.unwrap();
        wait("it does not lead", || leader(&servers) == Some(1 - leads)).await;
        works(&servers).await;
    }
    stop(servers).await;
}

#[tokio::test]
async fn garbage_on_the_peer_port_harms_nobody() {
    let dir = tempfile::tempdir().unwrap();
    let places = tcp_places();
    let servers = start(dir.path(), &places, None).await;
    let ListenAddr::Tcp(addr) = places["m0"].listener else {
        panic!("a TCP port");
    };
    for garbage in [
        &b"\x16\x03\x01garbage"[..],
        b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\xff\xff\xff\xff\xff\xff\xff\xff\xff",
    ] {
        let mut socket = TcpStream::connect(addr).await.unwrap();
        socket.write_all(garbage).await.unwrap();
        socket.shutdown().await.unwrap();
        let mut answer = Vec::new();
        // Closed, one way or another.
        let closed = tokio::time::timeout(PATIENCE, socket.read_to_end(&mut answer)).await;
        drop(closed.unwrap());
    }
    // Well-formed, and for another cluster.
    let channel = tonic::transport::Endpoint::from_shared(format!("http://{addr}")).unwrap();
    let mut client = peerpb::peer_client::PeerClient::connect(channel).await.unwrap();
    let vote = peerpb::VoteRequest {
        head: Some(peerpb::Head {
            cluster_id: 1,
            from: 2,
            to: 3,
        }),
        ballot: Some(peerpb::BallotId {
            term: 1 << 40,
            node: 2,
            committed: false,
        }),
        ..Default::default()
    };
    let refused = client.vote(vote).await.unwrap_err();
    assert!(matches!(from_status(&refused), TransportError::Refused(_)), "{refused}");
    assert!(servers.iter().all(|s| s.core.log.term() < 1 << 40));
    works(&servers).await;
    stop(servers).await;
}

#[tokio::test]
async fn the_pages_are_etcds() {
    let dir = tempfile::tempdir().unwrap();
    let places = tcp_places();
    let servers = start(dir.path(), &places, None).await;
    works(&servers).await;
    let get = |path| crate::dial::get(&places["m1"].url, path, &None, PATIENCE);
    let members = get("/members").await.unwrap();
    let cluster = members.headers[crate::bootstrap::CLUSTER_ID_HEADER].to_str().unwrap();
    assert_eq!(cluster, format!("{:x}", servers[0].core.cluster_id));
    let shown: serde_json::Value = serde_json::from_slice(&members.body).unwrap();
    assert_eq!(shown.as_array().unwrap().len(), 3);
    let url = shown[0]["peerURLs"][0].as_str().unwrap();
    assert!(url.starts_with("http://127.0.0.1:"));
    let version: serde_json::Value = serde_json::from_slice(&get("/version").await.unwrap().body).unwrap();
    assert_eq!(version["etcdserver"], crate::core::VERSION);
    assert!(get("/health").await.unwrap().status.is_success());
    assert_eq!(get("/raft").await.unwrap().status, 404);
    stop(servers).await;
}

#[test]
fn causes_survive_the_way() {
    for error in [
        TransportError::Removed,
        TransportError::Refused("why".into()),
        TransportError::TimedOut,
    ] {
        assert_eq!(from_status(&to_status(error.clone())), error);
    }
    let gone = to_status(TransportError::Unreachable("gone".into()));
    assert!(matches!(from_status(&gone), TransportError::Unreachable(_)));
}

/// All members share this test's thread, so a deletion that ran on it would let no renewal through.
#[tokio::test]
async fn leases_are_renewed_while_a_long_deletion_is_applied() {
    use crate::requests::{delete, txn};
    use keelson_proto::etcdserverpb::{LeaseGrantRequest, LeaseRevokeRequest, request_op::Request};
    for threads in [1, 2] {
        let dir = tempfile::tempdir().unwrap();
        let place = |name: &str| {
            let path = dir.path().join(format!("{name}:1"));
            (
                name.to_owned(),
                Place {
                    url: format!("unix://{}", path.display()),
                    listener: ListenAddr::Unix(path),
                },
            )
        };
        let places = BTreeMap::from(["m0", "m1"].map(place));
        let starting = places.keys().map(|name| {
            let mut options = options(dir.path(), name, &places, None);
            (options.limits.txn_ops, options.raft.election) = (1000, Duration::from_secs(5));
            Server::start_with_threads(options, threads)
        });
        let servers = try_join_all(starting).await.unwrap();
        wait("a leader", || leader(&servers).is_some()).await;
        let leader = &servers[leader(&servers).unwrap()];
        for thousand in 0..60 {
            let puts = (0..1000).map(|n| Request::RequestPut(put(&format!("k{thousand}-{n}"), "")));
            leader.kv().txn(txn(vec![], puts.collect(), vec![])).await.unwrap();
        }
        for id in [7, 8] {
            leader
                .kv()
                .lease_grant(LeaseGrantRequest { id, ttl: 60 })
                .await
                .unwrap();
        }

        let (kv, store) = (leader.kv(), &leader.core.store);
        let (log, before) = (&leader.core.log, leader.core.log.applied_index());
        let revoking = async {
            wait("the deletion begins", || store.applies_long()).await;
            kv.lease_revoke(LeaseRevokeRequest { id: 8 }).await.unwrap();
        };
        let renew = async |server: &Server| {
            wait("the revocation is committed", || log.committed_index() >= before + 2).await;
            let kv = server.kv();
            let other = async { (kv.lease_keep_alive(7).await.unwrap().ttl, store.applies_long()) };
            let (revoked, other) = tokio::join!(kv.lease_keep_alive(8), other);
            assert_eq!(
                (revoked.unwrap().ttl, other),
                (0, (60, true)),
                "only the revoked lease waits for apply"
            );
        };
        let deleting = kv.delete_range(delete("k", "l", false));
        let (deleted, ..) = tokio::join!(deleting, revoking, renew(&servers[0]), renew(&servers[1]));
        assert_eq!(deleted.unwrap().deleted, 60_000);
        futures::future::join_all(servers.into_iter().map(Server::shutdown)).await;
    }
}
