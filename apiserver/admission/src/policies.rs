//! Finds the LimitRanges or ResourceQuotas of a namespace without a call to the store.
use super::Request;
use keelson_kinds::Kind;
use keelson_kinds::objects::Objects;
use keelson_machinery::status::ApiError;
use parking_lot::Mutex;
use serde_json::Value;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// How long after the admission of a policy the watch cache may still lack it.
const CACHE_LAG_MAX: Duration = Duration::from_secs(5);

/// The objects of one core resource that restrict their namespace.
pub struct Policies {
    objects: Arc<dyn Objects>,
    plural: &'static str,
    written_at: Mutex<Option<Instant>>,
}

impl Policies {
    pub fn new(objects: Arc<dyn Objects>, plural: &'static str) -> Self {
        Policies {
            objects,
            plural,
            written_at: Mutex::default(),
        }
    }

    pub fn kind(&self) -> Result<&'static Arc<Kind>, ApiError> {
        keelson_kinds::require("", "v1", self.plural)
    }

    /// Notes a write of a policy, so that it applies to the very next request: one manifest often holds both.
    pub fn observe(&self, request: &Request<'_>) {
        if request.is("", self.plural, "") && !request.dry_run {
            *self.written_at.lock() = Some(Instant::now());
        }
    }

    pub async fn of(&self, namespace: &str) -> Result<Vec<Value>, ApiError> {
        let may_lag = self.written_at.lock().is_some_and(|at| at.elapsed() < CACHE_LAG_MAX);
        match may_lag {
            true => self.objects.list(self.kind()?, namespace).await,
            false => self.objects.list_known_in(self.kind()?, namespace).await,
        }
    }
}
