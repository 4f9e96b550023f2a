//! The same queries to CoreDNS and to our server, each over UDP and TCP.
//!
//! `responses.txt` holds the responses of CoreDNS to the queries of `cases.yaml`. With `COREDNS` set, both servers follow one
//! stock API server, and the file is written anew. `differences.txt` lists where ours may differ.
#![allow(clippy::print_stdout)]

mod cases;
mod live;
mod upstream;

use super::*;
use cases::Cases;
use regex::Regex;
use std::collections::BTreeMap;

const OURS: &str = "127.0.0.1:2053";
/// Of a longer section, the count, the first and the last record are compared.
const RECORDS_SHOWN_MAX: usize = 20;

/// By name and type.
type Responses = BTreeMap<(String, String), String>;

fn path(file: &str) -> String {
    format!("{}/src/tests/coredns/{file}", env!("CARGO_MANIFEST_DIR"))
}

fn read(file: &str) -> String {
    std::fs::read_to_string(path(file)).unwrap()
}

fn format_record(record: &Record, asked: &str) -> String {
    let owner = record.name.to_ascii();
    let owner = if owner == asked {
        "@".into()
    } else {
        owner.to_lowercase()
    };
    let data = match &record.data {
        RData::SOA(soa) => format!("{} {} {}", soa.mname, soa.rname, soa.minimum),
        data => data.to_string(),
    };
    format!(
        "{owner} {} {} {}",
        record.ttl,
        record.record_type(),
        data.to_lowercase()
    )
}

/// One line. Aliases keep their order. Which records a truncated response has is left to chance.
fn format_response(bytes: &[u8], asked: &str) -> String {
    let response = Message::from_vec(bytes).unwrap();
    let m = &response.metadata;
    let mut line = format!("{:?}", m.response_code);
    let dnssec_ok = response.edns.as_ref().is_some_and(|edns| edns.flags().dnssec_ok);
    let flags = [
        m.authoritative,
        m.truncation,
        m.authentic_data,
        m.checking_disabled,
        response.edns.is_some(),
        dnssec_ok,
    ];
    line.extend(
        [" aa", " tc", " ad", " cd", " edns", " do"]
            .into_iter()
            .zip(flags)
            .filter_map(|(name, is_set)| is_set.then_some(name)),
    );
    for (section, records) in [
        ("answer", &response.answers),
        ("authority", &response.authorities),
        ("additional", &response.additionals),
    ] {
        let mut texts: Vec<_> = records.iter().map(|record| format_record(record, asked)).collect();
        let aliases = records
            .iter()
            .take_while(|record| record.record_type() == RecordType::CNAME)
            .count();
        texts[aliases..].sort();
        if texts.len() > RECORDS_SHOWN_MAX {
            texts.splice(1..records.len() - 1, [format!("{} more", records.len() - 2)]);
        }
        if !texts.is_empty() && !m.truncation {
            line += &format!("; {section} {}", texts.join(", "));
        }
    }
    line.replace(".default.svc.cluster.local.", "~")
}

async fn ask_all(server: &str, cases: &Cases) -> Responses {
    let (server, mut responses) = (server.parse().unwrap(), Responses::new());
    for (name, kind) in cases.questions() {
        let query = cases::build_query(&name, &kind);
        let (asked, bytes) = (query.queries[0].name().to_ascii(), query.to_vec().unwrap());
        let [udp, tcp] = [over_udp(server, &bytes).await, over_tcp(server, &bytes).await]
            .map(|bytes| format_response(&bytes, &asked));
        responses.insert(
            (name, kind),
            if udp == tcp { udp } else { format!("{udp} | TCP: {tcp}") },
        );
    }
    responses
}

fn store(responses: &Responses) {
    let mut groups = BTreeMap::<&str, BTreeMap<&str, Vec<&str>>>::new();
    for ((name, kind), response) in responses {
        groups.entry(response).or_default().entry(name).or_default().push(kind);
    }
    let mut text =
        "# Written by mod.rs: each response of CoreDNS, and below it the names and types that got it.\n".to_owned();
    for (response, names) in groups {
        text += &format!("{response}\n");
        text.extend(
            names
                .iter()
                .map(|(name, kinds)| format!("  {name} {}\n", kinds.join(" "))),
        );
    }
    std::fs::write(path("responses.txt"), text).unwrap();
}

fn load() -> Responses {
    let (text, mut response, mut responses) = (read("responses.txt"), "", Responses::new());
    for line in text.lines() {
        match line.strip_prefix("  ").and_then(|line| line.split_once(' ')) {
            Some((name, kinds)) => responses.extend(
                kinds
                    .split(' ')
                    .map(|kind| ((name.into(), kind.into()), response.into())),
            ),
            None => response = line,
        }
    }
    responses
}

fn compare(theirs: &Responses, ours: &Responses) {
    assert!(
        theirs.keys().eq(ours.keys()),
        "the cases have changed: run this test with COREDNS set"
    );
    let text = read("differences.txt");
    let patterns = text.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    let mut known: Vec<_> = patterns.map(|pattern| (Regex::new(pattern).unwrap(), 0)).collect();
    let mut faults = Vec::new();
    for (((name, kind), theirs), ours) in theirs
        .iter()
        .zip(ours.values())
        .filter(|((_, theirs), ours)| theirs != ours)
    {
        let line = format!("{name} {kind}: {theirs} OURS {ours}");
        match known.iter_mut().find(|(pattern, _)| pattern.is_match(&line)) {
            Some((_, count)) => *count += 1,
            None => faults.push(line),
        }
    }
    let listed: usize = known.iter().map(|(_, count)| count).sum();
    println!(
        "{} queries beside CoreDNS, each over UDP and TCP: {listed} listed differences, {} others",
        ours.len(),
        faults.len()
    );
    faults.extend(
        known
            .iter()
            .filter(|(_, count)| *count == 0)
            .map(|(pattern, _)| format!("unused: {pattern}")),
    );
    assert!(faults.is_empty(), "{}", faults.join("\n"));
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs kube-apiserver")]
fn responses_are_those_of_coredns() {
    with_server(async |s| {
        upstream::start(&s.options);
        let cases = Cases::load();
        let (client, live) = match std::env::var_os("COREDNS") {
            Some(program) => {
                let live = live::Peers::start(program, &cases).await;
                store(&ask_all(live::COREDNS, &cases).await);
                (live.client.clone(), Some(live))
            }
            None => {
                let api = keelson_testing::Api::default();
                cases
                    .objects()
                    .into_iter()
                    .for_each(|(path, object)| api.create(&path, object));
                (api.client(), None)
            }
        };
        let options = Options {
            listen: vec![OURS.parse().unwrap()],
            last_good: s.options.last_good.with_file_name("second.json"),
            ..s.options.clone()
        };
        tokio::spawn(run(options, client, CancellationToken::new()));
        until("our server", async || TcpStream::connect(OURS).await.is_ok()).await;
        compare(&load(), &ask_all(OURS, &cases).await);
        drop(live);
    });
}
