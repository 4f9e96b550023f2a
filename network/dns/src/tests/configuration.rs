//! Corefiles at work in a running server.

use super::*;

const COREFILE: &str = include_str!("all.Corefile");

fn configure(s: &Served, name: &str, data: Value) {
    s.put(
        "configmaps",
        json!({"metadata": {"name": name, "namespace": "kube-system"}, "data": data}),
    );
}

async fn get(port: u16, path: &str) -> String {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).await.unwrap();
    stream
        .write_all(format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes())
        .await
        .unwrap();
    let mut page = String::new();
    stream.read_to_string(&mut page).await.unwrap();
    page
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn plugins_apply_live_and_end_with_their_configmap() {
    with_server(async |s| {
        configure(
            &s,
            "coredns",
            json!({"Corefile": COREFILE, "NodeHosts": "2001:db8::8 node-a\r\n"}),
        );
        s.expect(&[
            ("shop.test. A", "A 10.96.0.5"),
            ("web.short. A", "A 10.96.0.5"),
            ("default-web.pair. A", "A 10.96.0.5"),
            ("old-printer.test. A", "A 192.0.2.7"),
            ("new-printer.test. AAAA", "NoError"),
            ("7.2.0.192.in-addr.arpa. PTR", "PTR new-printer.test."),
            ("5.0.96.10.in-addr.arpa. PTR", "PTR web.default.svc.cluster.local."),
            ("node-a. AAAA", "AAAA 2001:db8::8"),
            ("ip-9.nip.test. A", "A 192.0.2.9"),
            ("ip-999.nip.test. A", "ServFail"),
            ("other.nip.test. A", "NXDomain"),
            ("a.blocked.test. TXT", "Refused"),
            ("a.private.test. A", "ServFail"),
            ("10-9-8-7.default.pod.cluster.local. A", "NXDomain"),
            ("a.loop.test. A", "ServFail"),
        ])
        .await;
        assert_eq!(ask(&s, "shop.test.", RecordType::A).await.answers[0].ttl, 30);
        let first = s.lookup("counter.example. A").await;
        assert!(first.starts_with("A "), "the second server answers: {first}");
        assert_eq!(s.lookup("counter.example. A").await, first, "cached");
        assert!(get(8080, "/health").await.ends_with("OK") && get(8181, "/ready").await.ends_with("OK"));
        assert!(get(8080, "/metrics").await.contains("404"));
        assert!(get(9153, "/metrics").await.contains(r#"rcode="REFUSED""#));

        s.api.remove("configmaps", "coredns");
        s.expect(&[("shop.test. A", "NXDomain")]).await;
        assert_ne!(s.lookup("counter.example. A").await, first);
        until("a closed port", async || {
            TcpStream::connect("127.0.0.1:9153").await.is_err()
        })
        .await;
    });
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn the_last_good_configuration_outlasts_a_broken_one_and_a_restart() {
    with_server(async |mut s| {
        let custom = json!({
            "a.server": "corp.test {\n hosts {\n 192.0.2.1 git.corp.test\n }\n}",
            "b.override": "rewrite name shop.test web.default.svc.cluster.local",
        });
        configure(&s, "coredns-custom", custom);
        let good = [("git.corp.test. A", "A 192.0.2.1"), ("shop.test. A", "A 10.96.0.5")];
        s.expect(&good).await;
        configure(&s, "coredns", json!({"Corefile": ". {\n etcd\n}"}));
        s.restart().await;
        s.expect(&good).await;
        configure(&s, "coredns", json!({"Corefile": "cluster.local {\n kubernetes\n}"}));
        s.expect(&[
            ("shop.test. A", "Refused"),
            ("web.default.svc.cluster.local. A", "A 10.96.0.5"),
        ])
        .await;
    });
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn forwarded_records_of_any_type_arrive_unchanged() {
    const RECORDS: [(u16, &[u8]); 6] = [
        (16, b"\x02\xff\x00\x00"),
        (46, b"\x00\x01\x0d\x02123412341234ab\x04test\x00signature"),
        (48, b"\x01\x01\x03\x0dkey"),
        (65, b"\x00\x01\x00\x00\x01\x00\x03\x02h2"),
        (257, b"\x00\x05issueca.test;  a=b"),
        (65_280, b"private"),
    ];
    with_server(async |s| {
        let socket = UdpSocket::bind("127.0.0.4:53").await.unwrap();
        tokio::spawn(async move {
            let mut buffer = [0; 512];
            while let Ok((n, from)) = socket.recv_from(&mut buffer).await {
                let mut reply = Message::from_vec(&buffer[..n]).unwrap().into_response();
                let (name, code) = (reply.queries[0].name().clone(), reply.queries[0].query_type());
                let (_, bytes) = RECORDS.iter().find(|(kind, _)| *kind == u16::from(code)).unwrap();
                let rdata = hickory_proto::rr::rdata::NULL::with(bytes.to_vec());
                reply.add_answer(Record::from_rdata(name, 5, RData::Unknown { code, rdata }));
                socket.send_to(&reply.to_vec().unwrap(), from).await.unwrap();
            }
        });
        configure(&s, "coredns", json!({"Corefile": "test {\n forward . 127.0.0.4\n}"}));
        s.expect(&[("other. A", "Refused")]).await;
        for (kind, bytes) in RECORDS {
            let query = query("a.test.", kind.into()).to_vec().unwrap();
            until(&format!("type {kind}"), async || {
                send(&s, &query).await.ends_with(bytes)
            })
            .await;
        }
    });
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn the_series_of_a_zone_go_with_its_server_block() {
    with_server(async |server| {
        let block = |zone: &str| format!("{zone} {{\n prometheus :9153\n hosts {{\n 192.0.2.1 www.{zone}\n }}\n}}\n");
        let has_series = async |zone: &str| get(9153, "/metrics").await.contains(&format!("zone=\"{zone}.\""));
        configure(
            &server,
            "coredns",
            json!({"Corefile": block("kept.test") + &block("removed.test")}),
        );
        server
            .expect(&[
                ("www.kept.test. A", "A 192.0.2.1"),
                ("www.removed.test. A", "A 192.0.2.1"),
            ])
            .await;
        until("an open port", async || {
            TcpStream::connect("127.0.0.1:9153").await.is_ok()
        })
        .await;
        assert!(has_series("removed.test").await);

        configure(&server, "coredns", json!({"Corefile": block("kept.test")}));
        until("no series of the removed zone", async || {
            !has_series("removed.test").await
        })
        .await;
        assert!(has_series("kept.test").await);
    });
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_client_whose_queries_hang_leaves_room_for_another() {
    with_server(async |served| {
        let silent_upstream = UdpSocket::bind("127.0.0.4:53").await.unwrap();
        let corefile = "test {\n forward . 127.0.0.4 {\n max_concurrent 16\n }\n}";
        configure(&served, "coredns", json!({"Corefile": corefile}));
        served.expect(&[("other. A", "Refused")]).await;
        let send_from = async |socket: &UdpSocket, name| {
            let query = query(name, RecordType::A).to_vec().unwrap();
            socket.send_to(&query, served.address).await.unwrap();
        };
        let receive = async |socket: &UdpSocket| {
            let mut buffer = [0; 512];
            let received = tokio::time::timeout(PATIENCE, socket.recv(&mut buffer)).await;
            Message::from_vec(&buffer[..received.unwrap().unwrap()]).unwrap()
        };
        let greedy = UdpSocket::bind("127.0.0.5:0").await.unwrap();
        for _ in 0..20 {
            send_from(&greedy, "greedy.test.").await;
        }
        assert_eq!(receive(&greedy).await.metadata.response_code, ResponseCode::Refused);
        send_from(&UdpSocket::bind("127.0.0.6:0").await.unwrap(), "modest.test.").await;
        while receive(&silent_upstream).await.queries[0].name().to_ascii() != "modest.test." {}
    });
}
