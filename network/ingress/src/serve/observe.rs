//! The access log and the metrics, in the format and under the names of ingress-nginx.

use super::body::Reply;
use super::front::Client;
use super::{Proxy, headers};
use crate::limits::{ACCESS_LOG_BYTES_MAX, LOG_FIELD_BYTES_MAX, LOG_LINES_WAITING_MAX, PATH_SHOWN_BYTES_MAX};
use crate::routing::Table;
use crate::routing::config::Config;
use crate::routing::rule::{Origin, Rule};
use http::request::Parts;
use http::{HeaderValue, Response, header};
use keelson_metrics::{Counter, Exponential, Family, Histogram, Owner, Registry};
use keelson_stdx::fair::{self, Tenant};
use keelson_stdx::{LogFile, Rotation};
use parking_lot::RwLock;
use std::collections::HashSet;
use std::hash::BuildHasher;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::Instant;
use tokio::net::TcpListener;

/// The port of ingress-nginx's metrics.
pub const METRICS_PORT: u16 = 10254;
const SCRAPERS: usize = 16;
/// No label has a value that a client invents.
const LABELS: &[&str] = &["namespace", "ingress", "service", "host", "path", "method", "status"];
const METHODS: [&str; 7] = ["GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS"];
const SECONDS: &[f64] = &[0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0];
const BYTES: Exponential = Exponential {
    first: 10.0,
    factor: 10.0,
    count: 7,
};
/// nginx's status for a client that has left before the response.
const CLIENT_LEFT: u16 = 499;

/// Where finished requests are reported.
pub struct Observer {
    pub registry: Registry,
    requests: Arc<Family<Counter>>,
    durations: Arc<Family<Histogram>>,
    request_sizes: Arc<Family<Histogram>>,
    response_sizes: Arc<Family<Histogram>>,
    dropped: Arc<Counter>,
    served: RwLock<ServedOrigins>,
    path: PathBuf,
    /// To the thread that writes the log. It starts with the first line.
    lines: OnceLock<fair::Sender<String>>,
}

impl Observer {
    /// Opens nothing yet.
    pub fn new(path: PathBuf, registry: Registry) -> Observer {
        let sizes = |name, help| registry.histograms(name, help, LABELS, &BYTES.bounds());
        Observer {
            requests: registry.counters("nginx_ingress_controller_requests", "Finished requests.", LABELS),
            durations: registry.histograms(
                "nginx_ingress_controller_request_duration_seconds",
                "From a request's head to the end of its response.",
                LABELS,
                SECONDS,
            ),
            request_sizes: sizes(
                "nginx_ingress_controller_request_size",
                "Bytes of a request's head and declared body.",
            ),
            response_sizes: sizes("nginx_ingress_controller_response_size", "Bytes of a response's body."),
            dropped: registry
                .counters(
                    "keelson_ingress_access_log_dropped_total",
                    "Lines that could not be written.",
                    &[],
                )
                .with(&[]),
            registry,
            path,
            lines: OnceLock::new(),
            served: RwLock::default(),
        }
    }

    fn log(&self, namespace: &str, line: String) {
        let lines = self.lines.get_or_init(|| self.start_writer());
        self.dropped.add(lines.send(Tenant::named(namespace), 1, line));
    }

    fn start_writer(&self) -> fair::Sender<String> {
        let (sender, mut lines) = fair::queue::<String>(LOG_LINES_WAITING_MAX);
        let (mut file, dropped) = (
            LogFile::new(self.path.clone(), ACCESS_LOG_BYTES_MAX, Rotation::KeepOne),
            self.dropped.clone(),
        );
        let write = move || {
            let mut is_failing = false;
            while let Some(mut batch) = futures::executor::block_on(lines.receive()) {
                batch.extend(std::iter::from_fn(|| lines.try_receive()).take(LOG_LINES_WAITING_MAX));
                let written = file.append(batch.as_bytes());
                if let Err(error) = &written {
                    dropped.add(batch.lines().count() as u64);
                    if !is_failing {
                        tracing::warn!(%error, "cannot write the access log of the ingress");
                    }
                }
                is_failing = written.is_err();
            }
        };
        if let Err(error) = std::thread::Builder::new().name("access-log".into()).spawn(write) {
            tracing::warn!(%error, "cannot start the access log of the ingress");
        }
        sender
    }
}

/// The values of the labels that say which rule has served a request. They are the first of [`LABELS`].
type OriginLabels<'a> = [&'a str; 5];

fn origin_labels(origin: &Origin) -> OriginLabels<'_> {
    let path = &origin.path[..origin.path.floor_char_boundary(PATH_SHOWN_BYTES_MAX)];
    [&origin.namespace, &origin.name, &origin.service, &origin.host, path]
}

/// The rules that are served, by the hashes of their labels. Only these have series.
#[derive(Default)]
struct ServedOrigins(HashSet<u64>);

impl ServedOrigins {
    fn insert(&mut self, labels: OriginLabels<'_>) {
        self.0.insert(self.0.hasher().hash_one(labels));
    }

    fn contains(&self, labels: OriginLabels<'_>) -> bool {
        // A request that matches no rule has no Ingress.
        let [_, ingress, ..] = labels;
        ingress.is_empty() || self.0.contains(&self.0.hasher().hash_one(labels))
    }
}

impl Proxy {
    /// Routes by this table from now on, and drops the series of the rules that it no longer has.
    pub fn set_table(&self, table: Table) {
        let mut served = ServedOrigins::default();
        if table.config.metrics {
            table.origins().for_each(|origin| served.insert(origin_labels(origin)));
        }
        let observer = &self.observer;
        *observer.served.write() = served;
        self.table.store(Arc::new(table));
        let served = observer.served.read();
        let is_served = |labels: &[Box<str>]| served.contains(std::array::from_fn(|position| &*labels[position]));
        observer.requests.retain(&is_served);
        for family in [&observer.durations, &observer.request_sizes, &observer.response_sizes] {
            family.retain(&is_served);
        }
    }
}

/// Serves `/metrics` until the future is dropped.
pub(super) async fn serve_metrics(registry: Registry, listener: TcpListener) {
    let connection = |stream, connection| {
        let registry = registry.clone();
        let handle = move |request: http::Request<_>| {
            let mut response = super::request::page(http::StatusCode::NOT_FOUND);
            if request.uri().path() == "/metrics" {
                response = Response::new(Reply::Own(Some(registry.render().into())));
                response.headers_mut().insert(
                    header::CONTENT_TYPE,
                    HeaderValue::from_static(keelson_metrics::CONTENT_TYPE),
                );
            }
            std::future::ready(response)
        };
        // With HTTP/2, one connection could make the node hold hundreds of pages.
        let builder = keelson_net::http::builder(1);
        async move { keelson_net::http::serve(&builder, stream, connection, handle, std::future::pending()).await }
    };
    keelson_net::Connections::new(SCRAPERS)
        .serve(&listener, connection)
        .await;
}

/// A request that is reported when this is dropped.
pub(super) struct Record {
    proxy: Arc<Proxy>,
    origin: Arc<Origin>,
    start: Instant,
    method: &'static str,
    is_measured: bool,
    /// The parts of the line that the request decides: before the status, after the size, and the last.
    line: Option<[String; 3]>,
    request_bytes: u64,
    status: u16,
    endpoint: Option<SocketAddr>,
    pub response_bytes: u64,
}

impl Record {
    /// Returns `None` if the request is neither logged nor measured.
    pub fn begin(
        proxy: &Arc<Proxy>,
        config: &Config,
        rule: Option<&Rule>,
        client: &Client,
        head: &Parts,
    ) -> Option<Box<Record>> {
        let is_logged = rule
            .and_then(|rule| rule.filters.access_log)
            .unwrap_or(config.access_log);
        if !is_logged && !config.metrics {
            return None;
        }
        let request_line = format!(
            "{} {} {:?}",
            head.method,
            head.uri.path_and_query().map_or("", |target| target.as_str()),
            head.version
        );
        let line = is_logged.then(|| {
            let header = |name| field(head.headers.get(name).map_or(&[], HeaderValue::as_bytes));
            let user = field(headers::user(&head.headers).unwrap_or_default().as_bytes()).replace(' ', "\\x20");
            let time = jiff::Timestamp::now().strftime("%d/%b/%Y:%H:%M:%S +0000");
            [
                format!("{} - {user} [{time}] \"{}\"", client.ip, field(request_line.as_bytes())),
                format!("\"{}\" \"{}\"", header(header::REFERER), header(header::USER_AGENT)),
                header(headers::REQUEST_ID),
            ]
        });
        let header_bytes: usize = head
            .headers
            .iter()
            .map(|(name, value)| name.as_str().len() + value.len() + 4)
            .sum();
        let body_bytes = headers::text(&head.headers, &header::CONTENT_LENGTH).and_then(|length| length.parse().ok());
        Some(Box::new(Record {
            proxy: proxy.clone(),
            origin: rule.map(|rule| rule.origin.clone()).unwrap_or_default(),
            start: Instant::now(),
            method: METHODS
                .into_iter()
                .find(|method| head.method == *method)
                .unwrap_or("other"),
            is_measured: config.metrics,
            line,
            request_bytes: ((request_line.len() + header_bytes + 4) as u64).saturating_add(body_bytes.unwrap_or(0)),
            status: CLIENT_LEFT,
            endpoint: None,
            response_bytes: 0,
        }))
    }

    /// Notes the head of the response.
    pub fn respond(&mut self, response: &Response<Reply>) {
        self.status = response.status().as_u16();
        if let Reply::Relayed { lease: Some(lease), .. } = response.body() {
            self.endpoint = Some(lease.endpoint.address);
        }
    }
}

impl Drop for Record {
    fn drop(&mut self) {
        let (observer, seconds, status) = (
            &self.proxy.observer,
            self.start.elapsed().as_secs_f64(),
            self.status.to_string(),
        );
        let origin = origin_labels(&self.origin);
        let [namespace, name, service, host, path] = origin;
        let port = &self.origin.port;
        let (received, sent) = (self.request_bytes, self.response_bytes);
        // A request may outlast its Ingress.
        if self.is_measured
            && let served = observer.served.read()
            && served.contains(origin)
        {
            let labels = [namespace, name, service, host, path, self.method, &status];
            let owner = Owner::tenant(namespace);
            observer.requests.with_owner(owner, &labels).inc();
            observer.durations.with_owner(owner, &labels).observe(seconds);
            observer
                .request_sizes
                .with_owner(owner, &labels)
                .observe(received as f64);
            observer.response_sizes.with_owner(owner, &labels).observe(sent as f64);
        }
        if let Some([request, agent, id]) = &self.line {
            let backend = if service.is_empty() {
                "-".into()
            } else {
                field(format!("{namespace}-{service}-{port}").as_bytes())
            };
            let upstream = self.endpoint.map_or("- - - -".into(), |address| {
                format!("{address} {sent} {seconds:.3} {status}")
            });
            let line =
                format!("{request} {status} {sent} {agent} {received} {seconds:.3} [{backend}] [] {upstream} {id}\n");
            observer.log(namespace, line);
        }
    }
}

/// Text of a client, escaped as nginx does, so that it cannot end its field or line.
fn field(bytes: &[u8]) -> String {
    let mut text = String::from(if bytes.is_empty() { "-" } else { "" });
    for &byte in bytes {
        match byte {
            _ if text.len() >= LOG_FIELD_BYTES_MAX => break,
            b' '..=b'~' if !b"\"\\".contains(&byte) => text.push(byte.into()),
            _ => text.push_str(&format!("\\x{byte:02X}")),
        }
    }
    text
}
