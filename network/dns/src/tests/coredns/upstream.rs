//! The name server to which both forward. The first label of a name chooses its behaviour.

use super::*;
use hickory_proto::rr::rdata::{CNAME, MX, NS, PTR, SOA, SRV, TXT};

fn respond(query: &[u8], tcp: bool) -> Vec<u8> {
    let query = Message::from_vec(query).unwrap();
    let (name, kind, limit) = (
        query.queries[0].name().clone(),
        query.queries[0].query_type(),
        query.max_payload(),
    );
    // It keeps the flags and the OPT record of the query, which shows what was passed on.
    let mut response = query.into_response();
    let [zone, other] = ["example.", "other.example."].map(|name| Name::from_ascii(name).unwrap());
    let record = |name: &Name, data| Record::from_rdata(name.clone(), 600, data);
    let address = |n| RData::A(A::new(198, 51, 100, n));
    let data = match kind {
        RecordType::A => Some(address(1)),
        RecordType::AAAA => Some(RData::AAAA("2001:db8::1".parse().unwrap())),
        RecordType::MX => Some(RData::MX(MX::new(10, other.clone()))),
        RecordType::PTR => Some(RData::PTR(PTR(other.clone()))),
        RecordType::SRV => Some(RData::SRV(SRV::new(1, 2, 3, other.clone()))),
        RecordType::TXT => Some(RData::TXT(TXT::new(vec!["text".into()]))),
        _ => None,
    };
    let text = name.to_ascii().to_lowercase();
    let label = text.split('.').next().unwrap();
    match label {
        "all" | "77" => response.answers.extend(data.map(|data| record(&name, data))),
        "www" => {
            response.add_answer(record(&name, RData::CNAME(CNAME(other.clone()))));
            response
                .answers
                .extend(data.filter(|_| kind.is_ip_addr()).map(|data| record(&other, data)));
        }
        "glue" if kind == RecordType::A => {
            response.metadata.authoritative = true;
            response.add_answer(record(&name, address(1)));
            response.add_authority(record(&zone, RData::NS(NS(other.clone()))));
            response.add_additional(record(&other, address(2)));
        }
        "large" | "cut" | "cut-silently" => response.answers.extend((1..=100).map(|n| record(&name, address(n)))),
        "glue" => {}
        "failing" => response.metadata.response_code = ResponseCode::ServFail,
        "refused" => response.metadata.response_code = ResponseCode::Refused,
        _ => response.metadata.response_code = ResponseCode::NXDomain,
    }
    if response.answers.is_empty() {
        response.add_authority(record(
            &zone,
            RData::SOA(SOA::new(other.clone(), other, 1, 2, 3, 4, 60)),
        ));
    }
    let mut bytes = response.to_vec().unwrap();
    if !tcp && bytes.len() > limit.into() {
        response.metadata.truncation = label != "cut-silently";
        response.answers.retain(|_| label != "large");
        bytes = response.to_vec().unwrap();
        bytes.truncate(limit.into());
    }
    bytes
}

pub fn start(options: &Options) {
    let (udp, tcp) = server::bind(options, ([127, 0, 0, 5], 53).into()).unwrap();
    tokio::spawn(async move {
        let mut buffer = [0; 1500];
        while let Ok((n, from)) = udp.recv_from(&mut buffer).await {
            udp.send_to(&respond(&buffer[..n], false), from).await.unwrap();
        }
    });
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = tcp.accept().await {
            tokio::spawn(async move {
                while let Ok(query) = read_message(&mut stream).await {
                    write_message(&mut stream, &respond(&query, true)).await;
                }
            });
        }
    });
}
