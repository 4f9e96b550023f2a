//! Objects by their types. Every request must succeed.
use crate::world::{World, from, until};
use keelson_client::api::Object;
use keelson_client::{Api, DeleteParams, ListParams, Patch, PatchParams, Propagation};
use serde_json::Value;

/// The objects of one kind in one namespace.
pub struct Objects<K: Object>(pub Api<K>);

impl World {
    /// In the namespace `default`.
    pub fn objects<K: Object>(&self) -> Objects<K> {
        self.objects_in("default")
    }

    /// `namespace` is empty for a kind without one.
    pub fn objects_in<K: Object>(&self, namespace: &str) -> Objects<K> {
        Objects(Api::namespaced(self.admin.clone(), namespace))
    }
}

impl<K: Object> Objects<K> {
    pub async fn create(&self, object: Value) -> K {
        self.0.create(&from(object)).await.unwrap()
    }

    pub async fn get(&self, name: &str) -> K {
        self.0.get(name).await.unwrap()
    }

    pub async fn list(&self) -> Vec<K> {
        self.0.list(&ListParams::default()).await.unwrap().items
    }

    pub async fn labelled(&self, selector: &str) -> Vec<K> {
        self.0.list(&ListParams::labels(selector)).await.unwrap().items
    }

    pub async fn with_fields(&self, selector: &str) -> Vec<K> {
        self.0.list(&ListParams::fields(selector)).await.unwrap().items
    }

    pub async fn merge(&self, name: &str, patch: Value) {
        self.0
            .patch(name, &PatchParams::default(), &Patch::Merge(patch))
            .await
            .unwrap();
    }

    pub async fn patch_status(&self, name: &str, patch: &Patch) {
        self.0.patch_status(name, &PatchParams::default(), patch).await.unwrap();
    }

    pub async fn delete(&self, name: &str) {
        self.0.delete(name, &DeleteParams::default()).await.unwrap();
    }

    pub async fn delete_by(&self, name: &str, how: Propagation) {
        let params = DeleteParams {
            propagation: Some(how),
            ..DeleteParams::default()
        };
        self.0.delete(name, &params).await.unwrap();
    }

    pub async fn await_present(&self, name: &str) -> K {
        let look = async || self.0.get_opt(name).await.unwrap();
        until(&format!("{} {name} exists", K::KIND), look).await
    }

    pub async fn await_gone(&self, name: &str) {
        let look = async || self.0.get_opt(name).await.unwrap().is_none().then_some(());
        until(&format!("{} {name} is gone", K::KIND), look).await;
    }
}
