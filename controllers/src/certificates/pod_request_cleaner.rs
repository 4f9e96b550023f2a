//! Deletes each PodCertificateRequest when its kubelet has long read the response, or has given up.

use crate::common::keyed::{Reconcile, done, enqueue_own, serve};
use crate::common::time::remaining;
use crate::common::untyped::Resource;
use crate::common::{Context, Outcome};
use k8s_openapi::jiff::Timestamp;
use keelson_client::{Client, DynamicObject, ObjectExt, Store, WorkQueue};

const REQUESTS: Resource = Resource("certificates.k8s.io", "v1", "podcertificaterequests");
const AGE_SECONDS_MAX: i64 = 15 * 60;

/// Runs the controller until it is dropped.
pub async fn run(context: Context) {
    let requests = REQUESTS.informer(&context).await;
    let queue = WorkQueue::new("podcertificaterequest_cleaner");
    enqueue_own(&requests, &queue);
    let cleaner = Cleaner {
        client: context.client.clone(),
        requests: requests.store(),
    };
    serve(&context, &queue, cleaner).await;
}

struct Cleaner {
    client: Client,
    requests: Store<DynamicObject>,
}

impl Reconcile for Cleaner {
    async fn reconcile(&self, key: &str) -> Outcome {
        let Some(request) = self.requests.get(key).filter(|request| !request.is_deleting()) else {
            return Ok(None);
        };
        let created = request.metadata.creation_timestamp.as_ref();
        if let Some(left) = created.and_then(|created| remaining(created, AGE_SECONDS_MAX, Timestamp::now())) {
            return Ok(Some(left));
        }
        let api = REQUESTS.api(&self.client, request.namespace());
        done(api.delete(request.name(), &request.if_unchanged()).await)
    }
}
