//! Reads the webhooks or policies of one plugin from its `staticManifestsDir`.
//!
//! They apply from the first request on, and no request can change them. So they may depend on nothing in the API: no
//! Service, no parameter, and no policy outside their directory.
use super::GROUP;
use super::store::plugin_of;
use keelson_api_common::config_file;
use keelson_kinds::decode::{self, Fields, Validation};
use keelson_kinds::{Context, Kind, STATIC_SUFFIX};
use keelson_machinery::meta;
use keelson_machinery::status::ApiError;
use keelson_machinery::tree::{self, items, text};
use keelson_upstream::{Features, Gate};
use serde_json::Value;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// The contents of the files of a directory.
pub type Files = BTreeMap<PathBuf, Vec<u8>>;

/// One valid object of a file.
pub struct Manifest {
    pub kind: &'static Kind,
    pub object: Value,
}

/// Fails unless a server with these features can load manifests.
pub fn require_feature(features: Features) -> Result<(), String> {
    if features.has(Gate::ManifestBasedAdmissionControlConfig) {
        return Ok(());
    }
    Err(
        "staticManifestsDir requires the feature gate ManifestBasedAdmissionControlConfig, \
        which is on from Kubernetes 1.37"
            .into(),
    )
}

/// Reads the YAML and JSON files of a directory.
pub fn read_files(directory: &Path) -> Result<Files, String> {
    let describe = |error| format!("failed to read manifest directory {directory:?}: {error}");
    let mut files = Files::new();
    for entry in std::fs::read_dir(directory).map_err(describe)? {
        let path = entry.map_err(describe)?.path();
        let extension = path.extension().unwrap_or_default();
        if ["yaml", "yml", "json"]
            .iter()
            .any(|known| extension.eq_ignore_ascii_case(known))
            && !path.is_dir()
        {
            let contents = config_file::contents(&path)?;
            files.insert(path, contents);
        }
    }
    Ok(files)
}

/// Returns the objects of the files, ordered by kind and name, or the first fault of any.
pub fn parse(plugin: &str, files: &Files, features: Features) -> Result<Vec<Manifest>, String> {
    let mut manifests = BTreeMap::new();
    for (path, contents) in files {
        let in_file = |error: String| format!("{}: {error}", path.display());
        let documents = keelson_yaml::parse_all_strictly(contents).map_err(|error| in_file(error.to_string()))?;
        for object in documents.into_iter().flat_map(objects_of) {
            let manifest = check(plugin, object, features).map_err(in_file)?;
            let name = meta::name(&manifest.object).to_owned();
            if manifests
                .insert((&*manifest.kind.kind, name.clone()), manifest)
                .is_some()
            {
                return Err(in_file(format!("duplicate name {name:?}")));
            }
        }
    }
    for ((_, name), manifest) in &manifests {
        if let Some(policy) = manifest.object["spec"]["policyName"].as_str()
            && !manifests.contains_key(&(plugin, policy.to_owned()))
        {
            return Err(format!(
                "binding {name:?} references policy {policy:?}, which is not in the same directory"
            ));
        }
    }
    Ok(manifests.into_values().collect())
}

/// Returns the items of a list, or else the document itself.
fn objects_of(document: Value) -> Vec<Value> {
    let Some(item_kind) = text(&document["kind"]).strip_suffix("List") else {
        return if document.is_null() { Vec::new() } else { vec![document] };
    };
    let mut objects = items(&document["items"]).to_vec();
    for object in objects.iter_mut().filter_map(Value::as_object_mut) {
        object.entry("kind").or_insert(item_kind.into());
        object.entry("apiVersion").or_insert(document["apiVersion"].clone());
    }
    objects
}

fn check(plugin: &str, object: Value, features: Features) -> Result<Manifest, String> {
    let is_its_kind = |kind: &Kind| {
        kind.version == "v1" && object["apiVersion"] == *kind.api_version() && object["kind"] == *kind.kind
    };
    let kind = keelson_kinds::built_in()
        .iter()
        .find(|kind| is_its_kind(kind) && plugin_of(kind) == plugin);
    let Some((kind, type_id)) = kind.and_then(|kind| Some((kind, kind.type_id()?))) else {
        return Err(format!(
            "{plugin} takes no {} of {}: only its own kinds of {GROUP}/v1",
            object["kind"], object["apiVersion"]
        ));
    };
    let mut object = decode::check(
        object,
        Fields::BuiltIn(type_id, Some(features.version())),
        Vec::new(),
        Validation::Strict,
    )?
    .value;
    keelson_kinds::default(kind, &mut object);
    let name = meta::name(&object);
    let Some(prefix) = name.strip_suffix(STATIC_SUFFIX) else {
        return Err(format!("{name:?} must have a name ending with {STATIC_SUFFIX:?}"));
    };
    if items(&object["webhooks"])
        .iter()
        .any(|webhook| webhook["clientConfig"]["service"].is_object())
    {
        return Err(format!(
            "{name:?}: clientConfig.service is not supported for static manifests; use clientConfig.url"
        ));
    }
    if let Some(field) = ["paramKind", "paramRef"]
        .iter()
        .find(|field| object["spec"][field].is_object())
    {
        return Err(format!("{name:?}: spec.{field} is not supported for static manifests"));
    }
    // The API's rules hold, but for the one that reserves the suffix.
    let mut renamed = object.clone();
    tree::set(&mut renamed, "metadata", "name", prefix.into());
    let context = Context {
        resource: kind,
        features,
        subresource: "",
        dry_run: true,
        warnings: Default::default(),
    };
    let errors = keelson_kinds::validate_create(&context, &renamed);
    if !errors.is_empty() {
        return Err(ApiError::invalid(GROUP, &kind.kind, name, &errors).message);
    }
    Ok(Manifest { kind, object })
}
