//! The users that a node's components act as, and their roles.
//!
//! A worker holds one credential, the node's certificate, and may impersonate these users with it. So every node has
//! the rights of every [`Identity`]: none may read all Secrets, or write what decides who gets them.

use crate::operations::join::access::NODE_COMPONENTS;
use crate::operations::objects::{RBAC, grant, set};
use futures::future::try_join_all;
use keelson_client::transport::BoxError;
use keelson_client::{Body, Client};
use keelson_stdx::failure::Result;
use serde_json::{Value, json};
use std::sync::Arc;
use tokio::sync::watch;

/// An API group, its resources, and the verbs allowed on them.
pub type Rule = (&'static str, &'static [&'static str], &'static [&'static str]);

/// A component's user and its cluster-wide rights.
pub struct Identity {
    /// Name of the ClusterRole and its binding, such as `keelson:dns`.
    pub role: &'static str,
    /// Usually `system:serviceaccount:kube-system:NAME`. The last part is the user agent.
    pub user: &'static str,
    pub rules: &'static [Rule],
}

impl Identity {
    pub(super) fn service_account(&self) -> Option<&'static str> {
        self.user.strip_prefix("system:serviceaccount:kube-system:")
    }

    /// The subject for role bindings.
    pub fn subject(&self) -> Value {
        match self.service_account() {
            Some(name) => json!({"kind": "ServiceAccount", "namespace": "kube-system", "name": name}),
            None => json!({"kind": "User", "apiGroup": "rbac.authorization.k8s.io", "name": self.user}),
        }
    }
}

/// Creates or updates the roles and their bindings.
pub(super) async fn install(admin: &Client, identities: &[&Identity]) -> Result<()> {
    let mut grants = Vec::new();
    let (mut users, mut accounts) = (Vec::new(), Vec::new());
    for identity in identities {
        let rule =
            |(group, resources, verbs): &Rule| json!({"apiGroups": [group], "resources": resources, "verbs": verbs});
        let rules: Vec<Value> = identity.rules.iter().map(rule).collect();
        let role = json!({"metadata": {"name": identity.role}, "rules": rules});
        grants.push(grant(admin, role, identity.subject()));
        let impersonate = |resource, name| json!({"apiGroups": [""], "resources": [resource], "resourceNames": [name], "verbs": ["impersonate"]});
        match identity.service_account() {
            Some(name) => accounts.push(impersonate("serviceaccounts", name)),
            None => users.push(impersonate("users", identity.user)),
        }
    }
    let mut writes = Vec::new();
    for (collection, rules) in [("clusterroles", users), ("namespaces/kube-system/roles", accounts)] {
        let role = json!({"metadata": {"name": NODE_COMPONENTS}, "rules": rules});
        writes.push(async move { set(admin, &format!("{RBAC}/{collection}"), role).await });
    }
    // Concurrent writes share the datastore's disk syncs.
    tokio::try_join!(try_join_all(grants), try_join_all(writes)).map(drop)
}

/// Sends requests as an [`Identity`].
pub(super) enum Transport {
    InProcess {
        inner: Arc<dyn keelson_client::Transport>,
        granted: watch::Receiver<bool>,
    },
    Impersonated {
        node: Arc<dyn keelson_client::Transport>,
        user: &'static str,
    },
}

#[async_trait::async_trait]
impl keelson_client::Transport for Transport {
    async fn send(&self, mut request: http::Request<Body>) -> Result<http::Response<Body>, BoxError> {
        match self {
            Transport::InProcess { inner, granted } => {
                granted.clone().wait_for(|granted| *granted).await?;
                inner.send(request).await
            }
            Transport::Impersonated { node, user } => {
                request.headers_mut().insert("impersonate-user", user.parse()?);
                node.send(request).await
            }
        }
    }
}
