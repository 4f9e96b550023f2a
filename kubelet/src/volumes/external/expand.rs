//! Grows a volume on the node after its resizer has grown the storage, and reports that in the claim's status.
use super::csi::is_final;
use crate::pod::PodExt;
use crate::volumes::external::api;
use crate::volumes::external::plugin::Job;
use crate::{Error, Result};
use k8s_openapi::api::core::v1::ObjectReference;
use k8s_openapi::api::core::v1::PersistentVolumeClaimCondition;
use keelson_volumes::{Claim, ClaimExt};
use serde_json::{Value, json};
use tonic::Code;

const NOT_REQUIRED: &str = "volume.kubernetes.io/node-expansion-not-required";
const IN_PROGRESS: &str = "NodeResizeInProgress";
const PENDING: &str = "FileSystemResizePending";
const FAILED: &str = "NodeResizeError";

#[derive(Debug, PartialEq, Eq)]
enum Due {
    Nothing,
    /// The claim waits for a node.
    ExpandAndReport,
    /// Another node has reported a shared volume, but each node has to expand it.
    Expand,
}

fn due(claim: &Claim, volume_bytes: i64, node_bytes: i64) -> Due {
    let reported = claim.capacity().value() >= volume_bytes;
    let shared = claim.has_mode("ReadWriteMany");
    let required = keelson_client::ObjectExt::annotation(claim, NOT_REQUIRED).is_none();
    let state = claim
        .status
        .as_ref()
        .and_then(|status| status.allocated_resource_statuses.as_ref()?.get("storage"));
    let has_resizer = conditions(claim).any(|c| c.type_ == "Resizing")
        || claim.status.iter().any(|status| status.allocated_resources.is_some());
    match state.map_or("", String::as_str) {
        "NodeResizePending" | IN_PROGRESS => Due::ExpandAndReport,
        // Older resizers only set the condition.
        "" if !reported && conditions(claim).any(|c| c.type_ == PENDING) => Due::ExpandAndReport,
        // An administrator has grown the storage and edited the PersistentVolume.
        "" if !reported && !has_resizer && node_bytes < volume_bytes => Due::ExpandAndReport,
        "" if reported && shared && required && node_bytes < volume_bytes => Due::Expand,
        _ => Due::Nothing,
    }
}

fn conditions(claim: &Claim) -> impl Iterator<Item = &PersistentVolumeClaimCondition> {
    claim
        .status
        .iter()
        .flat_map(|status| status.conditions.iter().flatten())
}

fn conditions_without(claim: &Claim, types: &[&str]) -> Vec<Value> {
    conditions(claim)
        .filter(|c| !types.contains(&c.type_.as_str()))
        .map(|c| json!(c))
        .collect()
}

/// The change of the claim's status after a final error.
fn failed(claim: &Claim, error: &Error) -> Value {
    let infeasible =
        matches!(error, Error::Cri(s) if [Code::InvalidArgument, Code::OutOfRange, Code::NotFound].contains(&s.code()));
    let mut conditions = conditions_without(claim, &[FAILED]);
    conditions.push(json!({
        "type": FAILED,
        "status": "True",
        "lastTransitionTime": format!("{:.0}", jiff::Timestamp::now()),
        "message": format!("failed to expand pvc with {error}"),
    }));
    let state = if infeasible {
        "NodeResizeInfeasible"
    } else {
        IN_PROGRESS
    };
    json!({"conditions": conditions, "allocatedResourceStatuses": {"storage": state}})
}

/// Expands the volume if that is due.
pub async fn run(job: &mut Job<'_>) -> Result<()> {
    let capacity = job.source.volume.as_ref().map(|volume| volume.spec.capacity.clone());
    let bytes = keelson_volumes::storage(capacity.as_ref()).value();
    let report = match due(&job.source.claim, bytes, job.record.size_bytes) {
        Due::Nothing => return Ok(()),
        due => due == Due::ExpandAndReport,
    };
    if job.record.read_only {
        job.record.size_bytes = bytes;
        announce(
            job,
            "Warning",
            "FileSystemResizeFailed",
            "failed",
            "requested read-only file system",
        );
        return Ok(());
    }
    let Some(expansion) = job.record.kind.plugin().prepare_expansion(job, bytes).await? else {
        job.record.size_bytes = bytes;
        let why = format!("NodeExpand is not supported by the CSI driver {}", job.record.driver);
        return if report { Err(Error::Config(why)) } else { Ok(()) };
    };
    if report {
        match write(job, json!({"allocatedResourceStatuses": {"storage": IN_PROGRESS}})).await {
            // Another pod of the claim was faster. The next refresh reads the claim again.
            Err(Error::Api(e)) if e.is_conflict() => return Ok(()),
            other => other?,
        }
    }
    if let Err(error) = expansion.await {
        if report && is_final(&error) {
            write(job, failed(&job.source.claim, &error)).await?;
        }
        return Err(error);
    }
    job.record.size_bytes = bytes;
    announce(
        job,
        "Normal",
        "FileSystemResizeSuccessful",
        "succeeded",
        &job.agent.options.node_name,
    );
    if report {
        let conditions = conditions_without(
            &job.source.claim,
            &["Resizing", "ControllerResizeError", PENDING, FAILED],
        );
        let status =
            json!({"capacity": capacity, "conditions": conditions, "allocatedResourceStatuses": {"storage": null}});
        write(job, status).await?;
    }
    Ok(())
}

/// Patches the claim's status, unless the claim has changed since it was read.
async fn write(job: &mut Job<'_>, status: Value) -> Result<()> {
    let meta = &job.source.claim.metadata;
    let path = format!(
        "{}/status",
        api::claim_path(job.pod.namespace(), meta.name.as_deref().unwrap_or_default())
    );
    let patch = json!({"metadata": {"resourceVersion": meta.resource_version}, "status": status});
    let written = api::patch(job.agent, &path, patch).await?;
    job.source.claim = keelson_client::json::decode(&path, written.to_string().as_bytes())?;
    Ok(())
}

/// Records an event for both the pod and the claim.
fn announce(job: &Job<'_>, kind: &str, reason: &str, outcome: &str, detail: &str) {
    let message = format!(
        "MountVolume.NodeExpandVolume {outcome} for volume {:?} {detail}",
        job.record.name
    );
    let claim = ObjectReference {
        api_version: Some("v1".into()),
        kind: Some("PersistentVolumeClaim".into()),
        namespace: Some(job.pod.namespace().to_owned()),
        name: job.record.claim.clone(),
        uid: job.source.claim.metadata.uid.clone(),
        ..Default::default()
    };
    job.agent.event(job.pod, None, kind, reason, &message);
    job.agent.recorder.event(&claim, kind, reason, message);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_node_expands_only_in_its_turn() {
        for (state, condition, reported, mode, on_node, expected) in [
            ("NodeResizePending", "", "1", "", 1, Due::ExpandAndReport),
            (IN_PROGRESS, "", "1", "", 1, Due::ExpandAndReport),
            ("ControllerResizeInProgress", PENDING, "1", "", 1, Due::Nothing),
            ("NodeResizeInfeasible", PENDING, "1", "", 1, Due::Nothing),
            ("", PENDING, "1", "", 1, Due::ExpandAndReport),
            ("", "Resizing", "1", "", 1, Due::Nothing),
            ("", "", "1", "ReadWriteOnce", 1, Due::ExpandAndReport),
            ("", "", "1", "ReadWriteOnce", 2, Due::Nothing),
            ("", "", "2", "ReadWriteOnce", 1, Due::Nothing),
            ("", "", "2", "ReadWriteMany", 1, Due::Expand),
            ("", "", "2", "ReadWriteMany", 2, Due::Nothing),
        ] {
            let claim = json!({"spec": {"accessModes": [mode]}, "status": {"capacity": {"storage": reported},
                "conditions": [{"type": condition}], "allocatedResourceStatuses": {"storage": state}}});
            let typed = keelson_client::json::from_value(claim.clone()).unwrap_or_default();
            assert_eq!(due(&typed, 2, on_node), expected, "{claim}");
        }
    }
}
