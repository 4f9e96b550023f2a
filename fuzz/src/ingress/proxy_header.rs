//! The header of the PROXY protocol, compared with a reading of its specification.

use super::{ANNOTATION_PREFIX, EXPECTS_PROXY_HEADER, PROXY, exchange, ingress, settings};
use crate::seeds::Target;
use serde_json::json;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::atomic::Ordering;

const SIGNATURE: &[u8] = b"\r\n\r\n\0\r\nQUIT\n";
const LINE_BYTES_MAX: usize = 107;
/// The client and port of a connection whose header names none.
const DIRECT: Expected = Expected::Client(IpAddr::V4(Ipv4Addr::LOCALHOST), 80);

/// What the proxy must do with a header.
enum Expected {
    Client(IpAddr, u16),
    Refusal,
    /// The header is invalid only in fields that the proxy does not use.
    Either,
}

/// The first byte is where the rest, a header, is split into two segments. A request follows it.
///
/// After a valid header the request is served, for the client and port that the header names. Without one the
/// connection gets no response.
pub fn proxy_protocol(input: &[u8]) {
    let Some((split, header)) = input.split_first() else {
        return;
    };
    if !EXPECTS_PROXY_HEADER.swap(true, Ordering::Relaxed) {
        let redirect = json!({format!("{ANNOTATION_PREFIX}permanent-redirect"): "http://a/$remote_addr/$server_port"});
        let ingresses = json!([ingress("x", redirect, &[("Prefix", "/")])]);
        let config_maps = json!([settings(json!({"use-proxy-protocol": "true"}))]);
        PROXY.apply(ingresses, config_maps).unwrap();
    }

    let mut header = header.to_vec();
    let expected = if header.starts_with(SIGNATURE) {
        header.resize(header.len().max(16), 0);
        header.resize(16 + usize::from(u16::from_be_bytes([header[14], header[15]])), 0);
        read_version_2(header[12], header[13], &header[16..])
    } else {
        match header.iter().position(|byte| *byte == b'\n') {
            Some(end) => header.truncate(end + 1),
            None => header.extend(b"\r\n"),
        }
        read_version_1(&header)
    };
    // The request is longer than a line, so that the proxy never waits for more.
    let padding = "a".repeat(LINE_BYTES_MAX);
    header.extend(format!("GET /{padding} HTTP/1.1\r\nHost: x.test\r\n\r\n").bytes());
    let (first, second) = header.split_at(usize::from(*split).min(header.len()));
    let response = exchange(&[first, second]);
    match expected {
        Expected::Client(address, port) => {
            let location = format!("location: http://a/{}/{port}\r\n", address.to_canonical());
            assert!(response.contains(&location), "{response:?} lacks {location:?}");
        }
        Expected::Refusal => assert_eq!(response, ""),
        Expected::Either => {}
    }
}

fn read_version_1(line: &[u8]) -> Expected {
    let Some(line) = line.strip_suffix(b"\r\n").filter(|_| line.len() <= LINE_BYTES_MAX) else {
        return Expected::Refusal;
    };
    let line = String::from_utf8_lossy(line);
    match line.split(' ').collect::<Vec<_>>()[..] {
        ["PROXY", "UNKNOWN", ..] if line.is_ascii() => DIRECT,
        ["PROXY", "UNKNOWN", ..] => Expected::Either,
        [
            "PROXY",
            family @ ("TCP4" | "TCP6"),
            source,
            destination,
            source_port,
            port,
        ] => {
            let (Ok(source), Ok(port)) = (source.parse::<IpAddr>(), port.parse()) else {
                return Expected::Refusal;
            };
            let is_of_family = |address: IpAddr| address.is_ipv4() == (family == "TCP4");
            if is_of_family(source) && destination.parse().is_ok_and(is_of_family) && source_port.parse::<u16>().is_ok()
            {
                Expected::Client(source, port)
            } else {
                Expected::Either
            }
        }
        _ => Expected::Refusal,
    }
}

fn read_version_2(command: u8, family: u8, body: &[u8]) -> Expected {
    let port_at = |offset: usize| u16::from_be_bytes([body[offset], body[offset + 1]]);
    match (command, family, body.len()) {
        (0x21, 0x11, 12..) => Expected::Client(Ipv4Addr::from(*body.first_chunk::<4>().unwrap()).into(), port_at(10)),
        (0x21, 0x21, 36..) => Expected::Client(Ipv6Addr::from(*body.first_chunk::<16>().unwrap()).into(), port_at(34)),
        (0x21, 0x11 | 0x21, _) => Expected::Refusal,
        (0x20, ..) | (0x21, 0, _) => DIRECT,
        (0x21, ..) => Expected::Either,
        _ => Expected::Refusal,
    }
}

pub(crate) fn target() -> Target {
    let seeds = vec![
        b"\x05PROXY TCP4 192.0.2.1 192.0.2.2 4000 443\r\n".to_vec(),
        b"\x20PROXY TCP6 2001:db8::1 ::ffff:192.0.2.2 4000 8080\r\n".to_vec(),
        b"\x0ePROXY UNKNOWN a b\r\n".to_vec(),
        [
            &[13],
            SIGNATURE,
            &[0x21, 0x11, 0, 16, 192, 0, 2, 1, 192, 0, 2, 2, 9, 9, 1, 187, 4, 0, 1, 0],
        ]
        .concat(),
        [&[30], SIGNATURE, &[0x21, 0x21, 0, 36], &[0x20; 36]].concat(),
        [&[0], SIGNATURE, &[0x20, 0, 0, 0]].concat(),
    ];
    ("proxy_protocol", proxy_protocol, seeds)
}
