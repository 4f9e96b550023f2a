//! Applies the manifests in a master's `server/manifests`, on the server's side. Removing a file or an object deletes nothing.

use super::watched_directory::{CHECK, WatchedDirectory};
use super::{Context, Master};
use base64::prelude::{BASE64_STANDARD, Engine};
use keelson_client::{Client, untyped};
use keelson_machinery::tree::{entries, items, text};
use keelson_stdx::failure::{Context as _, Failure, Result};
use serde_json::Value;
use std::path::PathBuf;
use std::time::Duration;

const FILE_BYTES_MAX: u64 = 64 << 20;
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
                &[".yaml", ".yml", ".json"],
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
    let documents = ctx
        .unblock(move |_, _| {
            keelson_yaml::parse_all(&keelson_stdx::read_limited(&path, FILE_BYTES_MAX)?).context(|| "parse it")
        })
        .await?;
    let mut objects = Vec::new();
    for document in &documents {
        let is_list = text(&document["kind"]).ends_with("List") && document["items"].is_array();
        objects.extend(if is_list {
            items(&document["items"])
        } else {
            std::slice::from_ref(document)
        });
    }
    objects.sort_by_key(|object| !matches!(text(&object["kind"]), "Namespace" | "CustomResourceDefinition"));
    let mut failures = Vec::new();
    for object in &objects {
        let named = || format!("{} {:?}", text(&object["kind"]), text(&object["metadata"]["name"]));
        failures.extend(apply(admin, object).await.context(named).err());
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

async fn apply(admin: &Client, object: &Value) -> Result<()> {
    let [version, kind, name] = [&object["apiVersion"], &object["kind"], &object["metadata"]["name"]].map(text);
    if [version, kind, name].contains(&"") {
        return Err(Failure::new("an object needs apiVersion, kind and metadata.name"));
    }
    let root = format!("/{}/{version}", if version.contains('/') { "apis" } else { "api" });
    let served = untyped::get(admin, &root).await?;
    let found = items(&served["resources"])
        .iter()
        .find(|resource| resource["kind"] == kind && !text(&resource["name"]).contains('/'));
    let resource = found.ok_or_else(|| {
        let remedy = if version.starts_with("helm.cattle.io/") {
            "install the chart with Helm, or deploy helm-controller"
        } else {
            "ensure CRDs are installed first"
        };
        Failure::new(format!("no matches for kind {kind:?} in version {version:?}: {remedy}"))
    })?;
    let namespace = match text(&object["metadata"]["namespace"]) {
        _ if resource["namespaced"] != true => String::new(),
        "" => "/namespaces/default".into(),
        namespace => format!("/namespaces/{}", untyped::escape(namespace)),
    };
    let path = format!(
        "{root}{namespace}/{}/{}?fieldManager=keelson-manifests&force=true&fieldValidation=Strict",
        text(&resource["name"]),
        untyped::escape(name)
    );
    let sent = admin.exchange(
        http::Method::PATCH,
        &path,
        "application/apply-patch+yaml",
        "application/json",
        Some(object.to_string().into()),
    );
    match sent.await {
        Ok(_) => Ok(()),
        Err(error) if kind == "Secret" => Err(refusal_of_secret(object, &error)),
        Err(error) => Err(Failure::new(error.to_string())),
    }
}

/// Returns why a Secret was refused, without the server's message if that may quote a value. The reason becomes an Event,
/// which many more may read than the Secret.
fn refusal_of_secret(secret: &Value, error: &keelson_client::Error) -> Failure {
    const FIELDS: [&str; 7] = [
        "apiVersion",
        "kind",
        "metadata",
        "type",
        "immutable",
        "data",
        "stringData",
    ];
    // These are about the namespace, the server or the way to it.
    if matches!(error.code(), 0 | 404 | 429 | 503 | 504) {
        return Failure::new(error.to_string());
    }
    let mut faults = Vec::new();
    for (field, value) in entries(secret) {
        if !FIELDS.contains(&field.as_str()) {
            faults.push(format!("unknown field {field:?}"));
        } else if matches!(field.as_str(), "data" | "stringData") && !(value.is_object() || value.is_null()) {
            faults.push(format!("{field} must be a map"));
        }
    }
    for field in ["data", "stringData"] {
        for (key, value) in entries(&secret[field]) {
            match value.as_str() {
                None => faults.push(format!("{field}[{key}] must be a text: put it in quotes")),
                Some(text) if field == "data" && BASE64_STANDARD.decode(text.replace(['\r', '\n'], "")).is_err() => {
                    faults.push(format!("data[{key}] must be base64: use stringData for plain text"));
                }
                Some(_) => {}
            }
        }
    }
    if faults.is_empty() {
        faults.push(format!(
            "refused with status {}; `kubectl apply --server-side --dry-run=server` shows why",
            error.code()
        ));
    }
    Failure::new(faults.join(", "))
}
