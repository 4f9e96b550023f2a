//! The kubelet's half of attaching. It lists a volume in `volumesInUse` before it checks the attachment, and until it
//! has unstaged the volume, so that the controller never detaches a mounted one.
use super::record::Record;
use super::{api, csi};
use crate::agent::Agent;
use crate::{Error, Result};
use k8s_openapi::api::core::v1::Node;
use keelson_machinery::tree::{items, text};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

/// The Node's `volumesInUse`, if known. The lock orders the writes.
pub type InUse = tokio::sync::Mutex<Option<BTreeSet<String>>>;

/// Corrects the list that an earlier agent left.
pub async fn node_registered(agent: &Agent, node: &Node) -> Result<()> {
    let listed = node
        .status
        .iter()
        .flat_map(|s| s.volumes_in_use.iter().flatten())
        .cloned()
        .collect();
    {
        let mut written = agent.volumes.in_use.lock().await;
        // A task may have written the list since `node` was read.
        *written = written.is_none().then_some(listed);
    }
    report_in_use(agent).await
}

/// Writes `volumesInUse` if it has changed.
pub async fn report_in_use(agent: &Agent) -> Result<()> {
    let mut written = agent.volumes.in_use.lock().await;
    let ids: BTreeSet<_> = agent
        .volumes
        .records(&|r| r.attachable)
        .into_iter()
        .map(|r| r.id)
        .collect();
    if written.take().as_ref() != Some(&ids) {
        let patch = json!({"status": {"volumesInUse": (!ids.is_empty()).then_some(&ids)}});
        api::patch(agent, &format!("{}/status", api::node_path(agent)), patch).await?;
    }
    *written = Some(ids);
    Ok(())
}

/// The publish context of an attached volume. Fails while the volume is not attached.
pub async fn publish_context(agent: &Agent, record: &Record) -> Result<BTreeMap<String, String>> {
    if !record.attachable {
        return Ok(BTreeMap::new());
    }
    report_in_use(agent).await?;
    let node = api::get(agent, &api::node_path(agent)).await?;
    if !items(&node["status"]["volumesAttached"])
        .iter()
        .any(|v| v["name"] == record.id)
    {
        return Err(Error::Config(
            "volume is not yet attached according to node status".into(),
        ));
    }
    let attachment = attachment(agent, record).await?;
    if !attachment["metadata"]["deletionTimestamp"].is_null() {
        return Err(Error::Config("volume attachment is being deleted".into()));
    }
    if attachment["status"]["attached"] != true {
        let name = text(&attachment["metadata"]["name"]);
        return Err(Error::Config(format!("volume attachment {name} is not attached")));
    }
    Ok(api::strings(&attachment["status"]["attachmentMetadata"]))
}

async fn attachment(agent: &Agent, record: &Record) -> Result<Value> {
    let digest = csi::digest(&[&record.handle, &record.driver, &agent.options.node_name]);
    Ok(api::get(agent, &format!("{}/volumeattachments/csi-{digest}", api::STORAGE)).await?)
}

/// Whether the driver has no attachment left on this node (KEP-4876).
pub async fn is_over_limit(agent: &Agent, record: &Record) -> Result<bool> {
    let driver = csi::driver_spec(agent, &record.driver).await?;
    Ok(is_exhausted(&driver, &attachment(agent, record).await?["status"]))
}

/// It counts only for a driver whose limit may change. With any other, the pod's successor would be sent here again.
fn is_exhausted(driver: &Value, status: &Value) -> bool {
    !driver["nodeAllocatableUpdatePeriodSeconds"].is_null()
        && status["attachError"]["errorCode"] == tonic::Code::ResourceExhausted as i32
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_one_error_of_a_driver_with_a_changing_limit_means_a_full_node() {
        let changing = json!({"nodeAllocatableUpdatePeriodSeconds": 30});
        for (driver, error, expected) in [
            (&changing, json!({"errorCode": 8}), true),
            (&changing, json!({"errorCode": 13}), false),
            (&changing, json!({"message": "full"}), false),
            (&changing, Value::Null, false),
            (&Value::Null, json!({"errorCode": 8}), false),
        ] {
            assert_eq!(
                is_exhausted(driver, &json!({"attachError": error})),
                expected,
                "{driver} {error}"
            );
        }
    }
}
