//! What the informers of one component cannot list or read.
use crate::Client;
use crate::reflector::Unreadable;
use keelson_metrics::{Counter, Family, Owner, Registry};
use parking_lot::Mutex;
use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// How long lists may fail before that is reported. A server that starts refuses them for a moment.
pub const LIST_FAILURE_GRACE: Duration = Duration::from_secs(10);

/// The state of all informers whose clients share this value; cheap to clone. A stopped informer leaves nothing in it.
#[derive(Clone, Default)]
pub struct Health(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    last_id: u64,
    /// By reflector; only those that have had a failure.
    failures: BTreeMap<u64, Failures>,
    /// The resource of each running reflector.
    resources: BTreeMap<u64, String>,
    metrics: Option<Registry>,
    /// The counters of unreadable objects, from the first such object on.
    unreadable_counters: Option<Arc<Family<Counter>>>,
    event_client: Option<Client>,
}

struct Failures {
    resource: String,
    /// Since when lists fail, and the last error.
    list: Option<(Instant, String)>,
    objects: BTreeMap<String, Arc<Unreadable>>,
}

impl Health {
    /// Events about unreadable objects are written by `client`, for a component whose own identity may not.
    pub fn with_event_client(client: Client) -> Self {
        let health = Health::default();
        health.0.lock().event_client = Some(client);
        health
    }

    /// Reports `informer_unreadable_objects_total` to `registry`.
    pub fn measure(&self, registry: &Registry) {
        self.0.lock().metrics = Some(registry.clone());
    }

    /// The last error of each resource whose lists have failed for [`LIST_FAILURE_GRACE`].
    pub fn list_errors(&self) -> BTreeMap<String, String> {
        let lasting = |failures: &Failures| {
            let (since, error) = failures.list.as_ref()?;
            (since.elapsed() >= LIST_FAILURE_GRACE).then(|| (failures.resource.clone(), error.clone()))
        };
        self.0.lock().failures.values().filter_map(lasting).collect()
    }

    /// The objects that cannot be read now, by resource (such as `deployments.apps`) and key.
    pub fn unreadable(&self) -> BTreeMap<(String, String), Arc<Unreadable>> {
        let mut all = BTreeMap::new();
        for Failures { resource, objects, .. } in self.0.lock().failures.values() {
            for (key, object) in objects {
                all.insert((resource.clone(), key.clone()), object.clone());
            }
        }
        all
    }

    pub(crate) fn event_client(&self) -> Option<Client> {
        self.0.lock().event_client.clone()
    }

    pub(crate) fn record(&self, resource: String) -> Record {
        let mut state = self.0.lock();
        state.last_id += 1;
        let id = state.last_id;
        state.resources.insert(id, resource.clone());
        Record {
            health: self.clone(),
            id,
            resource,
        }
    }
}

/// One reflector's part of a [`Health`].
pub(crate) struct Record {
    health: Health,
    id: u64,
    resource: String,
}

impl Record {
    pub fn resource(&self) -> &str {
        &self.resource
    }

    fn change<T>(&self, change: impl FnOnce(&mut Failures) -> T) -> T {
        let mut state = self.health.0.lock();
        let failures = state.failures.entry(self.id).or_insert_with(|| Failures {
            resource: self.resource.clone(),
            list: None,
            objects: BTreeMap::new(),
        });
        let result = change(failures);
        if failures.list.is_none() && failures.objects.is_empty() {
            state.failures.remove(&self.id);
        }
        result
    }

    pub fn set_list_error(&self, error: Option<String>) {
        self.change(|failures| {
            let since = failures.list.as_ref().map_or_else(Instant::now, |(since, _)| *since);
            failures.list = error.map(|error| (since, error));
        });
    }

    /// A list has succeeded, and had these unreadable objects.
    pub fn listed(&self, unreadable: &HashSet<String>) {
        self.change(|failures| {
            failures.list = None;
            failures.objects.retain(|key, _| unreadable.contains(key));
        });
    }

    /// Returns whether this version of the object is new.
    pub fn insert(&self, object: Arc<Unreadable>) -> bool {
        let old = self.change(|failures| failures.objects.insert(object.key(), object.clone()));
        let is_new = old.is_none_or(|old| old.metadata.resource_version != object.metadata.resource_version);
        let metrics = self.health.0.lock().metrics.clone();
        if let Some(registry) = metrics.filter(|_| is_new) {
            let help = "Versions of objects that an informer could not read.";
            let family = registry.counters("informer_unreadable_objects_total", help, &["resource"]);
            family.with_owner(Owner::CLUSTER, &[&self.resource]).inc();
            self.health.0.lock().unreadable_counters = Some(family);
        }
        is_new
    }

    /// Returns whether other objects are left.
    pub fn remove(&self, key: &str) -> bool {
        self.change(|failures| {
            failures.objects.remove(key);
            !failures.objects.is_empty()
        })
    }
}

impl Drop for Record {
    fn drop(&mut self) {
        let mut state = self.health.0.lock();
        state.failures.remove(&self.id);
        state.resources.remove(&self.id);
        if let Some(counters) = &state.unreadable_counters
            && !state.resources.values().any(|resource| *resource == self.resource)
        {
            counters.retain(&|labels| *labels[0] != *self.resource);
        }
    }
}
