//! CustomResourceDefinitions (upstream: apiextensions-apiserver, pkg/apis/apiextensions/validation).
//!
//! Upstream keeps what all versions have alike once, beside the versions, and names its fields there in its messages:
//! of a definition with one version that is everything but its name.
use crate::crd::{self, is_true, remember_stored};
use crate::field::{Errors, Field};
use crate::{Context, Strategy, names as rules_of_names, standard};
use keelson_machinery::structural::{is_format_of_type, unsupported};
use keelson_machinery::tree::{by_key, items, text, text_set};
use keelson_upstream::KubernetesVersion;
use serde_json::{Value, json};
use validation_options::Asked;

mod conversion;
mod defaults;
mod go_format;
mod lists;
mod names;
mod parts;
mod rules;
mod schema;
mod structural;
mod validation_options;
mod versions;

pub struct CustomResourceDefinition;

impl Strategy for CustomResourceDefinition {
    fn deletion_finalizer(&self) -> Option<&'static str> {
        Some(crd::CLEANUP_FINALIZER)
    }

    fn begin_deletion(&self, object: &mut Value) {
        // Upstream marks a definition by itself: there is no grace, and the spec is no other.
        if let Some(m) = keelson_machinery::meta::metadata_mut(object)
            && m.remove("deletionGracePeriodSeconds").is_some()
        {
            let generation = m.get("generation").and_then(Value::as_i64).unwrap_or(1);
            m.insert("generation".into(), (generation - 1).max(1).into());
        }
        let now = keelson_machinery::time::format(jiff::Timestamp::now());
        crd::set_condition(object, &crd::terminating(&crd::Deletion::Pending), &now);
    }

    fn prepare_for_create(&self, c: &Context<'_>, object: &mut Value) {
        standard::prepare_for_create(c, object);
        remember_stored(object);
    }

    fn prepare_for_update(&self, c: &Context<'_>, object: &mut Value, old: &Value) {
        standard::prepare_for_update(c, object, old);
        // Removing a finalizer must change nothing else: the status may have more errors than a refusal lists.
        let is_ending = old["metadata"]["deletionTimestamp"].is_string() && object["spec"] == old["spec"];
        if c.subresource.is_empty() && !is_ending {
            remember_stored(object);
        }
    }

    fn validate(&self, _c: &Context<'_>, root: &Field, e: &mut Errors) {
        let (spec, name) = (root.at("spec"), root.at("metadata"));
        let expected = format!("{}.{}", spec.at("names").at("plural").text(), spec.at("group").text());
        if name.at("name").text() != expected {
            let why = "must be spec.names.plural+\".\"+spec.group";
            name.at("name").invalid(why, e);
        }
        everything(root, &Value::Null, &Asked::of_new(), e);
    }

    fn validate_update(&self, c: &Context<'_>, root: &Field, old: &Value, e: &mut Errors) {
        if !c.subresource.is_empty() {
            names::validate(&root.at("status").at("acceptedNames"), e);
            return;
        }
        everything(root, old, &Asked::of_update(root.value, old), e);
        let (spec, before) = (root.at("spec"), &old["spec"]);
        if is_true(old, "Established") {
            spec.at("scope").immutable_text(&before["scope"], e);
            spec.at("names").at("kind").immutable_text(&before["names"]["kind"], e);
        }
        spec.at("group").immutable_text(&before["group"], e);
        spec.at("names")
            .at("plural")
            .immutable_text(&before["names"]["plural"], e);
    }

    /// Formats that mean nothing, where the old definition had none of that name.
    fn warnings(&self, c: &Context<'_>, object: &Value, old: Option<&Value>) -> Vec<String> {
        if !c.subresource.is_empty() {
            return Vec::new();
        }
        let before: std::collections::HashSet<String> = old
            .into_iter()
            .flat_map(|old| unknown_formats(old, c.features.version()))
            .collect();
        let new = unknown_formats(object, c.features.version())
            .into_iter()
            .filter(|f| !before.contains(f));
        new.map(|format| format!("unrecognized format {format:?}")).collect()
    }

    fn allow_unconditional_update(&self) -> bool {
        false
    }
}

/// What is not structural in the schemas of a stored definition, for the condition `NonStructuralSchema`
/// (`crate::crd::non_structural`). New definitions with such schemas are refused.
pub fn violations(definition: &Value) -> Errors {
    let (root, mut errors) = (Field::root(definition), Errors::new());
    let spec = root.at("spec");
    let preserve = spec.at("preserveUnknownFields");
    if preserve.is_true() {
        preserve.invalid("must be false", &mut errors);
    }
    for version in spec.at("versions").items() {
        let schema = version.at("schema");
        let schema = schema.at("openAPIV3Schema");
        match unsupported(schema.value) {
            _ if !schema.is_set() => {}
            Some(why) => schema.invalid_as(&"".into(), &why, &mut errors),
            None => errors.extend(structural::validate(&schema)),
        }
    }
    errors
}

fn unknown_formats(definition: &Value, kubernetes: KubernetesVersion) -> Vec<String> {
    let found = std::cell::RefCell::new(Vec::new());
    let look = |schema: &Value| {
        let format = text(&schema["format"]);
        let is_checked = schema["type"] == "string" || kubernetes >= KubernetesVersion::V1_36;
        if !format.is_empty() && is_checked && !is_format_of_type(format, text(&schema["type"])) {
            found.borrow_mut().push(format.to_owned());
        }
        false
    };
    for version in items(&definition["spec"]["versions"]) {
        schema::any(&version["schema"]["openAPIV3Schema"], &look);
    }
    found.into_inner()
}

/// `old` is null for a new definition.
fn everything(root: &Field, old: &Value, asked: &Asked, errors: &mut Errors) {
    let spec = root.at("spec");
    let group = spec.at("group");
    let wrong = rules_of_names::dns_subdomain(group.text());
    if group.text().is_empty() {
        group.required("", errors);
    } else if !wrong.is_empty() {
        group.invalid(&wrong.join(","), errors);
    } else if !group.text().contains('.') {
        group.invalid("should be a domain with at least one dot", errors);
    }
    spec.at("scope").one_of(&["Cluster", "Namespaced"], errors);
    versions::validate(&spec, old, asked, errors);
    for key in ["plural", "singular", "kind", "listKind"] {
        spec.at("names").at(key).not_empty(errors);
    }
    names::validate(&spec.at("names"), errors);
    conversion::validate(&spec.at("conversion"), asked, errors);
    names::validate(&root.at("status").at("acceptedNames"), errors);
    stored_versions(&root.at("status").at("storedVersions"), &spec.at("versions"), errors);
    approval(root, old, errors);
    let preserve = spec.at("preserveUnknownFields");
    if preserve.is_true() && old["spec"]["preserveUnknownFields"] != true {
        let why =
            "cannot set to true, set x-kubernetes-preserve-unknown-fields to true in spec.versions[*].schema instead";
        preserve.invalid(why, errors);
    }
}

/// Groups of the Kubernetes project need an annotation; what was wrong with it before may stay so.
fn approval(root: &Field, old: &Value, errors: &mut Errors) {
    let Some(state) = crd::approval(root.value) else {
        return;
    };
    let before = (!old.is_null()).then(|| crd::approval(old)).flatten();
    if before.is_some_and(|before| before.reason == state.reason) {
        return;
    }
    let annotations = root.at("metadata").at("annotations").value;
    let metadata = root.at("metadata");
    let all = metadata.at("annotations").with(annotations);
    let annotation = all.key("api-approved.kubernetes.io");
    match state.reason {
        "MissingAnnotation" => annotation.required(&state.message, errors),
        "InvalidAnnotation" => annotation.invalid(&state.message, errors),
        _ => {}
    }
}

fn stored_versions(stored: &Field, versions: &Field, errors: &mut Errors) {
    if stored.len() == 0 {
        return stored.invalid_as(&json!(null), "must have at least one stored version", errors);
    }
    let (listed, declared) = (text_set(stored.value), by_key(versions.value, "name"));
    for version in items(versions.value).iter().filter(|v| v["storage"] == true) {
        if !listed.contains(text(&version["name"])) {
            let why = format!("must have the storage version {}", text(&version["name"]));
            stored.invalid(&why, errors);
        }
    }
    for gone in stored.items() {
        let name = gone.text();
        if !declared.contains_key(name) {
            let why = format!(
                "missing from spec.versions; {name} was previously a storage version, and must remain in spec.versions until a storage migration ensures no data remains persisted in {name} and removes {name} from status.storedVersions"
            );
            gone.invalid(&why, errors);
        }
    }
}

#[cfg(test)]
mod tests;
