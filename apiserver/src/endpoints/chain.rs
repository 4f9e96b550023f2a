//! The filters before dispatch, in upstream's order: audit id, panic guard, authentication, audit, impersonation,
//! priority and fairness, deadline, authorization. From authorization on, a request may be heavy (`crate::flow_control::heavy`).

use super::{Api, Peer, impersonate, metrics, pretty, resources, respond};
use crate::aggregation::Aggregation;
use crate::audit::{self, Ending, Trail};
use crate::flow_control::fairness::{Fairness, Schema, Seats, estimate};
use crate::flow_control::heavy;
use crate::trace;
use futures::FutureExt;
use futures::future::BoxFuture;
use http::{HeaderValue, Request, Response};
use keelson_api_common::{RequestInfo, UserInfo};
use keelson_auth::rbac::MASTERS;
use keelson_client::Body;
use keelson_machinery::status::ApiError;
use keelson_stdx::duration;
use keelson_trace::Span;
use std::net::IpAddr;
use std::panic::AssertUnwindSafe;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// A request may spend this part of its time in a queue.
const QUEUE_TIME_DIVISOR: u32 = 4;
/// A list that reads more stored bytes waits for a turn before it begins.
const UNPACED_BYTES_MAX: usize = 16 << 10;

/// One request on its way through the filters.
struct FilterChain<'a> {
    api: &'a Arc<Api>,
    info: &'a Arc<RequestInfo>,
    trail: Option<&'a Trail>,
    schema: Option<Arc<Schema>>,
    queued: Duration,
    has_panicked: bool,
    began: Instant,
    span: Span,
}

impl Api {
    /// Answers one request from `address`. Never fails and never panics: what goes wrong is a Status.
    /// Boxed, so that the chain's many lifetimes end here.
    pub fn handle(
        self: Arc<Self>,
        peer: Arc<Peer>,
        address: IpAddr,
        request: Request<Body>,
    ) -> BoxFuture<'static, Response<Body>> {
        Box::pin(async move {
            if let Some(console) = &self.access.console
                && super::console::covers(request.uri().path())
            {
                return Box::pin(console.serve(request)).await;
            }
            let mut response = self.observed(&peer, address, request).await;
            if self.access.console.is_some() {
                keelson_console::sandbox(response.headers_mut());
            }
            response
        })
    }

    /// Surrounds the filters with audit and metrics.
    async fn observed(self: &Arc<Self>, peer: &Peer, address: IpAddr, mut request: Request<Body>) -> Response<Body> {
        let info = Arc::new(RequestInfo::parse(request.method(), request.uri()));
        let (verb, began) = (metrics::verb(&info, request.headers()), Instant::now());
        let is_pretty = pretty::is_wanted(&info, request.headers());
        let id = audit::identify(&mut request);
        let trail = self
            .audit
            .as_ref()
            .map(|audit| audit.open(&id, &info, &request, address));
        let mut passage = FilterChain {
            api: self,
            info: &info,
            trail: trail.as_deref(),
            schema: None,
            queued: Duration::ZERO,
            has_panicked: false,
            began,
            span: Span::default(),
        };
        let mut response = {
            let guarded = pin!(passage.guarded(peer, request));
            match &trail {
                Some(trail) => trail.scope(guarded).await,
                None => guarded.await,
            }
        };
        if let Some(trail) = &trail {
            response = trail.clone().respond(response, passage.ending()).await;
        }
        if is_pretty && passage.is_own_document(&response) {
            response = pretty::indent(response);
        }
        let headers = response.headers_mut();
        headers.insert(&audit::ID_HEADER, id);
        if let Some(schema) = &passage.schema {
            schema.add_headers(headers);
        }
        if !passage.queued.is_zero()
            && let Ok(timing) = HeaderValue::try_from(format!("queue;dur={:.3}", passage.queued.as_secs_f64() * 1e3))
        {
            headers.append("server-timing", timing);
        }
        let status = response.status();
        passage
            .span
            .with("http.response.status_code", status.as_u16())
            .end(status.is_server_error().then_some(status));
        metrics::record(self, &info, verb, response.status(), began.elapsed());
        response
    }
}

impl FilterChain<'_> {
    fn is_long_running(&self) -> bool {
        // The subresources of aggregated APIs count too.
        let streams = matches!(
            &*self.info.subresource,
            "log" | "exec" | "attach" | "portforward" | "proxy"
        );
        streams || self.info.verb == "watch"
    }

    /// Whether the response is one document of this server, not a stream or the bytes of another server.
    fn is_own_document(&self, response: &Response<Body>) -> bool {
        let is_refused = response.status().as_u16() >= 400 && self.info.subresource != "proxy";
        (is_refused || !self.is_long_running())
            && Aggregation::target(&self.api.registry.catalogue(), &self.info.path).is_none()
    }

    fn is_read(&self) -> bool {
        matches!(&*self.info.verb, "get" | "list" | "watch" | "head" | "options")
    }

    fn ending(&self) -> Ending {
        if self.has_panicked {
            Ending::Panic
        } else if self.is_long_running() {
            Ending::Stream
        } else if self.info.is_resource
            && Aggregation::target(&self.api.registry.catalogue(), &self.info.path).is_none()
        {
            Ending::Object
        } else {
            Ending::Opaque
        }
    }

    /// The server's timeout, or the shorter one of the parameter `timeout`.
    fn timeout(&self) -> Result<Duration, ApiError> {
        let (text, longest) = (self.info.query.text("timeout"), self.api.request_timeout);
        if text.is_empty() || self.is_long_running() {
            return Ok(longest);
        }
        match duration::parse_nanos(text).ok() {
            Some(nanos @ 1..) => Ok(longest.min(Duration::from_nanos(nanos.unsigned_abs()))),
            Some(_) => Ok(longest),
            None => Err(ApiError::bad_request(format!(
                "invalid timeout specified in the request URL - time: invalid duration {text:?}"
            ))),
        }
    }

    async fn guarded(&mut self, peer: &Peer, request: Request<Body>) -> Response<Body> {
        let encoding = resources::error_encoding(request.headers());
        let outcome = AssertUnwindSafe(self.filtered(peer, request)).catch_unwind().await;
        let outcome = outcome.unwrap_or_else(|_| {
            tracing::error!(path = %self.info.path, verb = %self.info.verb, "a handler panicked");
            self.has_panicked = true;
            Err(ApiError::internal(
                "this request caused apiserver to panic. Look in the logs for details.",
            ))
        });
        outcome.unwrap_or_else(|error| respond::error(&error, encoding))
    }

    async fn filtered(&mut self, peer: &Peer, request: Request<Body>) -> Result<Response<Body>, ApiError> {
        let (api, info) = (self.api, self.info);
        let user = peer.authenticate(&api.access, request.headers(), info).await;
        if let Ok(user) = &user {
            self.span = trace::request(&request, info, user, api.access.administrators.as_deref()).since(self.began);
        }
        let parent = self.span.context();
        let filter = |name| Span::following(trace::SERVICE, name, parent);
        drop(filter("authentication").since(self.began));
        if let Some(trail) = self.trail {
            let _span = filter("audit");
            trail.receive(user.as_ref().ok(), info).await?;
        }
        let user = user?;
        let _opening = api.herd.wait(info, request.uri(), &user).await;
        let user = filter("impersonation")
            .around(impersonate::apply(&*api.access.authorizer, user, request.headers()))
            .await?;
        let (timeout, is_bounded) = (self.timeout()?, !self.is_long_running());
        let renewal = api.heartbeats.begin(&api.registry, info, &user, timeout).await;
        let is_paced = renewal.as_ref().is_some_and(|renewal| renewal.is_paced);
        let listed_bytes = estimate::listed_bytes(&api.registry, info);
        let (lane, gauge) = match self.is_read() {
            true => (&api.reads, &api.metrics.reads_in_flight),
            false => (&api.writes, &api.metrics.writes_in_flight),
        };
        let (mut seats, _permit) = match &api.fairness {
            _ if is_paced => (None, None),
            Some(fairness) if is_bounded || info.verb == "watch" => {
                let _span = filter("priorityandfairness");
                (Some(self.queue(fairness, &user, listed_bytes, timeout).await?), None)
            }
            None if is_bounded => {
                let full = |_| ApiError::too_many_requests("too many requests, please try again later", 1);
                (None, Some(lane.try_acquire().map_err(full)?))
            }
            _ => (None, None),
        };
        let left = timeout.saturating_sub(self.queued);
        let terms = heavy::Terms {
            tenant: heavy::tenant(&user.name).to_owned(),
            is_exempt: match &self.schema {
                Some(schema) => schema.is_exempt(),
                None => user.groups.iter().any(|group| group == MASTERS),
            },
            follows_tenant: info.is_resource,
            deadline: Instant::now().checked_add(left).filter(|_| is_bounded),
        };
        let serve = Box::pin(
            self.span
                .scope(api.clone().authorized(info.clone(), user, listed_bytes, request)),
        );
        // Its tenant's lane bounds a heavy request. With its seats it would make the other users of its level wait.
        let free_seats = || drop(seats.take_if(|_| listed_bytes <= UNPACED_BYTES_MAX));
        let authorized = api.lanes.run(terms, serve, free_seats);
        let response = if is_bounded {
            let _in_flight = gauge.enter();
            let answered = tokio::time::timeout(left, authorized).await;
            answered.map_err(|_| heavy::timed_out())??
        } else {
            authorized.await?
        };
        Ok(api.pacer.pace(response, seats))
    }

    async fn queue(
        &mut self,
        fairness: &Fairness,
        user: &UserInfo,
        listed_bytes: usize,
        timeout: Duration,
    ) -> Result<Seats, ApiError> {
        // Counting watchers takes the lock of the watch cache, which pays only while seats are scarce.
        let width = match !self.is_read() && fairness.is_congested() {
            true => estimate::write_seats(&self.api.registry, self.info),
            false => estimate::read_seats(listed_bytes),
        };
        let schema = self.schema.insert(fairness.classify(user, self.info)?);
        let (seats, queued) = fairness
            .admit(schema, &user.name, self.info, width, timeout / QUEUE_TIME_DIVISOR)
            .await?;
        self.queued = queued;
        if !queued.is_zero() {
            audit::annotate("apiserver.latency.k8s.io/apf-queue-wait", format!("{queued:?}"));
        }
        Ok(seats)
    }
}

impl Api {
    async fn authorized(
        self: Arc<Self>,
        info: Arc<RequestInfo>,
        user: UserInfo,
        listed_bytes: usize,
        request: Request<Body>,
    ) -> Result<Response<Body>, ApiError> {
        let (api, info) = (&*self, &*info);
        Span::child("authorization")
            .around(api.authorize(info.attributes(user.clone())))
            .await?;
        // A WebSocket opens with GET: whoever may only read pods must not get a shell by it
        // (upstream: AuthorizePodWebsocketUpgradeCreatePermission).
        if api.streaming.handles(info)
            && info.verb != "create"
            && matches!(info.subresource.as_str(), "exec" | "attach" | "portforward")
        {
            let mut attributes = info.attributes(user.clone());
            attributes.verb = "create".into();
            api.authorize(attributes).await?;
        }
        if listed_bytes > UNPACED_BYTES_MAX {
            api.pacer.turn().await;
        }
        let cause = trace::causes::for_kubelet(info, &user);
        let mut response = trace::handler(&request, info)
            .around(api.dispatch(info, user, request))
            .await?;
        if let Some(cause) = cause {
            response.headers_mut().extend(cause);
        }
        Ok(response)
    }
}
