//! What must hold before a test gets its cluster, so that its first request does not race a controller.

use crate::Components;
use keelson_client::{Client, ListParams, await_condition};
use keelson_machinery::tree::items;
use keelson_stdx::failure::{Context, Result};
use serde_json::Value;
use std::time::Duration;

/// How long each object may take. Many clusters may be starting on one machine.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Waits for the first work of those controllers that run.
pub async fn wait(client: &Client, components: &Components, node_names: &[String]) -> Result<()> {
    if components.runs("serviceaccount-controller") {
        wait_for(client, "/api/v1/namespaces/default/serviceaccounts", "default", |_| {
            true
        })
        .await?;
    }
    if components.runs("root-ca-certificate-publisher-controller") {
        wait_for(
            client,
            "/api/v1/namespaces/default/configmaps",
            "kube-root-ca.crt",
            |_| true,
        )
        .await?;
    }
    if components.runs("clusterrole-aggregation-controller") {
        // This rule comes last, by way of the roles `view` and `edit`.
        let is_complete = |role: &Value| {
            items(&role["rules"])
                .iter()
                .any(|rule| rule["resources"][0] == "namespaces")
        };
        wait_for(
            client,
            "/apis/rbac.authorization.k8s.io/v1/clusterroles",
            "admin",
            is_complete,
        )
        .await?;
    }
    let needs_range = components.runs("node-ipam-controller");
    for name in node_names {
        let is_usable = |node: &Value| {
            !items(&node["status"]["conditions"]).is_empty()
                && items(&node["spec"]["taints"]).is_empty()
                && (node["spec"]["podCIDR"].is_string() || !needs_range)
        };
        wait_for(client, "/api/v1/nodes", name, is_usable).await?;
    }
    Ok(())
}

async fn wait_for(client: &Client, collection: &str, name: &str, is_ready: impl Fn(&Value) -> bool) -> Result<()> {
    let by_name = ListParams::fields(format!("metadata.name={name}"));
    let ready = await_condition(client, collection, by_name, |objects| {
        is_ready(objects.first()?).then_some(())
    });
    tokio::time::timeout(TIMEOUT, ready)
        .await
        .context(|| format!("wait for {collection}/{name}"))
}
