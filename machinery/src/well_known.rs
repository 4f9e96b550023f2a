//! Annotations and object names that several components must agree on.

use sha2::{Digest, Sha256};
/// On a claim or a volume: the older way to name its class. It wins over `storageClassName`.
pub const STORAGE_CLASS: &str = "volume.beta.kubernetes.io/storage-class";
/// On a StorageClass: either makes it the default.
pub const DEFAULT_STORAGE_CLASS: [&str; 2] = [
    "storageclass.kubernetes.io/is-default-class",
    "storageclass.beta.kubernetes.io/is-default-class",
];
/// On a claim: the node for which the provisioner is to make the volume.
pub const SELECTED_NODE: &str = "volume.kubernetes.io/selected-node";
/// On a claim that has been bound. From then on it is Bound or Lost.
pub const BIND_COMPLETED: &str = "pv.kubernetes.io/bind-completed";
/// Marks a reference between claim and volume that the user did not set, and that may therefore be removed.
pub const BOUND_BY_CONTROLLER: &str = "pv.kubernetes.io/bound-by-controller";

/// The key in a node's `extra` for the address that its request came from. Only requests about Nodes and
/// certificate requests have it.
pub const SOURCE_ADDRESS: &str = "keelson.io/source-address";

/// The annotation in which a node reports the result of a command. Only that node may set it.
pub const COMMAND_RESULT: &str = "keelson.io/order-outcome";

/// The signer of the ClusterTrustBundle that has the CA of the API servers.
pub const API_SERVING_SIGNER: &str = "kubernetes.io/kube-apiserver-serving";

/// The namespace of [`removed_node_record`].
pub const REMOVED_NAMESPACE: &str = "kube-system";

/// The annotation of a [`removed_node_record`] that says when its machine last had a Node or requested a certificate.
pub const LAST_SEEN: &str = "keelson.io/last-seen";
/// How far [`LAST_SEEN`] may lag behind, in seconds.
pub const LAST_SEEN_PRECISION_SECONDS: i64 = 24 * 3600;

/// Whether this is the name of a [`removed_node_record`].
pub fn is_removed_node_record(name: &str) -> bool {
    name.strip_prefix("keelson-removed-node")
        .is_some_and(|rest| rest.starts_with(['.', '-']))
}

/// The name of the ConfigMap that holds what a deleted Node had.
pub fn removed_node_record(node: &str) -> String {
    // A longer name leaves no room for the prefix.
    const PLAIN_NAME_BYTES_MAX: usize = 200;
    match node.len() > PLAIN_NAME_BYTES_MAX {
        true => format!("keelson-removed-node-{}", hex::encode(Sha256::digest(node))),
        false => format!("keelson-removed-node.{node}"),
    }
}
