//! Whether the machine that asks for a serving certificate has the addresses in it.

use keelson_client::{Client, Config};
use sha2::{Digest, Sha256};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// What a joining machine sends to whoever connects to its kubelet's port, while it has no certificate for that port.
pub fn greeting(node: &str) -> String {
    format!("keelson joins as {node}\n")
}

/// What a machine sends on its kubelet's port while it asks, with a token, for the client certificate of its own Node.
/// `request` is the request's `spec.request`, so the greeting vouches for no other.
pub fn greeting_for(node: &str, request: &str) -> String {
    format!(
        "keelson node {node} requests {}\n",
        hex::encode(Sha256::digest(request))
    )
}

/// Whether the machine at a Node's `endpoint` has made `request`.
pub async fn has_made(endpoint: SocketAddr, node: &str, request: &str) -> bool {
    let shown = async { Some(sends(TcpStream::connect(endpoint).await.ok()?, &greeting_for(node, request)).await) };
    tokio::time::timeout(CONNECT_TIMEOUT, shown).await == Ok(Some(true))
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
                "master {master} cannot reach the kubelet at {endpoint} ({why}): open this TCP port in the node's firewall, or pass another --node-ip or --tunnel"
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
        let expected = greeting(node);
        let shown = async {
            tokio::select! {
                true = sends(stream, &expected) => true,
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
async fn sends(mut stream: TcpStream, expected: &str) -> bool {
    let mut sent = vec![0; expected.len()];
    stream.read_exact(&mut sent).await.is_ok() && sent == expected.as_bytes()
}

/// Whether the server at `endpoint` has a certificate for the node's name. Any response will do.
async fn has_certificate(endpoint: SocketAddr, node: &str, trust: &Config) -> bool {
    let mut config = trust.clone();
    config.server = format!("https://{endpoint}");
    config.tls_server_name = Some(node.into());
    let Ok(client) = Client::from_config(config, "keelson") else {
        return false;
    };
    let response = client
        .json::<serde_json::Value>(http::Method::GET, "/healthz", None)
        .await;
    response.err().is_none_or(|error| error.code() != 0)
}
