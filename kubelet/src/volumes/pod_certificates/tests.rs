use super::*;
use keelson_client::transport::{Body, BoxError, Transport, full};
use serde_json::{Value, json};
use std::sync::atomic::{AtomicUsize, Ordering};

/// An API server whose signer issues two certificates that are due for renewal at once, and then refuses.
#[derive(Default)]
struct Signer {
    requests: AtomicUsize,
}

impl Signer {
    fn latest_request(&self) -> Value {
        let number = self.requests.load(Ordering::SeqCst);
        let outcome = if number <= 2 { "Issued" } else { "Denied" };
        json!({"metadata": {"name": "request", "uid": number.to_string(), "resourceVersion": "1"},
            "status": {"conditions": [{"type": outcome}], "certificateChain": format!("chain {number}"),
                "beginRefreshAt": "2020-01-01T00:00:00Z", "notAfter": "2999-01-01T00:00:00Z"}})
    }
}

#[async_trait::async_trait]
impl Transport for Signer {
    async fn send(&self, request: http::Request<Body>) -> Result<http::Response<Body>, BoxError> {
        // Each watch ends at once, so the client would otherwise never let another task run.
        tokio::task::yield_now().await;
        let query = request.uri().query().unwrap_or_default();
        let body = if request.method() == http::Method::POST {
            self.requests.fetch_add(1, Ordering::SeqCst);
            self.latest_request().to_string()
        } else if query.contains("watch=") {
            let end =
                json!({"metadata": {"resourceVersion": "1", "annotations": {"k8s.io/initial-events-end": "true"}}});
            let events = [
                json!({"type": "ADDED", "object": self.latest_request()}),
                json!({"type": "BOOKMARK", "object": end}),
            ];
            events.map(|event| format!("{event}\n")).concat()
        } else {
            json!({"metadata": {"resourceVersion": "1"}, "items": [self.latest_request()]}).to_string()
        };
        Ok(http::Response::new(full(body)))
    }
}

#[tokio::test]
async fn a_renewal_brings_a_new_key_and_a_refusal_leaves_the_last_one() {
    let signer = Arc::new(Signer::default());
    let (wake, mut woken) = tokio::sync::mpsc::unbounded_channel();
    let certificates = PodCertificates::new(
        Client::new(signer.clone(), "test"),
        Arc::new(move |_| wake.send(()).unwrap()),
    );
    let pod = json!({"metadata": {"namespace": "default", "name": "web", "uid": "web"}, "spec": {"containers": []}});
    let pod: Pod = serde_json::from_value(pod).unwrap();
    let projection = PodCertificateProjection {
        key_type: "ED25519".into(),
        ..Default::default()
    };
    let get = async || certificates.get(&pod, ("tls".into(), 0), &projection).await;
    let mut request_ended = async || {
        tokio::time::timeout(Duration::from_secs(60), woken.recv())
            .await
            .unwrap()
    };

    // On a slow machine this one returns before the signer has responded.
    drop(get().await);
    request_ended().await;
    let first = get().await.unwrap();
    request_ended().await;
    let second = get().await.unwrap();
    request_ended().await;
    let after_refusal = get().await.unwrap();

    assert_eq!(
        [&first.chain, &second.chain, &after_refusal.chain],
        ["chain 1", "chain 2", "chain 2"]
    );
    assert_ne!(first.key.expose(), second.key.expose());
    assert_eq!(signer.requests.load(Ordering::SeqCst), 3);
}
