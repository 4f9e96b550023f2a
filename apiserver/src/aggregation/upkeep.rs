//! The task of one APIService: finds where its Service is, tells in its status whether the server answers, and reads what
//! the server says of itself (upstream: kube-aggregator/pkg/controllers/status/remote).

use super::Lookup;
use super::ask::{Question, Unreachable, get};
use super::service::unavailable;
use super::{Aggregation, Remote, documents, kind};
use keelson_api_common::UserInfo;
use keelson_metrics::Owner;

use crate::cacher::{ListOptions, WatchEvent, WatchOptions};
use crate::registry::Registry;
use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use keelson_kinds::crd::{self, Condition};
use keelson_machinery::labels::{FieldSelector, Selector};
use keelson_machinery::status::ApiError;
use keelson_machinery::tree::text;
use keelson_stdx::Backoff;
use serde_json::Value;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// Between looks at a server that answers: the network may fail without a word.
const INTERVAL: Duration = Duration::from_secs(30);
/// After the first failure; it doubles with each, up to [`INTERVAL`].
const RETRY_MIN: Duration = Duration::from_millis(250);
/// Changes of a Service and its endpoints come in groups.
const SETTLE: Duration = Duration::from_millis(50);
const CHECK_TIMEOUT: Duration = Duration::from_secs(5);
/// Further places that are tried when the first does not answer: one good endpoint is enough.
const FURTHER_CHECKS: usize = 4;
/// The status says that a server is available only after its documents were read, or after this.
const DOCUMENTS_WAIT: Duration = Duration::from_secs(5);
/// Between two readings of a server's documents.
const DOCUMENTS_INTERVAL: Duration = Duration::from_secs(60);

pub(super) async fn run(all: Arc<Aggregation>, remote: Arc<Remote>, stop: CancellationToken) {
    let work = async {
        let mut backoff = Backoff::new(RETRY_MIN, INTERVAL);
        let mut documents_at: Option<Instant> = None;
        loop {
            let Some(registry) = all.registry.upgrade() else { return };
            // Before the look, so that no change falls between the two.
            let changes = changes(&registry, &remote).await;
            let found = look(&all, &registry, &remote).await;
            let answers = found.as_ref().is_ok_and(|c| c.is_true);
            let report = report(&registry, &remote, found);
            let is_good = if !answers {
                documents::forget(&remote);
                documents_at = None;
                report.await
            } else if documents_at.is_none_or(|at| at.elapsed() >= DOCUMENTS_INTERVAL) {
                let _permit = all.checks.acquire().await;
                let (is_read, is_good) = read_and_report(documents::read(&all, &remote), report).await;
                documents_at = is_read.then(Instant::now);
                is_good
            } else {
                report.await
            };
            drop(registry);
            let pause = if is_good && documents_at.is_some() {
                backoff.reset();
                INTERVAL
            } else {
                backoff.next_pause()
            };
            tokio::select! {
                () = tokio::time::sleep(pause) => {}
                () = changes => {
                    tokio::time::sleep(SETTLE).await;
                    backoff.reset();
                }
            }
        }
    };
    tokio::select! {
        () = stop.cancelled() => {}
        () = work => {}
    }
}

/// Runs `read`, then `report`: clients that wait for an available API find it in discovery at once. A slow `read` does not
/// delay `report` for more than [`DOCUMENTS_WAIT`].
async fn read_and_report(read: impl Future<Output = bool>, report: impl Future<Output = bool>) -> (bool, bool) {
    let mut read = std::pin::pin!(read);
    match tokio::time::timeout(DOCUMENTS_WAIT, &mut read).await {
        Ok(is_read) => (is_read, report.await),
        Err(_) => {
            let is_good = report.await;
            (read.await, is_good)
        }
    }
}

/// Resolves when the Service or its endpoints change after the call.
async fn changes(registry: &Arc<Registry>, remote: &Remote) -> BoxFuture<'static, ()> {
    let after_now = |labels: Selector, fields: FieldSelector| WatchOptions {
        namespace: remote.service.namespace.clone(),
        labels,
        fields,
        resource_version: String::new(),
        resource_version_match: "NotOlderThan".into(),
        send_initial_events: Some(false),
        allow_bookmarks: false,
        include_damaged: false,
        is_of_component: false,
        is_projected: false,
        only_metadata: false,
        catch_up: false,
        timeout: INTERVAL * 2,
        tenant: String::new(),
    };
    let mut watches = FuturesUnordered::new();
    let name = FieldSelector::parse(&format!("metadata.name={}", remote.service.name)).unwrap_or_default();
    for (group, plural, options) in [
        ("", "services", after_now(Selector::default(), name)),
        (
            "discovery.k8s.io",
            "endpointslices",
            after_now(of_service(remote), FieldSelector::default()),
        ),
    ] {
        let cache = keelson_kinds::find(group, "v1", plural).and_then(|k| registry.cacher(k).ok());
        let Some(cache) = cache else { continue };
        // Without a watch the next look comes by the clock.
        if let Ok(mut events) = cache.watch(options).await {
            watches.push(async move {
                loop {
                    match events.recv().await {
                        Some(WatchEvent::Object { .. }) => return,
                        Some(WatchEvent::Bookmark { .. }) => {}
                        Some(WatchEvent::Error(_)) | None => std::future::pending().await,
                    }
                }
            });
        }
    }
    Box::pin(async move {
        if watches.next().await.is_none() {
            std::future::pending().await
        }
    })
}

fn of_service(remote: &Remote) -> Selector {
    Selector::parse(&format!("kubernetes.io/service-name={}", remote.service.name)).unwrap_or_default()
}

/// One look at the Service and the server.
async fn look(all: &Aggregation, registry: &Arc<Registry>, remote: &Remote) -> Result<Condition, ApiError> {
    match find(all, registry, remote).await? {
        Some(fault) => Ok(fault),
        None => Ok(check(all, remote).await),
    }
}

/// Writes the outcome of a look to the status. Returns whether the server is available and the status says so.
async fn report(registry: &Arc<Registry>, remote: &Remote, found: Result<Condition, ApiError>) -> bool {
    let done = async {
        let found = found?;
        if !found.is_true && remote.is_available() {
            registry
                .unavailability_counters()
                .with_owner(Owner::CLUSTER, &[&remote.name, found.reason])
                .inc();
        }
        write(registry, remote, &found).await?;
        Ok::<_, ApiError>(found.is_true)
    };
    match done.await {
        Ok(is_good) => is_good,
        // Somebody else wrote it, or it is gone: then this task is about to end.
        Err(e) if matches!(e.reason, "Conflict" | "NotFound") => false,
        Err(error) => {
            tracing::warn!(name = remote.name, %error, "look after an APIService");
            false
        }
    }
}

/// Finds where the Service is now. Returns what is wrong with it, if anything is.
async fn find(all: &Aggregation, registry: &Arc<Registry>, remote: &Remote) -> Result<Option<Condition>, ApiError> {
    let missing = || ApiError::internal("no such resource: services");
    let services = keelson_kinds::find("", "v1", "services").ok_or_else(missing)?;
    let slices = keelson_kinds::find("discovery.k8s.io", "v1", "endpointslices").ok_or_else(missing)?;
    let at = &remote.service;
    let service = match registry
        .get(&Registry::internal(services, &at.namespace, &at.name))
        .await
    {
        Ok(service) => Some(service),
        Err(e) if e.code == 404 => None,
        Err(e) => return Err(e),
    };
    let options = ListOptions {
        namespace: at.namespace.clone(),
        labels: of_service(remote),
        ..ListOptions::default()
    };
    let page = registry.cacher(slices)?.list(&options).await?;
    let slices: Vec<Value> = page.items.iter().map(|s| s.tree(slices)).collect::<Result<_, _>>()?;
    let places = Lookup(at).places(service.as_ref(), &slices, all.options.to_endpoints);
    remote.places.store(Arc::new(places));
    Ok(Lookup(at).fault(service.as_ref(), &slices))
}

/// Asks the server for what every such server must have.
async fn check(all: &Aggregation, remote: &Remote) -> Condition {
    let _permit = all.checks.acquire().await;
    let mut outcome = check_one(all, remote).await;
    if outcome.is_err() {
        let mut others: FuturesUnordered<_> = (0..FURTHER_CHECKS).map(|_| check_one(all, remote)).collect();
        while let Some(other) = others.next().await {
            outcome = other;
            if outcome.is_ok() {
                break;
            }
        }
    }
    match outcome {
        Ok(()) => Condition {
            kind: "Available",
            is_true: true,
            reason: "Passed",
            message: "all checks passed".into(),
        },
        Err(why) => unavailable("FailedDiscoveryCheck", why),
    }
}

async fn check_one(all: &Aggregation, remote: &Remote) -> Result<(), String> {
    let user = UserInfo {
        name: "system:kube-aggregator".into(),
        groups: vec!["system:masters".into()],
        ..UserInfo::default()
    };
    // Whether it answers, not who it is: requests look at the certificate.
    let route = all.route(remote, &user, false).map_err(Unreachable::into_message)?;
    let path = remote.path();
    let url = format!("https://{}{path}", route.authority());
    let question = Question {
        path: &path,
        accept: "application/json",
        known: "",
        user,
        timeout: CHECK_TIMEOUT,
    };
    let why = match get(&route, &question).await {
        Ok(a) if (200..300).contains(&a.status.as_u16()) => return Ok(()),
        Ok(a) => format!("bad status from {url}: {}", a.status.as_u16()),
        Err(e) => format!("Get {url:?}: {e}"),
    };
    Err(format!("failing or missing response from {url}: {why}"))
}

/// Puts the condition into the status, where it is not there yet.
async fn write(registry: &Arc<Registry>, remote: &Remote, condition: &Condition) -> Result<(), ApiError> {
    let mut ask = Registry::internal(kind()?, "", &remote.name);
    let mut object = registry.get(&ask).await?;
    let now = keelson_machinery::time::format(jiff::Timestamp::now());
    let is_same = remote.uid == text(&object["metadata"]["uid"]);
    if is_same && crd::set_condition(&mut object, condition, &now) {
        tracing::info!(
            name = remote.name,
            reason = condition.reason,
            why = condition.message,
            "the availability of an APIService changed"
        );
        ask.subresource = "status".into();
        registry.update(&ask, object).await?;
    }
    Ok(())
}
