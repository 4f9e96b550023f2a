//! `/metrics`, with kube-apiserver's names and labels.
//!
//! A request updates one counter and one histogram. Everything else is read at the time of a scrape.

use super::{Api, respond};
use crate::catalogue::Catalogue;
use http::{HeaderMap, Response, StatusCode, header};
use keelson_api_common::RequestInfo;
use keelson_client::Body;
use keelson_machinery::status::ApiError;
use keelson_metrics::{CONTENT_TYPE, Counter, Family, Histogram, Owner, Page, Registry};
use keelson_upstream::{Features, Gate};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The labels of the request counter, those that differ most often first. Other families have a prefix of them.
const LABELS: &[&str] = &[
    "resource",
    "verb",
    "subresource",
    "scope",
    "group",
    "version",
    "component",
    "code",
    "dry_run",
];
const DURATION_LABELS: usize = 7;
const TERMINATION_LABELS: usize = 8;
const REQUEST_SECONDS: [f64; 23] = [
    0.005, 0.025, 0.05, 0.1, 0.2, 0.4, 0.6, 0.8, 1.0, 1.25, 1.5, 2.0, 3.0, 4.0, 5.0, 6.0, 8.0, 10.0, 15.0, 20.0, 30.0,
    45.0, 60.0,
];
const CERTIFICATE_HOURS: [f64; 14] = [
    0.0, 0.5, 1.0, 2.0, 6.0, 12.0, 24.0, 48.0, 96.0, 168.0, 720.0, 2160.0, 4320.0, 8640.0,
];
/// Paths outside the resources that have series of their own.
const NAMED_PATHS: [&str; 7] = ["/healthz", "/livez", "/readyz", "/metrics", "/version", "/api", "/apis"];

/// A registry for a component of the control plane, which starts with `kubernetes_build_info`.
pub fn component_registry(features: Features) -> Registry {
    let registry = Registry::default().with_build_info(features.version().git_version());
    registry.set_native_histograms(features.has(Gate::NativeHistograms));
    registry
}

pub(crate) struct Metrics {
    pub registry: Registry,
    requests: Arc<Family<Counter>>,
    terminations: Arc<Family<Counter>>,
    seconds: Arc<Family<Histogram>>,
    pub certificate_seconds: Arc<Histogram>,
    pub renewals: Arc<Counter>,
    /// Other components of this process, by name.
    pub components: Mutex<BTreeMap<&'static str, Registry>>,
}

impl Metrics {
    pub fn new(registry: Registry) -> Self {
        let help = "Time until the answer began, without watches and streams.";
        let seconds = registry.histograms(
            "apiserver_request_duration_seconds",
            help,
            &LABELS[..DURATION_LABELS],
            &REQUEST_SECONDS,
        );
        // Upstream subtracts the time in admission webhooks and fairness queues. Here it is included.
        registry.alias("apiserver_request_sli_duration_seconds", help, seconds.clone());
        let certificates = registry.histograms(
            "apiserver_client_certificate_expiration_seconds",
            "Remaining lifetime of the client certificate of each new connection.",
            &[],
            &CERTIFICATE_HOURS.map(|hours| hours * 3600.0),
        );
        Metrics {
            requests: registry.counters("apiserver_request_total", "Requests answered.", LABELS),
            terminations: registry.counters(
                "apiserver_request_terminations_total",
                "Requests ended for overload or for a timeout.",
                &LABELS[..TERMINATION_LABELS],
            ),
            certificate_seconds: certificates.with(&[]),
            renewals: registry
                .counters(
                    "keelson_apiserver_plain_renewals_total",
                    "Renewals of nodes' Leases that needed no decoding.",
                    &[],
                )
                .with(&[]),
            components: Mutex::default(),
            seconds,
            registry,
        }
    }
}

/// The label `verb` of a request.
pub fn verb(info: &RequestInfo, headers: &HeaderMap) -> &'static str {
    if matches!(
        info.subresource.as_str(),
        "log" | "exec" | "attach" | "portforward" | "proxy"
    ) {
        return "CONNECT";
    }
    let is_apply = |v: &http::HeaderValue| v.as_bytes().starts_with(b"application/apply-patch");
    match info.verb.as_str() {
        "get" | "head" => "GET",
        "list" => "LIST",
        "watch" => "WATCH",
        "create" | "post" => "POST",
        "update" | "put" => "PUT",
        "patch" if headers.get(header::CONTENT_TYPE).is_some_and(is_apply) => "APPLY",
        "patch" => "PATCH",
        "delete" | "deletecollection" => "DELETE",
        _ => "other",
    }
}

fn is_served(catalogue: &Catalogue, info: &RequestInfo) -> bool {
    let kind = catalogue.find(&info.group, &info.version, &info.resource);
    kind.is_some_and(|k| info.subresource.is_empty() || k.subresources.iter().any(|s| *s.name == *info.subresource))
}

/// Counts an answered request.
pub fn record(api: &Api, info: &RequestInfo, verb: &'static str, status: StatusCode, took: Duration) {
    let code = status.as_str();
    // Only what is served and authorized becomes a label, so that strangers and made-up paths create no series.
    let tenant = info.authorized_tenant.get();
    let tenant =
        tenant.filter(|_| info.is_resource && (status.is_success() || is_served(&api.registry.catalogue(), info)));
    let owner = tenant.map_or(Owner::CLUSTER, Owner::tenant);
    let labels = if tenant.is_some() {
        let scope = if !info.name.is_empty() || verb == "POST" {
            "resource"
        } else if info.namespace.is_empty() {
            "cluster"
        } else {
            "namespace"
        };
        let dry_run = info.query.get("dryRun").map_or("", |_| "All");
        [
            info.resource.as_str(),
            verb,
            &info.subresource,
            scope,
            &info.group,
            &info.version,
            "apiserver",
            code,
            dry_run,
        ]
    } else {
        let path = NAMED_PATHS.into_iter().find(|path| *path == info.path);
        ["", verb, path.unwrap_or(""), "", "", "", "", code, ""]
    };
    let metrics = &api.metrics;
    metrics.requests.with_owner(owner, &labels).inc();
    if !matches!(verb, "WATCH" | "CONNECT") {
        metrics
            .seconds
            .with_owner(owner, &labels[..DURATION_LABELS])
            .observe_seconds(took);
    }
    // An eviction's 429 comes from a disruption budget.
    if status == 504 || (status == 429 && info.subresource != "eviction") {
        metrics
            .terminations
            .with_owner(owner, &labels[..TERMINATION_LABELS])
            .inc();
    }
}

/// The server's own page, or with `?component=` that of another component in this process.
pub fn respond(api: &Api, info: &RequestInfo, accept: &str) -> Result<Response<Body>, ApiError> {
    let page = match info.query.get("component") {
        None => {
            // A request that outlasts its kind brings a series back.
            api.registry.forget_stale_series();
            add_state(api, api.metrics.registry.scrape(accept))
        }
        Some("kube-state-metrics")
            if let Some(page) = api.insight.get().and_then(|insight| insight.state_metrics()) =>
        {
            return Ok(respond::stream(CONTENT_TYPE, page));
        }
        Some(name) => {
            let registry = api.metrics.components.lock().get(name).cloned();
            let absent = || ApiError::new(404, "NotFound", format!("no component {name:?} runs in this process"));
            registry.ok_or_else(absent)?.scrape(accept)
        }
    };
    Ok(respond::bytes(200, page.content_type(), page.into_bytes()))
}

/// Adds the series that come and go with kinds and APIServices.
fn add_state(api: &Api, mut page: Page) -> Page {
    const UNAVAILABLE: &str = "aggregator_unavailable_apiservice";
    let catalogue = api.registry.catalogue();
    let mut counts = BTreeMap::new();
    for kind in catalogue
        .kinds()
        .filter(|k| k.is_stored() && k.group == k.storage_version.0)
    {
        if let Some(count) = api.registry.cacher(kind).ok().and_then(|cache| cache.statistics()) {
            counts.insert((&*kind.group, &*kind.plural), count);
        }
    }
    for (at, (name, kind, help)) in crate::cacher::STATISTICS.into_iter().enumerate() {
        page.describe(name, kind, help);
        for ((group, resource), figures) in &counts {
            page.sample(name, &[("group", group), ("resource", resource)], figures[at] as f64);
        }
    }
    for (name, help, value) in [
        (
            "keelson_apiserver_connections",
            "Connections that are open.",
            api.connections.count(),
        ),
        (
            "keelson_apiserver_deferred_connections",
            "Connections of quiet nodes, which are read only once in each round of Lease renewals.",
            api.flow_control.read_rounds().deferred_count(),
        ),
        (
            "keelson_apiserver_connections_limit",
            "Connections that there is room for.",
            api.connections.capacity(),
        ),
    ] {
        page.describe(name, "gauge", help);
        page.sample(name, &[], value as f64);
    }
    page.describe(UNAVAILABLE, "gauge", "1 while the APIService is not available.");
    for remote in catalogue.remotes() {
        page.sample(
            UNAVAILABLE,
            &[("name", &remote.name)],
            f64::from(!remote.is_available()),
        );
    }
    if let Some(fairness) = &api.flow_control.fairness {
        fairness.write_gauges(&mut page);
    }
    page
}
