//! Reports one reflector's failures: to the log, in Events, and to the client's health.
use super::unreadable::{Unreadable, key_in};
use crate::health::Record;
use crate::{Client, Error, EventRecorder, ListParams};
use k8s_openapi::api::core::v1::ObjectReference;
use keelson_machinery::resources;
use std::collections::HashSet;

/// The reason of the Event about an unreadable object.
const REASON: &str = "Unreadable";

pub(super) struct Reporter {
    client: Client,
    record: Record,
    pub writes_events: bool,
    /// Started with the first Event.
    events: Option<EventRecorder>,
    /// Whether failing lists make the component unhealthy.
    is_essential: bool,
    /// `apiVersion` and `kind` of the last list's items, which do not state them.
    kind: (String, String),
    /// The unreadable objects of the list in progress.
    listed: Option<HashSet<String>>,
    /// Whether `record` may hold an object. Otherwise a readable one costs nothing here.
    has_unreadable: bool,
}

impl Reporter {
    pub fn new(client: &Client, path: &str, params: &ListParams) -> Self {
        Reporter {
            client: client.clone(),
            record: client.health.record(resource_of(path)),
            writes_events: true,
            events: None,
            is_essential: is_essential(path, params),
            kind: Default::default(),
            listed: None,
            has_unreadable: false,
        }
    }

    pub fn set_kind(&mut self, api_version: &str, list_kind: &str) {
        let kind = list_kind.strip_suffix("List").unwrap_or(list_kind);
        self.kind = (api_version.to_owned(), kind.to_owned());
    }

    pub fn begin_list(&mut self) {
        self.listed = Some(HashSet::new());
    }

    pub fn end_list(&mut self) {
        let listed = self.listed.take().unwrap_or_default();
        self.has_unreadable = !listed.is_empty();
        self.record.listed(&listed);
    }

    pub fn list_failed(&mut self, error: &Error) {
        // A resource that is not served, such as that of a deleted definition, has nothing to list.
        let counts = self.is_essential && error.code() != 404;
        self.record.set_list_error(counts.then(|| error.to_string()));
    }

    pub fn readable(&mut self, json: &str) {
        if self.has_unreadable {
            self.has_unreadable = self.record.remove(&key_in(json));
        }
    }

    pub fn unreadable(&mut self, object: &std::sync::Arc<Unreadable>, deleted: bool) {
        let key = object.key();
        if deleted {
            self.has_unreadable = self.record.remove(&key);
            return;
        }
        self.has_unreadable = true;
        self.listed.as_mut().map(|listed| listed.insert(key.clone()));
        if self.record.insert(object.clone()) {
            let (resource, error) = (self.record.resource(), &object.error);
            tracing::error!(resource, key = ?key, error, "an object cannot be read; its last readable version stays");
            self.write_event(object);
        }
    }

    fn write_event(&mut self, object: &Unreadable) {
        let (api_version, kind) = match object.kind.as_str() {
            "" => self.kind.clone(),
            kind => (object.api_version.clone(), kind.to_owned()),
        };
        let metadata = &object.metadata;
        // A watch of metadata alone does not know the object's kind.
        if !self.writes_events || metadata.name.is_none() || kind == "PartialObjectMetadata" {
            return;
        }
        let about = ObjectReference {
            api_version: Some(api_version),
            kind: Some(kind),
            namespace: metadata.namespace.clone(),
            name: metadata.name.clone(),
            uid: metadata.uid.clone(),
            ..ObjectReference::default()
        };
        let (client, component) = (&self.client, self.client.user_agent());
        let writer = || client.health.event_client().unwrap_or_else(|| client.clone());
        let events = self
            .events
            .get_or_insert_with(|| EventRecorder::new(writer(), component, ""));
        let message = format!("{component} cannot read this object: {}", object.error);
        events.event(&about, "Warning", REASON, message);
    }
}

/// A tenant decides whether one object of its namespace may be watched, and the lists of a custom or aggregated resource
/// depend on a user's webhook or server. Their failure says nothing of the component.
fn is_essential(path: &str, params: &ListParams) -> bool {
    let is_of_one_object = path.contains("/namespaces/") && params.field_selector.starts_with("metadata.name=");
    let group = path.strip_prefix("/apis/").and_then(|rest| rest.split('/').next());
    let is_built_in = |group| resources::all().iter().any(|resource| resource.group == group);
    !is_of_one_object && group.is_none_or(is_built_in)
}

/// `deployments.apps` of `/apis/apps/v1/deployments`, as kubectl takes it.
fn resource_of(path: &str) -> String {
    let plural = path.rsplit('/').next().unwrap_or_default();
    match path.strip_prefix("/apis/").and_then(|rest| rest.split_once('/')) {
        Some((group, _)) => format!("{plural}.{group}"),
        None => plural.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_lists_of_built_in_resources_are_essential() {
        for (path, fields, expected) in [
            ("/api/v1/pods", "", true),
            ("/apis/apps/v1/deployments", "", true),
            ("/api/v1/namespaces/a/secrets", "metadata.name=b", false),
            ("/apis/example.com/v1/things", "", false),
        ] {
            assert_eq!(is_essential(path, &ListParams::fields(fields)), expected, "{path}");
        }
    }
}
