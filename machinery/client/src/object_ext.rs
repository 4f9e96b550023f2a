//! Short forms for reading and changing metadata.
use crate::DeleteParams;
use crate::informer::HasMeta;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;

/// Accessors for any object. An absent name, namespace or uid is the empty string.
pub trait ObjectExt: HasMeta {
    /// `metadata.name`.
    fn name(&self) -> &str {
        self.meta().name.as_deref().unwrap_or_default()
    }
    /// `metadata.namespace`.
    fn namespace(&self) -> &str {
        self.meta().namespace.as_deref().unwrap_or_default()
    }
    /// `metadata.uid`.
    fn uid(&self) -> &str {
        self.meta().uid.as_deref().unwrap_or_default()
    }
    /// The key of the object `name` in the same namespace.
    fn sibling(&self, name: &str) -> String {
        format!("{}/{name}", self.namespace())
    }
    /// Whether its deletion has begun.
    fn is_deleting(&self) -> bool {
        self.meta().deletion_timestamp.is_some()
    }
    /// Whether `owner` is its controller.
    fn is_controlled_by(&self, owner: &ObjectMeta) -> bool {
        let mut owners = self.meta().owner_references.iter().flatten();
        owners
            .find(|r| r.controller == Some(true))
            .is_some_and(|r| Some(&r.uid) == owner.uid.as_ref())
    }
    /// The value of a label.
    fn label(&self, key: &str) -> Option<&str> {
        self.meta().labels.as_ref()?.get(key).map(String::as_str)
    }
    /// The value of an annotation.
    fn annotation(&self, key: &str) -> Option<&str> {
        self.meta().annotations.as_ref()?.get(key).map(String::as_str)
    }
    /// Sets an annotation.
    fn annotate(&mut self, key: &str, value: &str) {
        let annotations = self.meta_mut().annotations.get_or_insert_default();
        annotations.insert(key.to_owned(), value.to_owned());
    }
    /// Whether it has this finalizer.
    fn has_finalizer(&self, finalizer: &str) -> bool {
        self.meta().finalizers.iter().flatten().any(|f| f == finalizer)
    }
    /// A copy with `finalizer` added or removed.
    fn with_finalizer(&self, finalizer: &str, present: bool) -> Self
    where
        Self: Clone,
    {
        let mut copy = self.clone();
        let finalizers = copy.meta_mut().finalizers.get_or_insert_default();
        finalizers.retain(|f| f != finalizer);
        finalizers.extend(present.then(|| finalizer.to_owned()));
        copy
    }
    /// Makes a deletion conflict if the object has changed since this copy was read.
    fn if_unchanged(&self) -> DeleteParams {
        DeleteParams {
            precondition_uid: self.meta().uid.clone(),
            precondition_resource_version: self.meta().resource_version.clone(),
            ..DeleteParams::default()
        }
    }
}

impl<K: HasMeta> ObjectExt for K {}
