//! Creates and deletes pods for an owner, and says so in its events.
use super::expectations::Expectations;
use super::key;
use super::limits::{self, LIMIT_EXCEEDED};
use crate::common::bounded::join_bounded;
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::api::core::v1::{ObjectReference, PodTemplateSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use keelson_client::api::Object;
use keelson_client::events::controller_ref;
use keelson_client::{Api, DeleteParams, Error, EventRecorder, ObjectExt};
use keelson_pods::slim::SlimPod;

use std::future::Future;
use std::sync::Arc;

/// Longest prefix of a generated name (253 less the five random characters).
const NAME_PREFIX_BYTES_MAX: usize = 248;
/// Size of the first batch of creations; each success doubles it.
const BATCH_INITIAL: usize = 1;

/// The pod that a template describes, owned by `owner`, without a name.
pub fn pod_from_template<O: Object>(owner: &O, template: &PodTemplateSpec) -> Pod {
    let meta = owner.metadata();
    let from = template.metadata.clone().unwrap_or_default();
    let mut prefix = meta.name.clone().unwrap_or_default();
    prefix.truncate(NAME_PREFIX_BYTES_MAX - 1);
    prefix.push('-');
    Pod {
        metadata: ObjectMeta {
            generate_name: Some(prefix),
            namespace: meta.namespace.clone(),
            labels: from.labels,
            annotations: from.annotations,
            finalizers: from.finalizers,
            owner_references: Some(vec![controller_ref(owner)]),
            ..ObjectMeta::default()
        },
        spec: template.spec.clone(),
        status: None,
    }
}

/// Whether the server refused because the namespace is going away, which no retry mends.
pub fn namespace_terminating(e: &Error) -> bool {
    match e {
        Error::Api(s) => s
            .details
            .iter()
            .flat_map(|d| d.causes.iter().flatten())
            .any(|c| c.reason.as_deref() == Some("NamespaceTerminating")),
        _ => false,
    }
}

/// Gives a pod the condition DisruptionTarget, and deletes it. A pod that is gone or replaced is left alone.
pub async fn evict_pod(api: &Api<SlimPod>, pod: &SlimPod, reason: &str, message: &str) -> Result<(), super::Error> {
    let condition = super::pods::disruption_target(pod, reason, message);
    let patch = serde_json::json!({"metadata": {"uid": pod.metadata.uid}, "status": {"conditions": [condition]}});
    match api
        .patch_status(
            pod.name(),
            &Default::default(),
            &keelson_client::Patch::Strategic(patch),
        )
        .await
    {
        Ok(_) => drop(delete_pod(api, pod).await?),
        Err(error) if error.is_outdated() => {}
        Err(error) => return Err(error.into()),
    }
    Ok(())
}

/// Deletes `pod`, and no later pod of its name. Returns false if it was gone already.
pub async fn delete_pod(api: &Api<SlimPod>, pod: &SlimPod) -> Result<bool, Error> {
    let params = DeleteParams {
        precondition_uid: pod.metadata.uid.clone(),
        ..DeleteParams::default()
    };
    match api.delete(pod.name(), &params).await {
        Ok(()) => Ok(true),
        Err(e) if e.is_outdated() => Ok(false),
        Err(e) => Err(e),
    }
}

/// Creates and deletes the pods of one owner, and raises its expectations by what succeeds.
pub struct PodControl<'a> {
    pub(super) api: Api<SlimPod>,
    pub(super) events: &'a EventRecorder,
    pub(super) expectations: &'a Expectations,
    pub(super) owner: ObjectReference,
    pub(super) owner_key: String,
    /// The pods that the owner has, finished ones too.
    pub(super) controlled: usize,
}

impl PodControl<'_> {
    /// Creates `count` pods by [`slow_start`], or as many as their size allows. `make` builds each when it is its turn.
    /// Returns how many were created, and a failure. A namespace that is being deleted is no failure.
    pub async fn create(&self, mut count: usize, make: impl Fn(usize) -> Pod + Sync) -> (usize, Option<Error>) {
        let bytes = if count > 0 { limits::json_bytes(&make(0)) } else { 0 };
        if let Err(why) = limits::check_copies(self.controlled + count, bytes) {
            self.event("Warning", LIMIT_EXCEEDED, why.to_string());
            count = limits::copies_max(bytes).unwrap_or(0).saturating_sub(self.controlled);
        }
        self.expectations.expect_creations(&self.owner_key, count);
        let make = &make;
        let (created, failure) = slow_start(count, |i| async move { self.create_one(&make(i)).await }).await;
        for _ in created..count {
            self.expectations.creation_observed(&self.owner_key);
        }
        (created, failure.filter(|e| !namespace_terminating(e)))
    }

    async fn create_one(&self, pod: &Pod) -> Result<(), Error> {
        let created = self.api.create_for_metadata(pod).await.inspect_err(|e| {
            if !namespace_terminating(e) {
                self.event("Warning", "FailedCreate", format!("Error creating: {e}"));
            }
        })?;
        let name = created.name.unwrap_or_default();
        self.event("Normal", "SuccessfulCreate", format!("Created pod: {name}"));
        Ok(())
    }

    /// Deletes `pods`. Returns those that are now gone or terminating, and a failure.
    pub async fn delete(&self, pods: &[Arc<SlimPod>]) -> (Vec<Arc<SlimPod>>, Option<Error>) {
        self.expectations
            .expect_deletions(&self.owner_key, pods.iter().map(|p| key(&p.metadata)));
        let results = join_bounded(pods.iter().map(|pod| delete_pod(&self.api, pod))).await;
        let (mut gone, mut failure) = (Vec::new(), None);
        for (pod, result) in pods.iter().zip(results) {
            if matches!(result, Ok(true)) {
                let name = pod.name();
                self.event("Normal", "SuccessfulDelete", format!("Deleted pod: {name}"));
            } else {
                self.expectations
                    .deletion_observed(&self.owner_key, &key(&pod.metadata));
            }
            match result {
                Ok(_) => gone.push(pod.clone()),
                Err(e) => {
                    self.event("Warning", "FailedDelete", format!("Error deleting: {e}"));
                    failure = Some(e);
                }
            }
        }
        (gone, failure)
    }

    fn event(&self, kind: &str, reason: &str, message: String) {
        self.events.event(&self.owner, kind, reason, message);
    }
}

/// Calls `f` `count` times in batches of 1, 2, 4, …, and stops after the first batch with a failure, so that a
/// refusal that would meet all of them is not asked for a thousand times. Returns how many succeeded.
pub async fn slow_start<F, Fut, E>(count: usize, f: F) -> (usize, Option<E>)
where
    F: Fn(usize) -> Fut,
    Fut: Future<Output = Result<(), E>>,
{
    let (mut done, mut batch) = (0, BATCH_INITIAL.min(count));
    let mut next = 0;
    while batch > 0 {
        let results = join_bounded((next..next + batch).map(&f)).await;
        next += batch;
        let mut failed = None;
        for r in results {
            match r {
                Ok(()) => done += 1,
                Err(e) => failed = Some(e),
            }
        }
        if failed.is_some() {
            return (done, failed);
        }
        batch = (2 * batch).min(count - next);
    }
    (done, None)
}

#[cfg(test)]
mod tests {
    use super::*;
    use parking_lot::Mutex;

    #[tokio::test]
    async fn batches_double_and_stop_at_a_failure() {
        let calls = Mutex::new(Vec::new());
        let (done, failed) = slow_start(20, |i| {
            calls.lock().push(i);
            async move {
                if i == 5 {
                    Err(Error::Config("no".into()))
                } else {
                    Ok(())
                }
            }
        })
        .await;
        assert!(failed.is_some());
        assert_eq!((done, calls.lock().len()), (6, 7));
        let (done, failed) = slow_start(20, |_| async { Ok::<_, Error>(()) }).await;
        assert!(failed.is_none());
        assert_eq!(done, 20);
    }
}
