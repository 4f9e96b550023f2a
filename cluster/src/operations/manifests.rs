//! Reads files of manifests, and applies their objects on the server's side.

use base64::prelude::{BASE64_STANDARD, Engine};
use keelson_client::{Client, untyped};
use keelson_machinery::tree::{entries, items, text};
use keelson_stdx::failure::{Context, Failure, Result};
use serde_json::Value;
use std::path::Path;

/// The endings of the files in a directory that are manifests.
pub const FILE_ENDINGS: &[&str] = &[".yaml", ".yml", ".json"];
const FILE_BYTES_MAX: u64 = 64 << 20;

/// Returns the objects in a file, with the items of a list in its place.
pub fn read(path: &Path) -> Result<Vec<Value>> {
    let mut objects = Vec::new();
    for mut document in
        keelson_yaml::parse_all(&keelson_stdx::read_limited(path, FILE_BYTES_MAX)?).context(|| "parse it")?
    {
        let is_list = text(&document["kind"]).ends_with("List");
        match document.get_mut("items") {
            Some(Value::Array(items)) if is_list => objects.append(items),
            _ => objects.push(document),
        }
    }
    Ok(objects)
}

/// Returns the kind and the name of an object, for an error message.
pub fn describe(object: &Value) -> String {
    format!("{} {:?}", text(&object["kind"]), text(&object["metadata"]["name"]))
}

/// Applies one object.
pub async fn apply(admin: &Client, object: &Value) -> Result<()> {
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
    let send = |object: &Value| {
        admin.exchange(
            http::Method::PATCH,
            &path,
            "application/apply-patch+yaml",
            "application/json",
            Some(object.to_string().into()),
        )
    };
    let mut outcome = send(object).await;
    // A manifest for `kubectl apply` may have nulls or an empty resourceVersion, which a server-side apply refuses.
    if outcome.as_ref().is_err_and(|error| error.code() == 422) {
        let mut plain = object.clone();
        remove_nulls(&mut plain);
        keelson_machinery::meta::unset(&mut plain, "resourceVersion");
        if plain != *object {
            outcome = send(&plain).await;
        }
    }
    match outcome {
        Ok(_) => Ok(()),
        Err(error) if kind == "Secret" => Err(refusal_of_secret(object, &error)),
        Err(error) => Err(Failure::new(error.to_string())),
    }
}

fn remove_nulls(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            fields.retain(|_, field| !field.is_null());
            fields.values_mut().for_each(remove_nulls);
        }
        Value::Array(items) => items.iter_mut().for_each(remove_nulls),
        _ => {}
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
