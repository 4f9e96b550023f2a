//! Establishes trust in a cluster, starting from an address and a token.
//!
//! The first request cannot verify the server, so it carries no secret. The token is sent only to a server with a
//! certificate from the pinned CA.

use super::checks;
use crate::host::api::client_of;
use crate::operations::cluster_settings;
use crate::state::ClusterSettings;
use crate::state::token::{self, Token};
use base64::prelude::{BASE64_STANDARD, Engine};
use http_body_util::{BodyExt, Limited};
use keelson_client::config::{Auth, Source};
use keelson_client::{Client, Config, untyped};
use keelson_machinery::tree::text;
use keelson_stdx::failure::{Context, Failure, Result};
use serde_json::Value;
use std::net::IpAddr;
use std::time::Duration;

pub const CLUSTER_INFO: &str = "/api/v1/namespaces/kube-public/configmaps/cluster-info";
pub const TIMEOUT: Duration = Duration::from_secs(15);
const RESPONSE_BYTES_MAX: usize = 2 << 20;
const NEW_TOKEN: &str = "run `keelson token create` on a master";

/// A cluster whose CA has been verified against the token.
pub struct VerifiedCluster {
    /// A client that authenticates with the token.
    pub client: Client,
    /// The cluster's CA, in PEM.
    pub ca: Vec<u8>,
    pub settings: ClusterSettings,
    /// Keelson's version on the control-plane node that made the newest token.
    pub version: String,
    /// The addresses of the API server.
    pub peers: Vec<IpAddr>,
}

/// Contacts and verifies the API server at `address`, which is `HOST:PORT`.
pub async fn discover(address: &str, token: &Token) -> Result<VerifiedCluster> {
    let peers = tokio::net::lookup_host(address)
        .await
        .context(|| format!("resolve {address:?} as HOST:PORT"))?;
    let (info, now) = cluster_info(address).await?;
    let ca = verify(&info["data"], token)?;
    // The clock is checked first, because a wrong clock would fail TLS with a less helpful message.
    if let Some(now) = now {
        checks::clock(jiff::Timestamp::now().duration_since(now).as_secs())?;
    }
    let mut config = Config::new("");
    config.ca = Some(Source::Bytes(ca.clone()));
    config.auth = Auth::Token(Source::Bytes(token.bearer().into()));
    let client = client_of(address, &config)?;
    let map = untyped::send(&client, http::Method::GET, &cluster_settings::path(), None)
        .await
        .map_err(|error| match error.code() {
            401 => expired(token),
            403 | 404 => Failure::new(format!(
                "the token is not from Keelson: {NEW_TOKEN}, or use `keelson kubelet` for another kind of cluster"
            )),
            _ => Failure::new(format!("read the cluster's settings from {address}: {error}")),
        })?;
    let settings = cluster_settings::verify(&ca, &map["data"]).map_err(|error| {
        Failure::new(format!(
            "{error}: upgrade the control plane to this machine's version, or else {NEW_TOKEN}"
        ))
    })?;
    Ok(VerifiedCluster {
        client,
        ca,
        settings,
        version: text(&map["data"]["version"]).into(),
        peers: peers.map(|peer| peer.ip()).collect(),
    })
}

fn unreachable(address: &str, why: &dyn std::fmt::Display) -> Failure {
    Failure::new(format!(
        "cannot reach {address} ({why}): check `keelson status` on that master, and open this TCP port in its firewall"
    ))
}

fn expired(token: &Token) -> Failure {
    Failure::new(format!("token {} has expired or was deleted: {NEW_TOKEN}", token.id))
}

/// Returns the ConfigMap `cluster-info` and the server's time, without verifying the server.
pub async fn cluster_info(address: &str) -> Result<(Value, Option<jiff::Timestamp>)> {
    tokio::time::timeout(TIMEOUT, request_info(address))
        .await
        .unwrap_or_else(|_| Err(unreachable(address, &"no answer")))
}

async fn request_info(address: &str) -> Result<(Value, Option<jiff::Timestamp>)> {
    let mut config = Config::new("");
    config.insecure_skip_tls_verify = true;
    let request = http::Request::get(CLUSTER_INFO).body(keelson_client::transport::empty());
    let response = client_of(address, &config)?
        .request(request.context(|| "build a request")?)
        .await;
    let response = response.map_err(|error| match error.code() {
        401 => Failure::new(format!(
            "{address} refuses anonymous requests: allow them for {CLUSTER_INFO}"
        )),
        403 | 404 => Failure::new(format!("{address} has no tokens: {NEW_TOKEN}")),
        _ => unreachable(address, &error),
    })?;
    let date = response.headers().get(http::header::DATE);
    let now = date.and_then(|date| jiff::fmt::rfc2822::DateTimeParser::new().parse_timestamp(date).ok());
    let body = Limited::new(response.into_body(), RESPONSE_BYTES_MAX).collect().await;
    let info = serde_json::from_slice(&body.context(|| "read cluster-info")?.to_bytes());
    Ok((info.context(|| format!("{address} is no API server"))?, now))
}

/// Returns the CA in `cluster-info`, without verifying it.
pub fn offered_ca(data: &Value) -> Result<Vec<u8>> {
    let parsed = keelson_yaml::parse(text(&data["kubeconfig"]).as_bytes()).context(|| "parse cluster-info")?;
    let ca = BASE64_STANDARD.decode(text(&parsed["clusters"][0]["cluster"]["certificate-authority-data"]));
    ca.context(|| "decode the CA in cluster-info")
}

/// Returns the CA in `cluster-info`, if the token pins and signs it.
fn verify(data: &Value, token: &Token) -> Result<Vec<u8>> {
    let kubeconfig = text(&data["kubeconfig"]);
    let ca = offered_ca(data)?;
    if token::pin(&ca)? != token.pin {
        return Err(Failure::new(
            "the server's CA does not match the token's pin: check that the address and the token are of the same cluster",
        ));
    }
    match data[token.signature_key()].as_str() {
        None => Err(expired(token)),
        Some(jws) if token.signed(kubeconfig, jws) => Ok(ca),
        Some(_) => Err(Failure::new("the token's secret is wrong: copy the whole line again")),
    }
}
