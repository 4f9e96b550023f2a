//! DELETE of one object and of collections: preconditions, grace, finalizers, propagation
//! (upstream: apiserver/pkg/registry/rest/delete.go and registry/generic/registry/store.go).

use super::{Current, RACE_RETRIES_MAX, Registry, WriteRequest, put, storage_error};
use crate::cacher::ListOptions;
use keelson_admission::Operation;
use keelson_api_common::DeleteOptions;
use keelson_machinery::meta;
use keelson_machinery::status::ApiError;
use keelson_storage::Guarded;
use serde_json::{Value, json};

const ORPHAN: &str = "orphan";
const FOREGROUND: &str = "foregroundDeletion";
const JOB_ORPHANS_PODS: &str = "child pods are preserved by default when jobs are deleted; \
    set propagationPolicy=Background to remove them or set propagationPolicy=Orphan to suppress this warning";
/// Objects that a collection's deletion reads at a time.
const COLLECTION_PAGE: u64 = 500;
/// Objects of a collection that are deleted at once, so that they share an fsync.
const COLLECTION_DELETES_MAX: usize = 50;

/// What a deletion came to.
#[derive(Debug)]
pub enum Deleted {
    /// Gone; the last state.
    Gone(Value),
    /// Marked: finalizers or grace hold it.
    Marked(Value),
}

impl Registry {
    /// Returns the error for the deletion of an object that does not exist. A worker may delete its own Node, and only
    /// admission keeps it from the others, so it must not learn from the error which of them exist.
    async fn error_for_missing(&self, request: &WriteRequest) -> ApiError {
        if request.resource.is("", "nodes")
            && keelson_auth::node::name_of(&request.user).is_some_and(|own| own != request.name)
        {
            let node = serde_json::json!({"metadata": {"name": request.name}});
            if let Err(refusal) = self
                .admit_whole(request, Operation::Delete, &mut Value::Null, Some(&node))
                .await
            {
                return refusal;
            }
        }
        request.not_found()
    }

    pub async fn delete(&self, ask: &WriteRequest, options: &DeleteOptions) -> Result<Deleted, ApiError> {
        if options.policy().is_none() && ask.resource.is("batch", "jobs") {
            ask.warnings.add([JOB_ORPHANS_PODS.to_owned()]);
        }
        for _ in 0..RACE_RETRIES_MAX {
            let current = match self.current(ask).await {
                Ok(Some(current)) => current,
                Ok(None) => return Err(Box::pin(self.error_for_missing(ask)).await),
                Err(error) => match self.delete_damaged(ask, options, error).await? {
                    Some(done) => return Ok(done),
                    None => continue,
                },
            };
            check_preconditions(ask, &current, options)?;
            // Both phases: rules about deletions stand in either.
            self.admit_whole(ask, Operation::Delete, &mut Value::Null, Some(&current.value))
                .await?;
            if let Some(done) = self.delete_current(ask, options, current).await? {
                return Ok(done);
            }
            if options.resource_version.is_some() {
                return Err(ask.conflict(super::MODIFIED));
            }
        }
        Err(ask.conflict(super::MODIFIED))
    }

    async fn delete_current(
        &self,
        ask: &WriteRequest,
        options: &DeleteOptions,
        current: Current,
    ) -> Result<Option<Deleted>, ApiError> {
        let strategy = ask.resource.strategy();
        let mut new = current.value.clone();
        let already = meta::deletion_timestamp(&new).is_some();
        let old_grace = new["metadata"]["deletionGracePeriodSeconds"].as_i64().unwrap_or(0);
        let of_kind = strategy.grace_period_seconds(&new, options.grace_period_seconds);
        // Only a request that names a grace period shortens one that runs.
        let grace = match already && options.grace_period_seconds.is_none() {
            true => old_grace,
            false => of_kind.unwrap_or(0).max(0),
        };
        let mut finalizers = wanted_finalizers(strategy.default_orphan(), options, &new);
        if !already
            && let Some(own) = strategy.deletion_finalizer()
            && !finalizers.iter().any(|f| f == own)
        {
            finalizers.push(own.to_owned());
        }
        let changed = finalizers != meta::finalizers(&new);
        if changed {
            meta::set(&mut new, "finalizers", json!(finalizers));
        }
        let held = !finalizers.is_empty() || strategy.holds(&new);
        if !held && grace == 0 {
            if of_kind.is_some() {
                mark(&mut new, 0, already, old_grace);
                if !already && !ask.dry_run {
                    return Box::pin(self.mark_and_remove(ask, &current, &new)).await;
                }
            }
            return Ok(self.remove(ask, &current).await?.map(|()| Deleted::Gone(new)));
        }
        if already && !changed && grace >= old_grace {
            return Ok(Some(Deleted::Marked(current.value)));
        }
        if !already || grace < old_grace {
            mark(&mut new, grace, already, old_grace);
        }
        strategy.begin_deletion(&mut new);
        if ask.dry_run {
            return Ok(Some(Deleted::Marked(new)));
        }
        Ok(put(self, ask, &new, current.base()).await?.map(Deleted::Marked))
    }

    /// Stores the mark on a pod that needs no grace period, and then removes the pod. Controllers rely on seeing every
    /// pod with a `deletionTimestamp` before it goes. Returns `None` when the race for the mark was lost.
    async fn mark_and_remove(
        &self,
        request: &WriteRequest,
        current: &Current,
        marked: &Value,
    ) -> Result<Option<Deleted>, ApiError> {
        let Some(marked) = put(self, request, marked, current.base()).await? else {
            return Ok(None);
        };
        for _ in 0..RACE_RETRIES_MAX {
            // Whoever sees the mark may remove the pod first, and create another of its name.
            let stored = self.current(request).await?;
            let Some(stored) = stored.filter(|stored| meta::uid(&stored.value) == meta::uid(&marked)) else {
                return Ok(Some(Deleted::Gone(marked)));
            };
            match self.remove(request, &stored).await {
                Ok(Some(())) => return Ok(Some(Deleted::Gone(marked))),
                Err(error) if error.reason != "NotFound" => return Err(error),
                _ => {}
            }
        }
        Ok(Some(Deleted::Marked(marked)))
    }

    /// Takes the key away; `None` when the race was lost.
    pub(super) async fn remove(&self, ask: &WriteRequest, current: &Current) -> Result<Option<()>, ApiError> {
        if ask.dry_run {
            return Ok(Some(()));
        }
        match self.commit(ask, current.base(), None).await.map_err(storage_error)? {
            Guarded::Done(revision) => {
                self.release(&ask.resource, &current.value, revision).await;
                Ok(Some(()))
            }
            Guarded::Conflict { current: None, .. } => Err(ask.not_found()),
            Guarded::Conflict { .. } => Ok(None),
        }
    }

    /// An update took the last finalizer off a deleted object: it goes now. Watchers see its state before.
    pub(super) async fn remove_finished(
        &self,
        ask: &WriteRequest,
        current: &Current,
        last: Value,
    ) -> Result<Option<Value>, ApiError> {
        Ok(self.remove(ask, current).await?.map(|()| last))
    }

    /// Deletes what the selectors choose; returns the last states, as text: all trees together could be too large.
    pub async fn delete_collection(
        &self,
        ask: &WriteRequest,
        options: &DeleteOptions,
        mut list: ListOptions,
    ) -> Result<Vec<String>, ApiError> {
        list.limit = COLLECTION_PAGE;
        list.resource_version.clear();
        // Whether a selector would choose a damaged object is not known.
        list.include_damaged = list.labels.is_empty() && list.fields.is_empty();
        let mut gone = Vec::new();
        loop {
            let page = self.cacher(&ask.resource)?.list(&list).await?;
            // A handful of objects go one by one, in the order of their names.
            // So do large ones, since each becomes a tree.
            let at_once = match page
                .items
                .iter()
                .any(|o| o.value.len() > keelson_api_common::limits::LIGHT_BYTES_MAX)
            {
                true => 1,
                false => (page.items.len() / 8).clamp(1, COLLECTION_DELETES_MAX),
            };
            for batch in page.items.chunks(at_once) {
                let mut deletions = Vec::with_capacity(batch.len());
                for o in batch {
                    let one = WriteRequest {
                        name: o.meta.name.to_string(),
                        namespace: o.meta.namespace.to_string(),
                        ..ask.clone()
                    };
                    deletions.push(async move { self.delete(&one, options).await });
                }
                // Each runs to its end even if another fails: a deletion also releases addresses and ports.
                for outcome in futures::future::join_all(deletions).await {
                    match outcome {
                        Ok(Deleted::Gone(v) | Deleted::Marked(v)) => gone.push(v.to_string()),
                        Err(e) if e.reason == "NotFound" => {}
                        Err(e) => return Err(e),
                    }
                }
            }
            if page.continue_token.is_empty() {
                return Ok(gone);
            }
            list.continue_token = page.continue_token;
        }
    }
}

pub(super) fn check_preconditions(ask: &WriteRequest, current: &Current, o: &DeleteOptions) -> Result<(), ApiError> {
    // Here upstream's error names the kind, not the resource.
    let conflict = |why: String| {
        let r = &ask.resource;
        Err(ApiError::conflict(&r.group, &r.kind, &ask.name, &why))
    };
    let uid = meta::uid(&current.value);
    if let Some(wanted) = o.uid.as_ref().filter(|w| *w != uid) {
        return conflict(format!(
            "the UID in the precondition ({wanted}) does not match the UID in record ({uid}). The object might have been deleted and then recreated"
        ));
    }
    let version = current.revision.to_string();
    if let Some(wanted) = o.resource_version.as_ref().filter(|w| **w != version) {
        return conflict(format!(
            "the ResourceVersion in the precondition ({wanted}) does not match the ResourceVersion in record ({version}). The object might have been modified"
        ));
    }
    Ok(())
}

/// The object's finalizers with those of the propagation policy put on or taken off.
fn wanted_finalizers(default_orphan: bool, o: &DeleteOptions, object: &Value) -> Vec<String> {
    let mut now: Vec<String> = meta::finalizers(object).into_iter().map(str::to_owned).collect();
    let (orphan, foreground) = match o.policy() {
        Some("Orphan") => (true, false),
        Some("Foreground") => (false, true),
        Some(_) => (false, false),
        // No word: what the finalizers already say holds.
        None => (
            now.iter().any(|f| f == ORPHAN) || default_orphan && !now.iter().any(|f| f == FOREGROUND),
            now.iter().any(|f| f == FOREGROUND),
        ),
    };
    for (name, wanted) in [(ORPHAN, orphan), (FOREGROUND, foreground)] {
        let there = now.iter().any(|f| f == name);
        if wanted && !there {
            now.push(name.to_owned());
        } else if !wanted && there {
            now.retain(|f| f != name);
        }
    }
    now
}

fn mark(new: &mut Value, grace: i64, already: bool, old_grace: i64) {
    let now = jiff::Timestamp::now();
    let base = if already {
        // A shorter grace counts from when the deletion began.
        meta::deletion_timestamp(new)
            .and_then(|t| keelson_machinery::time::parse(t).ok())
            .and_then(|t| t.checked_sub(jiff::SignedDuration::from_secs(old_grace)).ok())
            .unwrap_or(now)
    } else {
        now
    };
    let at = base.checked_add(jiff::SignedDuration::from_secs(grace)).unwrap_or(now);
    meta::set(new, "deletionTimestamp", keelson_machinery::time::format(at));
    meta::set(new, "deletionGracePeriodSeconds", grace);
    let generation = meta::generation(new);
    if generation > 0 && !already {
        meta::set(new, "generation", generation.saturating_add(1));
    }
}
