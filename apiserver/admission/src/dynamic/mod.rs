//! Admission that is configured through the API or by files: webhooks, and policies in CEL.
//!
//! `store` follows the configuration, `matching` selects what applies, and a `review` holds what they all see of one
//! request. A phase works on one snapshot of the configuration and holds no lock. Without webhooks and policies, a phase
//! costs one atomic load.
pub(crate) mod manifests;
mod matching;
mod metrics;
mod mutating_policy;
mod params;
mod policy;
mod protocol;
mod review;
mod store;
mod validating_policy;
mod view;
mod webhook;

use super::{ChainOptions, Request};
use keelson_api_common::opaque::Opaque;
use keelson_api_common::reload::Reloader;
use keelson_auth::Authorizer;
use keelson_kinds::objects::Caches;
use keelson_machinery::status::ApiError;
use keelson_webhooks::Dialer;
use metrics::Metrics;
use review::Review;
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use store::Store;

/// The API group of webhook configurations and policies.
pub const GROUP: &str = "admissionregistration.k8s.io";

/// The four plugins for mutating and validating webhooks and policies.
pub struct Dynamic {
    caches: Weak<dyn Caches>,
    authorizer: Arc<dyn Authorizer>,
    store: Opaque<Arc<Store>>,
    metrics: Metrics,
}

impl Dynamic {
    pub async fn start(
        caches: &Arc<dyn Caches>,
        dialer: &Dialer,
        authorizer: Arc<dyn Authorizer>,
        options: &ChainOptions,
        reloader: &Reloader,
    ) -> Result<Self, ApiError> {
        let store = Store::start(&**caches, dialer, options).await?;
        store
            .follow_manifests(options, reloader)
            .map_err(ApiError::bad_request)?;
        Ok(Dynamic {
            caches: Arc::downgrade(caches),
            authorizer,
            store: Opaque::new(store),
            metrics: Metrics::new(&dialer.metrics),
        })
    }

    fn caches(&self) -> Result<Arc<dyn Caches>, ApiError> {
        self.caches
            .upgrade()
            .ok_or_else(|| ApiError::internal("the server is stopping"))
    }

    /// Whether any webhook or policy is configured.
    pub fn has_rules(&self) -> bool {
        self.store
            .rules()
            .is_some_and(|rules| !(rules.mutating.is_empty() && rules.validating.is_empty()))
    }

    /// Whether the rules of any webhook or policy name the request, which must be of a kind with one version.
    pub fn may_match(&self, request: &Request<'_>) -> bool {
        self.store.rules().is_some_and(|rules| {
            [&rules.mutating, &rules.validating].into_iter().any(|phase| {
                let policies = phase.policies(request).iter().map(|bound| &*bound.policy.matcher);
                let mut all = policies.chain(phase.webhooks(request).iter().map(|webhook| &webhook.matcher));
                all.any(|matcher| matcher.version(request, &[]).is_some())
            })
        })
    }

    /// One round of the mutating policies and webhooks.
    pub async fn mutate(
        &self,
        request: &Request<'_>,
        object: &mut Value,
        invocations: &mut Invocations,
    ) -> Result<(), ApiError> {
        let Some(rules) = self.store.rules().filter(|rules| !rules.mutating.is_empty()) else {
            return Ok(());
        };
        let catalogue = self.caches()?.served();
        // Boxed, so that the future of every other write stays small.
        Box::pin(async {
            let mut review = Review::new(self, request, &*catalogue);
            mutating_policy::run(&mut review, rules.mutating.policies(request), object, invocations).await?;
            webhook::mutate(&mut review, rules.mutating.webhooks(request), object, invocations).await
        })
        .await
    }

    /// The validating policies and webhooks.
    pub async fn validate(&self, request: &Request<'_>, object: &Value) -> Result<(), ApiError> {
        if request.resource.group == GROUP {
            Box::pin(params::authorize(self, request, object)).await?;
        }
        let Some(rules) = self.store.rules().filter(|rules| !rules.validating.is_empty()) else {
            return Ok(());
        };
        let catalogue = self.caches()?.served();
        Box::pin(async {
            let mut review = Review::new(self, request, &*catalogue);
            validating_policy::run(&mut review, rules.validating.policies(request), object).await?;
            webhook::validate(&mut review, rules.validating.webhooks(request), object).await
        })
        .await
    }
}

/// Decides which mutating webhooks and policies run a second time.
#[derive(Default)]
pub struct Invocations {
    round: u8,
    /// How often the object has changed.
    changes: usize,
    /// For each one with `reinvocationPolicy: IfNeeded`, the number of changes at the end of its call.
    seen: BTreeMap<String, usize>,
}

impl Invocations {
    pub fn has_changes(&self) -> bool {
        self.changes > 0
    }

    /// `changed`: whether the built-in plugins changed the object again.
    pub fn begin_second_round(&mut self, changed: bool) {
        self.round = 1;
        self.changes += usize::from(changed);
    }

    fn is_due(&self, id: &str) -> bool {
        self.round == 0 || self.seen.get(id).is_some_and(|seen| *seen < self.changes)
    }

    fn record(&mut self, id: &str, changed: bool, reinvokes: bool) {
        self.changes += usize::from(changed);
        if reinvokes {
            self.seen.insert(id.to_owned(), self.changes);
        }
    }
}
