//! Finds the network namespace of a pod through its runtime.
use super::{Cri, labels};
use keelson_machinery::tree::items;
use keelson_proto::cri as pb;
use std::path::PathBuf;

/// Returns the path of the network namespace of the newest running pod in `namespace` that has `label`.
pub async fn find_network_namespace(
    endpoint: &str,
    namespace: &str,
    label: (&str, &str),
) -> crate::Result<Option<PathBuf>> {
    let cri = Cri::new(endpoint, Default::default())?;
    let wanted = [label, (labels::POD_NAMESPACE, namespace)];
    let is_wanted = |sandbox: &pb::PodSandbox| {
        let has_label = |(key, value): &(&str, &str)| sandbox.labels.get(*key).is_some_and(|found| found == value);
        sandbox.state() == pb::PodSandboxState::SandboxReady && wanted.iter().all(has_label)
    };
    let sandboxes = cri.list_sandboxes(None).await?;
    let Some(newest) = sandboxes
        .into_iter()
        .filter(is_wanted)
        .max_by_key(|sandbox| sandbox.created_at)
    else {
        return Ok(None);
    };
    // containerd and CRI-O both show the sandbox's OCI specification. A pod in the node's network has no such entry.
    let details: serde_json::Value = serde_json::from_str(&cri.sandbox_details(&newest.id).await?).unwrap_or_default();
    let namespaces = items(&details["runtimeSpec"]["linux"]["namespaces"]);
    let network = namespaces.iter().find(|namespace| namespace["type"] == "network");
    Ok(network.and_then(|network| network["path"].as_str()).map(PathBuf::from))
}
