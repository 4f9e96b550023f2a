//! Namespaces that are being deleted: everything in them goes, pods first, then the namespace itself.
mod conditions;

use crate::common::discovery::{Kind, Served};
use crate::common::keyed::{Reconcile, serve};
use crate::common::status::write_status;
use crate::common::{Context, Error, Outcome, key};
use conditions::Findings;
use k8s_openapi::api::core::v1::Namespace;
use k8s_openapi::jiff::Timestamp;
use keelson_client::{
    Api, Client, DeleteParams, DynamicApi, DynamicObject, Event, ListParams, ObjectExt, Propagation, Store, WorkQueue,
};
use keelson_pods::slim::SlimPod;
use parking_lot::Mutex;
use serde_json::json;
use std::collections::HashMap;
use std::time::{Duration, Instant};

const FINALIZER: &str = "kubernetes";
/// Objects that remain are counted up to this.
const LIST_ITEMS_MAX: u32 = 500;
/// The longest pause between two checks for objects that others finalize.
const REMAINING_PAUSE_MAX: Duration = Duration::from_secs(15);
/// The events within a 25th of the grace period share one check of their namespace, and so do those within this time.
const EVENT_BATCH_MIN: Duration = Duration::from_millis(4);
/// Kinds of one namespace that are emptied at the same time.
const KINDS_AT_ONCE: usize = 8;

struct Controller {
    client: Client,
    namespaces: Store<Namespace>,
    grace_period: Duration,
    /// The first pause between two checks for objects that others finalize.
    first_pause: Duration,
    /// The uid of each deleted namespace, and when its deletion was first seen here, by name.
    deleted: Mutex<HashMap<String, (String, Instant)>>,
}

pub async fn run(ctx: Context) {
    let namespaces = ctx.factory.informer::<Namespace>();
    let pods = ctx.factory.informer::<SlimPod>();
    let queue = WorkQueue::<String>::new("namespace");
    let grace_period = ctx.options.namespace_grace_period;
    let event_batch = EVENT_BATCH_MIN.max(grace_period / 25);
    let q = queue.clone();
    namespaces.on_event(move |e| {
        let n = e.object();
        if matches!(e, Event::Deleted(_)) || n.is_deleting() {
            q.add_after(key(&n.metadata), event_batch);
        }
    });
    // The last pod to go opens the way for the rest.
    let (q, store) = (queue.clone(), namespaces.store());
    pods.on_event(move |e| {
        if let Event::Deleted(p) = e
            && let Some(ns) = &p.metadata.namespace
            && store.get(ns).is_some_and(|n| n.is_deleting())
        {
            q.add_after(ns.clone(), event_batch);
        }
    });
    namespaces.wait_synced().await;
    let c = Controller {
        client: ctx.client.clone(),
        namespaces: namespaces.store(),
        grace_period,
        first_pause: event_batch * 5,
        deleted: Mutex::default(),
    };
    serve(&ctx, &queue, c).await;
}

/// What a look at one resource found.
#[derive(Debug, Default)]
struct Rest {
    count: usize,
    finalizers: Vec<String>,
}

impl Rest {
    fn of(objects: Vec<DynamicObject>) -> Rest {
        Rest {
            count: objects.len(),
            finalizers: objects
                .into_iter()
                .flat_map(|o| o.metadata.finalizers.unwrap_or_default())
                .collect(),
        }
    }
}

fn is_waiting(object: &DynamicObject) -> bool {
    let meta = &object.metadata;
    meta.deletion_timestamp.is_some()
        && (meta.deletion_grace_period_seconds > Some(0) || meta.finalizers.as_ref().is_some_and(|f| !f.is_empty()))
}

impl Reconcile for Controller {
    async fn reconcile(&self, name: &str) -> Outcome {
        if !self.namespaces.contains(name) {
            self.deleted.lock().remove(name);
            return Ok(None);
        }
        let api = Api::<Namespace>::all(self.client.clone());
        // The live object: a namespace's end is rare, and a stale copy would finalize on old knowledge.
        let Some(mut ns) = api.get_opt(name).await? else {
            return Ok(None);
        };
        if !ns.is_deleting() || finalizers(&ns).is_empty() {
            return Ok(None);
        }
        if let Some(left) = self.grace_left(&ns) {
            return Ok(Some(left));
        }
        if ns.status.as_ref().and_then(|s| s.phase.as_deref()) != Some("Terminating") {
            let mut status = ns.status.clone().unwrap_or_default();
            status.phase = Some("Terminating".into());
            if let Some(new) = write_status(&api, &ns, |n| &mut n.status, status).await? {
                ns = new;
            }
        }
        let findings = self.delete_content(name).await;
        let mut status = ns.status.clone().unwrap_or_default();
        conditions::update(&mut status, &findings, Timestamp::now());
        if !findings.is_clean() {
            write_status(&api, &ns, |n| &mut n.status, status).await?;
        }
        if findings.errors.is_empty()
            && let Some(why) = &findings.discovery
        {
            // Not by the queue's backoff, which would leave the namespace for minutes after the API is back.
            tracing::warn!(namespace = name, why, "the namespace stays until all APIs answer");
            return Ok(Some(self.next_look(&ns)));
        }
        if let Some(e) = findings.errors.into_iter().next() {
            return Err(Error::Other(format!("delete the content of namespace {name}: {e}")));
        }
        if !findings.remaining.is_empty() {
            return Ok(Some(self.next_look(&ns)));
        }
        self.finalize(&ns).await?;
        Ok(None)
    }
}

impl Controller {
    fn grace_left(&self, ns: &Namespace) -> Option<Duration> {
        let mut deleted = self.deleted.lock();
        let known = deleted.get(ns.name()).filter(|(uid, _)| uid == ns.uid());
        let since = known.map_or_else(Instant::now, |(_, since)| *since);
        deleted.insert(ns.name().to_owned(), (ns.uid().to_owned(), since));
        self.grace_period.checked_sub(since.elapsed())
    }

    /// Longer the longer it takes, so that a namespace stuck on a foreign finalizer costs little.
    fn next_look(&self, ns: &Namespace) -> Duration {
        let since = ns
            .metadata
            .deletion_timestamp
            .as_ref()
            .map_or(0, |t| Timestamp::now().as_second().saturating_sub(t.0.as_second()));
        let age = Duration::from_secs(u64::try_from(since).unwrap_or(0));
        (age / 10).max(self.first_pause).min(REMAINING_PAUSE_MAX)
    }

    /// Pods go first (KEP-5080): what protects them, NetworkPolicies say, stays until they are gone.
    async fn delete_content(&self, name: &str) -> Findings {
        let mut findings = Findings::default();
        let served = match Served::discover(&self.client).await {
            Ok(served) => served,
            Err(e) => {
                findings.discovery = Some(e.to_string());
                return findings;
            }
        };
        findings.add_stale(&served.stale);
        let namespaced = served.with_verbs(&["list", "delete"]).filter(|k| k.namespaced);
        let (pods, rest): (Vec<&Kind>, Vec<&Kind>) =
            namespaced.partition(|k| k.gvr.group.is_empty() && k.gvr.resource == "pods");
        self.delete_kinds(&pods, name, &mut findings).await;
        if findings.remaining.is_empty() && findings.errors.is_empty() {
            for kinds in rest.chunks(KINDS_AT_ONCE) {
                self.delete_kinds(kinds, name, &mut findings).await;
            }
        }
        findings
    }

    async fn delete_kinds(&self, kinds: &[&Kind], namespace: &str, findings: &mut Findings) {
        let deletions = futures::future::join_all(kinds.iter().map(|kind| self.delete_all(kind, namespace)));
        for (outcome, kind) in deletions.await.into_iter().zip(kinds) {
            match outcome {
                Ok(rest) => findings.add(
                    &format!("{}.{}", kind.gvr.resource, kind.gvr.group),
                    rest.count,
                    rest.finalizers,
                ),
                // A kind that is not served any more has nothing to delete.
                Err(e) if e.code() == 404 || e.code() == 405 => {}
                Err(e) => findings.errors.push(e.to_string()),
            }
        }
    }

    async fn delete_all(&self, kind: &Kind, namespace: &str) -> Result<Rest, keelson_client::Error> {
        let api = DynamicApi::new(self.client.clone(), kind.gvr.clone(), Some(namespace.to_owned())).metadata_only();
        let page = ListParams {
            limit: Some(LIST_ITEMS_MAX),
            ..ListParams::default()
        };
        let (items, _) = api.list(&page).await?;
        // Deleting again what only waits for its grace period or a finalizer would change nothing.
        if items.len() < LIST_ITEMS_MAX as usize && items.iter().all(is_waiting) {
            return Ok(Rest::of(items));
        }
        let params = DeleteParams {
            propagation: Some(Propagation::Background),
            ..DeleteParams::default()
        };
        if kind.delete_collection {
            api.delete_collection(&params, &ListParams::default()).await?;
        } else {
            for item in items {
                match api.delete(item.name(), &params).await {
                    Err(e) if !e.is_not_found() => return Err(e),
                    _ => {}
                }
            }
        }
        let (left, _) = api.list(&page).await?;
        Ok(Rest::of(left))
    }

    async fn finalize(&self, ns: &Namespace) -> Result<(), Error> {
        let left: Vec<&String> = finalizers(ns).iter().filter(|f| *f != FINALIZER).collect();
        let name = ns.name();
        let body = json!({
            "apiVersion": "v1",
            "kind": "Namespace",
            "metadata": {"name": name, "uid": ns.metadata.uid, "resourceVersion": ns.metadata.resource_version},
            "spec": {"finalizers": left},
        });
        let api = Api::<Namespace>::all(self.client.clone());
        match api
            .replace_subresource::<_, serde_json::Value>(name, "finalize", &body)
            .await
        {
            Err(e) if !e.is_not_found() => Err(e.into()),
            _ => Ok(()),
        }
    }
}

fn finalizers(ns: &Namespace) -> &[String] {
    ns.spec
        .as_ref()
        .and_then(|s| s.finalizers.as_deref())
        .unwrap_or_default()
}
