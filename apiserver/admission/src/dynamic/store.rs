//! Follows webhook configurations, policies and bindings.
//!
//! A change only replaces one entry, because it arrives under the lock of a watch cache. The next request compiles it.
use super::GROUP;
use super::manifests::{self, Files};
use super::metrics::Metrics;
use super::policy::{Binding, Bound, Policy};
use super::webhook::Webhook;
use crate::chain::is_enabled;
use crate::{ChainOptions, Request, Settings};
use arc_swap::ArcSwap;
use imbl::OrdMap;
use keelson_api_common::reload::{Apply, Reloader};
use keelson_kinds::Kind;
use keelson_kinds::objects::{Caches, Follower};
use keelson_kinds::stored::Object;
use keelson_machinery::status::ApiError;
use keelson_machinery::tree::items;
use keelson_upstream::{Features, Gate};
use keelson_webhooks::{Dialer, Endpoint};
use serde_json::Value;
use std::collections::{BTreeMap, HashSet};
use std::sync::{Arc, OnceLock};

/// Everything that is in force.
pub struct Rules {
    pub mutating: Phase,
    pub validating: Phase,
}

/// The policies and webhooks of one phase, in the order of their objects' names. Those from files come first.
#[derive(Default)]
pub struct Phase {
    policies: Vec<Bound>,
    webhooks: Vec<Arc<Webhook>>,
    static_policy_count: usize,
    static_webhook_count: usize,
    hides_reviews_from_webhooks: bool,
}

impl Phase {
    /// Adds webhooks and policies. A binding applies only to a policy that is added with it.
    fn add<'a>(&mut self, all: impl Iterator<Item = &'a Compiled>) {
        let mut policies = Vec::new();
        let mut bindings: BTreeMap<&str, Vec<Arc<Binding>>> = BTreeMap::new();
        for compiled in all {
            match compiled {
                Compiled::Webhooks(all) => self.webhooks.extend_from_slice(all),
                Compiled::Policy(policy) => policies.push(policy.clone()),
                Compiled::Binding(binding) => bindings.entry(&binding.policy).or_default().push(binding.clone()),
                Compiled::Damaged => {}
            }
        }
        for policy in policies {
            if let Some(bindings) = bindings.remove(policy.name.as_str()) {
                self.policies.push(Bound {
                    bindings: bindings.into_iter().collect(),
                    policy,
                });
            }
        }
    }

    pub fn is_empty(&self) -> bool {
        self.policies.is_empty() && self.webhooks.is_empty()
    }

    /// Stored policies never see policies or bindings, so that a bad one can be removed. No policy sees reviews.
    pub fn policies(&self, request: &Request<'_>) -> &[Bound] {
        match &*request.resource.group {
            GROUP if !is_webhook_configuration(request.resource) => &self.policies[..self.static_policy_count],
            "authentication.k8s.io" | "authorization.k8s.io" => &[],
            _ => &self.policies,
        }
    }

    /// Stored webhooks never see the configuration of admission, so that a broken one can be removed. No webhook sees the
    /// reviews that a kubelet asks for, so that its logs can be read.
    pub fn webhooks(&self, request: &Request<'_>) -> &[Arc<Webhook>] {
        let is_node = || {
            request
                .user
                .groups
                .iter()
                .any(|group| group == keelson_auth::node::GROUP)
        };
        match &*request.resource.group {
            GROUP => &self.webhooks[..self.static_webhook_count],
            "authentication.k8s.io" | "authorization.k8s.io" if self.hides_reviews_from_webhooks || is_node() => &[],
            _ => &self.webhooks,
        }
    }
}

fn is_webhook_configuration(kind: &Kind) -> bool {
    kind.kind.ends_with("Configuration")
}

/// Returns the name of the plugin that reads a kind.
pub fn plugin_of(kind: &Kind) -> String {
    kind.kind
        .trim_end_matches("Binding")
        .replace("WebhookConfiguration", "AdmissionWebhook")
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
    /// What the files of each plugin hold.
    manifests: BTreeMap<String, Arc<[Compiled]>>,
    rules: OnceLock<Arc<Rules>>,
}

impl Snapshot {
    fn is_empty(&self) -> bool {
        self.entries.is_empty() && self.manifests.is_empty()
    }
}

pub struct Store {
    features: Features,
    snapshot: ArcSwap<Snapshot>,
    dialer: Dialer,
    settings: Settings,
    metrics: Metrics,
}

impl Store {
    /// Follows the kinds of the plugins that are enabled, and returns when it knows all stored objects.
    pub async fn start(caches: &dyn Caches, dialer: &Dialer, options: &ChainOptions) -> Result<Arc<Self>, ApiError> {
        let store = Arc::new(Store {
            features: options.features,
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
            if is_enabled(options, &plugin_of(kind)) {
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
                mutating: self.phase(&snapshot, true),
                validating: self.phase(&snapshot, false),
            };
            self.keep_only_series_of(&[&rules.mutating, &rules.validating]);
            Arc::new(rules)
        };
        (!snapshot.is_empty()).then(|| snapshot.rules.get_or_init(build).clone())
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

    fn phase(&self, snapshot: &Snapshot, mutating: bool) -> Phase {
        let mut phase = Phase::default();
        let manifests = snapshot
            .manifests
            .iter()
            .filter(|(plugin, _)| plugin.starts_with("Mutating") == mutating);
        phase.add(manifests.flat_map(|(_, compiled)| compiled.iter()));
        phase.static_policy_count = phase.policies.len();
        phase.static_webhook_count = phase.webhooks.len();
        phase.hides_reviews_from_webhooks = self.features.has(Gate::ExcludeAdmissionWebhookVirtualResources);
        let entries = snapshot
            .entries
            .values()
            .filter(|entry| is_mutating(entry.kind) == mutating);
        phase.add(entries.map(|entry| entry.compiled.get_or_init(|| self.compile_stored(entry))));
        phase
    }

    fn compile_stored(&self, entry: &Entry) -> Compiled {
        match entry.object.tree(entry.kind) {
            Ok(object) => self.compile(entry.kind, &object),
            Err(error) => {
                let name = &*entry.object.meta.name;
                tracing::error!(kind = ?entry.kind, name, %error, "read the configuration of admission");
                Compiled::Damaged
            }
        }
    }

    fn compile(&self, kind: &Kind, object: &Value) -> Compiled {
        let name = keelson_machinery::meta::name(object);
        let credentials = match is_mutating(kind) {
            true => &self.settings.mutating_credentials,
            false => &self.settings.validating_credentials,
        };
        if is_webhook_configuration(kind) {
            let all = items(&object["webhooks"]).iter().map(|spec| {
                let endpoint = Endpoint::new(&spec["clientConfig"], &self.dialer, credentials);
                Arc::new(Webhook::new(name, spec, endpoint, is_mutating(kind)))
            });
            Compiled::Webhooks(all.collect())
        } else if kind.kind.ends_with("Binding") {
            Compiled::Binding(Arc::new(Binding::new(name, &object["spec"])))
        } else {
            Compiled::Policy(Arc::new(Policy::new(name, &object["spec"])))
        }
    }

    /// Loads the files of the enabled plugins, and loads them again whenever they change.
    pub fn follow_manifests(self: &Arc<Self>, options: &ChainOptions, reloader: &Reloader) -> Result<(), String> {
        for (plugin, directory) in self.settings.manifest_directories.clone() {
            manifests::require_feature(self.features)?;
            if !is_enabled(options, &plugin) {
                continue;
            }
            let files = manifests::read_files(&directory)?;
            self.load_manifests(&plugin, &files)?;
            let store = self.clone();
            let apply: Apply<Files> =
                Box::new(move |files| Box::pin(std::future::ready(store.load_manifests(&plugin, &files))));
            let metric = "apiserver_manifest_admission_config_controller_automatic_reloads_total";
            reloader.follow_with(manifests::read_files, directory, files, metric, apply);
        }
        Ok(())
    }

    fn load_manifests(&self, plugin: &str, files: &Files) -> Result<(), String> {
        let manifests = manifests::parse(plugin, files, self.features)?;
        let compiled: Arc<[_]> = manifests
            .iter()
            .map(|manifest| self.compile(manifest.kind, &manifest.object))
            .collect();
        self.snapshot.rcu(|before| {
            let mut manifests = before.manifests.clone();
            manifests.insert(plugin.to_owned(), compiled.clone());
            Snapshot {
                entries: before.entries.clone(),
                manifests,
                rules: OnceLock::new(),
            }
        });
        Ok(())
    }

    fn change(&self, changed: &dyn Fn(&Entries) -> Entries) {
        self.snapshot.rcu(|before| Snapshot {
            entries: changed(&before.entries),
            manifests: before.manifests.clone(),
            rules: OnceLock::new(),
        });
        // Otherwise the next request does this, when it compiles the rules.
        if self.snapshot.load().is_empty() {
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
        ((self.kind.id, object.meta.name.to_string()), Arc::new(entry))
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
