//! Objects as JSON, for tests of kinds that are not worth compiling a type for.
use crate::world::{World, until};
use http::Method;
use keelson_client::{Client, Result};
use serde_json::{Value, json};

/// The objects under one path.
pub struct Collection {
    client: Client,
    path: String,
}

impl World {
    /// `path` is `group/version/…`, or `v1/…` for the core group.
    pub fn collection(&self, path: &str) -> Collection {
        let root = if path.starts_with("v1/") { "api" } else { "apis" };
        Collection {
            client: self.admin.clone(),
            path: format!("/{root}/{path}"),
        }
    }

    /// A resource of the core group in the namespace `default`.
    pub fn core(&self, plural: &str) -> Collection {
        self.collection(&format!("v1/namespaces/default/{plural}"))
    }

    /// Creates a pod with one container and the rest of `spec`.
    pub async fn create_pod(&self, name: &str, mut spec: Value) -> Value {
        self.core("serviceaccounts").await_set("default", "/metadata").await;
        if spec["containers"].is_null() {
            spec["containers"] = json!([{"name": "c", "image": "i"}]);
        }
        self.core("pods").create(name, json!({"spec": spec})).await
    }

    /// The message of an event in the namespace `default`.
    pub async fn await_event(&self, about: &str, reason: &str) -> String {
        let query = format!("events?fieldSelector=involvedObject.name%3D{about},reason%3D{reason}");
        let message = self
            .collection("v1/namespaces/default")
            .await_set(&query, "/items/0/message")
            .await;
        message.as_str().unwrap().to_owned()
    }

    /// Waits for an event of this reason about any object in the namespace `default`.
    pub async fn await_reason(&self, reason: &str) {
        let events = self.core(&format!("events?fieldSelector=reason%3D{reason}"));
        events.await_set("", "/items/0").await;
    }

    /// Binds `user` to a new ClusterRole with one rule, and waits until the authorizer knows.
    pub async fn grant(&self, user: &str, verb: &str, group: &str, resource: &str, name: Option<&str>) {
        let rbac = |plural| self.collection(&format!("rbac.authorization.k8s.io/v1/{plural}"));
        let role = format!("{user}-{verb}-{resource}").replace('/', "-");
        let rule = json!({"verbs": [verb], "apiGroups": [group], "resources": [resource],
            "resourceNames": name.as_slice()});
        rbac("clusterroles").create(&role, json!({"rules": [rule]})).await;
        let binding =
            json!({"roleRef": {"kind": "ClusterRole", "name": role}, "subjects": [{"kind": "User", "name": user}]});
        rbac("clusterrolebindings").create(&role, binding).await;
        let (resource, subresource) = resource.split_once('/').unwrap_or((resource, ""));
        let review = json!({"spec": {"user": user, "resourceAttributes":
            {"verb": verb, "group": group, "resource": resource, "subresource": subresource, "name": name}}});
        let reviews = self.collection("authorization.k8s.io/v1/subjectaccessreviews");
        until(&role, async || {
            (reviews.create("", review.clone()).await["status"]["allowed"] == true).then_some(())
        })
        .await;
    }
}

impl Collection {
    /// The same objects, as another user.
    pub fn by(&self, world: &World, user: &str) -> Collection {
        let client = Client::new(world.server.transport(user, &["system:authenticated"]), "test");
        Collection {
            client,
            path: self.path.clone(),
        }
    }

    pub async fn try_create(&self, name: &str, mut object: Value) -> Result<Value> {
        object["metadata"]["name"] = name.into();
        self.client
            .json(Method::POST, &self.path, Some(object.to_string().into()))
            .await
    }

    pub async fn create(&self, name: &str, object: Value) -> Value {
        self.try_create(name, object).await.unwrap()
    }

    /// A merge patch. `name` may end in a subresource.
    pub async fn try_patch(&self, name: &str, patch: Value) -> Result<()> {
        let (path, body) = (format!("{}/{name}", self.path), Some(patch.to_string().into()));
        let sent = self.client.exchange(
            Method::PATCH,
            &path,
            "application/merge-patch+json",
            "application/json",
            body,
        );
        sent.await.map(drop)
    }

    pub async fn patch(&self, name: &str, patch: Value) {
        self.try_patch(name, patch).await.unwrap();
    }

    /// Deletes without a grace period.
    pub async fn delete(&self, name: &str) {
        let path = format!("{}/{name}?gracePeriodSeconds=0", self.path);
        self.client.json::<Value>(Method::DELETE, &path, None).await.unwrap();
    }

    /// The field at a JSON pointer; null if it or the object does not exist.
    pub async fn get(&self, name: &str, pointer: &str) -> Value {
        let path = format!("{}/{name}", self.path);
        match self
            .client
            .json::<Value>(Method::GET, path.trim_end_matches('/'), None)
            .await
        {
            Err(e) if e.is_not_found() => Value::Null,
            object => object.unwrap().pointer(pointer).cloned().unwrap_or_default(),
        }
    }

    pub async fn await_set(&self, name: &str, pointer: &str) -> Value {
        let what = format!("{}/{name} has {pointer}", self.path);
        until(&what, async || {
            Some(self.get(name, pointer).await).filter(|v| !v.is_null())
        })
        .await
    }

    pub async fn await_eq(&self, name: &str, pointer: &str, expected: Value) {
        let what = format!("{}/{name} has {expected} at {pointer:?}", self.path);
        until(&what, async || {
            (self.get(name, pointer).await == expected).then_some(())
        })
        .await;
    }

    pub async fn await_phase(&self, name: &str, phase: &str) {
        self.await_eq(name, "/status/phase", phase.into()).await;
    }

    pub async fn await_gone(&self, name: &str) {
        self.await_eq(name, "", Value::Null).await;
    }
}
