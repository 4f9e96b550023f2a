//! Binds by POST to `pods/binding`.
use crate::config::args::Args;
use crate::framework::{Code, CycleState, Handle, Plugin, PodInfo, Rejection};
use crate::request;
use async_trait::async_trait;
use keelson_client::Client;
use serde_json::json;
use std::sync::Arc;

pub const NAME: &str = "DefaultBinder";

struct DefaultBinder(Option<Client>);

pub fn build(_: &Args, handle: &Handle) -> Arc<dyn Plugin> {
    Arc::new(DefaultBinder(handle.client()))
}

#[async_trait]
impl Plugin for DefaultBinder {
    fn name(&self) -> &'static str {
        NAME
    }

    async fn bind(&self, _: &CycleState, pod: &PodInfo, node: &str) -> Result<bool, Rejection> {
        let Some(client) = &self.0 else {
            return Ok(false);
        };
        // With the uid, a pod that was deleted and created again is not bound by mistake.
        let binding = json!({
            "apiVersion": "v1",
            "kind": "Binding",
            "metadata": {"namespace": pod.namespace(), "name": pod.name(), "uid": pod.uid()},
            "target": {"kind": "Node", "name": node},
        });
        match request::send(client, http::Method::POST, &(pod.path() + "/binding"), &binding).await {
            Ok(()) => Ok(true),
            Err(error) => Err(Rejection::new(Code::Error, NAME, error.to_string())),
        }
    }
}
