//! The records of the cluster, under the default configuration.

use super::*;

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn names_of_services_resolve_as_the_specification_says() {
    with_server(async |s| {
        let (web, ext) = (
            "CNAME web.default.svc.cluster.local.",
            "CNAME ext.default.svc.cluster.local.",
        );
        let cases = [
            ("web.default.svc.cluster.local. A", "A 10.96.0.5"),
            ("WEB.default.svc.Cluster.Local. A", "A 10.96.0.5"),
            ("db.default.svc.cluster.local. A", "A 10.244.0.20, A 10.244.0.21"),
            ("db-0.db.default.svc.cluster.local. A", "A 10.244.0.20"),
            ("10-244-0-21.db.default.svc.cluster.local. A", "A 10.244.0.21"),
            (
                "_http._tcp.web.default.svc.cluster.local. SRV",
                "SRV 0 100 80 web.default.svc.cluster.local.",
            ),
            ("ext.default.svc.cluster.local. A", &format!("A 10.96.0.5, {web}")),
            (
                "alias.default.svc.cluster.local. A",
                &format!("A 10.96.0.5, {ext}, {web}"),
            ),
            ("5.0.96.10.in-addr.arpa. PTR", "PTR web.default.svc.cluster.local."),
            ("10-9-8-7.default.pod.cluster.local. A", "A 10.9.8.7"),
        ];
        for (question, expected) in cases {
            let m = s.reply(question).await;
            assert_eq!(data(&m).join(", "), expected, "{question}");
            assert!(m.metadata.authoritative, "{question}");
        }
    });
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn absence_is_told_apart_from_emptiness() {
    with_server(async |s| {
        let cases = [
            ("nothing.default.svc.cluster.local. A", ResponseCode::NXDomain),
            ("web.default.svc.cluster.local. AAAA", ResponseCode::NoError),
            ("default.svc.cluster.local. A", ResponseCode::NoError),
            ("other.svc.cluster.local. A", ResponseCode::NXDomain),
            ("cluster.local. A", ResponseCode::NoError),
            ("example.org. A", ResponseCode::NXDomain),
            // A namespace exists without Services; a pod's name does not without its namespace.
            ("empty.svc.cluster.local. A", ResponseCode::NoError),
            ("empty.pod.cluster.local. A", ResponseCode::NoError),
            ("other.pod.cluster.local. A", ResponseCode::NXDomain),
            ("10-9-8-7.other.pod.cluster.local. A", ResponseCode::NXDomain),
            ("number.default.svc.cluster.local. A", ResponseCode::NXDomain),
        ];
        for (question, code) in cases {
            let m = s.reply(question).await;
            assert_eq!((m.metadata.response_code, m.answers.len()), (code, 0), "{question}");
        }
    });
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn an_alias_reads_as_what_it_leads_to() {
    with_server(async |s| {
        // What upstream's short answer lacks is fetched by TCP; what the client's limit lacks is said.
        let m = ask(&s, "large.default.svc.cluster.local.", RecordType::A).await;
        assert!(m.metadata.truncation && m.answers.len() > 20, "{}", m.answers.len());
        let m = ask_over_tcp(&s, "large.default.svc.cluster.local.", RecordType::A).await;
        assert_eq!((m.metadata.truncation, m.answers.len()), (false, 101));
    });
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_long_answer_is_cut_to_what_fits_and_begins_with_any_pod() {
    with_server(async |s| {
        let name = "many.default.svc.cluster.local.";
        let mut first = std::collections::BTreeSet::new();
        for _ in 0..20 {
            let bytes = send(&s, &query(name, RecordType::A).to_vec().unwrap()).await;
            let m = Message::from_vec(&bytes).unwrap();
            assert!(bytes.len() <= 512 && bytes.len() > 490, "{}", bytes.len());
            assert!(m.metadata.truncation);
            first.insert(m.answers[0].data.to_string());
        }
        assert!(first.len() > 1, "{first:?}");
        let m = ask_over_tcp(&s, name, RecordType::A).await;
        assert_eq!((m.metadata.truncation, m.answers.len()), (false, MANY));
    });
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn another_version_of_edns_is_refused_with_ours() {
    with_server(async |s| {
        let mut q = query("web.default.svc.cluster.local.", RecordType::A);
        let mut edns = Edns::new();
        edns.set_max_payload(1232).set_version(1);
        q.set_edns(edns);
        let m = Message::from_vec(&send(&s, &q.to_vec().unwrap()).await).unwrap();
        let version = m.edns.as_ref().map(Edns::version);
        assert_eq!(
            (u16::from(m.metadata.response_code), version, m.answers.len()),
            (16, Some(0), 0)
        );
    });
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn rubbish_is_answered_with_an_error() {
    with_server(async |s| {
        let broken = Message::from_vec(&send(&s, &[7, 7, 1, 0, 0, 9]).await).unwrap();
        assert_eq!(
            (broken.metadata.id, broken.metadata.response_code),
            (0x0707, ResponseCode::FormErr)
        );
    });
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn both_families_are_served_on_both_listeners() {
    with_server(async |mut s| {
        let ports = json!([{"name": "http", "port": 80}]);
        let spec = json!({"clusterIPs": ["10.96.0.6", "fd00:96::6"], "ports": ports});
        s.put("services", service("dual", spec));
        let meta = json!({"name": "db-6", "labels": {"kubernetes.io/service-name": "db"}});
        let endpoints = json!([{"addresses": ["fd00::20"], "hostname": "db-0"}, {"addresses": ["fd00::21"]}]);
        let slice = json!({"metadata": meta, "addressType": "IPv6", "endpoints": endpoints});
        s.put("endpointslices", slice);
        let reverse = |ip: &str| Name::from(ip.parse::<std::net::IpAddr>().unwrap()).to_ascii();
        let cases = [
            ("dual.default.svc.cluster.local. A", "A 10.96.0.6"),
            ("dual.default.svc.cluster.local. AAAA", "AAAA fd00:96::6"),
            (
                "dual.default.svc.cluster.local. SRV",
                "SRV 0 50 80 dual.default.svc.cluster.local.",
            ),
            ("db.default.svc.cluster.local. AAAA", "AAAA fd00::20, AAAA fd00::21"),
            ("fd00--21.db.default.svc.cluster.local. AAAA", "AAAA fd00::21"),
            ("fd00--9.default.pod.cluster.local. AAAA", "AAAA fd00::9"),
            (&(reverse("fd00:96::6") + " PTR"), "PTR dual.default.svc.cluster.local."),
            (
                &(reverse("fd00::20") + " PTR"),
                "PTR db-0.db.default.svc.cluster.local.",
            ),
        ];
        for address in LISTEN {
            s.address = address.parse().unwrap();
            s.expect(&cases).await;
        }
    });
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn an_answer_is_bounded_whatever_ports_times_endpoints_are() {
    with_server(async |mut s| {
        let ports: Value = (1..=20_000)
            .map(|n| json!({"name": format!("p{n}"), "port": n}))
            .collect();
        let addresses = |n: usize| {
            (0..10)
                .map(|a| format!("10.{a}.{}.{}", n / 250, n % 250))
                .collect::<Vec<_>>()
        };
        let endpoints: Value = (0..1000).map(|n| json!({"addresses": addresses(n)})).collect();
        let labels = json!({"kubernetes.io/service-name": "big"});
        let metadata = json!({"name": "big-1", "namespace": "default", "labels": labels});
        s.put("services", service("big", json!({"clusterIP": "None"})));
        let slice = json!({"metadata": metadata, "addressType": "IPv4", "ports": ports, "endpoints": endpoints});
        s.put("endpointslices", slice);
        s.restart().await;
        for (name, kind) in [
            ("big", RecordType::SRV),
            ("_p20000._tcp.big", RecordType::SRV),
            ("big", RecordType::A),
        ] {
            let reply = ask_over_tcp(&s, &format!("{name}.default.svc.cluster.local."), kind).await;
            let count = reply.answers.len();
            assert!(
                reply.metadata.truncation && (500..index::RECORDS_MAX).contains(&count),
                "{name} {kind}: {count}"
            );
        }
        s.expect(&[("10-9-3-249.big.default.svc.cluster.local. A", "A 10.9.3.249")])
            .await;
    });
}
