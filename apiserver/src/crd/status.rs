//! The task that writes what a definition's status says, and sees its objects off.

use super::cleanup::{self, Cleaned};
use super::entry::Entry;
use super::{Definitions, kind};
use crate::registry::Registry;
use base64::Engine;
use keelson_kinds::crd::{self, CLEANUP_FINALIZER, Deletion};
use keelson_machinery::meta;
use keelson_machinery::status::ApiError;
use keelson_machinery::tree::text;
use serde_json::{Value, json};
use std::collections::hash_map::DefaultHasher;
use std::collections::{BTreeMap, HashMap};
use std::hash::{Hash, Hasher};
use std::sync::Arc;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// After a write that failed.
const RETRY: Duration = Duration::from_millis(200);
/// Between looks at objects that finalizers of their own hold.
const CLEANUP_INTERVAL: Duration = Duration::from_secs(2);

pub(super) async fn run(followed: Arc<Definitions>, stop: CancellationToken) {
    let mut settled = Settled::new();
    loop {
        let next = match followed.registry.upgrade() {
            Some(registry) => turn(&followed, &registry, &mut settled).await,
            None => return,
        };
        let again = async {
            match next {
                Some(after) => tokio::time::sleep(after).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            () = stop.cancelled() => return,
            () = followed.changed.notified() => {}
            () = again => {}
        }
    }
}

/// What was decided of each group: its members are looked at again when one of them changed.
type Settled = HashMap<String, u64>;

/// Looks at the definitions whose group changed, and at those that go. Returns when to look again if nothing changes by
/// then.
async fn turn(followed: &Definitions, registry: &Arc<Registry>, settled: &mut Settled) -> Option<Duration> {
    let _no_reset = crate::test_group::exclude_resets(registry).await;
    let mut groups: BTreeMap<String, Vec<Arc<Entry>>> = BTreeMap::new();
    for entry in followed.all() {
        let group = text(&entry.definition["spec"]["group"]).to_owned();
        groups.entry(group).or_default().push(entry);
    }
    settled.retain(|group, _| groups.contains_key(group));
    let mut next: Option<Duration> = None;
    for (group, members) in groups {
        let state = state_of(&members);
        let is_settled = settled.get(&group) == Some(&state);
        let mut is_done = true;
        for entry in members.iter().filter(|e| !is_settled || cleanup::is_due(e)) {
            let again = match sync(registry, entry, &members).await {
                Ok(again) => again,
                // Somebody else wrote it: that change wakes this task.
                Err(e) if matches!(e.reason, "Conflict" | "NotFound") => {
                    is_done = false;
                    None
                }
                Err(error) => {
                    tracing::warn!(name = entry.name(), %error, "look after a definition");
                    is_done = false;
                    Some(RETRY)
                }
            };
            next = [next, again].into_iter().flatten().min();
        }
        if is_done {
            settled.insert(group, state);
        }
    }
    next
}

/// Changes with all that the members' status follows from.
fn state_of(members: &[Arc<Entry>]) -> u64 {
    let mut hash = DefaultHasher::new();
    for entry in members {
        text(&entry.definition["metadata"]["resourceVersion"]).hash(&mut hash);
        entry.name().hash(&mut hash);
    }
    hash.finish()
}

async fn sync(registry: &Arc<Registry>, entry: &Entry, group: &[Arc<Entry>]) -> Result<Option<Duration>, ApiError> {
    if cleanup::is_due(entry) {
        return finish(registry, entry).await;
    }
    let others = group.iter().filter(|o| o.name() != entry.name());
    let d = &entry.definition;
    let (now, mut wanted) = (now(), without_versions(d));
    let mut changed = crd::settle_names(&mut wanted, others.map(|o| &o.definition), &now);
    // The kind is served as soon as this is written, and before any client hears of it.
    changed |= crd::establish(&mut wanted, has_valid_ca(d), &now);
    if let Some(approval) = crd::approval(&wanted) {
        changed |= crd::set_condition(&mut wanted, &approval, &now);
    }
    if changed {
        write(registry, entry, &wanted["status"]).await?;
    }
    Ok(None)
}

/// The part of a definition that its names and conditions follow from.
fn without_versions(d: &Value) -> Value {
    let spec = json!({"group": d["spec"]["group"], "names": d["spec"]["names"]});
    json!({"metadata": {"annotations": d["metadata"]["annotations"]}, "spec": spec, "status": d["status"]})
}

fn now() -> String {
    keelson_machinery::time::format(jiff::Timestamp::now())
}

/// Whether the certificates for a conversion webhook can be read, if there are any.
fn has_valid_ca(definition: &Value) -> bool {
    let bundle = &definition["spec"]["conversion"]["webhook"]["clientConfig"]["caBundle"];
    let Some(bundle) = bundle.as_str().filter(|b| !b.is_empty()) else {
        return true;
    };
    let pem = base64::engine::general_purpose::STANDARD
        .decode(bundle)
        .unwrap_or_default();
    keelson_pki::pem::blocks(&pem)
        .iter()
        .any(|block| block.label == "CERTIFICATE")
}

/// Removes the objects, then lets the definition go.
async fn finish(registry: &Arc<Registry>, entry: &Entry) -> Result<Option<Duration>, ApiError> {
    let stage = match cleanup::clean(registry, entry).await {
        Ok(Cleaned::All) => {
            cleanup::flush_watches(registry, entry).await?;
            let remove_finalizer = |object: &mut Value| {
                let finalizers = meta::finalizers(object).into_iter();
                let finalizers: Vec<Value> = finalizers
                    .filter(|f| *f != CLEANUP_FINALIZER)
                    .map(Value::from)
                    .collect();
                meta::set(object, "finalizers", finalizers);
            };
            let request = Registry::internal(kind()?, "", entry.name());
            let version = meta::resource_version(&entry.definition);
            registry.modify(&request, version, remove_finalizer).await?;
            return Ok(None);
        }
        Ok(Cleaned::Left(left)) => Deletion::NotConfirmed(format!("{left} objects are left")),
        Err(e) => Deletion::DeleteFailed(e.message),
    };
    let mut wanted = entry.definition.clone();
    if crd::set_condition(&mut wanted, &crd::terminating(&stage), &now()) {
        write(registry, entry, &wanted["status"]).await?;
    }
    Ok(Some(CLEANUP_INTERVAL))
}

async fn write(registry: &Arc<Registry>, entry: &Entry, status: &Value) -> Result<(), ApiError> {
    let mut request = Registry::internal(kind()?, "", entry.name());
    request.subresource = "status".into();
    registry.replace_status(&request, &entry.definition, status).await
}
