use super::*;
use keelson_stdx::failure::Failure;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::sleep;

/// The version of each server that answers. The others are silent.
#[derive(Default)]
struct Answering(Mutex<BTreeMap<String, u64>>);

impl Answering {
    fn set(&self, servers: &[(&str, u64)]) {
        *self.0.lock() = servers.iter().map(|(s, v)| ((*s).to_owned(), *v)).collect();
    }
}

#[async_trait::async_trait]
impl Probe for Answering {
    async fn ready(&self, server: &str, version_min: u64) -> Result<usize> {
        let version = self.0.lock().get(server).copied();
        match version {
            Some(version) if version >= version_min => Ok(0),
            Some(_) => Err(Failure::new("older")),
            None => std::future::pending().await,
        }
    }
}

#[test]
fn former_servers_and_the_seed_are_remembered() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("servers.json");
    std::fs::write(&file, "{").unwrap();
    let first = Servers::load(&file, "a");
    assert_eq!(first.candidates(), [("a".into(), 0)]);
    let both = first.updated(vec!["a".into(), "b".into()], 5, "a");
    assert!(both.former.is_empty());
    let last = both.updated(vec!["c".into()], 9, "a");
    assert_eq!(last.candidates(), [("c".into(), 0), ("b".into(), 9), ("a".into(), 9)]);
}

#[tokio::test(start_paused = true)]
async fn a_server_is_abandoned_only_for_a_better_one() {
    let servers = watch::Sender::new(Servers::default().updated(vec!["a".into(), "b".into()], 7, "former"));
    let (probe, chosen, refused) = (Answering::default(), watch::Sender::new(None::<Chosen>), Notify::new());
    let steps: [(&[_], u64, &str); 6] = [
        (&[("a", 7)], 10, "a"),
        (&[], 30, "a"),
        (&[("a", 7), ("b", 7)], 30, "a"),
        (&[("b", 7)], 4, "b"),
        (&[("former", 6)], 30, "b"),
        (&[("former", 8)], 4, "former"),
    ];
    let script = async {
        for (answering, seconds, expected) in steps {
            probe.set(answering);
            sleep(Duration::from_secs(seconds)).await;
            assert_eq!(chosen.borrow().as_ref().unwrap().server, expected, "{answering:?}");
        }
    };
    tokio::select! {
        () = script => {}
        () = choose::run(servers.subscribe(), &probe, &chosen, &refused) => panic!("ended"),
    }
}

#[tokio::test]
async fn connections_to_a_silent_server_are_closed_and_new_ones_reach_another() {
    let bind = async || {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        (listener.local_addr().unwrap().to_string(), listener)
    };
    let ((front, listener), a, b) = (bind().await, bind().await, bind().await);
    let servers = watch::Sender::new(Servers::default().updated(vec![a.0.clone(), b.0.clone()], 1, &a.0));
    let probe = Answering::default();
    probe.set(&[(&a.0, 1)]);
    let reach = async |server: &TcpListener| {
        let mut near = TcpStream::connect(&front).await.unwrap();
        let (mut far, _) = server.accept().await.unwrap();
        far.write_u8(7).await.unwrap();
        assert_eq!(near.read_u8().await.unwrap(), 7);
        (near, far)
    };
    let script = async {
        let (mut near, _far) = reach(&a.1).await;
        probe.set(&[(&b.0, 1)]);
        assert!(near.read_u8().await.is_err());
        reach(&b.1).await;
    };
    tokio::select! {
        done = tokio::time::timeout(Duration::from_secs(120), script) => done.unwrap(),
        () = serve(listener, servers.subscribe(), &probe) => panic!("ended"),
    }
}

/// Many machines, and servers that count them.
struct Crowd {
    chosen: Vec<watch::Sender<Option<Chosen>>>,
    /// The connections and the delay of each server that runs.
    servers: Mutex<BTreeMap<&'static str, (usize, Duration)>>,
}

#[async_trait::async_trait]
impl Probe for Crowd {
    async fn ready(&self, server: &str, _: u64) -> Result<usize> {
        let (connections, delay) = self
            .servers
            .lock()
            .get(server)
            .copied()
            .ok_or(Failure::new("refused"))?;
        sleep(delay).await;
        Ok(connections)
    }
}

impl Crowd {
    /// Lets servers run with these delays, and returns how many machines the first has after `seconds`.
    async fn after(&self, seconds: u32, delays: &[(&'static str, u64)]) -> usize {
        let users = |name| {
            self.chosen
                .iter()
                .filter(|c| c.borrow().as_ref().is_some_and(|c| c.server == name))
                .count()
        };
        for _ in 0..seconds {
            let servers = delays
                .iter()
                .map(|(name, delay)| (*name, (1 + 30 * users(*name), Duration::from_secs(*delay))));
            *self.servers.lock() = servers.collect();
            sleep(Duration::from_secs(1)).await;
        }
        users(delays[0].0)
    }
}

#[tokio::test(start_paused = true)]
async fn machines_spread_to_a_server_that_returns_and_a_slow_one_keeps_most() {
    let servers = watch::Sender::new(Servers::default().updated(vec!["a".into(), "b".into()], 7, "a"));
    let crowd = Crowd {
        chosen: (0..300).map(|_| watch::Sender::new(None)).collect(),
        servers: Mutex::default(),
    };
    let refused = Notify::new();
    let machines = crowd
        .chosen
        .iter()
        .map(|chosen| choose::run(servers.subscribe(), &crowd, chosen, &refused));
    let script = async {
        assert_eq!(crowd.after(10, &[("a", 0)]).await, 300);
        let even = crowd.after(600, &[("a", 0), ("b", 0)]).await;
        assert!((130..=170).contains(&even), "{even}");
        let slow = crowd.after(30, &[("a", 3), ("b", 0)]).await;
        assert!((even / 2..even).contains(&slow), "{slow}");
        assert_eq!(crowd.after(35, &[("a", 1000), ("b", 0)]).await, 0);
    };
    tokio::select! {
        () = script => {}
        _ = futures::future::join_all(machines) => panic!("ended"),
    }
}

#[tokio::test]
async fn a_probe_offers_only_http1_so_that_a_starting_server_reads_it() {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let server = listener.local_addr().unwrap().to_string();
    let mut credentials = keelson_client::Config::new("");
    credentials.insecure_skip_tls_verify = true;
    let probe = Https::new(credentials);
    let offered_protocols = async {
        let (stream, _) = listener.accept().await.unwrap();
        let acceptor = tokio_rustls::LazyConfigAcceptor::new(rustls::server::Acceptor::default(), stream);
        let handshake = acceptor.await.unwrap();
        Vec::from_iter(handshake.client_hello().alpn().unwrap().map(<[u8]>::to_vec))
    };
    tokio::select! {
        protocols = offered_protocols => assert_eq!(protocols, [b"http/1.1"]),
        outcome = probe.ready(&server, 0) => panic!("the probe ended without a handshake: {outcome:?}"),
    }
}
