//! Installs the objects that the other components need.

use super::{Context, Master, dns, identity};
use crate::operations::objects::{binding, create};
use k8s_openapi::api::rbac::v1::{ClusterRole, ClusterRoleBinding};
use keelson_client::{Api, Client};
use keelson_stdx::failure::Result;
use serde_json::json;
use std::time::Duration;

/// How long the components wait for their roles. A write can hang on a webhook whose pod needs those very components,
/// and a machine that has run has the roles already.
const GRANT_WAIT: Duration = Duration::from_secs(3);

/// Call it last, when all identities are known.
pub fn start(ctx: &Context, master: &Master) {
    let (own, master) = (ctx.clone(), master.clone());
    ctx.supervisor.run_until_stop("addons", move || {
        let (ctx, Master { admin, current, .. }) = (own.clone(), master.clone());
        async move {
            let identities = ctx.identities.lock().clone();
            drop(current.subscribe().wait_for(Option::is_some).await);
            let mut install = std::pin::pin!(async {
                identity::install(&admin, &identities).await?;
                tokio::try_join!(ensure(&admin), dns::objects::install(&admin, &ctx.state))
            });
            let in_time = tokio::time::timeout(GRANT_WAIT, &mut install).await;
            ctx.granted.send_replace(true);
            match in_time {
                Ok(installed) => installed?,
                Err(_) => install.await?,
            };
            if !ctx.state.cluster.is_enabled(crate::state::Part::Dns) {
                return std::future::pending().await;
            }
            dns::objects::install_corefile(&admin, &ctx.state).await?;
            dns::objects::install_pods(&admin, &ctx.state).await?;
            dns::endpoints::publish(&admin, &ctx.state).await
        }
    });
}

/// Creates what is missing. Idempotent.
pub async fn ensure(client: &Client) -> Result<()> {
    let user =
        json!({"kind": "User", "apiGroup": "rbac.authorization.k8s.io", "name": "kube-apiserver-kubelet-client"});
    let kubelet_api = binding("keelson:kubelet-api-admin", "system:kubelet-api-admin", user);
    create::<ClusterRoleBinding>(Api::all(client.clone()), kubelet_api).await?;
    // Not under metrics-server's name for this role: its installer must be able to create and delete its own.
    let role = json!({
        "metadata": {
            "name": "keelson:metrics-reader",
            "labels": {"rbac.authorization.k8s.io/aggregate-to-view": "true"},
        },
        "rules": [{"apiGroups": ["metrics.k8s.io"], "resources": ["pods", "nodes"], "verbs": ["get", "list"]}],
    });
    create::<ClusterRole>(Api::all(client.clone()), role).await
}
