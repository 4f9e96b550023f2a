//! Deletes a request an hour after its answer, after a day without one, or when its certificate expires.
use super::{Csr, certificate, conditions, follow};
use crate::common::keyed::{Reconcile, done, serve};
use crate::common::{Context, Outcome};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use keelson_client::{Api, ObjectExt, Store};
use std::time::Duration;

const ANSWERED_SECONDS: i64 = 3600;
const UNANSWERED_SECONDS: i64 = 24 * 3600;
/// Upstream looks once an hour, so its clients can count on reading a request that they have just written.
const AGE_SECONDS_MIN: i64 = 600;

/// Runs the controller until it is dropped.
pub async fn run(ctx: Context) {
    let (requests, queue) = follow(&ctx, "csrcleaner").await;
    let api = Api::all(ctx.client.clone());
    serve(&ctx, &queue, Cleaner { api, requests }).await;
}

struct Cleaner {
    api: Api<Csr>,
    requests: Store<Csr>,
}

/// When the request is to be deleted, in Unix seconds.
pub(super) fn deadline(csr: &Csr) -> Option<i64> {
    let after = |time: &Option<Time>, seconds: i64| Some(time.as_ref()?.0.as_second() + seconds);
    let created = &csr.metadata.creation_timestamp;
    if conditions(csr).is_empty() {
        return after(created, UNANSWERED_SECONDS);
    }
    let deadlines = conditions(csr)
        .iter()
        .flat_map(|c| match (c.type_.as_str(), certificate(csr)) {
            ("Approved", Some(pem)) => {
                let expired = expiry(pem).and_then(|at| Some(at).max(after(created, AGE_SECONDS_MIN)));
                [after(&c.last_update_time, ANSWERED_SECONDS), expired]
            }
            ("Approved", None) => [after(&c.last_update_time, UNANSWERED_SECONDS), None],
            ("Denied" | "Failed", _) => [after(&c.last_update_time, ANSWERED_SECONDS), None],
            _ => [None, None],
        });
    deadlines.flatten().min()
}

fn expiry(pem: &[u8]) -> Option<i64> {
    Some(
        keelson_pki::Certificate::all_from_pem(pem)
            .ok()?
            .first()?
            .not_after
            .as_second(),
    )
}

impl Reconcile for Cleaner {
    async fn reconcile(&self, name: &str) -> Outcome {
        let Some(csr) = self.requests.get(name).filter(|csr| !csr.is_deleting()) else {
            return Ok(None);
        };
        match deadline(&csr).map(|at| at - Timestamp::now().as_second()) {
            Some(..=0) => done(self.api.delete(name, &csr.if_unchanged()).await),
            left => Ok(left.map(|seconds| Duration::from_secs(seconds.unsigned_abs()))),
        }
    }
}
