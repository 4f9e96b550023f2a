//! The API's side of HelmCharts: their definitions, and the record of who has written them. `components::helm` runs
//! `helm` for them, and decision 0044 explains the rights.

pub mod admission;
mod conventions;
pub mod definitions;
pub mod writers;

pub use conventions::{GROUP, UNMANAGED, is_claimed, is_traefik_of_k3s, static_file};
use keelson_client::{Client, untyped};
use keelson_machinery::meta;
use keelson_machinery::tree::{entries, items, same, text};
use keelson_stdx::failure::{Context, Failure, Result};
use serde_json::{Value, json};

pub const CHARTS: &str = "helmcharts";
pub const CONFIGS: &str = "helmchartconfigs";
pub const SECRETS: &str = "secrets";
/// How often a takeover is tried while the controller writes the same object.
const TAKEOVER_ATTEMPTS_MAX: usize = 5;

/// Returns the path of a HelmChart, a HelmChartConfig, or an object of the core group.
pub fn path(plural: &str, namespace: &str, name: &str) -> String {
    let root = match plural {
        CHARTS | CONFIGS => format!("/apis/{GROUP}/v1"),
        _ => "/api/v1".to_owned(),
    };
    let namespace = untyped::escape(namespace);
    format!("{root}/namespaces/{namespace}/{plural}/{}", untyped::escape(name))
}

/// Returns the patch that makes its sender the only writer of an object.
fn takeover() -> Value {
    json!({"metadata": {"annotations": {(writers::ANNOTATION): writers::TAKE_OVER}}})
}

/// Takes over the object at `path` if it can be an input of `helm`, and has nothing but what `manifest` says.
pub async fn take_over_applied(admin: &Client, path: &str, manifest: &Value) -> Result<()> {
    let is_secret = manifest["kind"] == "Secret" && matches!(text(&manifest["type"]), "" | "Opaque");
    if !is_secret && !definitions::is_instance(manifest) {
        return Ok(());
    }
    let is_applied = |key: &String| !manifest["data"][key].is_null() || !manifest["stringData"][key].is_null();
    for _ in 0..TAKEOVER_ATTEMPTS_MAX {
        let stored = untyped::get(admin, path).await?;
        let is_as_applied = same(&stored["spec"], &manifest["spec"])
            && same(
                &stored["metadata"]["ownerReferences"],
                &manifest["metadata"]["ownerReferences"],
            )
            && entries(&stored["data"]).all(|(key, _)| is_applied(key));
        if stored.is_null() || !is_as_applied {
            return Ok(());
        }
        let mut patch = takeover();
        meta::set(&mut patch, "resourceVersion", meta::resource_version(&stored));
        match untyped::send(admin, http::Method::PATCH, path, Some(&patch)).await {
            Err(error) if error.is_conflict() => {}
            outcome => return outcome.map(drop).context(|| "record its writer"),
        }
    }
    Err(Failure::new("record its writer: the object keeps changing"))
}

/// Takes over the definitions and all inputs of `helm` in an imported cluster. In k3s, whoever could write one of them
/// had an administrator's rights through it.
pub async fn take_over_imported(admin: &Client) -> Result<()> {
    definitions::take_over(admin).await?;
    for plural in [CONFIGS, CHARTS] {
        let collection = format!("/apis/{GROUP}/v1/{plural}");
        let mut pages = untyped::Pages::new(admin, &collection);
        while let Some(objects) = pages.next().await? {
            for object in objects {
                let namespace = meta::namespace(&object);
                let secrets = items(&object["spec"]["valuesSecrets"])
                    .iter()
                    .map(|secret| path(SECRETS, namespace, text(&secret["name"])));
                for input in secrets.chain([path(plural, namespace, meta::name(&object))]) {
                    untyped::patch(admin, &input, &takeover()).await?;
                }
            }
        }
    }
    Ok(())
}
