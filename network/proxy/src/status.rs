//! The proxy's own health, and kube-proxy's two ports.

use crate::http::{self, JSON, Pages, Response, TEXT, response};
use crate::metrics::Metrics;
use crate::{Error, Options};
use hyper::StatusCode;
use ipnet::IpNet;
use k8s_openapi::jiff::Timestamp;
use keelson_metrics::{Owner, Registry};
use keelson_status_pages::{StatusPages, accept_header};
use parking_lot::Mutex;
use serde_json::json;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The proxy is unhealthy once a change has waited this long, as kube-proxy is by default.
const PENDING_MAX: Duration = Duration::from_secs(60);

/// What the loop that writes rules tells the ports.
#[derive(Default)]
pub struct State {
    pub last_written: Option<Timestamp>,
    pub pending_since: Option<Instant>,
    pub node_is_leaving: bool,
    pub node_port_ranges: Vec<IpNet>,
}

impl State {
    fn is_alive(&self) -> bool {
        self.pending_since.is_none_or(|since| since.elapsed() < PENDING_MAX)
    }

    pub fn is_healthy(&self) -> bool {
        self.last_written.is_some() && self.is_alive()
    }
}

/// Serves `/healthz` and `/livez`.
pub struct Status {
    pub state: Mutex<State>,
    pub metrics: Metrics,
}

fn not_found() -> Response {
    response(StatusCode::NOT_FOUND, TEXT, "404 page not found\n")
}

impl Pages for Status {
    fn get(&self, path: &str, _headers: &hyper::HeaderMap) -> Response {
        let state = self.state.lock();
        let written = state.last_written.unwrap_or_default();
        let mut body = json!({"lastUpdated": written.to_string(), "currentTime": Timestamp::now().to_string()});
        let (is_healthy, answers) = match path {
            "/livez" => (state.is_alive(), &self.metrics.livez),
            "/healthz" => {
                body["nodeEligible"] = json!(!state.node_is_leaving);
                (state.is_healthy() && !state.node_is_leaving, &self.metrics.healthz)
            }
            _ => return not_found(),
        };
        body["healthy"] = json!(is_healthy);
        let response = http::health(is_healthy, &body);
        answers.with_owner(Owner::CLUSTER, &[response.status().as_str()]).inc();
        response
    }
}

/// Serves the metrics port.
pub struct Reports {
    pub registry: Registry,
    pub configz: String,
    pub status_pages: StatusPages,
}

impl Pages for Reports {
    fn get(&self, path: &str, headers: &hyper::HeaderMap) -> Response {
        if let Some(page) = self.status_pages.respond(path, headers) {
            return response(page.status, page.content_type, page.body);
        }
        match path {
            "/metrics" => {
                let page = self.registry.scrape(accept_header(headers));
                response(StatusCode::OK, page.content_type(), page.into_bytes())
            }
            "/proxyMode" => response(StatusCode::OK, TEXT, "nftables"),
            "/healthz" => response(StatusCode::OK, TEXT, "ok"),
            "/configz" => response(StatusCode::OK, JSON, self.configz.clone()),
            _ => not_found(),
        }
    }
}

/// Serves `address`, if there is one. It returns only if the port cannot be opened and that is fatal.
pub async fn serve(address: Option<SocketAddr>, options: &Options, pages: Arc<dyn Pages>) -> Error {
    let Some(address) = address else {
        return std::future::pending().await;
    };
    let listener = match http::bind(options.listen, address) {
        Ok(listener) => listener,
        Err(error) if options.bind_hard_fail => return Error::Listen(address, error),
        Err(error) => {
            tracing::warn!(%error, %address, "listen; trying again until the port is free");
            http::bind_later(options.listen, address).await
        }
    };
    match http::serve(listener, pages).await {}
}
