//! Applies the manifests in a master's `server/manifests`, on the server's side. Removing a file or an object deletes nothing.

use super::watched_directory::{CHECK, WatchedDirectory};
use super::{Context, Master};
use crate::operations::manifests;
use keelson_client::Client;
use keelson_machinery::tree::text;
use keelson_stdx::failure::{Context as _, Failure, Result};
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
                    watched.report(
                        &path,
                        ["AppliedManifest", "ApplyManifestFailed"],
                        apply_file(&ctx, &admin, path.clone()).await,
                    );
                }
                tokio::time::sleep(CHECK).await;
            }
        }
    });
}

/// One object that fails does not keep the others from being applied.
async fn apply_file(ctx: &Context, admin: &Client, path: PathBuf) -> Result<String> {
    let mut objects = ctx.unblock(move |_, _| manifests::read(&path)).await?;
    objects.sort_by_key(|object| !matches!(text(&object["kind"]), "Namespace" | "CustomResourceDefinition"));
    let mut failures = Vec::new();
    for object in &objects {
        failures.extend(
            manifests::apply(admin, object)
                .await
                .context(|| manifests::describe(object))
                .err(),
        );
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
