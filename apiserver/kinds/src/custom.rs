//! Kinds that a CustomResourceDefinition makes (upstream: apiextensions-apiserver, pkg/registry/customresource).

use super::field::Errors;
use super::kind::{Kind, Name, Subresource, next_id};
use super::standard::custom as rules;
use super::{Context, Strategy};
use crate::conversion::Converter;
use crate::crd::{Columns, CustomKind, VERBS};
use crate::field::Field;
use crate::kind::Representation;
use bytes::Bytes;
use keelson_api_common::opaque::Opaque;
use keelson_cel::rules::Validator;
use keelson_machinery::status::{ApiError, FieldError};
use keelson_machinery::structural::Formats;
use keelson_machinery::structural::{self, Schema};
use keelson_machinery::tree::{items, text};
use keelson_machinery::{codec, resources};
use keelson_upstream::KubernetesVersion;
use serde_json::Value;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::{Arc, OnceLock};

const SUBRESOURCE_VERBS: &[&str] = &["get", "patch", "update"];

/// What is particular to a custom kind in one version.
pub struct Custom {
    /// As the definition says it, but for the schema.
    pub definition: CustomKind,
    pub columns: Columns,
    /// Of all versions of the definition.
    schemas: Arc<Schemas>,
}

/// The schemas of a definition. They are large, and most kinds of a large operator are never asked for, so that they are
/// read at the first use.
struct Schemas {
    /// The definition as it is stored.
    definition: Bytes,
    /// Of which object in which state: it changes when a schema or a name does.
    fingerprint: String,
    converter: Option<Box<dyn Converter>>,
    read: OnceLock<Result<Vec<Version>, String>>,
}

/// What a version says about its objects.
struct Version {
    name: String,
    schema: Schema,
    /// Rules in CEL, compiled at the first write; `None` where there are none.
    rules: OnceLock<Option<Validator>>,
}

fn checked_formats(context: &Context<'_>) -> Formats {
    if context.features.version() >= KubernetesVersion::V1_36 {
        Formats::KnownAndNumeric
    } else {
        Formats::Known
    }
}

impl Schemas {
    fn get(&self, version: &str) -> Result<&Version, ApiError> {
        let schemas = self.read.get_or_init(|| {
            let definition = read_definition(&self.definition)?;
            let schema = |v: &Value| {
                let mut schema = Schema::from_json(&v["schema"]["openAPIV3Schema"])?;
                structural::prune_defaults(&mut schema);
                Ok(Version {
                    name: text(&v["name"]).to_owned(),
                    schema,
                    rules: OnceLock::new(),
                })
            };
            items(&definition["spec"]["versions"]).iter().map(schema).collect()
        });
        let schemas = schemas
            .as_ref()
            .map_err(|e| ApiError::internal(format!("a stored schema cannot be used: {e}")))?;
        let found = schemas.iter().find(|v| v.name == version);
        found.ok_or_else(|| ApiError::internal(format!("no version {version}")))
    }
}

/// A definition from its stored form.
pub fn read_definition(stored: &[u8]) -> Result<Value, String> {
    let envelope = codec::unwrap_envelope(stored).map_err(|e| e.to_string())?;
    let id = resources::type_of("apiextensions.k8s.io", "v1", "CustomResourceDefinition")
        .ok_or("there is no type CustomResourceDefinition")?;
    codec::proto_to_value(id, envelope.raw).map_err(|e| e.to_string())
}

/// The kinds of a definition, one a served version. `stored` is the definition in its stored form; `definition` needs no
/// schemas. A kind whose objects read as they did `before` keeps its id, and with it its watches: they must see the
/// deletions that follow when the definition begins to terminate.
pub fn kinds(
    definition: &Value,
    stored: &Bytes,
    before: &[Arc<Kind>],
    converter: Option<Box<dyn Converter>>,
) -> Vec<Arc<Kind>> {
    let versions = items(&definition["spec"]["versions"]);
    let storage = versions
        .iter()
        .find(|v| v["storage"] == true)
        .map_or("", |v| text(&v["name"]));
    let schemas = Arc::new(Schemas {
        definition: stored.clone(),
        fingerprint: {
            let (metadata, names) = (&definition["metadata"], &definition["status"]["acceptedNames"]);
            // After a test cluster is reset, one generation can come to stand for another spec.
            let message = codec::unwrap_envelope(stored).map_or(&[][..], |envelope| envelope.raw);
            let spec = crate::stored::digest::field(message, crate::stored::SPEC_TAG);
            let checksum = BuildHasherDefault::<DefaultHasher>::new().hash_one(spec);
            format!("{} {} {checksum} {names}", metadata["uid"], metadata["generation"])
        },
        converter,
        read: OnceLock::new(),
    });
    let one = |d: CustomKind| {
        let version = versions
            .iter()
            .find(|v| v["name"] == *d.version)
            .unwrap_or(&Value::Null);
        let is_same = |k: &&Arc<Kind>| {
            k.version == d.version && k.custom().is_some_and(|c| c.fingerprint() == schemas.fingerprint)
        };
        let id = before.iter().find(is_same).map_or_else(next_id, |k| k.id);
        Arc::new(kind(id, d, Columns::new(version), storage, schemas.clone()))
    };
    CustomKind::served_by(definition).into_iter().map(one).collect()
}

/// The kind in the version that objects are stored in, whether that is served or not.
pub fn stored_kind(definition: &Value, stored: &Bytes, converter: Option<Box<dyn Converter>>) -> Option<Arc<Kind>> {
    let mut definition = definition.clone();
    for version in definition["spec"]["versions"].as_array_mut().into_iter().flatten() {
        version["served"] = version["storage"].clone();
    }
    kinds(&definition, stored, &[], converter).pop()
}

fn kind(id: u64, d: CustomKind, columns: Columns, storage: &str, schemas: Arc<Schemas>) -> Kind {
    let word = |text: &str| Name::Owned(text.to_owned());
    let words = |list: &[String]| list.iter().map(|text| word(text)).collect::<Vec<_>>();
    let mut subresources = Vec::new();
    if d.has_status {
        subresources.push(Subresource {
            name: "status",
            kind: (word(&d.group), word(&d.version), word(&d.kind)),
            verbs: SUBRESOURCE_VERBS,
        });
    }
    if d.scale.is_some() {
        subresources.push(Subresource {
            name: "scale",
            kind: ("autoscaling".into(), "v1".into(), "Scale".into()),
            verbs: SUBRESOURCE_VERBS,
        });
    }
    Kind {
        id,
        group: word(&d.group),
        version: word(&d.version),
        plural: word(&d.plural),
        singular: word(&d.singular),
        kind: word(&d.kind),
        list_kind: word(&d.list_kind),
        namespaced: d.namespaced,
        short_names: words(&d.short_names),
        categories: words(&d.categories),
        // Discovery shows less of a kind that goes.
        verbs: VERBS,
        subresources,
        storage_prefix: format!("{}/{}", d.group, d.plural).into(),
        storage_version: (word(&d.group), word(storage)),
        deprecation: d.deprecation.clone().map(Name::Owned),
        counts_generations: true,
        representation: Representation::Custom(Opaque::new(Custom {
            definition: d,
            columns,
            schemas,
        })),
    }
}

impl Custom {
    /// Changes with what the kind's documentation says.
    pub fn fingerprint(&self) -> &str {
        &self.schemas.fingerprint
    }

    /// The kind with its schema as the definition says it, for OpenAPI.
    pub fn described(&self) -> Result<CustomKind, String> {
        let definition = read_definition(&self.schemas.definition)?;
        let mut versions = items(&definition["spec"]["versions"]).iter();
        let version = versions
            .find(|v| v["name"] == *self.definition.version)
            .ok_or("no such version")?;
        Ok(CustomKind {
            schema: version["schema"]["openAPIV3Schema"].clone(),
            ..self.definition.clone()
        })
    }

    /// The webhook that converts between the versions, if there is one.
    pub fn converter(&self) -> Option<&dyn Converter> {
        self.schemas.converter.as_deref()
    }

    /// The schema of this version.
    pub fn schema(&self) -> Result<&Schema, ApiError> {
        self.schema_of(&self.definition.version)
    }

    pub fn schema_of(&self, version: &str) -> Result<&Schema, ApiError> {
        self.schemas.get(version).map(|v| &v.schema)
    }

    /// Adds what the rules in CEL of this version say.
    fn with_rules(&self, c: &Context<'_>, mut errors: Errors, object: &Value, old: Option<&Value>) -> Errors {
        let Ok(version) = self.schemas.get(&self.definition.version) else {
            return errors;
        };
        if let Some(rules) = version.rules.get_or_init(|| Validator::new(&version.schema)) {
            let old = old.map(|old| (&version.schema, old));
            let warnings = rules::with_rules(&mut errors, || rules.validate(object, old));
            c.warnings.add(warnings);
        }
        errors
    }

    /// Gives an object the form of another version: without a webhook only its schema differs.
    pub fn convert(&self, object: &mut Value, api_version: &str, version: &str) -> Result<(), String> {
        if let Some(o) = object.as_object_mut() {
            o.insert("apiVersion".to_owned(), api_version.into());
        }
        self.read_as(version, object)
    }

    /// Prunes an object and fills it in by the schema of a version.
    pub fn read_as(&self, version: &str, object: &mut Value) -> Result<(), String> {
        let schema = self.schema_of(version).map_err(|e| e.message)?;
        structural::read_stored(schema, object)?;
        structural::apply_defaults(schema, object);
        Ok(())
    }

    /// An object of the store as it is served: in this version, pruned and with defaults.
    pub fn read_stored(&self, object: &mut Value) -> Result<(), String> {
        let d = &self.definition;
        let stored = object["apiVersion"]
            .as_str()
            .and_then(|v| v.split_once('/'))
            .map_or("", |(_, v)| v);
        if self.converter().is_some() && stored != d.version {
            return Err(format!("{}/{stored}, Kind={} cannot be converted", d.group, d.kind));
        }
        self.read_as(&d.version, object)
    }

    /// An object of a request; returns what strict validation has to say.
    pub fn read_request(&self, object: &mut Value) -> Result<Vec<String>, String> {
        structural::read_request(self.schema().map_err(|e| e.message)?, object)
    }

    pub fn default(&self, object: &mut Value) {
        if let Ok(schema) = self.schema() {
            structural::apply_defaults(schema, object);
        }
    }
}

impl Strategy for Custom {
    /// Metadata is among the kind's own rules, which are in an order of their own.
    fn validate_metadata(&self, _c: &Context<'_>, _object: &Value, _old: Option<&Value>) -> Errors {
        Errors::new()
    }

    fn prepare_for_create(&self, _c: &Context<'_>, object: &mut Value) {
        rules::prepare_for_create(&self.definition, object);
    }

    fn prepare_for_update(&self, c: &Context<'_>, object: &mut Value, old: &Value) {
        match c.subresource {
            "status" => rules::prepare_for_status_update(object, old),
            _ => rules::prepare_for_update(&self.definition, object, old),
        }
    }

    fn validate(&self, c: &Context<'_>, root: &Field, errors: &mut Errors) {
        let object = root.value;
        errors.extend(match self.schema() {
            Ok(schema) => self.with_rules(
                c,
                rules::validate(&self.definition, schema, checked_formats(c), object),
                object,
                None,
            ),
            Err(e) => unusable(&e),
        });
    }

    fn validate_update(&self, c: &Context<'_>, root: &Field, old: &Value, errors: &mut Errors) {
        let object = root.value;
        let found = match (self.schema(), c.subresource) {
            (Ok(schema), "status") => {
                rules::validate_status_update(&self.definition, schema, checked_formats(c), object, old)
            }
            (Ok(schema), _) => rules::validate_update(&self.definition, schema, checked_formats(c), object, old),
            (Err(e), _) => return errors.extend(unusable(&e)),
        };
        errors.extend(self.with_rules(c, found, object, Some(old)));
    }

    fn warnings(&self, _c: &Context<'_>, object: &Value, old: Option<&Value>) -> Vec<String> {
        rules::warnings(object, old)
    }

    fn is_selectable(&self, path: &str) -> bool {
        self.definition.selectable_fields.iter().any(|p| p == path)
    }

    fn allow_unconditional_update(&self) -> bool {
        false
    }
}

/// Nothing can be checked without a schema, so that nothing passes.
fn unusable(e: &ApiError) -> Errors {
    vec![FieldError::invalid("", &Value::Null, &e.message)].into()
}
