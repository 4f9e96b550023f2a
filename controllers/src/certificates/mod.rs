//! The controllers of CertificateSigningRequests: one approves those of kubelets, one signs, one deletes old ones.
pub mod approver;
mod authority;
pub mod cleaner;
pub mod pod_request_cleaner;
mod request;
pub mod signer;
#[cfg(test)]
mod tests;
pub mod trust_bundle;

use crate::common::Context;
use crate::common::keyed::enqueue_own;
use k8s_openapi::api::certificates::v1::{
    CertificateSigningRequest as Csr, CertificateSigningRequestCondition as Condition,
};
use keelson_client::{Store, WorkQueue};

/// All requests, and a queue of those that change.
async fn follow(ctx: &Context, queue_name: &'static str) -> (Store<Csr>, WorkQueue<String>) {
    let (requests, queue) = (ctx.factory.informer::<Csr>(), WorkQueue::new(queue_name));
    enqueue_own(&requests, &queue);
    requests.wait_synced().await;
    (requests.store(), queue)
}

fn conditions(csr: &Csr) -> &[Condition] {
    csr.status
        .as_ref()
        .and_then(|s| s.conditions.as_deref())
        .unwrap_or_default()
}

/// Validation allows Approved, Denied and Failed only with the status True.
fn has_condition(csr: &Csr, kind: &str) -> bool {
    conditions(csr).iter().any(|c| c.type_ == kind)
}

/// The issued certificate, in PEM.
fn certificate(csr: &Csr) -> Option<&[u8]> {
    Some(csr.status.as_ref()?.certificate.as_ref()?.0.as_slice()).filter(|pem| !pem.is_empty())
}

/// The API server fills in the condition's times.
fn with_condition(csr: &Csr, kind: &str, reason: &str, message: String) -> Csr {
    let mut csr = csr.clone();
    let conditions = csr.status.get_or_insert_default().conditions.get_or_insert_default();
    conditions.push(Condition {
        type_: kind.into(),
        status: "True".into(),
        reason: Some(reason.into()),
        message: Some(message),
        ..Condition::default()
    });
    csr
}
