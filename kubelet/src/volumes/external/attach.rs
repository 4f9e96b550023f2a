//! The kubelet's half of attaching. It lists a volume in `volumesInUse` before it checks the attachment, and until it
//! has unstaged the volume, so that the controller never detaches a mounted one.
use super::api;
use super::record::Record;
use crate::agent::Agent;
use crate::{Error, Result};
use k8s_openapi::api::core::v1::Node;
use keelson_machinery::tree::items;
use serde_json::json;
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
    let digest = super::csi::digest(&[&record.handle, &record.driver, &agent.options.node_name]);
    let attachment = api::get(agent, &format!("{}/volumeattachments/csi-{digest}", api::STORAGE)).await?;
    if !attachment["metadata"]["deletionTimestamp"].is_null() {
        return Err(Error::Config("volume attachment is being deleted".into()));
    }
    if attachment["status"]["attached"] != true {
        return Err(Error::Config(format!("volume attachment csi-{digest} is not attached")));
    }
    Ok(api::strings(&attachment["status"]["attachmentMetadata"]))
}
