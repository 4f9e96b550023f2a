//! One CertificateSigningRequest, from a new key to the issued certificate.

use super::store::Pair;
use base64::prelude::{BASE64_STANDARD, Engine};
use http::Method;
use keelson_client::Client;
use keelson_pki::{AltName, Attribute, Name, PrivateKey, Request};
use keelson_stdx::Backoff;
use keelson_stdx::failure::{Context, Failure, Result};
use serde_json::{Value, json};
use std::time::Duration;

const REQUESTS: &str = "/apis/certificates.k8s.io/v1/certificatesigningrequests";
/// A request that nobody decides is replaced after this, as upstream does.
const DECISION_TIMEOUT: Duration = Duration::from_secs(15 * 60);
const POLL_MIN: Duration = Duration::from_millis(50);
const POLL_MAX: Duration = Duration::from_secs(5);

/// What the certificate is for.
pub enum Purpose {
    Client,
    /// With the node's host names and addresses.
    Serving(Vec<String>),
}

/// Requests a certificate for the node and waits until it is issued. `announce` gets its `spec.request` before it is sent.
pub async fn issue(client: &Client, node: &str, purpose: Purpose, announce: &(dyn Fn(&str) + Sync)) -> Result<Pair> {
    let key = PrivateKey::generate()?;
    let request = object(node, purpose, &key).context(|| "encode the certificate signing request")?;
    announce(request["spec"]["request"].as_str().unwrap_or_default());
    let submitted = tokio::time::timeout(DECISION_TIMEOUT, submit(client, request)).await;
    let certificate = submitted.context(|| "wait for approval")??;
    Pair::parse([&certificate[..], b"\n", key.to_pem().as_bytes()].concat())
}

fn object(node: &str, purpose: Purpose, key: &PrivateKey) -> Result<Value> {
    let (signer, usage, names) = match purpose {
        Purpose::Client => ("kubernetes.io/kube-apiserver-client-kubelet", "client auth", Vec::new()),
        Purpose::Serving(names) => ("kubernetes.io/kubelet-serving", "server auth", names),
    };
    let subject = Name::new(&format!("system:node:{node}")).with(Attribute::Organization, ["system:nodes"]);
    let names = Vec::from_iter(names.iter().map(|host| AltName::for_host(host)));
    let request = BASE64_STANDARD.encode(Request::create(&subject, &names, key)?);
    Ok(json!({
        "apiVersion": "certificates.k8s.io/v1", "kind": "CertificateSigningRequest",
        "metadata": {"generateName": "csr-"},
        "spec": {"request": request, "signerName": signer, "usages": ["digital signature", usage]},
    }))
}

async fn submit(client: &Client, request: Value) -> Result<Vec<u8>> {
    let created = client
        .json(Method::POST, REQUESTS, Some(request.to_string().into()))
        .await;
    let mut request: Value = created.context(|| "create a certificate signing request")?;
    let name = request["metadata"]["name"].as_str().unwrap_or_default().to_owned();
    tracing::info!(csr = name, "waiting for the certificate signing request to be approved");
    let mut backoff = Backoff::new(POLL_MIN, POLL_MAX).with_factor(1.5);
    loop {
        if let Some(certificate) = outcome(&request["status"])? {
            return Ok(certificate);
        }
        tokio::time::sleep(backoff.next_pause()).await;

        match client.json(Method::GET, &format!("{REQUESTS}/{name}"), None).await {
            Ok(newer) => request = newer,
            // An administrator may be about to approve this very request.
            Err(error) if error.is_transport() || error.code() >= 429 => tracing::warn!(%error, "read {name}"),
            Err(error) => return Err(error).context(|| format!("read {name}")),
        }
    }
}

/// The certificate; `None` while the request is pending.
fn outcome(status: &Value) -> Result<Option<Vec<u8>>> {
    for condition in status["conditions"].as_array().into_iter().flatten() {
        let [kind, reason, message] = ["type", "reason", "message"].map(|f| condition[f].as_str().unwrap_or_default());
        let verdict = match kind {
            "Denied" => "is denied",
            "Failed" => "failed",
            _ => continue,
        };
        return Err(Failure::new(format!(
            "certificate signing request {verdict}, reason: {reason}, message: {message}"
        )));
    }
    let certificate = status["certificate"].as_str().filter(|text| !text.is_empty());
    certificate
        .map(|text| BASE64_STANDARD.decode(text))
        .transpose()
        .context(|| "decode the certificate")
}
