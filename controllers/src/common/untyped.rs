//! Kinds that are handled as JSON: a generated type costs compile time, and few of their fields are read.
use super::Context;
use keelson_client::informer::InformerHandle;
use keelson_client::{
    Client, DynamicApi, DynamicObject, GroupVersionResource, Informer, ListParams, ObjectExt, Result, json,
};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, PercentEncode, utf8_percent_encode};
use serde_json::Value;

/// A resource by group, version and plural.
pub struct Resource(pub &'static str, pub &'static str, pub &'static str);

impl Resource {
    /// Access in `namespace`; with an empty one, across the cluster.
    pub fn api(&self, client: &Client, namespace: &str) -> DynamicApi {
        let gvr = gvr(self.0, self.1, self.2);
        DynamicApi::new(
            client.clone(),
            gvr,
            (!namespace.is_empty()).then(|| namespace.to_owned()),
        )
    }

    /// Starts an informer for this controller alone, and waits for its first list.
    pub async fn informer(&self, ctx: &Context) -> InformerHandle<DynamicObject> {
        self.filtered_informer(ctx, "", ListParams::default()).await
    }

    /// As [`Self::informer`], for some of the objects.
    pub async fn filtered_informer(
        &self,
        ctx: &Context,
        namespace: &str,
        filter: ListParams,
    ) -> InformerHandle<DynamicObject> {
        let informer =
            Informer::dynamic(self.api(&ctx.factory.client, namespace), filter).run(ctx.factory.stop.clone());
        informer.wait_synced().await;
        informer
    }

    /// Updates `object`, if it has not changed since it was read.
    pub async fn replace(&self, client: &Client, object: &DynamicObject) -> Result<DynamicObject> {
        self.api(client, object.namespace())
            .replace(object.name(), object)
            .await
    }

    /// Sets the status of `object`, if it has not changed since it was read.
    pub async fn replace_status(
        &self,
        client: &Client,
        object: &DynamicObject,
        status: Value,
    ) -> Result<DynamicObject> {
        let path = self
            .api(client, object.namespace())
            .path(Some(object.name()), Some("status"));
        let mut object = object.clone();
        object.data.insert("status".into(), status);
        client
            .json(http::Method::PUT, &path, Some(json::encode(self.2, &object)?))
            .await
    }
}

const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_');

/// Escapes one segment of a path, or one value of a query.
pub fn escape(text: &str) -> PercentEncode<'_> {
    utf8_percent_encode(text, RESERVED)
}

/// Names a resource that is known only at run time.
pub fn gvr(group: &str, version: &str, resource: &str) -> GroupVersionResource {
    GroupVersionResource {
        group: group.into(),
        version: version.into(),
        resource: resource.into(),
    }
}

/// GET of any path.
pub async fn get(client: &Client, path_and_query: &str) -> Result<Value> {
    client.json(http::Method::GET, path_and_query, None).await
}

/// PUT to any path.
pub async fn put(client: &Client, path: &str, body: &Value) -> Result<Value> {
    client
        .json(http::Method::PUT, path, Some(json::encode(path, body)?))
        .await
}

/// A top-level field; null if absent.
pub fn field<'a>(object: &'a DynamicObject, name: &str) -> &'a Value {
    object.data.get(name).unwrap_or(&Value::Null)
}

/// An object for a table of cases: `base`, changed by a merge patch.
#[cfg(test)]
pub fn patched<T: serde::de::DeserializeOwned>(mut base: Value, patch: &Value) -> T {
    keelson_machinery::patch::merge_patch(&mut base, patch);
    json::from_value(base).unwrap()
}
