//! The controller's writes. One that fails does not hold up the others.

use crate::json::{Fields, Parts, is_applied};
use crate::kinds::{GATEWAY_API, GATEWAY_API_OPTIONAL, INGRESS, Kind};
use crate::sources::Watch;
use crate::translate::Object;
use http::Method;
use keelson_client::Client;
use keelson_client::informer::split_key;
use serde_json::{Value, json};
use std::collections::HashSet;

const JSON: &str = "application/json";

/// The writes of one turn.
pub struct Writer<'a> {
    pub client: &'a Client,
    /// False while some objects are unread: what looks unwanted may be theirs.
    pub may_remove: bool,
    /// Whether the turn has to be repeated.
    pub failed: bool,
}

impl Writer<'_> {
    /// Creates a cluster-scoped object, which the user may change afterwards.
    pub async fn create_if_missing(&mut self, existing: &Watch, object: &Value) {
        if existing.informer.has_synced() && !existing.informer.store().contains(object["metadata"].text("name")) {
            self.create(existing.kind, object).await;
        }
    }

    /// Creates, changes and deletes namespaced objects until `existing` holds those that are `wanted`.
    pub async fn keep(&mut self, existing: &Watch, wanted: &[Value]) {
        existing.informer.wait_synced().await;
        let (store, client) = (existing.informer.store(), self.client);
        let path = |key: &str| {
            let (namespace, name) = split_key(key);
            existing.kind.api(client, namespace).path(Some(name), None)
        };
        let mut unwanted: HashSet<_> = store.keys().into_iter().collect();
        for object in wanted {
            let key = format!(
                "{}/{}",
                object["metadata"].text("namespace"),
                object["metadata"].text("name")
            );
            unwanted.remove(key.as_str());
            match store.get(&key).map(|actual| is_applied(object, &json!(*actual))) {
                None => self.create(existing.kind, object).await,
                Some(false) if self.may_remove => self.send(Method::PATCH, path(&key), object).await,
                Some(_) => {}
            }
        }
        for key in unwanted {
            if self.may_remove
                && store
                    .get(&key)
                    .is_some_and(|object| object.metadata.deletion_timestamp.is_none())
            {
                self.send(Method::DELETE, path(&key), &json!({})).await;
            }
        }
    }

    /// Patches a status, unless the object has changed since it was read.
    pub async fn write_status(&mut self, object: &Object, status: &Value) {
        let kind = GATEWAY_API
            .into_iter()
            .chain(GATEWAY_API_OPTIONAL)
            .find(|kind| kind.3 == object.kind)
            .unwrap_or(INGRESS);
        // The object may have been read in an older version.
        let path = kind
            .api(self.client, object.namespace())
            .path(Some(object.name()), Some("status"))
            .replacen(&kind.api_version(), &object.api_version, 1);
        let patch = json!({"metadata": {"resourceVersion": object.metadata.resource_version}, "status": status});
        self.send(Method::PATCH, path, &patch).await;
    }

    /// Sets annotations of an Ingress, and removes those whose value is null.
    pub async fn annotate_ingress(&mut self, ingress: &Object, annotations: Value) {
        let path = INGRESS
            .api(self.client, ingress.namespace())
            .path(Some(ingress.name()), None);
        let patch = json!({"metadata": {"uid": ingress.metadata.uid, "annotations": annotations}});
        self.send(Method::PATCH, path, &patch).await;
    }

    async fn create(&mut self, kind: Kind, object: &Value) {
        let mut object = object.clone();
        object["apiVersion"] = kind.api_version().into();
        object["kind"] = kind.3.into();
        let path = kind
            .api(self.client, object["metadata"].text("namespace"))
            .path(None, None);
        self.send(Method::POST, path, &object).await;
    }

    async fn send(&mut self, method: Method, path: String, body: &Value) {
        let format = if method == Method::PATCH {
            "application/merge-patch+json"
        } else {
            JSON
        };
        let Err(error) = self
            .client
            .exchange(method.clone(), &path, format, JSON, Some(body.to_string().into()))
            .await
        else {
            return;
        };
        self.failed = true;
        // The copy was out of date, or the namespace is going away.
        if matches!(error.code(), 404 | 409) || error.is_outdated() || error.to_string().contains("is being terminated")
        {
            tracing::debug!(%method, path, %error, "a write of the ingress controller came too late");
        } else {
            tracing::warn!(%method, path, %error, "a write of the ingress controller failed; it will be retried");
        }
    }
}
