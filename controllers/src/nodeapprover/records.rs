//! Deletes the record of a deleted Node once its machine has no valid certificate, and so cannot register again.

use crate::common::untyped::gvr;
use http::Method;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use k8s_openapi::jiff::Timestamp;
use keelson_client::{Client, DynamicApi, ListParams, Patch, PatchParams};
use keelson_machinery::well_known::{
    LAST_SEEN, LAST_SEEN_PRECISION_SECONDS, REMOVED_NAMESPACE, is_removed_node_record,
};
use keelson_stdx::failure::{Context, Result};
use serde_json::{Value, json};
use std::time::Duration;

const DAY: Duration = Duration::from_secs(24 * 3600);
const SWEEP_PERIOD: Duration = Duration::from_secs(3600);
/// The default lifetime of certificates. They may have been issued before an administrator shortened it.
const LIFETIME_MIN: Duration = Duration::from_secs(365 * 24 * 3600);

/// What is to be done about one ConfigMap.
#[derive(Debug, PartialEq)]
enum Step {
    Keep,
    /// An older version has written the record, so its time starts now.
    Stamp,
    Delete,
}

fn step(metadata: &ObjectMeta, certificate_lifetime: Duration, now: Timestamp) -> Step {
    if !is_removed_node_record(metadata.name.as_deref().unwrap_or_default()) {
        return Step::Keep;
    }
    let annotation = metadata.annotations.as_ref().and_then(|all| all.get(LAST_SEEN));
    let Some(last_seen) = annotation.and_then(|text| text.parse::<Timestamp>().ok()) else {
        return Step::Stamp;
    };
    let age_seconds = now.as_second() - last_seen.as_second() - LAST_SEEN_PRECISION_SECONDS;
    // A request for a certificate may wait a day for its approval.
    let kept = certificate_lifetime.max(LIFETIME_MIN).saturating_add(DAY);
    if u64::try_from(age_seconds).is_ok_and(|seconds| seconds > kept.as_secs()) {
        Step::Delete
    } else {
        Step::Keep
    }
}

/// Runs until it is dropped.
pub async fn expire(client: Client, certificate_lifetime: Duration) {
    loop {
        if let Err(error) = sweep(&client, certificate_lifetime).await {
            tracing::warn!(%error, "delete the expired records of deleted Nodes");
        }
        tokio::time::sleep(SWEEP_PERIOD).await;
    }
}

async fn sweep(client: &Client, certificate_lifetime: Duration) -> Result<()> {
    let api = DynamicApi::new(
        client.clone(),
        gvr("", "v1", "configmaps"),
        Some(REMOVED_NAMESPACE.into()),
    );
    let listed = api.clone().metadata_only().list(&ListParams::default()).await;
    let (objects, _) = listed.context(|| "list the ConfigMaps")?;
    for object in objects {
        let name = object.metadata.name.as_deref().unwrap_or_default();
        // Each write fails if the record has changed since the list.
        let version = &object.metadata.resource_version;
        let now = Timestamp::now();
        let outcome = match step(&object.metadata, certificate_lifetime, now) {
            Step::Keep => continue,
            Step::Stamp => {
                let annotations = json!({LAST_SEEN: keelson_machinery::time::format(now)});
                let patch = Patch::Merge(json!({"metadata": {"resourceVersion": version, "annotations": annotations}}));
                api.patch(name, &PatchParams::default(), &patch).await.map(drop)
            }
            Step::Delete => {
                let body = json!({"preconditions": {"resourceVersion": version}}).to_string();
                let path = api.path(Some(name), None);
                client
                    .json::<Value>(Method::DELETE, &path, Some(body.into_bytes()))
                    .await
                    .map(drop)
            }
        };
        match outcome {
            Err(error) if error.is_outdated() => {}
            outcome => outcome.context(|| format!("write ConfigMap {name}"))?,
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_outlives_the_last_certificate_of_its_machine() {
        let now: Timestamp = "2030-01-10T00:00:00Z".parse().unwrap();
        for (name, last_seen, lifetime_days, expected) in [
            (
                "keelson-removed-node.a",
                Some("2029-01-01T00:00:00Z"),
                365,
                Step::Delete,
            ),
            ("keelson-removed-node.a", Some("2029-01-09T00:00:00Z"), 365, Step::Keep),
            ("keelson-removed-node.a", Some("2029-06-01T00:00:00Z"), 1, Step::Keep),
            ("keelson-removed-node.a", Some("2029-01-01T00:00:00Z"), 730, Step::Keep),
            ("keelson-removed-node.a", Some("2040-01-01T00:00:00Z"), 365, Step::Keep),
            ("keelson-removed-node.a", None, 365, Step::Stamp),
            ("coredns", Some("2020-01-01T00:00:00Z"), 365, Step::Keep),
        ] {
            let metadata = ObjectMeta {
                name: Some(name.into()),
                annotations: last_seen.map(|time| [(LAST_SEEN.into(), time.into())].into()),
                ..ObjectMeta::default()
            };
            assert_eq!(
                step(&metadata, DAY * lifetime_days, now),
                expected,
                "{name} {last_seen:?}"
            );
        }
    }
}
