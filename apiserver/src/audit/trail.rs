//! The stages of one audited request.

use super::Audit;
use super::backend::Receipt;
use super::event::Event;
use super::objects::{decode, object_text};
use super::policy::{Level, Stage};
use http::Response;
use http_body_util::BodyExt;
use keelson_api_common::audit::CURRENT;
use keelson_api_common::{RequestInfo, UserInfo};
use keelson_client::Body;
use keelson_client::transport::full;
use keelson_machinery::status::ApiError;
use keelson_stdx::fair::Tenant;
use parking_lot::Mutex;
use serde_json::json;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// A larger response is decoded outside the runtime's threads.
const INLINE_BYTES_MAX: usize = 64 << 10;
/// A slower request gets the annotation of its latency.
const SLOW_SECONDS: f64 = 0.5;

/// How a request was answered.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Ending {
    /// With an object of this server, which the level RequestResponse records.
    Object,
    /// With something else, such as metrics or the response of an aggregated server.
    Opaque,
    /// With a watch, a log or an upgraded connection.
    Stream,
    Panic,
}

/// The audit of one request. If the last stage is still due when it is dropped, it writes ResponseComplete.
pub struct Trail {
    pub(super) audit: Arc<Audit>,
    pub(super) event: Mutex<Event>,
    /// Whether the user is authenticated and the last stage is still due.
    pub(super) is_open: AtomicBool,
    pub(super) _counted: tokio_util::task::task_tracker::TaskTrackerToken,
}

impl Trail {
    /// Lets the handlers in `serve` add to this request's event.
    pub fn scope<F: Future>(self: &Arc<Self>, serve: F) -> impl Future<Output = F::Output> + use<F> {
        CURRENT.scope(self.clone(), serve)
    }

    /// Gives the event of a stage to each backend, unless the policy omits it.
    fn submit(&self, stage: Stage) -> Vec<Receipt> {
        let event = self.event.lock();
        if event.rule.level == Level::None || event.rule.omitted_stages.contains(&stage) {
            return Vec::new();
        }
        self.audit.events.inc();
        let tenant = Tenant::named(crate::flow_control::heavy::tenant(&event.user.name));
        self.audit
            .backends
            .iter()
            .map(|backend| backend.submit(tenant, backend.encode(&event, stage)))
            .collect()
    }

    /// Returns false if a backend in the mode `blocking-strict` has failed.
    async fn emit(&self, stage: Stage) -> bool {
        // All backends get the event before the first wait, at which the request may be cancelled.
        let receipts = self.submit(stage);
        let mut may_proceed = true;
        for receipt in receipts {
            may_proceed &= receipt.may_proceed().await;
        }
        may_proceed
    }

    /// Applies the policy and writes RequestReceived. `user` is `None` if authentication failed.
    pub async fn receive(&self, user: Option<&UserInfo>, info: &RequestInfo) -> Result<(), ApiError> {
        {
            let mut event = self.event.lock();
            event.user = user.cloned().unwrap_or_default();
            event.rule = self.audit.policy.evaluate(&event.user, info);
            self.audit.levels[event.rule.level as usize].inc();
        }
        self.is_open.store(user.is_some(), Ordering::Relaxed);
        if user.is_none() || self.emit(Stage::RequestReceived).await {
            return Ok(());
        }
        self.audit.rejected.inc();
        self.event.lock().rule.level = Level::None;
        Err(ApiError::internal("failed to store audit event"))
    }

    async fn record_response(&self, body: Body) -> Body {
        let bytes = match body.collect().await {
            Ok(collected) => collected.to_bytes(),
            Err(error) => return http_body_util::StreamBody::new(futures::stream::iter([Err(error)])).boxed(),
        };
        let (copy, omits) = (bytes.clone(), self.event.lock().rule.omits_managed_fields);
        let convert = move || decode(&copy).map(|object| object_text(object, omits));
        let text = match bytes.len() {
            ..=INLINE_BYTES_MAX => convert(),
            _ => tokio::task::spawn_blocking(convert).await.ok().flatten(),
        };
        if text.is_none() {
            tracing::error!("decode a response for its audit event");
        }
        self.event.lock().response = text;
        full(bytes)
    }

    /// Writes the stage that is due when the response begins. A stream's last stage follows at its end.
    pub async fn respond(self: Arc<Self>, mut response: Response<Body>, ending: Ending) -> Response<Body> {
        let wants_object = {
            let mut event = self.event.lock();
            let wants_object = event.rule.level == Level::RequestResponse;
            if wants_object && event.status.is_object() {
                event.response = Some(object_text(event.status.clone(), false));
            }
            event.status["code"] = response.status().as_u16().into();
            let seconds = jiff::Timestamp::now().duration_since(event.received).as_secs_f64();
            if seconds > SLOW_SECONDS && ending != Ending::Stream {
                event.annotate("apiserver.latency.k8s.io/total".into(), format!("{seconds:.6}s"));
            }
            wants_object && event.response.is_none()
        };
        if wants_object && ending == Ending::Object {
            let body = std::mem::take(response.body_mut());
            *response.body_mut() = self.record_response(body).await;
        }
        if ending == Ending::Stream {
            self.emit(Stage::ResponseStarted).await;
            let hold = move |error| {
                let _until_the_body_is_dropped = &self;
                error
            };
            return response.map(|body| body.map_err(hold).boxed());
        }
        let stage = match self.is_open.swap(false, Ordering::Relaxed) {
            _ if ending == Ending::Panic => Stage::Panic,
            true => Stage::ResponseComplete,
            // As upstream, a failed authentication has this stage only.
            false => Stage::ResponseStarted,
        };
        self.emit(stage).await;
        response
    }
}

impl Drop for Trail {
    fn drop(&mut self) {
        if !*self.is_open.get_mut() {
            return;
        }
        let status = &mut self.event.get_mut().status;
        if status.is_null() {
            *status =
                json!({"status": "Failure", "reason": "Timeout", "message": "Connection closed early", "code": 504});
        }
        self.submit(Stage::ResponseComplete);
    }
}
