//! The way of a request: who asks, what about, whether they may, and then the registry.
//!
//! `chain` has the filters that every request passes. This file dispatches what they let through.

mod batched_watch;
pub(crate) mod body;
mod chain;
mod component_status;
mod compression;
mod connect;
mod console;
mod discovery;
mod document_cache;
mod faults;
mod health;
mod impersonate;
mod insight;
mod lease_renewal;
mod list;
mod list_stream;
mod metrics;
mod negotiate;
mod open_watches;
mod openapi;
mod peer;
mod pretty;
mod projections;
mod resource_metrics;
mod resources;
mod respond;
mod route;
mod shared_encodings;
mod tree_list;
mod tree_stream;
mod watch;
pub(crate) mod websocket;
pub(crate) mod yaml;

use crate::streaming::machines;
pub use console::Console;
pub use health::StoreTrouble;
use keelson_api_common::RequestInfo;
use keelson_status_pages::{StatusPages, accept_header};
use keelson_stdx::log_level;
pub use metrics::component_registry;
pub use peer::Peer;

use crate::aggregation::Aggregation;
use crate::audit::Audit;
use crate::crd::Definitions;
use crate::flow_control::FlowControl;
use crate::options::Options;
use crate::registry::Registry;
use crate::resource_metrics::ResourceMetrics;
use crate::streaming::Streaming;
use http::{Request, Response};
use keelson_api_common::{Attributes, UserInfo};
use keelson_auth::tokens::Tokens;
use keelson_auth::{Authenticator, Authorizer};
use keelson_client::Body;
use keelson_machinery::status::ApiError;
use negotiate::{Form, Include};
use route::Route;
use std::sync::Arc;
use std::time::Duration;

/// Who somebody is, and what they may do.
pub struct Access {
    pub authenticator: Arc<dyn Authenticator>,
    pub authorizer: Arc<dyn Authorizer>,
    pub tokens: Arc<Tokens>,
    /// See [`crate::options::Access::administrators`].
    pub administrators: Option<String>,
    /// See [`crate::options::Access::workers`].
    pub restricts_workers: bool,
    /// It comes before authentication.
    pub console: Option<Console>,
}

/// Everything that a request may need.
pub struct Api {
    status_pages: StatusPages,
    pub registry: Arc<Registry>,
    pub definitions: Arc<Definitions>,
    pub aggregation: Arc<Aggregation>,
    pub access: Access,
    pub streaming: Arc<Streaming>,
    /// `host:port` that clients are told.
    pub advertise: String,
    pub(crate) metrics: metrics::Metrics,
    pub(crate) health: health::Results,
    documents: openapi::Documents,
    resource_metrics: ResourceMetrics,
    /// It refers back to this, so it comes later.
    pub(crate) insight: std::sync::OnceLock<keelson_insight::Insight>,
    pub(crate) audit: Option<Arc<Audit>>,
    pub(crate) flow_control: FlowControl,
    watches: open_watches::OpenWatches,
    projections: projections::Projections,
    shared_encodings: shared_encodings::SharedEncodings,
    pub(crate) connections: keelson_net::Connections,
    request_timeout: Duration,
}

impl Api {
    /// Fails if audit cannot be set up.
    pub fn new(
        registry: Arc<Registry>,
        definitions: Arc<Definitions>,
        aggregation: Arc<Aggregation>,
        access: Access,
        streaming: Arc<Streaming>,
        options: &Options,
    ) -> Result<Self, String> {
        let metrics = metrics::Metrics::new(registry.metrics.clone());
        Ok(Api {
            flow_control: FlowControl::start(registry.clone(), &options.limits, &metrics.registry),
            status_pages: StatusPages::new(
                "kube-apiserver",
                registry.features,
                &["/healthz", "/livez", "/metrics", "/readyz", "/version"],
            ),
            resource_metrics: ResourceMetrics::new(registry.clone(), streaming.clone()),
            registry,
            definitions,
            aggregation,
            access,
            streaming,
            advertise: options.advertise.to_string(),
            audit: Audit::start(&options.audit, &options.egress, &metrics.registry)?,
            watches: open_watches::OpenWatches::default(),
            projections: Default::default(),
            shared_encodings: Default::default(),
            insight: Default::default(),
            connections: keelson_net::Connections::new(crate::server::CONNECTIONS_BASE),
            metrics,
            health: health::Results::default(),
            documents: openapi::Documents::default(),
            request_timeout: options.limits.request_timeout,
        })
    }

    async fn authorize(&self, attributes: Attributes) -> Result<(), ApiError> {
        let answer = self.access.authorizer.authorize(&attributes).await;
        answer.audit();
        answer.require(&attributes)
    }

    async fn dispatch(
        &self,
        info: &RequestInfo,
        user: UserInfo,
        request: Request<Body>,
    ) -> Result<Response<Body>, ApiError> {
        let resource = match Route::find(self, info, request.method()).await? {
            Route::Remote(remote) => return Box::pin(self.aggregation.serve(&remote, &user, request)).await,
            Route::NonResource if info.verb == "put" && info.path == log_level::PATH => {
                let (code, text) = log_level::put(&body::read(request.into_body()).await?);
                return Ok(respond::bytes(code, "text/plain", text));
            }
            Route::NonResource
                if self.access.restricts_workers && info.verb == "get" && info.path == machines::TUNNEL_PATH =>
            {
                return self.streaming.accept_tunnel(&user, request);
            }
            Route::NonResource
                if self.access.restricts_workers && info.verb == "get" && info.path == machines::PROGRAM_PATH =>
            {
                return Box::pin(self.streaming.send_program(&user)).await;
            }
            Route::NonResource => return self.other(info, &request).await,
            Route::Stream(kind) => return Box::pin(connect::serve(self, &kind, info, user, request)).await,
            Route::Computed(_) if info.group == keelson_insight::GROUP => {
                return Box::pin(insight::serve(self, info, user, request)).await;
            }
            Route::Computed(resource) => {
                let headers = request.into_parts().0.headers;
                return resource_metrics::serve(&self.resource_metrics, resource, info, &headers).await;
            }
            Route::Objects(_) if crate::test_group::is_download(info) => {
                let group = self.registry.test_group.get().ok_or_else(route::no_route)?;
                return Ok(respond::stream(
                    "application/x-ndjson",
                    group.download(&self.registry, &info.name)?,
                ));
            }
            Route::Objects(kind) => kind,
        };
        let (mut head, body) = request.into_parts();
        let upgrade = head.extensions.remove();
        let mut wanted = negotiate::accept_of(&head.headers, resource.custom().is_none())?;
        if wanted.form == Form::Table {
            wanted.table_version = self.registry.features.version();
            wanted.include = Include::parse(info.query.text("includeObject"))?;
        }
        let place = match info.verb.as_str() {
            "watch" => Some(self.watches.open(&self.registry, &user).await?),
            _ => None,
        };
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
        match place {
            Some(place) if websocket::is_asked(&head.headers) => {
                websocket::carry(&head.headers, upgrade, place.hold(answer))
            }
            Some(place) => Ok(place.hold(answer)),
            None => Ok(answer),
        }
    }

    async fn other(&self, info: &RequestInfo, request: &Request<Body>) -> Result<Response<Body>, ApiError> {
        let read_only = matches!(info.verb.as_str(), "get" | "head");
        if !read_only {
            return Err(route::wrong_method());
        }
        if let Some(mut r) = health::respond(self, info).await {
            if info.query.get("connections").is_some() {
                r.headers_mut()
                    .insert(crate::CONNECTIONS_HEADER, self.connections.count().into());
            }
            return Ok(r);
        }
        if let Some(fairness) = &self.flow_control.fairness
            && let Some(page) = fairness.debug_page(info)
        {
            return Ok(respond::bytes(200, "text/plain; charset=utf-8", page));
        }
        if let Some(page) = self.status_pages.respond(&info.path, request.headers()) {
            return Ok(respond::bytes(page.status.as_u16(), page.content_type, page.body));
        }
        match info.path.trim_end_matches('/') {
            "/version" => return Ok(health::version(self.registry.features.version())),
            "/metrics" => return metrics::respond(self, info, accept_header(request.headers())),
            "/metrics/slis" => return Ok(health::metrics_page(self).await),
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
                "/metrics/slis",
                "/openapi/v2",
                "/openapi/v3",
                "/readyz",
                "/version",
            ];
            return Ok(pretty::document(&serde_json::json!({"paths": paths})));
        }
        Err(route::no_route())
    }
}
