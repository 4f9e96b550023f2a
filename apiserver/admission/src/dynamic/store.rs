//! Follows webhook configurations, policies and bindings.
//!
//! A change only replaces one entry, because it arrives under the lock of a watch cache. The next request compiles it.
use super::GROUP;
use super::metrics::Metrics;
use super::policy::{Binding, Bound, Policy};
use super::webhook::Webhook;
use crate::chain::is_enabled;
use crate::{ChainOptions, Request, Settings};
use arc_swap::ArcSwap;
use imbl::OrdMap;
use keelson_kinds::Kind;
use keelson_kinds::objects::{Caches, Follower};
use keelson_kinds::stored::Object;
use keelson_machinery::status::ApiError;
use keelson_machinery::tree::items;
use keelson_webhooks::{Dialer, Endpoint};
use std::collections::{BTreeMap, HashSet};
use std::sync::{Arc, OnceLock};

/// Everything that is in force.
pub struct Rules {
    pub mutating: Phase,
    pub validating: Phase,
}

/// The policies and webhooks of one phase, in the order of their objects' names.
pub struct Phase {
    policies: Vec<Bound>,
    webhooks: Vec<Arc<Webhook>>,
}

impl Phase {
    pub fn is_empty(&self) -> bool {
        self.policies.is_empty() && self.webhooks.is_empty()
    }

    /// Policies never see policies or bindings, so that a bad one can be removed. Nor do they see reviews.
    pub fn policies(&self, request: &Request<'_>) -> &[Bound] {
        match &*request.resource.group {
            GROUP if !is_webhook_configuration(request.resource) => &[],
            "authentication.k8s.io" | "authorization.k8s.io" => &[],
            _ => &self.policies,
        }
    }

    /// Webhooks never see the configuration of admission, so that a broken one can be removed. Nor do they see the reviews
    /// that a kubelet asks for, so that its logs can be read.
    pub fn webhooks(&self, request: &Request<'_>) -> &[Arc<Webhook>] {
        let is_node = || {
            request
                .user
                .groups
                .iter()
                .any(|group| group == keelson_auth::node::GROUP)
        };
        match &*request.resource.group {
            GROUP => &[],
            "authentication.k8s.io" | "authorization.k8s.io" if is_node() => &[],
            _ => &self.webhooks,
        }
    }
}

fn is_webhook_configuration(kind: &Kind) -> bool {
    kind.kind.ends_with("Configuration")
}

fn is_mutating(kind: &Kind) -> bool {
    kind.kind.starts_with("Mutating")
}

enum Compiled {
    Webhooks(Vec<Arc<Webhook>>),
    Policy(Arc<Policy>),
    Binding(Arc<Binding>),
    Damaged,
}

struct Entry {
    kind: &'static Kind,
    object: Object,
    compiled: OnceLock<Compiled>,
}

/// By the kind's id and the object's name.
type Entries = OrdMap<(u64, String), Arc<Entry>>;

#[derive(Default)]
struct Snapshot {
    entries: Entries,
    rules: OnceLock<Arc<Rules>>,
}

pub struct Store {
    snapshot: ArcSwap<Snapshot>,
    dialer: Dialer,
    settings: Settings,
    metrics: Metrics,
}

impl Store {
    /// Follows the kinds of the plugins that are enabled, and returns when it knows all stored objects.
    pub async fn start(caches: &dyn Caches, dialer: &Dialer, options: &ChainOptions) -> Result<Arc<Self>, ApiError> {
        let store = Arc::new(Store {
            snapshot: ArcSwap::default(),
            dialer: dialer.clone(),
            settings: options.settings.clone(),
            metrics: Metrics::new(&dialer.metrics),
        });
        let is_served = |plural: &str| keelson_kinds::served(&options.features).any(|kind| kind.is(GROUP, plural));
        let mut loads = Vec::new();
        for kind in keelson_kinds::built_in()
            .iter()
            .filter(|kind| kind.is_stored_version() && is_served(&kind.plural))
        {
            let plugin = kind
                .kind
                .trim_end_matches("Binding")
                .replace("WebhookConfiguration", "AdmissionWebhook");
            if is_enabled(options, &plugin) {
                caches.follow(
                    kind,
                    Arc::new(Feed {
                        store: store.clone(),
                        kind,
                    }),
                )?;
                loads.push(caches.caught_up(kind));
            }
        }
        futures::future::try_join_all(loads).await?;
        Ok(store)
    }

    /// `None` if the cluster has no webhook and no policy.
    pub fn rules(&self) -> Option<Arc<Rules>> {
        let snapshot = self.snapshot.load();
        let build = || {
            let rules = Rules {
                mutating: self.phase(&snapshot.entries, true),
                validating: self.phase(&snapshot.entries, false),
            };
            self.keep_only_series_of(&[&rules.mutating, &rules.validating]);
            Arc::new(rules)
        };
        (!snapshot.entries.is_empty()).then(|| snapshot.rules.get_or_init(build).clone())
    }

    fn keep_only_series_of(&self, phases: &[&Phase]) {
        let mut webhooks = HashSet::new();
        let mut bindings = HashSet::new();
        for phase in phases {
            webhooks.extend(phase.webhooks.iter().map(|webhook| webhook.name.as_str()));
            for bound in &phase.policies {
                bindings.extend(
                    bound
                        .bindings
                        .iter()
                        .map(|binding| [bound.policy.name.as_str(), binding.name.as_str()]),
                );
            }
        }
        self.metrics.keep_only(&webhooks, &bindings);
    }

    fn phase(&self, entries: &Entries, mutating: bool) -> Phase {
        let (mut webhooks, mut policies) = (Vec::new(), Vec::new());
        let mut bindings: BTreeMap<&str, Vec<Arc<Binding>>> = BTreeMap::new();
        for entry in entries.values().filter(|entry| is_mutating(entry.kind) == mutating) {
            match entry.compiled.get_or_init(|| self.compile(entry)) {
                Compiled::Webhooks(all) => webhooks.extend_from_slice(all),
                Compiled::Policy(policy) => policies.push(policy.clone()),
                Compiled::Binding(binding) => bindings.entry(&binding.policy).or_default().push(binding.clone()),
                Compiled::Damaged => {}
            }
        }
        let bind = |policy: Arc<Policy>| {
            Some(Bound {
                bindings: bindings.remove(policy.name.as_str())?.into_iter().collect(),
                policy,
            })
        };
        Phase {
            policies: policies.into_iter().filter_map(bind).collect(),
            webhooks,
        }
    }

    fn compile(&self, entry: &Entry) -> Compiled {
        let (kind, name) = (entry.kind, &entry.object.meta.name);
        let credentials = match is_mutating(kind) {
            true => &self.settings.mutating_credentials,
            false => &self.settings.validating_credentials,
        };
        match entry.object.tree(kind) {
            Ok(object) if is_webhook_configuration(kind) => {
                let all = items(&object["webhooks"]).iter().map(|spec| {
                    let endpoint = Endpoint::new(&spec["clientConfig"], &self.dialer, credentials);
                    Arc::new(Webhook::new(name, spec, endpoint, is_mutating(kind)))
                });
                Compiled::Webhooks(all.collect())
            }
            Ok(object) if kind.kind.ends_with("Binding") => {
                Compiled::Binding(Arc::new(Binding::new(name, &object["spec"])))
            }
            Ok(object) => Compiled::Policy(Arc::new(Policy::new(name, &object["spec"]))),
            Err(error) => {
                tracing::error!(?kind, name, %error, "read the configuration of admission");
                Compiled::Damaged
            }
        }
    }

    fn change(&self, changed: &dyn Fn(&Entries) -> Entries) {
        self.snapshot.rcu(|before| Snapshot {
            entries: changed(&before.entries),
            rules: OnceLock::new(),
        });
        // Otherwise the next request does this, when it compiles the rules.
        if self.snapshot.load().entries.is_empty() {
            self.keep_only_series_of(&[]);
        }
    }
}

struct Feed {
    store: Arc<Store>,
    kind: &'static Kind,
}

impl Feed {
    fn entry(&self, object: &Object) -> ((u64, String), Arc<Entry>) {
        let entry = Entry {
            kind: self.kind,
            object: object.clone(),
            compiled: OnceLock::new(),
        };
        ((self.kind.id, object.meta.name.clone()), Arc::new(entry))
    }
}

impl Follower for Feed {
    fn reset(&self, objects: &mut dyn Iterator<Item = &Arc<Object>>) {
        let own: Vec<_> = objects.map(|object| self.entry(object)).collect();
        self.store.change(&|before| {
            let others = before
                .clone()
                .into_iter()
                .filter(|((kind, _), _)| *kind != self.kind.id);
            others.chain(own.iter().cloned()).collect()
        });
    }

    fn put(&self, object: &Object) {
        let (key, entry) = self.entry(object);
        self.store.change(&|before| before.update(key.clone(), entry.clone()));
    }

    fn remove(&self, _namespace: &str, name: &str) {
        self.store
            .change(&|before| before.without(&(self.kind.id, name.to_owned())));
    }
}
