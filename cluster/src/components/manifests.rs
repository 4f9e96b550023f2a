//! Applies the manifests in a master's `server/manifests`. Removing a file or an object deletes nothing.

use super::watched_directory::{CHECK, WatchedDirectory};
use super::{Context, Master};
use crate::operations::{helm, manifests};
use keelson_client::Client;
use keelson_machinery::tree::text;
use keelson_stdx::failure::{Context as _, Failure, Result};
use serde_json::Value;
use std::path::PathBuf;
use std::time::Duration;

/// A file may wait for a definition or a webhook that another one brings.
const RETRY_MAX: Duration = Duration::from_secs(30);

pub fn start(ctx: &Context, master: &Master) {
    let shared = (ctx.clone(), master.admin.clone());
    ctx.supervisor.run_until_stop("manifests", move || {
        let (ctx, admin) = shared.clone();
        async move {
            drop(ctx.granted.subscribe().wait_for(|granted| *granted).await);
            let mut watched = WatchedDirectory::new(
                ctx.layout.applied_manifests(),
                manifests::FILE_ENDINGS,
                RETRY_MAX,
                admin.clone(),
                &ctx.state.node_name,
            );
            loop {
                for path in watched.due() {
                    let mut unknown_fields = Vec::new();
                    let outcome = apply_file(&ctx, &admin, path.clone(), &mut unknown_fields).await;
                    if let Some(first) = unknown_fields.first() {
                        watched.warn(
                            &path,
                            "UnknownField",
                            &format!("applied without its unknown fields: {first}"),
                        );
                    }
                    watched.report(&path, ["AppliedManifest", "ApplyManifestFailed"], outcome);
                }
                tokio::time::sleep(CHECK).await;
            }
        }
    });
}

/// One object that fails does not keep the others from being applied.
async fn apply_file(ctx: &Context, admin: &Client, path: PathBuf, unknown_fields: &mut Vec<String>) -> Result<String> {
    let mut objects = ctx.unblock(move |_, _| manifests::read(&path)).await?;
    objects.sort_by_key(|object| !matches!(text(&object["kind"]), "Namespace" | "CustomResourceDefinition"));
    let mut failures = Vec::new();
    for object in &objects {
        match apply_object(ctx, admin, object)
            .await
            .context(|| manifests::describe(object))
        {
            Ok(complaint) => unknown_fields.extend(complaint),
            Err(error) => failures.push(error),
        }
    }
    match failures.first() {
        None => Ok(format!("applied {} objects", objects.len())),
        Some(first) => Err(Failure::new(format!(
            "{} of {} objects failed: {first}",
            failures.len(),
            objects.len()
        ))),
    }
}

/// Returns the server's complaint about unknown fields, if it had one.
async fn apply_object(ctx: &Context, admin: &Client, object: &Value) -> Result<Option<String>> {
    let runs_helm = !ctx.state.master.disable_helm_controller;
    if runs_helm && helm::definitions::is_instance(object) {
        helm::definitions::install(admin).await?;
    }
    let path = manifests::path_of(admin, object).await?;
    let complaint = manifests::apply_leniently(admin, &path, object).await?;
    if runs_helm {
        helm::take_over_applied(admin, &path, object).await?;
    }
    Ok(complaint)
}
