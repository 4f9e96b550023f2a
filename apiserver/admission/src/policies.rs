//! Finds the LimitRanges or ResourceQuotas of a namespace without a call to the store.
use keelson_kinds::Kind;
use keelson_kinds::objects::Objects;
use keelson_machinery::status::ApiError;
use serde_json::Value;
use std::sync::Arc;

/// The objects of one core resource that restrict their namespace.
pub struct Policies {
    objects: Arc<dyn Objects>,
    plural: &'static str,
}

impl Policies {
    pub fn new(objects: Arc<dyn Objects>, plural: &'static str) -> Self {
        Policies { objects, plural }
    }

    pub fn kind(&self) -> Result<&'static Arc<Kind>, ApiError> {
        keelson_kinds::require("", "v1", self.plural)
    }

    pub async fn of(&self, namespace: &str) -> Result<Vec<Value>, ApiError> {
        self.objects.list_known_in(self.kind()?, namespace).await
    }
}
