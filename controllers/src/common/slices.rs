//! EndpointSlices as the controllers that make them see and write them.
use super::expectations::Expectations;
use super::written::Written;
use super::{Context, key};
use crate::common::bounded::join_bounded;
use k8s_openapi::api::discovery::v1::EndpointSlice;
use keelson_client::informer::split_key;
use keelson_client::{Api, Client, DeleteParams, Event, ObjectExt, Result, Store};
use std::sync::Arc;
use std::time::Duration;

/// Who makes a slice, and the Service that it belongs to.
pub const MANAGED_BY_LABEL: &str = "endpointslice.kubernetes.io/managed-by";
pub const SERVICE_LABEL: &str = "kubernetes.io/service-name";

/// The event of an update queues its Service much sooner.
const BEHIND_RECHECK: Duration = Duration::from_secs(10);

/// The steps from the slices that there are to those that there should be.
#[derive(Debug, Default)]
pub struct Plan {
    pub create: Vec<EndpointSlice>,
    pub update: Vec<EndpointSlice>,
    pub delete: Vec<Arc<EndpointSlice>>,
}

impl Plan {
    /// For an owner that is being deleted, whose new slices the garbage collector would have to chase. Slices that would
    /// be deleted take the content of the new ones, as far as there are any.
    pub fn avoid_creations(&mut self) {
        for mut new in std::mem::take(&mut self.create) {
            let fits = |old: &Arc<EndpointSlice>| {
                old.address_type == new.address_type && old.metadata.owner_references == new.metadata.owner_references
            };
            if let Some(at) = self.delete.iter().position(fits) {
                let labels = new.metadata.labels.take();
                new.metadata.clone_from(&self.delete.swap_remove(at).metadata);
                new.metadata.labels = labels;
                self.update.push(new);
            }
        }
    }
}

/// The slices of one controller, by Service.
pub struct Slices {
    store: Store<EndpointSlice>,
    client: Client,
    managed_by: &'static str,
    expectations: Expectations,
    written: Written,
}

/// The Service of a slice that `managed_by` makes.
fn service_of(slice: &EndpointSlice, managed_by: &str) -> Option<String> {
    let labels = slice.metadata.labels.as_ref()?;
    let namespace = slice.namespace();
    let ours = labels.get(MANAGED_BY_LABEL).is_some_and(|m| m == managed_by);
    Some(format!("{namespace}/{}", labels.get(SERVICE_LABEL).filter(|_| ours)?))
}

impl Slices {
    /// `managed_by` is the value of [`MANAGED_BY_LABEL`], and the name of this controller's index in the shared store.
    pub fn new(ctx: &Context, store: Store<EndpointSlice>, managed_by: &'static str) -> Self {
        store.add_index(managed_by, move |s| service_of(s, managed_by).into_iter().collect());
        Slices {
            store,
            client: ctx.client.clone(),
            managed_by,
            expectations: Expectations::default(),
            written: Written::default(),
        }
    }

    /// The slices of a Service, except deleted ones that a finalizer holds.
    pub fn of(&self, service: &str) -> Vec<Arc<EndpointSlice>> {
        let mut slices = self.store.by_index(self.managed_by, service);
        slices.retain(|slice| !slice.is_deleting());
        slices
    }

    /// Notes a change and returns the Services that it concerns.
    pub fn observe(&self, event: &Event<EndpointSlice>) -> Vec<String> {
        let slice = event.object();
        let now = service_of(slice, self.managed_by);
        let mut concerned: Vec<String> = now.iter().cloned().collect();
        if matches!(event, Event::Deleted(_)) {
            self.written.forget(&key(&slice.metadata));
        }
        match (event, now) {
            (Event::Added(_), Some(k)) => self.expectations.creation_observed(&k),
            (Event::Deleted(_), Some(k)) => self.expectations.deletion_observed(&k, &key(&slice.metadata)),
            (Event::Updated(old, _), now) => {
                if let Some(k) = now.as_ref().filter(|_| slice.is_deleting()) {
                    self.expectations.deletion_observed(k, &key(&slice.metadata));
                }
                concerned.extend(service_of(old, self.managed_by).filter(|k| Some(k) != now.as_ref()));
            }
            _ => {}
        }
        concerned
    }

    /// `None` when the local copy has what was last written for the Service, else when it has to at the latest.
    pub fn pending(&self, service: &str) -> Option<Duration> {
        let is_behind = self
            .of(service)
            .iter()
            .any(|slice| self.written.is_behind(&slice.metadata));
        self.expectations
            .pending(service)
            .or(is_behind.then_some(BEHIND_RECHECK))
    }

    pub fn forget(&self, service: &str) {
        self.expectations.forget(service);
    }

    /// Makes the steps; all are tried, and the first failure is returned.
    pub async fn apply(&self, service: &str, plan: Plan) -> Result<()> {
        let api = Api::<EndpointSlice>::namespaced(self.client.clone(), split_key(service).0);
        let delete_keys = plan.delete.iter().map(|s| key(&s.metadata));
        if !plan.create.is_empty() || !plan.delete.is_empty() {
            self.expectations.expect(service, plan.create.len(), delete_keys);
        }
        let creations = plan.create.iter().map(|s| async {
            let r = api.create_for_metadata(s).await;
            if r.is_err() {
                self.expectations.creation_observed(service);
            }
            r.map(|_| ())
        });
        let updates = plan.update.iter().map(|s| async {
            self.written.note(&api.replace_for_metadata(s.name(), s).await?);
            // It may have been deleted since, and its event has passed.
            if !self.store.contains(&key(&s.metadata)) {
                self.written.forget(&key(&s.metadata));
            }
            Ok(())
        });
        let mut results = join_bounded(creations).await;
        results.extend(join_bounded(updates).await);
        // Deletions come last, so that no address is missing in between.
        let deletions = plan.delete.iter().map(|s| async {
            let r = api.delete(s.name(), &DeleteParams::default()).await;
            if r.is_err() {
                self.expectations.deletion_observed(service, &key(&s.metadata));
            }
            match r {
                Err(e) if e.is_not_found() => Ok(()),
                other => other,
            }
        });
        results.extend(join_bounded(deletions).await);
        results.into_iter().collect()
    }
}
