//! The metadata of typed and dynamic objects.
use crate::DynamicObject;
use crate::api::Object;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;

/// Anything an informer can hold: a typed [`Object`] or a [`DynamicObject`].
pub trait HasMeta: std::fmt::Debug + Send + Sync + 'static {
    fn meta(&self) -> &ObjectMeta;
    fn meta_mut(&mut self) -> &mut ObjectMeta;
}

impl<K: Object> HasMeta for K {
    fn meta(&self) -> &ObjectMeta {
        self.metadata()
    }
    fn meta_mut(&mut self) -> &mut ObjectMeta {
        self.metadata_mut()
    }
}

impl HasMeta for DynamicObject {
    fn meta(&self) -> &ObjectMeta {
        &self.metadata
    }
    fn meta_mut(&mut self) -> &mut ObjectMeta {
        &mut self.metadata
    }
}
