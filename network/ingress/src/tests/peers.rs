//! What the proxy talks to in tests: a scripted backend, a DNS server, and TLS clients and servers.

use super::*;
use hickory_resolver::proto::op::{Message, OpCode};
use hickory_resolver::proto::rr::{RData, Record};
use keelson_net::client::{Alpn, Route};
use keelson_net::tls::{self, Clients};
use keelson_pki::KeyPair;
use rcgen::{CertificateParams, CertifiedIssuer, DnType};
use std::net::Ipv4Addr;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};

/// Knows the names below `x.svc.cluster.local`, which are all 127.0.0.1. Those below
/// `other.svc.cluster.local` are 127.2.0.1, and `127-1-2-3.address.test` is 127.1.2.3.
pub async fn name_server() -> SocketAddr {
    let socket = tokio::net::UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let address = socket.local_addr().unwrap();
    tokio::spawn(async move {
        let mut buffer = [0; 1024];
        while let Ok((length, client)) = socket.recv_from(&mut buffer).await {
            let query = Message::from_vec(&buffer[..length]).unwrap().queries.remove(0);
            let mut response = Message::response(u16::from_be_bytes([buffer[0], buffer[1]]), OpCode::Query);
            let name = query.name().to_string();
            let ip = match name.strip_suffix(".address.test.") {
                Some(dashed) => dashed.replace('-', ".").parse().ok(),
                None if name.ends_with(".x.svc.cluster.local.") => Some(Ipv4Addr::LOCALHOST),
                None if name.ends_with(".other.svc.cluster.local.") => Some(Ipv4Addr::new(127, 2, 0, 1)),
                None => None,
            };
            if let Some(ip) = ip {
                response.add_answer(Record::from_rdata(query.name().clone(), 30, RData::A(ip.into())));
            }
            socket
                .send_to(&response.add_query(query).to_vec().unwrap(), client)
                .await
                .unwrap();
        }
    });
    address
}

/// A server that takes any bytes, and reports each request.
///
/// The request's headers `Status`, `Reply` and `Pad` choose its status, a header, and a number of further headers. Its
/// header `Seen` has the method, the target, and the headers that `Show` names. Under `/auth`, all begin with `Auth-`.
pub async fn scripted() -> (u16, UnboundedReceiver<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (port, (sender, requests)) = (listener.local_addr().unwrap().port(), unbounded_channel());
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let (mut stream, mut head) = (BufReader::new(stream), String::new());
            while stream.read_line(&mut head).await.unwrap() > 2 {}
            let line = head.split(" HTTP/").next().unwrap();
            let prefix = if line.contains(" /auth") { "auth-" } else { "" };
            let order = |name: &str| values(&head, &format!("{prefix}{name}"));
            let mut body = vec![0; values(&head, "content-length").concat().parse().unwrap_or(0)];
            stream.read_exact(&mut body).await.unwrap();
            let mut body = String::from_utf8(body).unwrap();
            while head.contains("chunked")
                && !body.ends_with("\r\n\r\n")
                && stream.read_line(&mut body).await.unwrap() > 0
            {}
            let status = order("status").pop().unwrap_or("200");
            let mut response = format!("HTTP/1.1 {status} Scripted\r\nconnection: close\r\n{prefix}seen: {line}");
            for name in order("show").concat().split_whitespace() {
                response += &format!(" {name}={}", values(&head, name).join("+"));
            }
            response.extend(order("reply").iter().flat_map(|header| ["\r\n", header]));
            response += &"\r\np: 1".repeat(order("pad").concat().parse().unwrap_or(0));
            // Most tests do not listen.
            let _ = sender.send(format!("{head}{body}"));
            stream
                .write_all((response + "\r\ncontent-length: 0\r\n\r\n").as_bytes())
                .await
                .unwrap();
        }
    });
    (port, requests)
}

/// The values of a header in a message.
pub fn values<'a>(message: &'a str, name: &str) -> Vec<&'a str> {
    let headers = message
        .lines()
        .skip(1)
        .take_while(|line| !line.is_empty())
        .filter_map(|line| line.split_once(':'));
    headers
        .filter(|(own, _)| own.eq_ignore_ascii_case(name))
        .map(|(_, value)| value.trim())
        .collect()
}

/// A certificate and its key.
pub type Issued = CertifiedIssuer<'static, rcgen::KeyPair>;

/// A certificate with `name` as its DNS name, common name and serial number. Names that end in `ca` are authorities.
pub fn issue(name: &str, issuer: Option<&Issued>) -> Issued {
    let (mut params, key) = (
        CertificateParams::new([name.to_owned()]).unwrap(),
        rcgen::KeyPair::generate().unwrap(),
    );
    params.serial_number = Some(name.as_bytes().to_vec().into());
    params.distinguished_name = rcgen::DistinguishedName::new();
    params.distinguished_name.push(DnType::OrganizationName, "Ü, Inc");
    params.distinguished_name.push(DnType::CommonName, name);
    if name.ends_with("ca") {
        params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    }
    if name == "expired" {
        params.not_after = rcgen::date_time_ymd(2001, 1, 1);
    }
    match issuer {
        Some(issuer) => CertifiedIssuer::signed_by(params, key, issuer).unwrap(),
        None => CertifiedIssuer::self_signed(params, key).unwrap(),
    }
}

fn identity(chain: &[&Issued]) -> Option<tls::IdentitySource> {
    let (pem, key) = (
        String::from_iter(chain.iter().map(|one| one.pem())),
        chain.first()?.key().serialize_pem(),
    );
    Some(KeyPair::from_pem(pem.as_bytes(), key.as_bytes()).unwrap().into())
}

/// Sends a request over TLS for the server `name`, and shows `chain`. Returns `refused` if there is no handshake.
pub async fn ask_tls(stream: TcpStream, name: &str, chain: &[&Issued], request: &str) -> String {
    let config = tls::client_config(&Default::default(), identity(chain), tls::trust_anyone());
    match Route::new(name, 443, Some(config))
        .secure(Box::new(stream), Alpn::Http1)
        .await
    {
        Ok((stream, _)) => ask_on(stream, request).await,
        Err(_) => "refused".into(),
    }
}

/// An HTTPS server that responds with `<tls SERVER-NAME NUMBER-OF-CLIENT-CERTIFICATES>`, and keeps its connections.
pub async fn tls_backend(own: &Issued) -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    let config = tls::server_config(
        &Default::default(),
        identity(&[own]).unwrap(),
        Clients::Request(&[&Default::default()]),
    );
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let Ok(stream) = tls::accept(stream, |_| Ok(config.clone())).await else {
                continue;
            };
            let text = format!(
                "<tls {} {}>",
                stream.get_ref().1.server_name().unwrap_or("-"),
                tls::client_chain(&stream).len()
            );
            let service =
                hyper::service::service_fn(move |_| std::future::ready(http::Response::builder().body(text.clone())));
            tokio::spawn(hyper::server::conn::http1::Builder::new().serve_connection(TokioIo::new(stream), service));
        }
    });
    port
}
