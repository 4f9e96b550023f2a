//! The way of a request: who asks, what about, whether they may, and then the registry.
//!
//! Order (upstream: DefaultBuildHandlerChain): panic guard, authentication, limit on requests in flight,
//! impersonation, authorization, deadline, dispatch.

pub(crate) mod body;
mod connect;
mod discovery;
mod health;
mod impersonate;
mod kept;
mod list;
mod metrics;
mod negotiate;
mod openapi;
mod pieces;
mod quantities;
mod request;
mod resource_metrics;
mod resources;
mod respond;
mod watch;
mod websocket;
pub(crate) mod yaml;

pub use health::GIT_VERSION;
pub use metrics::component_registry;
pub use request::{Info, Query, unescape};

use crate::aggregation::Aggregation;
use crate::auth::tokens::Tokens;
use crate::auth::{Attributes, Authenticator, Authorizer, UserInfo};
use crate::definitions::Definitions;
use crate::options::Limits;
use crate::registry::Registry;
use crate::resource_metrics::ResourceMetrics;
use crate::streaming::Streaming;
use futures::FutureExt;
use futures::future::BoxFuture;
use http::{Request, Response};
use keelson_client::Body;
use keelson_machinery::status::ApiError;
use keelson_metrics::InFlight;
use negotiate::{Form, Include};
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant};
use tokio::sync::Semaphore;

/// Who somebody is, and what they may do.
pub struct Access {
    pub authenticator: Arc<dyn Authenticator>,
    pub authorizer: Arc<dyn Authorizer>,
    pub tokens: Arc<Tokens>,
    /// Counts the reloads of configuration files.
    pub reloads: keelson_metrics::Registry,
}

/// Everything that a request may need.
pub struct Api {
    pub registry: Arc<Registry>,
    pub definitions: Arc<Definitions>,
    pub aggregation: Arc<Aggregation>,
    pub access: Access,
    pub streaming: Arc<Streaming>,
    /// `host:port` that clients are told.
    pub advertise: String,
    /// Set when the bootstrap objects are written.
    pub ready: AtomicBool,
    pub(crate) metrics: metrics::Metrics,
    documents: openapi::Documents,
    resource_metrics: ResourceMetrics,
    reads: Semaphore,
    writes: Semaphore,
    request_timeout: Duration,
}

/// Who a connection's certificate, or the process itself, says is asking.
#[derive(Clone, Debug, Default)]
pub struct Peer(pub Option<UserInfo>);

impl Api {
    pub fn new(
        registry: Arc<Registry>,
        definitions: Arc<Definitions>,
        aggregation: Arc<Aggregation>,
        access: Access,
        streaming: Arc<Streaming>,
        advertise: String,
        limits: &Limits,
    ) -> Self {
        let places = |limit: usize| Semaphore::new(if limit == 0 { Semaphore::MAX_PERMITS } else { limit });
        Api {
            metrics: metrics::Metrics::new(registry.metrics.clone()),
            resource_metrics: ResourceMetrics::new(registry.clone(), streaming.clone()),
            registry,
            definitions,
            aggregation,
            access,
            streaming,
            advertise,
            ready: AtomicBool::new(false),
            documents: openapi::Documents::default(),
            reads: places(limits.reads_in_flight),
            writes: places(limits.writes_in_flight),
            request_timeout: limits.request_timeout,
        }
    }

    /// Answers one request. Never fails and never panics: what goes wrong is a Status.
    /// Boxed, so that the chain's many lifetimes end here.
    pub fn handle(self: Arc<Self>, peer: Arc<Peer>, request: Request<Body>) -> BoxFuture<'static, Response<Body>> {
        Box::pin(async move { self.guarded(&peer, request).await })
    }

    async fn guarded(&self, peer: &Peer, request: Request<Body>) -> Response<Body> {
        let info = Info::parse(request.method(), request.uri());
        let (verb, began) = (metrics::verb(&info, request.headers()), Instant::now());
        let encoding = resources::error_encoding(request.headers());
        let outcome = AssertUnwindSafe(self.answer(peer, &info, request)).catch_unwind().await;
        let response = match outcome {
            Ok(Ok(r)) => r,
            Ok(Err(e)) => respond::error(&e, encoding),
            Err(_) => {
                tracing::error!(path = %info.path, verb = %info.verb, "a handler panicked");
                respond::error(
                    &ApiError::internal("this request caused apiserver to panic. Look in the logs for details."),
                    encoding,
                )
            }
        };
        metrics::record(self, &info, verb, response.status(), began.elapsed());
        response
    }

    async fn answer(&self, peer: &Peer, info: &Info, request: Request<Body>) -> Result<Response<Body>, ApiError> {
        let user = self
            .access
            .authenticator
            .authenticate(peer.0.as_ref(), request.headers(), &info.path)
            .await?;
        let streams = info.verb == "watch" || self.streaming.handles(info);
        let _permit = if streams {
            None
        } else {
            Some(self.admit_in_flight(info)?)
        };
        let user = impersonate::apply(&*self.access.authorizer, user, request.headers()).await?;
        self.authorize(info.attributes(user.clone())).await?;
        // A WebSocket opens with GET: whoever may only read pods must not get a shell by it
        // (upstream: AuthorizePodWebsocketUpgradeCreatePermission).
        if self.streaming.handles(info)
            && info.verb != "create"
            && matches!(info.subresource.as_str(), "exec" | "attach" | "portforward")
        {
            let mut attributes = info.attributes(user.clone());
            attributes.verb = "create".into();
            self.authorize(attributes).await?;
        }
        let dispatch = self.dispatch(info, user, request);
        if streams {
            return dispatch.await;
        }
        match tokio::time::timeout(self.request_timeout, dispatch).await {
            Ok(r) => r,
            Err(_) => Err(ApiError::timeout(
                "request did not complete within requested timeout - context deadline exceeded",
                0,
            )),
        }
    }

    async fn authorize(&self, attributes: Attributes) -> Result<(), ApiError> {
        let answer = self.access.authorizer.authorize(&attributes).await;
        answer.audit();
        answer.require(&attributes)
    }

    fn admit_in_flight(&self, info: &Info) -> Result<(tokio::sync::SemaphorePermit<'_>, InFlight<'_>), ApiError> {
        let reads = matches!(info.verb.as_str(), "get" | "list" | "head" | "options");
        let (lane, gauge) = if reads {
            (&self.reads, &self.metrics.reads_in_flight)
        } else {
            (&self.writes, &self.metrics.writes_in_flight)
        };
        lane.try_acquire()
            .map(|permit| (permit, gauge.enter()))
            .map_err(|_| ApiError::too_many_requests("too many requests, please try again later", 1))
    }

    async fn dispatch(&self, info: &Info, user: UserInfo, request: Request<Body>) -> Result<Response<Body>, ApiError> {
        if let Some(remote) = Aggregation::target(&self.registry.catalogue(), &info.path) {
            return self.aggregation.serve(&remote, &user, request).await;
        }
        if !info.is_resource || info.is_deeper {
            return self.other(info, &request).await;
        }
        if self.streaming.handles(info) {
            return connect::serve(self, info, user, request).await;
        }
        let (mut head, body) = request.into_parts();
        if info.group == crate::resource_metrics::GROUP
            && self
                .registry
                .catalogue()
                .is_resource_metrics(&info.group, &info.version)
        {
            return resource_metrics::serve(&self.resource_metrics, info, &head.headers).await;
        }
        let upgrade = head.extensions.remove();
        let resource = resources::kind(self, info).await?;
        let mut wanted = negotiate::accept_of(&head.headers, resource.custom().is_none())?;
        if wanted.form == Form::Table {
            wanted.include = Include::parse(info.query.text("includeObject"))?;
        }
        let call = resources::Call {
            api: self,
            info,
            user,
            headers: &head.headers,
            resource,
            wanted,
            warnings: Default::default(),
        };
        let body = match info.verb.as_str() {
            "get" | "list" | "watch" => bytes::Bytes::new(),
            _ => body::read(body).await?,
        };
        let answer = call.run(body).await;
        if info.verb == "watch" && websocket::is_asked(&head.headers) {
            return websocket::carry(&head.headers, upgrade, answer);
        }
        Ok(answer)
    }

    async fn other(&self, info: &Info, request: &Request<Body>) -> Result<Response<Body>, ApiError> {
        let read_only = matches!(info.verb.as_str(), "get" | "head");
        if !read_only {
            return Err(ApiError::new(
                405,
                "MethodNotAllowed",
                "the server does not allow this method on the requested resource",
            ));
        }
        if let Some(r) = health::respond(self, info).await {
            return Ok(r);
        }
        match info.path.trim_end_matches('/') {
            "/version" => return Ok(health::version()),
            "/metrics" => return metrics::respond(self, info),
            "/.well-known/openid-configuration" => {
                return Ok(respond::json_value(200, &self.access.tokens.openid_configuration()));
            }
            "/openid/v1/jwks" => {
                return Ok(respond::bytes(
                    200,
                    "application/jwk-set+json",
                    self.access.tokens.jwks().to_string(),
                ));
            }
            _ => {}
        }
        if let Some(r) = discovery::respond(
            &self.registry.catalogue(),
            &info.path,
            request.headers(),
            &self.advertise,
        ) {
            return r;
        }
        if let Some(r) = self
            .documents
            .respond(self.registry.catalogue(), &info.path, request.headers())
            .await
        {
            return r;
        }
        if info.path == "/" {
            let paths = [
                "/api",
                "/api/v1",
                "/apis",
                "/healthz",
                "/livez",
                "/metrics",
                "/openapi/v2",
                "/openapi/v3",
                "/readyz",
                "/version",
            ];
            return Ok(respond::json_value(200, &serde_json::json!({"paths": paths})));
        }
        Err(ApiError::new(
            404,
            "NotFound",
            "the server could not find the requested resource",
        ))
    }
}
