//! What handlers add to the audit event of the request that the current task serves.
//! These functions do nothing if the request is not audited, or in a task that the request has spawned.

use super::event::Event;
use super::objects::{canonical, object_text};
use super::policy::Level;
use super::trail::Trail;
use keelson_api_common::UserInfo;
use keelson_api_common::audit::{Annotated, CURRENT};
use keelson_machinery::tree::text;
use serde_json::Value;
use std::any::Any;
use std::sync::Arc;

impl Trail {
    /// Changes the event if it has at least that level, and returns whether it has.
    fn edit(&self, level: Level, change: impl FnOnce(&mut Event)) -> bool {
        let mut event = self.event.lock();
        (event.rule.level >= level).then(|| change(&mut event)).is_some()
    }
}

impl Annotated for Trail {
    fn is_enabled(&self) -> bool {
        self.edit(Level::Metadata, |_| {})
    }

    fn annotate(&self, key: String, value: String, reveals_body: bool) {
        self.edit(if reveals_body { Level::Request } else { Level::Metadata }, |event| {
            event.annotate(key, value)
        });
    }
}

fn edit(level: Level, change: impl FnOnce(&mut Event)) {
    let _ = CURRENT.try_with(|current| Some((&**current as &dyn Any).downcast_ref::<Trail>()?.edit(level, change)));
}

/// Records the user whom the client impersonates.
pub fn record_impersonation(user: &UserInfo, mode: Option<&'static str>) {
    edit(Level::Metadata, |event| {
        event.impersonated = Some(user.clone());
        event.impersonation_mode = mode;
    });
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
    let trail = CURRENT.try_with(Arc::clone).ok();
    async move {
        let _trail = trail;
        connection.await
    }
}

/// Lets `serve` add to the current request's event from whichever thread polls it.
pub fn carry<F: Future>(serve: F) -> impl Future<Output = F::Output> {
    let trail = CURRENT.try_with(Arc::clone).ok();
    async move {
        match trail {
            Some(trail) => CURRENT.scope(trail, serve).await,
            None => serve.await,
        }
    }
}
