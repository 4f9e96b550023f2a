//! The CustomResourceDefinitions of HelmChart and HelmChartConfig. Their fields are those of k3s-io/helm-controller.

use super::{CHARTS, CONFIGS, GROUP};
use crate::operations::objects;
use keelson_client::{Client, ListParams, await_condition, untyped};
use keelson_machinery::meta;
use keelson_machinery::tree::{items, text};
use keelson_stdx::failure::{Context, Result};
use serde_json::{Value, json};
use std::time::Duration;

const COLLECTION: &str = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
/// The label of the definitions that are Keelson's. One without it came with a controller of the user's own.
const MANAGED_BY: &str = "app.kubernetes.io/managed-by";
const KEELSON: &str = "keelson";
/// How long a new definition may take until its objects are served.
const SERVED_TIMEOUT: Duration = Duration::from_secs(10);

/// Returns whether an object is a HelmChart or a HelmChartConfig.
pub fn is_instance(object: &Value) -> bool {
    text(&object["apiVersion"]).split('/').next() == Some(GROUP)
}

fn all() -> Result<Vec<Value>> {
    keelson_yaml::parse_all(include_bytes!("definitions.yaml")).context(|| "parse the definitions of HelmCharts")
}

fn is_own(definition: &Value) -> bool {
    meta::label(definition, MANAGED_BY) == Some(KEELSON)
}

fn is_established(definition: &Value) -> bool {
    items(&definition["status"]["conditions"])
        .iter()
        .any(|condition| condition["type"] == "Established" && condition["status"] == "True")
}

fn by_name(plural: &str) -> ListParams {
    ListParams::fields(format!("metadata.name={plural}.{GROUP}"))
}

/// Creates the definitions, or updates them if they are Keelson's. Returns when their objects are served.
pub async fn install(admin: &Client) -> Result<()> {
    for definition in all()? {
        let stored = untyped::get(admin, &format!("{COLLECTION}/{}", meta::name(&definition))).await?;
        if stored.is_null() || is_own(&stored) {
            objects::set(admin, COLLECTION, definition).await?;
        }
    }
    for plural in [CHARTS, CONFIGS] {
        let established = await_condition(admin, COLLECTION, by_name(plural), |found| {
            is_established(found.first()?).then_some(())
        });
        tokio::time::timeout(SERVED_TIMEOUT, established)
            .await
            .context(|| format!("wait for the definition of {plural}"))?;
    }
    Ok(())
}

/// Replaces the definitions of another controller by Keelson's.
pub async fn take_over(admin: &Client) -> Result<()> {
    let label = json!({"metadata": {"labels": {(MANAGED_BY): KEELSON}}});
    for plural in [CHARTS, CONFIGS] {
        untyped::patch(admin, &format!("{COLLECTION}/{plural}.{GROUP}"), &label).await?;
    }
    install(admin).await
}

/// Returns when the definition of HelmChart is Keelson's.
pub async fn wait_until_own(admin: &Client) {
    await_condition(admin, COLLECTION, by_name(CHARTS), |found| {
        is_own(found.first()?).then_some(())
    })
    .await;
}
