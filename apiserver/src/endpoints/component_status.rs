//! ComponentStatus, for `kubectl get componentstatuses`. It has the one component that this server can ask: the datastore.

use super::negotiate::Accept;
use super::{Api, health, list, respond};
use http::Response;
use keelson_api_common::RequestInfo;
use keelson_client::Body;
use keelson_kinds::Kind;
use keelson_machinery::status::ApiError;
use serde_json::json;

const NAME: &str = "etcd-0";

/// Answers a get or a list.
pub async fn respond(api: &Api, kind: &Kind, info: &RequestInfo, wanted: Accept) -> Result<Response<Body>, ApiError> {
    let checked = health::check_store(api).await;
    let checked = match api.health.trouble.lock().clone() {
        Some(health::StoreTrouble::Full(why) | health::StoreTrouble::Stalled(why)) => checked.and(Err(why)),
        _ => checked,
    };
    let condition = match checked {
        Ok(()) => json!({"type": "Healthy", "status": "True", "message": "ok"}),
        Err(why) => json!({"type": "Healthy", "status": "False", "message": why}),
    };
    let status = json!({"apiVersion": "v1", "kind": kind.kind, "metadata": {"name": NAME}, "conditions": [condition]});
    if info.verb == "get" {
        return match info.name == NAME {
            true => respond::object(200, kind, &status, wanted),
            false => Err(ApiError::not_found("", "componentstatus", &info.name)),
        };
    }
    let chosen = list::options(kind, info)?;
    let is_chosen = chosen.labels.matches(|_| None)
        && chosen.fields.terms.iter().all(|(field, is_equal, value)| {
            let own = if field == "metadata.name" { NAME } else { "" };
            (value == own) == *is_equal
        });
    list::of_trees(kind, is_chosen.then_some(Ok(status)), json!({}), wanted)
}
