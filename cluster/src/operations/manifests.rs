//! Reads files of manifests, and applies their objects.

use base64::prelude::{BASE64_STANDARD, Engine};
use keelson_client::{Client, untyped};
use keelson_machinery::meta;
use keelson_machinery::tree::{entries, items, text};
use keelson_stdx::failure::{Context, Failure, Result};
use serde_json::Value;
use std::path::Path;

/// The endings of the files in a directory that are manifests.
pub const FILE_ENDINGS: &[&str] = &[".yaml", ".yml", ".json"];
const FILE_BYTES_MAX: u64 = 64 << 20;
const FIELD_MANAGER: &str = "keelson-manifests";
/// The annotation in which `kubectl apply` keeps what it has applied.
const LAST_APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";
/// A larger object gets no such annotation, because all annotations together may have 256 KiB.
const LAST_APPLIED_BYTES_MAX: usize = 128 << 10;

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

/// Returns the path of an object.
pub async fn path_of(admin: &Client, object: &Value) -> Result<String> {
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
        let remedy = if super::helm::definitions::is_instance(object) {
            "the built-in Helm controller is off; deploy helm-controller"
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
    Ok(format!(
        "{root}{namespace}/{}/{}",
        text(&resource["name"]),
        untyped::escape(name)
    ))
}

/// Applies one object, and refuses unknown fields.
pub async fn apply(admin: &Client, object: &Value) -> Result<()> {
    let path = path_of(admin, object).await?;
    let outcome = apply_on_server(admin, &path, object).await;
    outcome.map_err(|error| refusal(object, &error))
}

/// Applies the object at `path`, also if it has what only a plain `kubectl apply` accepts. Returns the server's
/// complaint if unknown fields were left out.
pub async fn apply_leniently(admin: &Client, path: &str, object: &Value) -> Result<Option<String>> {
    let Err(error) = apply_on_server(admin, path, object).await else {
        return Ok(None);
    };
    let message = error.to_string();
    let has_unknown_field = message.contains("field not declared in schema");
    // The annotation would hold a copy of a Secret, and a Secret without a mistyped field is of no use.
    if object["kind"] == "Secret" || !(has_unknown_field || message.contains("duplicate entries for key")) {
        return Err(refusal(object, &error));
    }
    apply_on_client(admin, path, object).await?;
    Ok(has_unknown_field.then_some(message))
}

/// Creates the object, or merges it into the stored one and removes the fields that were applied last time and are now
/// missing. Lists are replaced whole, because a key that occurs twice cannot be merged.
async fn apply_on_client(admin: &Client, path: &str, object: &Value) -> Result<()> {
    let mut new = object.clone();
    remove_nulls(&mut new);
    meta::unset(&mut new, "resourceVersion");
    let applied = new.to_string();
    if applied.len() <= LAST_APPLIED_BYTES_MAX {
        meta::set_annotation(&mut new, LAST_APPLIED, &applied);
    }
    let stored = untyped::get(admin, path).await?;
    let (method, target) = if stored.is_null() {
        (http::Method::POST, path.rsplit_once('/').unwrap_or_default().0)
    } else {
        let earlier = meta::annotation(&stored, LAST_APPLIED).and_then(|text| serde_json::from_str(text).ok());
        add_removals(&mut new, &earlier.unwrap_or_default());
        (http::Method::PATCH, path)
    };
    let target = format!("{target}?fieldManager={FIELD_MANAGER}&fieldValidation=Ignore");
    let outcome = untyped::send(admin, method, &target, Some(&new)).await;
    outcome.map(drop).map_err(|error| refusal(object, &error))
}

/// Makes a merge patch remove the fields that only `earlier` has.
fn add_removals(patch: &mut Value, earlier: &Value) {
    let Value::Object(fields) = patch else { return };
    for (name, value) in entries(earlier) {
        let is_map = value.is_object() && matches!(name.as_str(), "labels" | "annotations");
        // Others add labels and annotations too, which must stay.
        let removal = if is_map {
            Value::Object(Default::default())
        } else {
            Value::Null
        };
        add_removals(fields.entry(name).or_insert(removal), value);
    }
}

async fn apply_on_server(admin: &Client, path: &str, object: &Value) -> Result<(), keelson_client::Error> {
    let path = format!("{path}?fieldManager={FIELD_MANAGER}&force=true&fieldValidation=Strict");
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
        meta::unset(&mut plain, "resourceVersion");
        if plain != *object {
            outcome = send(&plain).await;
        }
    }
    outcome.map(drop)
}

fn refusal(object: &Value, error: &keelson_client::Error) -> Failure {
    if object["kind"] == "Secret" {
        return refusal_of_secret(object, error);
    }
    Failure::new(error.to_string())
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
