//! The APIServices of what is served here (upstream: kube-aggregator/pkg/controllers/autoregister,
//! pkg/controlplane/controller/crdregistration).
//!
//! Those of built-in group versions are looked after at the start only, so that an administrator may change them; those
//! of definitions always, and so are the placeholders of the built-in resource metrics.

use super::{Aggregation, kind, placeholder};
use crate::catalogue::{COMPUTED_PRIORITY, CUSTOM_PRIORITY, Priority};
use crate::registry::Registry;
use crate::resource_metrics;
use futures::{StreamExt, stream};
use keelson_api_common::DeleteOptions;
use keelson_kinds::crd;
use keelson_machinery::status::ApiError;
use keelson_machinery::tree::text;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// Says who looks after an APIService, and when.
const MANAGED: &str = "kube-aggregator.kubernetes.io/automanaged";
const ON_START: &str = "onstart";
const ALWAYS: &str = "true";
/// After a write that failed.
const RETRY: Duration = Duration::from_secs(1);
/// Writes in flight at once: they wait for the disk, not for each other.
const CONCURRENT_WRITES_MAX: usize = 16;

/// What was done already.
pub(super) struct Own {
    /// Names that were there before the server.
    at_start: BTreeSet<String>,
    /// Names that were looked after once.
    synced: BTreeSet<String>,
    /// The result of [`built_in`], which never changes.
    built_in: OnceLock<BTreeMap<String, Value>>,
}

/// What is to be done about one name.
#[derive(Debug, PartialEq)]
enum Step {
    Nothing,
    Create(Value),
    Update(Value),
    /// The one with this uid.
    Delete(String),
    /// The placeholder with this resourceVersion. An installer that takes it over keeps its uid.
    DeletePlaceholder(String),
    /// Say in its status that it is there.
    Mark(Value),
}

fn object(group: &str, version: &str, priority: Priority, managed: &str) -> Value {
    let mut spec =
        json!({"version": version, "groupPriorityMinimum": priority.group, "versionPriority": priority.version});
    if !group.is_empty() {
        spec["group"] = group.into();
    }
    json!({"apiVersion": "apiregistration.k8s.io/v1", "kind": "APIService",
        "metadata": {"name": format!("{version}.{group}"), "labels": {MANAGED: managed}}, "spec": spec})
}

/// Returns the APIServices of the built-in group versions, by name.
fn built_in(registry: &Registry) -> BTreeMap<String, Value> {
    let mut all = BTreeMap::new();
    for kind in keelson_kinds::served(&registry.features) {
        // APIServices themselves have none: without them there would be no way back.
        let priority = crate::catalogue::built_in_priority(&kind.group, &kind.version);
        if let Some(priority) = priority.filter(|_| kind.group != "apiregistration.k8s.io") {
            all.entry(format!("{}.{}", kind.version, kind.group))
                .or_insert_with(|| object(&kind.group, &kind.version, priority, ON_START));
        }
    }
    all
}

/// Returns the APIServices that come and go while the server runs, by name.
fn changing(registry: &Registry) -> BTreeMap<String, Value> {
    let mut all = BTreeMap::new();
    for (group, version) in registry.custom_versions() {
        all.insert(
            format!("{version}.{group}"),
            object(&group, &version, CUSTOM_PRIORITY, ALWAYS),
        );
    }
    let catalogue = registry.catalogue();
    let metrics = catalogue.group(resource_metrics::GROUP);
    let versions = metrics.iter().flat_map(|group| &group.versions);
    for version in versions.filter(|version| !version.computed.is_empty()) {
        let mut object = object(resource_metrics::GROUP, &version.name, COMPUTED_PRIORITY, "");
        object["metadata"]["labels"] = json!({placeholder::LABEL: "true"});
        all.insert(format!("{}.{}", version.name, resource_metrics::GROUP), object);
    }
    all
}

/// The step for an APIService that has the label of a placeholder.
fn placeholder_step(there: &Value, is_obsolete: bool) -> Step {
    if !placeholder::is_placeholder(there) {
        let mut object = there.clone();
        if let Some(labels) = object["metadata"]["labels"].as_object_mut() {
            labels.remove(placeholder::LABEL);
        }
        return Step::Update(object);
    }
    if is_obsolete {
        return Step::DeletePlaceholder(text(&there["metadata"]["resourceVersion"]).to_owned());
    }
    Step::Nothing
}

impl Own {
    pub fn new(all: &Aggregation) -> Self {
        Own {
            at_start: all.entries.lock().keys().cloned().collect(),
            synced: BTreeSet::new(),
            built_in: OnceLock::new(),
        }
    }

    pub async fn run(mut self, all: Arc<Aggregation>, stop: CancellationToken) {
        loop {
            let Some(registry) = all.registry.upgrade() else { return };
            let is_done = self.sync(&all, &registry).await;
            let again = async {
                match is_done {
                    true => std::future::pending().await,
                    false => tokio::time::sleep(RETRY).await,
                }
            };
            tokio::select! {
                () = stop.cancelled() => return,
                () = all.changed.notified() => {}
                () = registry.served.notified() => {}
                () = again => {}
            }
        }
    }

    /// Looks at every name once. Whether all went well.
    pub async fn sync(&mut self, all: &Aggregation, registry: &Arc<Registry>) -> bool {
        let _no_reset = crate::test_group::exclude_resets(registry).await;
        let current: BTreeMap<String, Arc<Value>> = {
            let entries = all.entries.lock();
            entries
                .iter()
                .map(|(name, e)| (name.clone(), e.object.clone()))
                .collect()
        };
        let changing = changing(registry);
        let built_in = self.built_in.get_or_init(|| built_in(registry));
        let wanted: BTreeMap<&String, &Value> = changing.iter().chain(built_in).collect();
        let names: BTreeSet<String> = wanted.keys().copied().chain(current.keys()).cloned().collect();
        let catalogue = registry.catalogue();
        let has_metrics_server = catalogue
            .remotes()
            .any(|remote| remote.group == resource_metrics::GROUP);
        let mut steps = Vec::new();
        for name in names {
            let there = current.get(&name).map(|o| &**o);
            let step = match there {
                Some(there) if there["metadata"]["labels"][placeholder::LABEL].is_string() => {
                    // While a changed setting is rolled out, another server may still serve the metrics.
                    let may_delete = has_metrics_server || !self.synced.contains(&name);
                    placeholder_step(there, may_delete && !wanted.contains_key(&name))
                }
                _ => self.step(&name, wanted.get(&name).copied(), there),
            };
            // Those that are created have their condition already. What else is to be done about one comes first.
            let is_unmarked = |o: &&Value| !o["spec"]["service"].is_object() && !crd::is_true(o, "Available");
            let step = match there.filter(is_unmarked) {
                Some(object) if step == Step::Nothing => Step::Mark(object.clone()),
                _ => step,
            };
            match step {
                Step::Nothing => drop(self.synced.insert(name)),
                step => steps.push((name, step)),
            }
        }
        let done = stream::iter(steps).map(|(name, step)| async move {
            let done = take(registry, &name, step).await;
            match done {
                Ok(()) => Ok(name),
                // Somebody else was faster: that change wakes the task.
                Err(e) if matches!(e.reason, "AlreadyExists" | "Conflict" | "NotFound") => Ok(name),
                Err(error) => {
                    tracing::warn!(name, %error, "look after the APIServices of this server");
                    Err(())
                }
            }
        });
        let done: Vec<Result<String, ()>> = done.buffer_unordered(CONCURRENT_WRITES_MAX).collect().await;
        let is_done = done.iter().all(Result::is_ok);
        self.synced.extend(done.into_iter().flatten());
        is_done
    }

    /// Upstream's table (autoregister_controller.go, checkAPIService).
    fn step(&self, name: &str, wanted: Option<&Value>, there: Option<&Value>) -> Step {
        fn managed(object: &Value) -> &str {
            text(&object["metadata"]["labels"][MANAGED])
        }
        let is_synced = self.synced.contains(name);
        if is_synced && wanted.is_some_and(|w| managed(w) == ON_START) {
            return Step::Nothing;
        }
        let Some(there) = there else {
            return wanted.cloned().map_or(Step::Nothing, Step::Create);
        };
        match managed(there) {
            ON_START if is_synced || !self.at_start.contains(name) => return Step::Nothing,
            ON_START | ALWAYS => {}
            _ => return Step::Nothing,
        }
        match wanted {
            None => Step::Delete(text(&there["metadata"]["uid"]).to_owned()),
            Some(wanted) if keelson_machinery::tree::same(&wanted["spec"], &there["spec"]) => Step::Nothing,
            Some(wanted) => {
                let mut object = there.clone();
                object["spec"] = wanted["spec"].clone();
                Step::Update(object)
            }
        }
    }
}

async fn take(registry: &Arc<Registry>, name: &str, step: Step) -> Result<(), ApiError> {
    let mut ask = Registry::internal(kind()?, "", name);
    match step {
        Step::Nothing => Ok(()),
        Step::Create(object) => {
            ask.name.clear();
            registry.create(&ask, object).await.map(drop)
        }
        Step::Update(object) => registry.update(&ask, object).await.map(drop),
        Step::Delete(uid) => {
            let options = DeleteOptions {
                uid: Some(uid),
                ..DeleteOptions::default()
            };
            registry.delete(&ask, &options).await.map(drop)
        }
        Step::DeletePlaceholder(version) => {
            let options = DeleteOptions {
                resource_version: Some(version),
                ..DeleteOptions::default()
            };
            registry.delete(&ask, &options).await.map(drop)
        }
        Step::Mark(mut object) => {
            let now = keelson_machinery::time::format(jiff::Timestamp::now());
            crd::set_condition(&mut object, &keelson_kinds::local_condition(), &now);
            ask.subresource = "status".into();
            registry.update(&ask, object).await.map(drop)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_administrators_change_stays() {
        let custom = |managed: &str| object("example.com", "v1", CUSTOM_PRIORITY, managed);
        let changed = |managed: &str| {
            let mut o = custom(managed);
            o["metadata"]["uid"] = "u".into();
            o["spec"]["versionPriority"] = 7.into();
            o
        };
        let fresh = || Own {
            at_start: BTreeSet::from(["v1.example.com".to_owned()]),
            synced: BTreeSet::new(),
            built_in: OnceLock::new(),
        };
        let synced = || Own {
            synced: fresh().at_start,
            ..fresh()
        };
        let late = || Own {
            at_start: BTreeSet::new(),
            ..fresh()
        };
        let update = |managed: &str| {
            let mut o = changed(managed);
            o["spec"] = custom(managed)["spec"].clone();
            Step::Update(o)
        };
        let cases = [
            (fresh(), Some(ON_START), None, Step::Create(custom(ON_START))),
            (synced(), Some(ON_START), None, Step::Nothing),
            (synced(), Some(ALWAYS), None, Step::Create(custom(ALWAYS))),
            (fresh(), Some(ALWAYS), Some(""), Step::Nothing),
            (fresh(), Some(ON_START), Some(ON_START), update(ON_START)),
            (synced(), Some(ON_START), Some(ON_START), Step::Nothing),
            (synced(), Some(ALWAYS), Some(ALWAYS), update(ALWAYS)),
            (fresh(), None, Some(ON_START), Step::Delete("u".into())),
            (late(), None, Some(ON_START), Step::Nothing),
            (synced(), None, Some(ALWAYS), Step::Delete("u".into())),
            (synced(), None, Some(""), Step::Nothing),
        ];
        for (i, (own, wanted, there, expected)) in cases.into_iter().enumerate() {
            let there = there.map(changed);
            let step = own.step("v1.example.com", wanted.map(custom).as_ref(), there.as_ref());
            assert_eq!(step, expected, "{i}");
        }
    }
}
