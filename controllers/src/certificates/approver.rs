//! Approves the client certificates of kubelets whose requester is authorized to have one. Serving certificates are
//! left to an administrator, since nothing here can tell whether a node owns the addresses that it names.
use super::request::{KUBELET_CLIENT, Request};
use super::{Csr, certificate, follow, has_condition, with_condition};
use crate::common::keyed::{Reconcile, done, serve};
use crate::common::{Context, Outcome};
use k8s_openapi::jiff::Timestamp;
use keelson_client::{Api, Client, Result, Store};
use serde_json::{Value, json};
use std::time::Duration;

const RETRY_MIN: Duration = Duration::from_millis(200);
const RETRY_MAX: Duration = Duration::from_secs(1000);

/// Runs the controller until it is dropped.
pub async fn run(ctx: Context) {
    let (requests, queue) = follow(&ctx, "csrapproving").await;
    let client = ctx.client.clone();
    serve(&ctx, &queue, Approver { client, requests }).await;
}

struct Approver {
    client: Client,
    requests: Store<Csr>,
}

/// The subresources whose verb `create` would justify an approval, each with the words for its message.
pub(super) fn grounds(csr: &Csr) -> &'static [(&'static str, &'static str)] {
    const RENEWAL: (&str, &str) = ("selfnodeclient", "self kubelet");
    const JOINING: (&str, &str) = ("nodeclient", "kubelet");
    let decided = certificate(csr).is_some() || has_condition(csr, "Approved") || has_condition(csr, "Denied");
    if decided || csr.spec.signer_name != KUBELET_CLIENT {
        return &[];
    }
    match Request::parse(csr).ok().filter(|r| r.check(KUBELET_CLIENT).is_ok()) {
        Some(request) if csr.spec.username.as_deref() == Some(request.common_name()) => &[RENEWAL, JOINING],
        Some(_) => &[JOINING],
        None => &[],
    }
}

impl Reconcile for Approver {
    async fn reconcile(&self, name: &str) -> Outcome {
        let Some(csr) = self.requests.get(name) else {
            return Ok(None);
        };
        let grounds = grounds(&csr);
        for (subresource, whose) in grounds {
            if self.is_authorized(&csr, subresource).await? {
                let message = format!("Auto approving {whose} client certificate after SubjectAccessReview.");
                let approved = with_condition(&csr, "Approved", "AutoApproved", message);
                let api = Api::<Csr>::all(self.client.clone());
                return done::<Csr>(api.replace_subresource(name, "approval", &approved).await);
            }
        }
        // No event tells when the permission is granted. Waiting for the request's age doubles the pause each time.
        let created = csr.metadata.creation_timestamp.as_ref().filter(|_| !grounds.is_empty());
        Ok(created.map(|at| {
            Timestamp::now()
                .duration_since(at.0)
                .unsigned_abs()
                .clamp(RETRY_MIN, RETRY_MAX)
        }))
    }
}

impl Approver {
    async fn is_authorized(&self, csr: &Csr, subresource: &str) -> Result<bool> {
        let spec = &csr.spec;
        let review = json!({"apiVersion": "authorization.k8s.io/v1", "kind": "SubjectAccessReview", "spec": {
            "user": spec.username, "uid": spec.uid, "groups": spec.groups, "extra": spec.extra,
            "resourceAttributes": {"verb": "create", "group": "certificates.k8s.io", "version": "*",
                "resource": "certificatesigningrequests", "subresource": subresource}}});
        let path = "/apis/authorization.k8s.io/v1/subjectaccessreviews";
        let answer: Value = self
            .client
            .json(http::Method::POST, path, Some(review.to_string().into()))
            .await?;
        Ok(answer["status"]["allowed"] == true)
    }
}
