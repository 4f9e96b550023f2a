//! The filters before dispatch, in upstream's order: audit id, panic guard, authentication, audit, impersonation,
//! flow control with the deadline, authorization, and in a test cluster its Faults.
//! `crate::flow_control` explains what may hold a request back.

use super::{Api, Peer, compression, faults, impersonate, metrics, pretty, resources, respond};
use crate::aggregation::Aggregation;
use crate::audit::{self, Ending, Trail};
use crate::flow_control::{QueueReport, heavy};
use crate::test_group::faults::Candidate;
use crate::trace;
use futures::FutureExt;
use futures::future::BoxFuture;
use http::{HeaderMap, Request, Response};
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

/// One request on its way through the filters.
struct FilterChain<'a> {
    api: &'a Arc<Api>,
    info: &'a Arc<RequestInfo>,
    trail: Option<&'a Trail>,
    queue_report: QueueReport,
    /// The tenant that is charged for the response until it has been sent.
    recipient: Option<heavy::Tenant>,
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
        let certified_user = peer.caller.user.as_ref();
        match certified_user.and_then(|user| self.flow_control.enqueue_watch(&request, user)) {
            None => self.handle_now(peer, address, request),
            Some(turn) => Box::pin(async move {
                let _watch_permit = turn.wait().await;
                self.handle_now(peer, address, request).await
            }),
        }
    }

    fn handle_now(
        self: Arc<Self>,
        peer: Arc<Peer>,
        address: IpAddr,
        request: Request<Body>,
    ) -> BoxFuture<'static, Response<Body>> {
        Box::pin(async move {
            if let Some(console) = &self.access.console
                && super::console::covers(request.uri().path())
            {
                let tenant = self.flow_control.common_tenant();
                return Box::pin(console.serve(request, address, &tenant)).await;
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
        let verb = metrics::verb(&info, request.headers());
        let began = Instant::now();
        let is_pretty = pretty::is_wanted(&info, request.headers());
        let takes_gzip = compression::is_wanted(&info, request.headers(), &self.registry.features);
        let id = audit::identify(&mut request);
        let trail = self
            .audit
            .as_ref()
            .map(|audit| audit.open(&id, &info, &request, address));
        let mut chain = FilterChain {
            api: self,
            info: &info,
            trail: trail.as_deref(),
            queue_report: QueueReport::default(),
            // Within this process, nothing buffers a response ahead of its reader.
            recipient: peer.connection.as_ref().map(|_| self.flow_control.common_tenant()),
            has_panicked: false,
            began,
            span: Span::default(),
        };
        let mut response = {
            let guarded = pin!(chain.guarded(peer, request));
            match &trail {
                Some(trail) => trail.scope(guarded).await,
                None => guarded.await,
            }
        };
        if let Some(trail) = &trail {
            response = trail.clone().respond(response, chain.ending()).await;
        }
        response = chain.prepare_body(response, is_pretty, takes_gzip);
        let headers = response.headers_mut();
        headers.insert(&audit::ID_HEADER, id);
        chain.queue_report.add_headers(headers);
        let status = response.status();
        chain
            .span
            .with("http.response.status_code", status.as_u16())
            .end(status.is_server_error().then_some(status));
        metrics::record(self, &info, verb, response.status(), began.elapsed());
        response
    }
}

impl FilterChain<'_> {
    /// Indents and compresses a response if that is wanted, and charges it to its tenant.
    /// Every route's response passes here.
    fn prepare_body(&self, mut response: Response<Body>, is_pretty: bool, takes_gzip: bool) -> Response<Body> {
        let is_compressed = takes_gzip && compression::is_worthwhile(&response) && !self.is_aggregated();
        if let Some(tenant) = &self.recipient {
            if (response.status().as_u16() >= 400 || self.is_health_probe()) && tenant.has_no_room() {
                return respond::without_body(response);
            }
            let first_frame = if self.info.is_long_running() {
                heavy::FirstFrame::OnDemand
            } else {
                heavy::FirstFrame::Encoded
            };
            response = response.map(|body| tenant.limit_unsent(body, first_frame));
        }
        if is_pretty && self.is_own_document(&response) {
            response = pretty::indent(response, self.recipient.as_ref());
        }
        if is_compressed {
            response = compression::compress(response, self.recipient.as_ref());
        }
        response
    }

    fn is_aggregated(&self) -> bool {
        Aggregation::target(&self.api.registry.catalogue(), &self.info.path).is_some()
    }

    fn is_health_probe(&self) -> bool {
        matches!(self.info.path.as_str(), "/healthz" | "/livez" | "/readyz")
    }

    /// Whether the response is one document of this server, not a stream or the bytes of another server.
    fn is_own_document(&self, response: &Response<Body>) -> bool {
        let is_refused = response.status().as_u16() >= 400 && self.info.subresource != "proxy";
        (is_refused || !self.info.is_long_running()) && !self.is_aggregated()
    }

    fn ending(&self) -> Ending {
        if self.has_panicked {
            Ending::Panic
        } else if self.info.is_long_running() {
            Ending::Stream
        } else if self.info.is_resource && !self.is_aggregated() {
            Ending::Object
        } else {
            Ending::Opaque
        }
    }

    /// The server's timeout, or the shorter one of the parameter `timeout`.
    fn timeout(&self) -> Result<Duration, ApiError> {
        let text = self.info.query.text("timeout");
        let longest = self.api.request_timeout;
        if text.is_empty() || self.info.is_long_running() {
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
        let response = outcome.unwrap_or_else(|error| respond::error(&error, encoding));
        if let Some(tenant) = &self.recipient
            && self.info.is_read()
            && let Err(refusal) = tenant.admit_response(response.body())
        {
            return respond::error(&refusal, encoding);
        }
        response
    }

    /// Passes the request through the filters, one stage a line.
    async fn filtered(&mut self, peer: &Peer, request: Request<Body>) -> Result<Response<Body>, ApiError> {
        let flow_control = &self.api.flow_control;
        let info = self.info;

        let authenticated = self.authenticate(peer, &request).await;
        // A request that fails authentication is audited too.
        self.audit_receipt(authenticated.as_ref().ok()).await?;
        let user = authenticated?;
        // This precedes impersonation, so that nobody gets the privileges of a node's watch by impersonating one.
        // A node with a certificate has had its turn in `Api::handle`.
        let _watch_permit = if peer.caller.user.is_none()
            && let Some(turn) = flow_control.enqueue_watch(&request, &user)
        {
            turn.wait().await
        } else {
            None
        };
        let tenant = heavy::tenant(&user.name).to_owned();
        let user = self.impersonate(user, request.headers()).await?;
        let timeout = self.timeout()?;
        let report = &mut self.queue_report;
        let permit = flow_control.admit(info, &user, timeout, &self.span, report).await?;
        // Anybody's health probe is exempt and must not be refused, so it stays charged to the common tenant.
        if !self.is_health_probe() || user.groups.iter().any(|group| group == MASTERS) {
            self.recipient = self.recipient.take().and_then(|_| permit.limited_tenant());
            if let Some(recipient) = &self.recipient {
                recipient.admit_request()?;
            }
        }
        let handler = authorize_and_dispatch(
            self.api.clone(),
            info.clone(),
            user,
            tenant,
            permit.is_long_list(),
            peer.connection.is_none(),
            request,
        );
        permit.run(Box::pin(self.span.scope(handler))).await
    }

    /// Starts the span of one filter.
    fn filter_span(&self, name: &'static str) -> Span {
        Span::following(trace::SERVICE, name, self.span.context())
    }

    /// Returns the user who sent the request, and starts the request's span, which depends on the user.
    async fn authenticate(&mut self, peer: &Peer, request: &Request<Body>) -> Result<UserInfo, ApiError> {
        let access = &self.api.access;
        let user = peer.authenticate(access, request.headers(), self.info).await?;
        self.span = trace::request(request, self.info, &user, access.administrators.as_deref()).since(self.began);
        drop(self.filter_span("authentication").since(self.began));
        Ok(user)
    }

    /// Records in the audit log that the request was received.
    async fn audit_receipt(&self, user: Option<&UserInfo>) -> Result<(), ApiError> {
        if let Some(trail) = self.trail {
            let _span = self.filter_span("audit");
            trail.receive(user, self.info).await?;
        }
        Ok(())
    }

    /// Returns the user as whom the request acts.
    async fn impersonate(&self, user: UserInfo, headers: &HeaderMap) -> Result<UserInfo, ApiError> {
        let impersonation = impersonate::apply(self.api, self.info, user, headers);
        self.filter_span("impersonation").around(impersonation).await
    }
}

/// Authorizes a request and runs its handler. It owns its arguments, because flow control may move it to another thread.
async fn authorize_and_dispatch(
    api: Arc<Api>,
    info: Arc<RequestInfo>,
    user: UserInfo,
    tenant: String,
    is_long_list: bool,
    is_from_component: bool,
    request: Request<Body>,
) -> Result<Response<Body>, ApiError> {
    let info = &info;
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
    info.authorized_tenant.get_or_init(|| tenant);
    if is_long_list {
        api.flow_control.wait_for_list_turn().await;
    }
    let cause = trace::causes::for_kubelet(info, &user);
    let test_group = api.registry.test_group.get().filter(|_| faults::applies_to(info));
    let candidate = test_group.map(|_| Candidate {
        info: info.clone(),
        user: user.name.clone(),
        is_from_component,
    });
    let handler = pin!(trace::handler(&request, info).around(api.dispatch(info, user, request)));
    let mut response = match test_group.zip(candidate) {
        Some((group, candidate)) => {
            Box::pin(faults::filter(api.registry.clone(), group.clone(), candidate, handler)).await?
        }
        None => handler.await?,
    };
    if let Some(cause) = cause {
        response.headers_mut().extend(cause);
    }
    Ok(response)
}
