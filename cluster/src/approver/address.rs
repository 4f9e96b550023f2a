//! Whether the machine that asks for a serving certificate has the addresses in it.

use crate::balancer::client_named;
use keelson_client::Config;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// What a joining machine sends to whoever connects to its kubelet's port, while it has no certificate for that port.
pub fn greeting(node: &str) -> String {
    format!("keelson joins as {node}\n")
}

/// A request for a serving certificate.
pub struct Claim<'a> {
    pub node: &'a str,
    pub ips: &'a [IpAddr],
    /// Where the API server will connect for logs and exec.
    pub endpoint: SocketAddr,
    /// The address that the request came from.
    pub source: Option<IpAddr>,
}

impl Claim<'_> {
    /// Why `master` must deny the request, if it must. `trust` has the cluster's CA and no credentials.
    ///
    /// One address must be shown to be the node's. A kubelet may not listen on that of the other family.
    pub async fn objection(&self, master: &str, trust: &Config) -> Option<String> {
        let Claim { node, endpoint, .. } = *self;
        let unreachable = |why: &str| {
            Some(format!(
                "master {master} cannot reach the kubelet at {endpoint} ({why}): open this TCP port in the node's firewall, or pass another --node-ip"
            ))
        };
        let stream = match tokio::time::timeout(CONNECT_TIMEOUT, TcpStream::connect(endpoint)).await {
            Ok(Ok(stream)) => stream,
            Ok(Err(error)) => return unreachable(&error.to_string()),
            Err(_) => return unreachable("no answer"),
        };
        if self.source.is_some_and(|source| self.ips.contains(&source)) {
            return None;
        }
        let shown = async {
            tokio::select! {
                true = greets(stream, node) => true,
                true = has_certificate(endpoint, node, trust) => true,
                else => false,
            }
        };
        (tokio::time::timeout(CONNECT_TIMEOUT, shown).await != Ok(true)).then(|| {
            format!(
                "node {node} neither sends from {endpoint} nor answers there: pass the address by which it reaches the masters with --node-ip"
            )
        })
    }
}

/// Nothing is sent first, so no server of another machine can be made to repeat the text.
async fn greets(mut stream: TcpStream, node: &str) -> bool {
    let expected = greeting(node);
    let mut sent = vec![0; expected.len()];
    stream.read_exact(&mut sent).await.is_ok() && sent == expected.as_bytes()
}

/// Whether the server at `endpoint` has a certificate for the node's name. Any response will do.
async fn has_certificate(endpoint: SocketAddr, node: &str, trust: &Config) -> bool {
    let Ok(client) = client_named(&endpoint.to_string(), node, trust) else {
        return false;
    };
    let response = crate::join::api::send(&client, http::Method::GET, "/healthz", None).await;
    response.err().is_none_or(|error| error.code() != 0)
}
