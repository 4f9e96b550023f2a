//! Who sends a request, and what they ask for.

use keelson_machinery::labels::{FieldSelector, Selector};

/// An authenticated user (upstream: authentication/user.Info).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UserInfo {
    pub name: String,
    pub uid: String,
    pub groups: Vec<String>,
    pub extra: std::collections::BTreeMap<String, Vec<String>>,
    /// The node that impersonates this user, by its own user name. The components of a worker act as users that all
    /// workers share, so this tells which of them has sent the request. No authorizer or webhook sees it.
    pub impersonating_node: Option<String>,
}

/// What is asked for (upstream: authorization/authorizer.Attributes).
#[derive(Clone, Debug, Default)]
pub struct Attributes {
    pub user: UserInfo,
    /// get, list, watch, create, update, patch, delete, deletecollection; lower-cased method for non-resource paths
    pub verb: String,
    pub namespace: String,
    pub group: String,
    pub version: String,
    pub resource: String,
    pub subresource: String,
    pub name: String,
    pub is_resource: bool,
    pub path: String,
    /// What a list, watch or deletecollection is limited to.
    pub fields: FieldSelector,
    pub labels: Selector,
}

impl UserInfo {
    /// Whether it is a part of the cluster: the API server, a controller in `kube-system`, the scheduler or a node.
    pub fn is_component(&self) -> bool {
        let starts = [
            "system:apiserver",
            "system:kube-",
            "system:keelson-",
            "system:node:",
            "system:serviceaccount:kube-system:",
        ];
        starts.iter().any(|start| self.name.starts_with(start))
    }
}

impl UserInfo {
    /// Returns the node that the token of a ServiceAccount is bound to.
    pub fn associated_node(&self) -> Option<&str> {
        match self.extra.get("authentication.kubernetes.io/node-name")?.as_slice() {
            [node] if self.name.starts_with("system:serviceaccount:") => Some(node),
            _ => None,
        }
    }
}
