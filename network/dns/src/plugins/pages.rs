//! `health`, `ready` and `prometheus`: pages over HTTP. The Corefile and the options decide which ports are open.

use super::{Request, code_name};
use crate::answer::Resolver;
use crate::corefile::{Config, Directive, Problem};
use crate::server;
use hickory_proto::op::Message;
use hickory_proto::rr::{Name, RecordType};
use hyper::header::CONTENT_TYPE;
use hyper_util::rt::TokioIo;
use keelson_metrics::{Counter, Exponential, Family, Histogram, Owner, Registry};
use std::collections::HashSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};

const EXCHANGE_TIMEOUT: Duration = Duration::from_secs(10);
const REQUEST_BYTES_MAX: usize = 16 << 10;

/// What can be served.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Page {
    Health,
    Ready,
    Metrics,
}

impl Page {
    /// The page of a plugin and its port.
    pub fn parse(plugin: &Directive) -> Result<(u16, Page), Problem> {
        let (default_port, page) = match plugin.name() {
            "health" => (8080, Page::Health),
            "ready" => (8181, Page::Ready),
            _ => (9153, Page::Metrics),
        };
        // `lameduck` bridges the replacement of a pod. This server is not replaced, so the time never starts.
        let known = |option: &Directive| page == Page::Health && matches!(option.words()[..], ["lameduck", _]);
        if let Some(option) = plugin.children().iter().find(|option| !known(option)) {
            return Err(option.problem(format!("{:?} is not supported; remove it", option.name())));
        }
        match plugin
            .args()
            .iter()
            .map(|address| address.rsplit_once(':'))
            .collect::<Vec<_>>()[..]
        {
            [] => Ok((default_port, page)),
            [Some(("" | "0.0.0.0" | "[::]", port))] => Ok((plugin.parse(port, "a port")?, page)),
            _ => Err(plugin.unsupported(&format!("{} :PORT", plugin.name()))),
        }
    }
}

/// Figures of queries under the names that dashboards for CoreDNS use.
pub struct Metrics {
    pub registry: Registry,
    requests: Arc<Family<Counter>>,
    responses: Arc<Family<Counter>>,
    durations: Arc<Family<Histogram>>,
}

impl Metrics {
    pub fn new(registry: Registry) -> Metrics {
        let buckets = Exponential {
            first: 0.00025,
            factor: 2.0,
            count: 16,
        };
        Metrics {
            requests: registry.counters(
                "coredns_dns_requests_total",
                "Queries received.",
                &["server", "zone", "proto", "family", "type"],
            ),
            responses: registry.counters(
                "coredns_dns_responses_total",
                "Replies sent.",
                &["server", "zone", "rcode"],
            ),
            durations: registry.histograms(
                "coredns_dns_request_duration_seconds",
                "Time from a query to its reply.",
                &["server", "zone"],
                &buckets.bounds(),
            ),
            registry,
        }
    }

    /// Drops the series of the zones that a configuration does not have.
    pub fn keep_only(&self, config: &Config) {
        let zones: HashSet<String> = config
            .servers
            .iter()
            .flat_map(|server| &server.zones.0)
            .map(Name::to_ascii)
            .collect();
        self.registry
            .forget(["server", "zone"], &|[_, zone]| !zones.contains(zone));
    }

    /// Counts one query.
    pub fn record(
        &self,
        zone: &Name,
        client: SocketAddr,
        tcp: bool,
        request: &Request,
        reply: &Message,
        took: Duration,
    ) {
        let (server, zone) = ("dns://:53", zone.to_ascii());
        let protocol = if tcp { "tcp" } else { "udp" };
        let family = if client.is_ipv4() { "1" } else { "2" };
        let kind = match request.kind {
            RecordType::Unknown(_) => "other",
            known => known.into(),
        };
        let owner = Owner::tenant(client.ip());
        self.requests
            .with_owner(owner, &[server, &zone, protocol, family, kind])
            .inc();
        self.responses
            .with_owner(owner, &[server, &zone, code_name(reply)])
            .inc();
        self.durations.with_owner(owner, &[server, &zone]).observe_seconds(took);
    }
}

/// Serves the pages that the current configuration puts on `port`, until the future is dropped.
pub async fn serve(listener: TcpListener, port: u16, resolver: Arc<Resolver>) {
    let connections = keelson_net::Connections::new(server::TCP_CONNECTIONS_MAX);
    connections
        .serve(&listener, |stream, _| exchange(stream, port, resolver.clone()))
        .await;
}

async fn exchange(stream: TcpStream, port: u16, resolver: Arc<Resolver>) -> std::io::Result<()> {
    let service = hyper::service::service_fn(|request| {
        let served = |page| {
            resolver
                .config()
                .pages
                .get(&port)
                .is_some_and(|pages| pages.contains(&page))
        };
        let response = hyper::Response::builder();
        std::future::ready(match request.uri().path() {
            "/health" if served(Page::Health) => response.body("OK".to_owned()),
            "/ready" if served(Page::Ready) => response.body("OK".to_owned()),
            "/metrics" if served(Page::Metrics) => response
                .header(CONTENT_TYPE, keelson_metrics::CONTENT_TYPE)
                .body(resolver.metrics.registry.render()),
            _ => response.status(404).body("404 page not found\n".to_owned()),
        })
    });
    let mut http = hyper::server::conn::http1::Builder::new();
    let connection = http
        .keep_alive(false)
        .max_buf_size(REQUEST_BYTES_MAX)
        .serve_connection(TokioIo::new(stream), service);
    tokio::time::timeout(EXCHANGE_TIMEOUT, connection)
        .await?
        .map_err(std::io::Error::other)
}
