//! Questions and answers as they go over the wire, against an API that holds a few Services.
#![allow(clippy::unwrap_used)]

mod configuration;
mod coredns;
mod records;

use super::*;
use hickory_proto::op::{Edns, Message, Query, ResponseCode};
use hickory_proto::rr::rdata::A;
use hickory_proto::rr::{Name, RData, Record, RecordType};
use keelson_testing::{Machine, PATIENCE};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream, UdpSocket};

const LISTEN: [&str; 2] = ["127.0.0.1:53", "[::1]:53"];
/// Pods of the headless Service `many`: their addresses fit into no UDP answer.
const MANY: usize = 200;

fn service(name: &str, spec: Value) -> Value {
    json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": name, "namespace": "default", "resourceVersion": "1"}, "spec": spec})
}

fn populate(s: &Served) {
    let ports = json!([{"name": "http", "port": 80, "protocol": "TCP"}]);
    let endpoint = |ip: &str, hostname: Value, ready: bool| json!({"addresses": [ip], "hostname": hostname, "conditions": {"ready": ready}});
    let slice = json!({
        "apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "addressType": "IPv4",
        "metadata": {"name": "db-1", "namespace": "default", "resourceVersion": "2", "labels": {"kubernetes.io/service-name": "db"}},
        "ports": [{"name": "pg", "port": 5432, "protocol": "TCP"}],
        "endpoints": [
            endpoint("10.244.0.20", json!("db-0"), true),
            endpoint("10.244.0.21", Value::Null, true),
            endpoint("10.244.0.22", Value::Null, false),
        ],
    });
    let many: Vec<Value> = (0..MANY)
        .map(|i| endpoint(&format!("10.244.1.{i}"), Value::Null, true))
        .collect();
    let mut crowd = slice.clone();
    crowd["metadata"]["name"] = "many-1".into();
    crowd["metadata"]["labels"]["kubernetes.io/service-name"] = "many".into();
    crowd["endpoints"] = many.into();
    let external = |name: &str, target: &str| service(name, json!({"type": "ExternalName", "externalName": target}));
    for name in ["default", "empty"] {
        s.put("namespaces", json!({"metadata": {"name": name}}));
    }
    let headless = |name: &str| {
        service(
            name,
            json!({"clusterIP": "None", "ports": [{"name": "pg", "port": 5432}]}),
        )
    };
    let services = [
        headless("many"),
        external("alias", "ext.default.svc.cluster.local"),
        external("large", "large.example"),
        external("number", "192.0.2.1"),
        service(
            "web",
            json!({"clusterIP": "10.96.0.5", "clusterIPs": ["10.96.0.5"], "ports": ports}),
        ),
        headless("db"),
        external("ext", "web.default.svc.cluster.local"),
    ];
    services.into_iter().for_each(|service| s.put("services", service));
    s.put("endpointslices", slice);
    s.put("endpointslices", crowd);
}

/// Knows `large.example`, whose addresses are whole over TCP only, and `counter.example`, whose address counts its queries.
async fn upstream(udp: UdpSocket, tcp: TcpListener) {
    let mut counter = 0;
    let mut answer = |query: &[u8], count: u8| {
        let query = Message::from_vec(query).unwrap();
        let mut m = Message::response(query.metadata.id, query.metadata.op_code);
        let question = query.queries[0].clone();
        if question.name().to_ascii() == "large.example." {
            let address = |i| Record::from_rdata(question.name().clone(), 5, RData::A(A::new(198, 51, 100, i)));
            m.add_answers((0..count).map(address));
            m.metadata.truncation = count == 1;
        } else if question.name().to_ascii() == "counter.example." {
            counter += 1;
            m.add_answer(Record::from_rdata(
                question.name().clone(),
                3600,
                RData::A(A::new(198, 51, 100, counter)),
            ));
        } else {
            m.metadata.response_code = ResponseCode::NXDomain;
        }
        m.add_query(question);
        m.to_vec().unwrap()
    };
    let mut buffer = [0; 1500];
    loop {
        tokio::select! {
            Ok((n, from)) = udp.recv_from(&mut buffer) => {
                udp.send_to(&answer(&buffer[..n], 1), from).await.unwrap();
            }
            Ok((mut stream, _)) = tcp.accept() => {
                let mut query = vec![0; stream.read_u16().await.unwrap().into()];
                stream.read_exact(&mut query).await.unwrap();
                let answer = answer(&query, 100);
                stream.write_u16(answer.len() as u16).await.unwrap();
                stream.write_all(&answer).await.unwrap();
            }
        }
    }
}

/// A server on loopback, with another one upstream at 127.0.0.2.
struct Served {
    address: SocketAddr,
    api: keelson_testing::Api,
    options: Options,
    running: Option<(CancellationToken, tokio::task::JoinHandle<Result<(), Error>>)>,
}

impl Served {
    fn put(&self, resource: &str, object: Value) {
        self.api
            .put(resource, object["metadata"]["name"].as_str().unwrap(), object.clone());
    }

    async fn restart(&mut self) {
        if let Some((stop, task)) = self.running.take() {
            stop.cancel();
            task.await.unwrap().unwrap();
            // A process that another test is starting holds copies of the sockets for a moment.
            self.address.set_port(self.address.port() + 1);
            self.options.listen = vec![self.address];
        }
        let stop = CancellationToken::new();
        self.running = Some((
            stop.clone(),
            tokio::spawn(run(self.options.clone(), self.api.client(), stop)),
        ));
        until("the server", async || TcpStream::connect(self.address).await.is_ok()).await;
    }

    /// Asks for `NAME TYPE`.
    async fn reply(&self, question: &str) -> Message {
        let (name, kind) = question.split_once(' ').unwrap();
        ask(self, name, kind.parse().unwrap()).await
    }

    /// The records for "NAME TYPE", or the code if there are none.
    async fn lookup(&self, question: &str) -> String {
        let reply = self.reply(question).await;
        let Some(first) = reply.answers.first() else {
            return format!("{:?}", reply.metadata.response_code);
        };
        assert_eq!(first.name.to_ascii(), question.split(' ').next().unwrap());
        data(&reply).join(", ")
    }

    async fn expect(&self, cases: &[(&str, &str)]) {
        for (question, expected) in cases {
            until(&format!("{question}: {expected}"), async || {
                self.lookup(question).await == *expected
            })
            .await;
        }
    }
}

async fn until(what: &str, holds: impl AsyncFn() -> bool) {
    let start = std::time::Instant::now();
    while !holds().await {
        assert!(start.elapsed() < PATIENCE, "waited for {what}");
        tokio::time::sleep(std::time::Duration::from_millis(5)).await;
    }
}

/// Runs `test` in a network namespace of its own.
fn with_server(test: impl AsyncFnOnce(Served) + Send + 'static) {
    let dir = tempfile::tempdir().unwrap();
    let options = Options {
        metrics: Default::default(),
        metrics_port: None,
        further_sockets: None,
        listen: LISTEN.map(|address| address.parse().unwrap()).into(),
        bind_udp: |address| std::net::UdpSocket::bind(address).inspect(|s| s.set_nonblocking(true).unwrap()),
        bind_tcp: |address| std::net::TcpListener::bind(address).inspect(|s| s.set_nonblocking(true).unwrap()),
        node_name: "node".into(),
        last_good: dir.path().join("dns.json"),
        cluster_domain: "cluster.local".into(),
        resolv_conf: dir.path().join("resolv.conf"),
    };
    std::fs::write(&options.resolv_conf, "nameserver 127.0.0.2\n").unwrap();
    Machine::new().run(move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        runtime.unwrap().block_on(async {
            let (udp, tcp) = server::bind(&options, ([127, 0, 0, 2], 53).into()).unwrap();
            tokio::spawn(upstream(udp, tcp));
            let mut served = Served {
                address: options.listen[0],
                api: Default::default(),
                options,
                running: None,
            };
            populate(&served);
            served.restart().await;
            test(served).await;
        });
    });
}

/// Sends bytes by UDP; what comes back.
async fn send(s: &Served, bytes: &[u8]) -> Vec<u8> {
    over_udp(s.address, bytes).await
}

async fn over_udp(server: SocketAddr, bytes: &[u8]) -> Vec<u8> {
    let socket = UdpSocket::bind((server.ip(), 0)).await.unwrap();
    socket.send_to(bytes, server).await.unwrap();
    let mut buffer = vec![0; 65_535];
    let received = tokio::time::timeout(PATIENCE, socket.recv(&mut buffer)).await;
    buffer.truncate(received.unwrap().unwrap());
    buffer
}

fn query(name: &str, kind: RecordType) -> Message {
    let mut q = Message::query();
    q.add_query(Query::query(Name::from_ascii(name).unwrap(), kind));
    q
}

async fn ask(s: &Served, name: &str, kind: RecordType) -> Message {
    let q = query(name, kind);
    let answer = Message::from_vec(&send(s, &q.to_vec().unwrap()).await).unwrap();
    assert_eq!(answer.metadata.id, q.metadata.id);
    answer
}

async fn ask_over_tcp(s: &Served, name: &str, kind: RecordType) -> Message {
    let q = query(name, kind).to_vec().unwrap();
    Message::from_vec(&over_tcp(s.address, &q).await).unwrap()
}

async fn over_tcp(server: SocketAddr, bytes: &[u8]) -> Vec<u8> {
    let mut stream = TcpStream::connect(server).await.unwrap();
    write_message(&mut stream, bytes).await;
    tokio::time::timeout(PATIENCE, read_message(&mut stream))
        .await
        .unwrap()
        .unwrap()
}

async fn write_message(stream: &mut TcpStream, bytes: &[u8]) {
    stream
        .write_all(&[&(bytes.len() as u16).to_be_bytes(), bytes].concat())
        .await
        .unwrap();
}

async fn read_message(stream: &mut TcpStream) -> std::io::Result<Vec<u8>> {
    let mut bytes = vec![0; stream.read_u16().await?.into()];
    stream.read_exact(&mut bytes).await?;
    Ok(bytes)
}

fn data(m: &Message) -> Vec<String> {
    let mut all: Vec<String> = m
        .answers
        .iter()
        .map(|r| format!("{} {}", r.record_type(), r.data))
        .collect();
    all.sort();
    all
}
