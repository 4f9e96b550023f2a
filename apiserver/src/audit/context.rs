//! What handlers add to the audit event of the request that the current task serves.
//! These functions do nothing if the request is not audited, or in a task that the request has spawned.

use super::event::Event;
use super::objects::{canonical, object_text};
use super::policy::Level;
use super::trail::Trail;
use crate::auth::UserInfo;
use keelson_machinery::tree::text;
use serde_json::Value;
use std::sync::Arc;

tokio::task_local! {
    pub(super) static TRAIL: Arc<Trail>;
}

/// Changes the current event if it has at least that level, and returns whether it has.
fn edit(level: Level, change: impl FnOnce(&mut Event)) -> bool {
    let edited = TRAIL.try_with(|trail| {
        let mut event = trail.event.lock();
        (event.rule.level >= level).then(|| change(&mut event)).is_some()
    });
    edited.unwrap_or(false)
}

/// Whether the current request may be audited. Ask before building a value that is expensive.
pub fn is_enabled() -> bool {
    edit(Level::Metadata, |_| {})
}

/// Adds an annotation. The first value of a key stays.
pub fn annotate(key: impl Into<String>, value: impl Into<String>) {
    edit(Level::Metadata, |event| event.annotate(key.into(), value.into()));
}

/// Like [`annotate`], for a value that reveals the request's body, such as the patch of a webhook.
pub fn annotate_with_body(key: impl Into<String>, value: impl Into<String>) {
    edit(Level::Request, |event| event.annotate(key.into(), value.into()));
}

/// Records the user whom the client impersonates.
pub fn record_impersonation(user: &UserInfo) {
    edit(Level::Metadata, |event| event.impersonated = Some(user.clone()));
}

/// Records the decoded body, with its defaults. It also names the object of a create.
pub fn record_request(object: &Value) {
    edit(Level::Metadata, |event| {
        for field in ["namespace", "name", "uid", "resourceVersion"] {
            event.refer(field, text(&object["metadata"][field]));
        }
        if event.rule.level < Level::Request {
            return;
        }
        let object = canonical(object).unwrap_or_else(|| object.clone());
        event.request = Some(object_text(object, event.rule.omits_managed_fields));
    });
}

/// Records a body that is no object: a patch, or the options of a deletion.
pub fn record_body(body: impl FnOnce() -> Value) {
    edit(Level::Request, |event| {
        event.request = Some(body().to_string().into_bytes())
    });
}

/// Records the response if it is a Status, which every level shows.
pub fn record_status(response: &Value) {
    edit(Level::Metadata, |event| {
        if response["kind"] == "Status" && response["apiVersion"] == "v1" {
            event.status = response.clone();
        }
    });
}

/// Delays the stage ResponseComplete until `connection` ends. For a task that serves an upgraded connection.
pub fn extend<F: Future>(connection: F) -> impl Future<Output = F::Output> {
    let trail = TRAIL.try_with(Arc::clone).ok();
    async move {
        let _trail = trail;
        connection.await
    }
}

/// Lets `serve` add to the current request's event from whichever thread polls it.
pub fn carry<F: Future>(serve: F) -> impl Future<Output = F::Output> {
    let trail = TRAIL.try_with(Arc::clone).ok();
    async move {
        match trail {
            Some(trail) => trail.scope(serve).await,
            None => serve.await,
        }
    }
}
