//! Generates a key, creates its PodCertificateRequest, and waits for the signer.

use super::Credentials;
use crate::pod::PodExt;
use base64::prelude::{BASE64_STANDARD, Engine};
use http::Method;
use k8s_openapi::api::core::v1::{Pod, PodCertificateProjection};
use keelson_client::{Client, ListParams, await_condition, untyped};
use keelson_machinery::tree::text;
use keelson_machinery::{meta, time};
use keelson_pki::{KeyAlgorithm, Name, PrivateKey, Request};
use keelson_stdx::{Backoff, Secret};
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

const RETRY_FIRST: Duration = Duration::from_millis(500);
const RETRY_MAX: Duration = Duration::from_secs(60);
/// How long one request waits for its signer. The cluster deletes it at this age.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(15 * 60);

/// What one source of one pod requests.
pub struct Order {
    pub pod_uid: String,
    namespace: String,
    pod_name: String,
    node_name: String,
    account_name: String,
    projection: PodCertificateProjection,
}

impl Order {
    /// Copies what the request needs of a pod.
    pub fn new(pod: &Pod, projection: &PodCertificateProjection) -> Order {
        Order {
            pod_uid: pod.uid().into(),
            namespace: pod.namespace().into(),
            pod_name: pod.name().into(),
            node_name: pod.spec().node_name.clone().unwrap_or_default(),
            account_name: pod.spec().service_account_name.as_deref().unwrap_or("default").into(),
            projection: projection.clone(),
        }
    }

    fn collection(&self) -> String {
        format!(
            "/apis/certificates.k8s.io/v1/namespaces/{}/podcertificaterequests",
            self.namespace
        )
    }

    fn algorithm(&self) -> Result<KeyAlgorithm, String> {
        Ok(match self.projection.key_type.as_str() {
            "RSA3072" => KeyAlgorithm::Rsa { bits: 3072 },
            "RSA4096" => KeyAlgorithm::Rsa { bits: 4096 },
            "ECDSAP256" => KeyAlgorithm::P256,
            "ECDSAP384" => KeyAlgorithm::P384,
            "ECDSAP521" => KeyAlgorithm::P521,
            "ED25519" => KeyAlgorithm::Ed25519,
            other => return Err(format!("unknown key type {other:?}")),
        })
    }
}

type Turn = Arc<tokio::sync::Mutex<()>>;

/// Makes the requests of a node.
pub struct Requester {
    client: Client,
    /// An RSA key takes seconds of processor time, which no pod is charged for. So the node generates one at a time.
    node_turn: Turn,
    /// Only one key of each namespace waits for the node's turn, so namespaces alternate.
    namespace_turns: Mutex<HashMap<String, Turn>>,
}

impl Requester {
    /// Returns a requester that acts with the node's client.
    pub fn new(client: Client) -> Self {
        Requester {
            client,
            node_turn: Turn::default(),
            namespace_turns: Mutex::default(),
        }
    }

    /// Tries until a signer responds, and fails if it refuses. `report` is told what the request waits for.
    pub async fn obtain(&self, order: &Order, report: &(dyn Fn(String) + Sync)) -> Result<Credentials, String> {
        let (key, stub) = self.generate(order).await?;
        let mut backoff = Backoff::new(RETRY_FIRST, RETRY_MAX);
        loop {
            match self.create(order, &stub).await {
                Ok(created) => {
                    let name = meta::name(&created);
                    let signer = &order.projection.signer_name;
                    report(format!(
                        "the signer {signer} has not responded to PodCertificateRequest {name}: check that it runs"
                    ));
                    if let Some(status) = self.response(order, &created).await {
                        return credentials(key, name, &status);
                    }
                }
                Err(error) => report(format!("create a PodCertificateRequest: {error}")),
            }
            tokio::time::sleep(backoff.next_pause()).await;
        }
    }

    /// Returns a key, and in base64 a request that proves its possession.
    async fn generate(&self, order: &Order) -> Result<(Secret, String), String> {
        let algorithm = order.algorithm()?;
        let mut held_turns = Vec::new();
        if matches!(algorithm, KeyAlgorithm::Rsa { .. }) {
            let of_namespace = {
                let mut turns = self.namespace_turns.lock();
                turns.retain(|_, turn| Arc::strong_count(turn) > 1);
                turns.entry(order.namespace.clone()).or_default().clone()
            };
            held_turns.push(of_namespace.lock_owned().await);
            held_turns.push(self.node_turn.clone().lock_owned().await);
        }
        let generated = tokio::task::spawn_blocking(move || {
            // The thread goes on if the pod is deleted, so it holds the turns.
            let _held_turns = held_turns;
            let key = algorithm.generate()?;
            let stub = Request::create_der(&Name::default(), &[], &PrivateKey::from_pem(key.as_bytes())?)?;
            Ok((Secret::from(key), BASE64_STANDARD.encode(stub)))
        });
        generated.await.map_err(|error| error.to_string())?
    }

    async fn create(&self, order: &Order, stub: &str) -> keelson_client::Result<Value> {
        let account_path = format!(
            "/api/v1/namespaces/{}/serviceaccounts/{}",
            order.namespace, order.account_name
        );
        let node_path = format!("/api/v1/nodes/{}", order.node_name);
        let account = untyped::send(&self.client, Method::GET, &account_path, None).await?;
        let node = untyped::send(&self.client, Method::GET, &node_path, None).await?;
        let request = json!({
            "apiVersion": "certificates.k8s.io/v1",
            "kind": "PodCertificateRequest",
            "metadata": {
                "generateName": "req-",
                "ownerReferences": [{"apiVersion": "v1", "kind": "Pod", "name": order.pod_name, "uid": order.pod_uid}],
            },
            "spec": {
                "signerName": order.projection.signer_name,
                "podName": order.pod_name,
                "podUID": order.pod_uid,
                "serviceAccountName": order.account_name,
                "serviceAccountUID": meta::uid(&account),
                "nodeName": order.node_name,
                "nodeUID": meta::uid(&node),
                "maxExpirationSeconds": order.projection.max_expiration_seconds,
                "unverifiedUserAnnotations": order.projection.user_annotations,
                "stubPKCS10Request": stub,
            },
        });
        untyped::send(&self.client, Method::POST, &order.collection(), Some(&request)).await
    }

    /// Returns the status that the signer has written, or `None` if the request has disappeared without one.
    async fn response(&self, order: &Order, created: &Value) -> Option<Value> {
        let own = ListParams::fields(format!(
            "spec.nodeName={},metadata.name={}",
            order.node_name,
            meta::name(created)
        ));
        let collection = order.collection();
        // The first list may come from a cache that is behind.
        let mut was_seen = false;
        let response = await_condition(&self.client, &collection, own, |requests| {
            let Some(request) = requests.iter().find(|request| meta::uid(request) == meta::uid(created)) else {
                return was_seen.then_some(None);
            };
            was_seen = true;
            let status = &request["status"];
            status["conditions"].get(0).map(|_| Some(status.clone()))
        });
        tokio::time::timeout(RESPONSE_TIMEOUT, response).await.ok()?
    }
}

fn credentials(key: Secret, request_name: &str, status: &Value) -> Result<Credentials, String> {
    let [outcome, reason, message] = ["type", "reason", "message"].map(|key| text(&status["conditions"][0][key]));
    if outcome != "Issued" {
        return Err(format!(
            "PodCertificateRequest {request_name} is {outcome} ({reason}: {message}); delete the pod to try again"
        ));
    }
    Ok(Credentials {
        key,
        chain: text(&status["certificateChain"]).into(),
        renew_at: time::parse(text(&status["beginRefreshAt"]))?,
        expires: time::parse(text(&status["notAfter"]))?,
    })
}
