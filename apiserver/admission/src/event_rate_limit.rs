//! The plugin EventRateLimit, which refuses Events that arrive faster than its configuration allows.

use crate::{Operation, Plugin, Request};
use keelson_api_common::config_file::{self, ensure};
use keelson_machinery::status::{ApiError, aggregate};
use keelson_machinery::tree::text;
use lru::LruCache;
use parking_lot::Mutex;
use serde::Deserialize;
use serde_json::Value;
use std::hash::{BuildHasher, RandomState};
use std::num::NonZeroUsize;
use std::time::{Duration, Instant};

pub const NAME: &str = "EventRateLimit";
const DEFAULT_CACHE_SIZE: usize = 4096;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Configuration {
    #[serde(default)]
    limits: Vec<Limit>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct Limit {
    #[serde(rename = "type")]
    scope: Scope,
    qps: u32,
    burst: u32,
    #[serde(default)]
    cache_size: usize,
}

/// What the Events that share one allowance have in common.
#[derive(Clone, Copy, Debug, Deserialize)]
enum Scope {
    Server,
    Namespace,
    User,
    SourceAndObject,
}

impl Scope {
    fn key(self, request: &Request<'_>, event: &Value) -> String {
        match self {
            Scope::Server => String::new(),
            Scope::Namespace => request.namespace.to_owned(),
            Scope::User => request.user.name.to_string(),
            Scope::SourceAndObject => {
                let source = ["component", "host"].map(|field| text(&event["source"][field]));
                let object = ["kind", "namespace", "name", "uid", "apiVersion"]
                    .map(|field| text(&event["involvedObject"][field]));
                source.concat() + &object.concat()
            }
        }
    }
}

/// One limit, with the allowances of the keys that were used last.
struct Allowances {
    limit: Limit,
    /// Keys are hashed, because a client chooses their length.
    hasher: RandomState,
    /// The time at which each key has its whole burst again.
    restored_at: Mutex<LruCache<u64, Instant>>,
}

impl Allowances {
    fn new(limit: Limit) -> Allowances {
        let size = if limit.cache_size == 0 {
            DEFAULT_CACHE_SIZE
        } else {
            limit.cache_size
        };
        // A cache that is created with a size allocates all of it at once.
        let mut cache = LruCache::unbounded();
        cache.resize(NonZeroUsize::new(size).unwrap_or(NonZeroUsize::MIN));
        Allowances {
            limit,
            hasher: RandomState::new(),
            restored_at: Mutex::new(cache),
        }
    }

    fn take(&self, key: &str, now: Instant) -> bool {
        let interval = Duration::from_secs(1) / self.limit.qps;
        let mut cache = self.restored_at.lock();
        let restored_at = cache.get_or_insert_mut(self.hasher.hash_one(key), || now);
        let debt = restored_at.saturating_duration_since(now) + interval;
        let is_allowed = debt <= interval * self.limit.burst;
        if is_allowed {
            *restored_at = now + debt;
        }
        is_allowed
    }
}

/// The plugin that limits the rate of writes to the Events of the core group.
pub struct EventRateLimit(Vec<Allowances>);

impl EventRateLimit {
    /// Creates the plugin from its section of the admission configuration.
    pub fn new(section: &Value) -> Result<EventRateLimit, String> {
        let versions = ["eventratelimit.admission.k8s.io/v1alpha1"];
        let Configuration { limits } = config_file::from_value(section.clone(), "Configuration", &versions)?;
        ensure(!limits.is_empty(), "limits", "must not be empty")?;
        for (index, limit) in limits.iter().enumerate() {
            ensure(limit.qps > 0, &format!("limits[{index}].qps"), "must be positive")?;
            ensure(limit.burst > 0, &format!("limits[{index}].burst"), "must be positive")?;
        }
        Ok(EventRateLimit(limits.into_iter().map(Allowances::new).collect()))
    }
}

#[async_trait::async_trait]
impl Plugin for EventRateLimit {
    fn name(&self) -> &'static str {
        NAME
    }

    async fn validate(&self, request: &Request<'_>, event: &Value) -> Result<(), ApiError> {
        if !request.is("", "events", "") || request.dry_run || request.operation == Operation::Delete {
            return Ok(());
        }
        let mut refusals = Vec::new();
        for allowances in &self.0 {
            let scope = allowances.limit.scope;
            let key = scope.key(request, event);
            if !allowances.take(&key, Instant::now()) {
                refusals.push(format!("limit reached on type {scope:?} for key {key}"));
            }
        }
        match aggregate(&refusals) {
            Some(reasons) => Err(ApiError::new(
                429,
                "TooManyRequests",
                format!("Too many requests: {reasons}"),
            )),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_key_gets_its_burst_and_then_its_rate() {
        let allowances = Allowances::new(Limit {
            scope: Scope::User,
            qps: 2,
            burst: 3,
            cache_size: 2,
        });
        let start = Instant::now();
        for (key, seconds, expected) in [
            ("a", 0, 3),
            ("b", 0, 3),
            ("a", 1, 2),
            ("a", 60, 3),
            ("c", 60, 3),
            ("a", 60, 0),
        ] {
            let now = start + Duration::from_secs(seconds);
            let taken = (0..10).filter(|_| allowances.take(key, now)).count();
            assert_eq!(taken, expected, "{key} after {seconds} s");
        }
        assert_eq!(allowances.restored_at.lock().len(), 2);
    }
}
