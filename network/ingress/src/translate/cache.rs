//! Keeps each object's translation until the object, or something that it has read, changes.
//!
//! A translation leaves a journal of what it has read and what it has added to the plan. The next one replays the
//! journal, which also charges the budget again, and translates only if a step turns out differently.

use super::backend_policy::Validation;
use super::regexes::Regexes;
use super::{Object, Problem, Translator};
use crate::routing::rule::Backend;
use crate::secrets::Contents;
use k8s_openapi::api::core::v1::Service;
use std::any::Any;
use std::collections::HashMap;
use std::sync::Arc;

/// What one translation hands to the next.
#[derive(Default)]
pub struct Cache {
    pub regexes: Regexes,
    /// By the address of the object.
    entries: HashMap<usize, Arc<Entry>>,
    /// The objects that any translation may have read: the settings and the ReferenceGrants.
    pub(super) shared: Vec<Object>,
}

struct Entry {
    /// Keeps its address from being used again.
    _object: Object,
    journal: Vec<Step>,
    result: Arc<dyn Any + Send + Sync>,
}

/// Something that a translation has read, with its key and what was found, or has added to the plan.
pub(super) enum Step {
    Service(String, Option<Arc<Service>>),
    /// With whether it was valid.
    Secret(String, Option<Arc<Contents>>, bool),
    ConfigMap(String, Option<Object>, bool),
    /// Of a Service and port.
    Policy(String, String, Option<Arc<Validation>>),
    Regex(String, bool),
    Spent(usize, bool),
    Routed(String, String),
    Connection(Backend),
    Warning(Problem),
}

fn is_same<T>(now: Option<Arc<T>>, then: &Option<Arc<T>>) -> bool {
    now.as_ref().map(Arc::as_ptr) == then.as_ref().map(Arc::as_ptr)
}

impl Translator<'_> {
    /// The result of `translate`, which must reach other objects and the plan only by steps that are noted.
    pub(super) fn cached<T: Any + Send + Sync>(
        &mut self,
        object: &Object,
        translate: impl FnOnce(&mut Self) -> T,
    ) -> Arc<T> {
        let address = Arc::as_ptr(object).addr();
        if let Some(entry) = self.input.cache.entries.get(&address).filter(|_| self.may_reuse)
            && let Ok(result) = entry.result.clone().downcast()
            && entry.journal.iter().all(|step| self.reads_the_same(object, step))
        {
            entry.journal.iter().for_each(|step| self.repeat(object, step));
            self.plan.cache.entries.insert(address, entry.clone());
            return result;
        }
        self.journal = Some(Vec::new());
        let result = Arc::new(translate(self));
        let entry = Entry {
            _object: object.clone(),
            journal: self.journal.take().unwrap_or_default(),
            result: result.clone(),
        };
        self.plan.cache.entries.insert(address, Arc::new(entry));
        self.plan.translated += 1;
        result
    }

    /// Adds a step to the plan, and to the journal if one is being written.
    pub(super) fn note(&mut self, object: &Object, step: Step) {
        self.repeat(object, &step);
        if let Some(journal) = &mut self.journal {
            journal.push(step);
        }
    }

    fn reads_the_same(&mut self, object: &Object, step: &Step) -> bool {
        match step {
            Step::Service(key, then) => is_same(self.service(key), then),
            Step::Secret(key, then, _) => is_same(self.watched_secret(object, key), then),
            Step::ConfigMap(key, then, _) => is_same(self.watched_config_map(object, key), then),
            Step::Policy(service, port, then) => is_same(self.policies.validation(service, port), then),
            Step::Regex(pattern, was_valid) => self.compiled(object, pattern).is_ok() == *was_valid,
            Step::Spent(bytes, fitted) => self.spend(object, *bytes).is_ok() == *fitted,
            Step::Routed(..) | Step::Connection(_) | Step::Warning(_) => true,
        }
    }

    fn repeat(&mut self, object: &Object, step: &Step) {
        match step {
            Step::Secret(key, _, true) => drop(self.plan.valid_secrets.insert(key.clone())),
            Step::ConfigMap(key, _, true) => drop(self.plan.valid_config_maps.insert(key.clone())),
            Step::Routed(service, port) => {
                let ports = self.plan.services.entry(service.clone()).or_default();
                ports.entry(port.clone()).or_insert_with(|| object.clone());
            }
            Step::Connection(backend) => self.plan.connections.push((object.clone(), backend.clone())),
            Step::Warning(problem) => self.report(object, problem),
            _ => {}
        }
    }
}
