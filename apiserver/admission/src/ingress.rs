//! DefaultIngressClass: a new Ingress without a class gets the default one.
use super::{Operation, Plugin, Request};

use keelson_kinds::objects::Objects;
use keelson_machinery::meta;
use keelson_machinery::status::ApiError;
use keelson_machinery::tree::{set, text};
use serde_json::Value;
use std::cmp::Reverse;
use std::sync::Arc;

const GROUP: &str = "networking.k8s.io";

pub struct DefaultClass(pub Arc<dyn Objects>);

#[async_trait::async_trait]
impl Plugin for DefaultClass {
    fn name(&self) -> &'static str {
        "DefaultIngressClass"
    }

    async fn mutate(&self, r: &Request<'_>, ingress: &mut Value) -> Result<(), ApiError> {
        if r.operation != Operation::Create
            || !r.is(GROUP, "ingresses", "")
            || ingress["spec"]["ingressClassName"].is_string()
            || meta::annotation(ingress, "kubernetes.io/ingress.class").is_some()
        {
            return Ok(());
        }
        let kind = keelson_kinds::require(GROUP, "v1", "ingressclasses")?;
        let classes = self.0.list(kind, "").await?;
        let newest = classes
            .iter()
            .filter(|c| meta::annotation(c, "ingressclass.kubernetes.io/is-default-class") == Some("true"))
            .max_by_key(|c| (text(&c["metadata"]["creationTimestamp"]), Reverse(meta::name(c))));
        if let Some(class) = newest {
            set(ingress, "spec", "ingressClassName", meta::name(class).into());
        }
        Ok(())
    }
}
