//! What the attach-detach controller reads from volumes, attachments, nodes and pods.
use super::plan::Attachment;
use crate::common::untyped::field;
use crate::common::{nodes, pods};
use k8s_openapi::api::core::v1::{AttachedVolume, Node};
use keelson_client::{DynamicObject, ObjectExt};
use keelson_pods::slim::SlimPod;
use keelson_volumes::Volume;
use sha2::{Digest, Sha256};

const PREFIX: &str = "kubernetes.io/csi/";

/// The name of a CSI volume in a node's status. Several PersistentVolumes may share it.
pub fn unique_name(volume: &Volume) -> Option<String> {
    volume
        .csi()
        .map(|(driver, handle)| format!("{PREFIX}{driver}^{handle}"))
}

/// The driver and handle in a unique name.
pub fn split_unique_name(name: &str) -> Option<(&str, &str)> {
    name.strip_prefix(PREFIX)?.split_once('^')
}

/// The name under which the kubelet looks for the VolumeAttachment.
pub fn attachment_name(driver: &str, handle: &str, node: &str) -> String {
    format!("csi-{:x}", Sha256::digest(format!("{handle}{driver}{node}")))
}

/// The name of the PersistentVolume that `attachment` is for.
pub fn source(attachment: &DynamicObject) -> Option<&str> {
    field(attachment, "spec")["source"]["persistentVolumeName"].as_str()
}

/// How far the driver has come.
pub fn state(attachment: Option<&DynamicObject>) -> Attachment {
    match attachment {
        None => Attachment::Absent,
        Some(a) if a.is_deleting() => Attachment::Detaching,
        Some(a) if field(a, "status")["attached"] == true => Attachment::Attached,
        Some(_) => Attachment::Attaching,
    }
}

/// Whether several nodes may have the volume at once.
pub fn is_shareable(volume: &Volume) -> bool {
    volume
        .spec
        .access_modes
        .iter()
        .any(|mode| matches!(mode.as_str(), "ReadWriteMany" | "ReadOnlyMany"))
}

/// Whether containers of `pod` run, or may still start.
pub fn needs_volumes(pod: &SlimPod) -> bool {
    let lists = pod.status.iter().flat_map(|s| {
        [
            &s.init_container_statuses,
            &s.container_statuses,
            &s.ephemeral_container_statuses,
        ]
    });
    let mut states = lists.flatten().flatten().map(|c| c.state.as_ref());
    let runs = states.any(|s| s.is_none_or(|s| s.terminated.is_none() && s.waiting.is_none()));
    !pods::is_terminal(pod) && (runs || !pod.is_deleting())
}

/// The parts of a node that matter here. The default describes a node that is gone.
#[derive(Default, PartialEq)]
pub struct NodeView<'a> {
    /// The kubelet leaves attaching to this controller.
    pub managed: bool,
    pub ready: bool,
    pub out_of_service: bool,
    pub attached: &'a [AttachedVolume],
    pub in_use: &'a [String],
}

impl<'a> NodeView<'a> {
    pub fn of(node: &'a Node) -> Self {
        let status = node.status.as_ref();
        let mut taints = node.spec.iter().flat_map(|s| s.taints.iter().flatten());
        NodeView {
            managed: node
                .annotation("volumes.kubernetes.io/controller-managed-attach-detach")
                .is_some(),
            ready: nodes::is_ready(node),
            out_of_service: taints.any(|t| t.key == "node.kubernetes.io/out-of-service"),
            attached: status.and_then(|s| s.volumes_attached.as_deref()).unwrap_or_default(),
            in_use: status.and_then(|s| s.volumes_in_use.as_deref()).unwrap_or_default(),
        }
    }

    /// The unique names in the node's status.
    pub fn volumes(&self) -> Vec<String> {
        self.attached
            .iter()
            .map(|v| &v.name)
            .chain(self.in_use)
            .cloned()
            .collect()
    }
}
