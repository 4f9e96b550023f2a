//! What is known of an object that cannot be read.
use crate::informer::key_of_metadata;
use crate::json;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use keelson_machinery::meta::DAMAGED_ANNOTATION;
use serde::de::DeserializeOwned;
use serde_json::value::RawValue;
use std::collections::HashMap;

/// How much of an error is kept, in characters. It may quote a value of any length.
const ERROR_CHARS_MAX: usize = 300;

/// An object that exists, but does not decode or is damaged in the server's store.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Unreadable {
    /// Empty in the items of a list, as is `kind`.
    pub api_version: String,
    pub kind: String,
    /// Those of name, namespace, uid, resourceVersion, ownerReferences, finalizers and deletionTimestamp that decode.
    pub metadata: ObjectMeta,
    /// Why it cannot be read, in one line.
    pub error: String,
}

/// The members of a JSON object, each of which is decoded by itself.
#[derive(Default)]
struct Members<'a>(HashMap<String, &'a RawValue>);

impl<'a> Members<'a> {
    fn parse(json: &'a str) -> Self {
        Members(serde_json::from_str(json).unwrap_or_default())
    }

    fn object(&self, name: &str) -> Members<'a> {
        self.0
            .get(name)
            .map(|raw| Members::parse(raw.get()))
            .unwrap_or_default()
    }

    fn get<T: DeserializeOwned>(&self, name: &str) -> Option<T> {
        serde_json::from_str(self.0.get(name)?.get()).ok()
    }
}

impl Unreadable {
    pub(super) fn new(json: &str, error: &str) -> Self {
        let with_stand_ins = json::with_stand_ins(json);
        let object = Members::parse(with_stand_ins.as_deref().unwrap_or(json));
        let metadata = object.object("metadata");
        let error = error.chars().take(ERROR_CHARS_MAX);
        Unreadable {
            api_version: object.get("apiVersion").unwrap_or_default(),
            kind: object.get("kind").unwrap_or_default(),
            metadata: ObjectMeta {
                name: metadata.get("name"),
                namespace: metadata.get("namespace"),
                uid: metadata.get("uid"),
                resource_version: metadata.get("resourceVersion"),
                owner_references: metadata.get("ownerReferences"),
                finalizers: metadata.get("finalizers"),
                deletion_timestamp: metadata.get("deletionTimestamp"),
                ..ObjectMeta::default()
            },
            error: error.map(|c| if c.is_control() { ' ' } else { c }).collect(),
        }
    }

    /// If `json` is what the server sends in place of a damaged object. A user can set the annotation, but cannot
    /// remove the time of creation.
    pub(super) fn damaged(json: &str) -> Option<Self> {
        if !json.contains(DAMAGED_ANNOTATION) {
            return None;
        }
        let metadata = Members::parse(json).object("metadata");
        let error: String = metadata.object("annotations").get(DAMAGED_ANNOTATION)?;
        let is_forged = metadata.get::<String>("creationTimestamp").is_some();
        (!is_forged).then(|| Unreadable::new(json, &format!("its stored value is damaged: {error}")))
    }

    /// `namespace/name`, or `name` for cluster-scoped kinds.
    pub fn key(&self) -> String {
        key_of_metadata(&self.metadata)
    }
}

/// The key of any object.
pub(super) fn key_in(json: &str) -> String {
    let metadata = Members::parse(json).object("metadata");
    key_of_metadata(&ObjectMeta {
        name: metadata.get("name"),
        namespace: metadata.get("namespace"),
        ..ObjectMeta::default()
    })
}
