//! The cluster as one user may read it now. This is the one place that asks the authorizers.

use crate::account::Charge;
use crate::{Account, Cluster, Request, Result};
use jiff::Timestamp;
use keelson_api_common::{Attributes, UserInfo};
use keelson_kinds::Kind;
use keelson_kinds::stored::{Object, digest, keys};
use keelson_machinery::size::Size;
use keelson_machinery::status::ApiError;
use keelson_machinery::tree::text;
use keelson_machinery::work;
use keelson_storage::Revision;
use parking_lot::Mutex;
use serde_json::Value;
use std::borrow::Cow;
use std::collections::HashMap;
use std::sync::Arc;

const WARNINGS_MAX: usize = 20;
/// The number of remembered decisions at which those about single objects are no longer added. Objects choose those names.
const NAMED_DECISIONS_MAX: usize = 1000;
const NAME_BYTES_MAX: usize = 253;
/// The number of Events in one read from the store. Each may have a megabyte.
const EVENTS_PER_READ: u64 = 8;
/// The size at which [`View::events`] stops reading.
const EVENTS_BYTES_MAX: usize = 2 << 20;

/// It remembers decisions, so it must not outlive a request.
pub struct View {
    cluster: Arc<dyn Cluster>,
    user: UserInfo,
    pub account: Arc<dyn Account>,
    /// The charge for the items of the response.
    kept: Mutex<Charge>,
    /// The scope of the request; empty for all namespaces.
    pub namespace: String,
    decisions: Mutex<HashMap<[String; 5], bool>>,
    warnings: Mutex<Vec<String>>,
}

/// What the user can know of one object.
pub enum Lookup {
    Hidden,
    Missing,
    Found(Value),
}

impl Lookup {
    /// `null` unless it was found.
    pub fn into_tree(self) -> Value {
        match self {
            Lookup::Found(tree) => tree,
            _ => Value::Null,
        }
    }
}

/// A built-in kind in the version that is stored.
pub fn built_in(plural: &str) -> Result<&'static Arc<Kind>> {
    let found = keelson_kinds::built_in()
        .iter()
        .find(|kind| kind.plural == plural && kind.is_stored_version());
    found.ok_or_else(|| ApiError::internal(format!("no such resource: {plural}")))
}

/// The kind and the name of a pod's controller.
pub fn controller(pod: &Object) -> Option<(Cow<'_, str>, Cow<'_, str>)> {
    match pod.digest.owner(&pod.meta.name) {
        Some(known) => known.map(|(kind, name)| (kind.into(), name.into())),
        None => digest::controller(&pod.raw()).map(|(kind, name)| (kind.to_owned().into(), name.to_owned().into())),
    }
}

/// The workload of a pod, or the pod itself.
pub fn workload(pod: &Object) -> (String, String) {
    let Some((kind, name)) = controller(pod).filter(|(kind, _)| kind != "Node") else {
        return ("Pod".into(), pod.meta.name.to_string());
    };
    let (kind, name) = keelson_reports::logs::workload((&kind, &name), pod.label("pod-template-hash"));
    (kind.into(), name.into())
}

/// Empty while a pod is not bound.
pub fn node_name(pod: &Object) -> &str {
    pod.indexed.as_deref().unwrap_or_default()
}

/// Returns the uid by which its node knows a pod. That of a static pod differs from that of its mirror pod.
pub fn uid_on_node(pod: &Object) -> Result<String> {
    if controller(pod).is_some_and(|(kind, _)| kind == "Node")
        && let Some(uid) = static_pod_uid(&pod.tree(built_in("pods")?)?)
    {
        return Ok(uid);
    }
    Ok(pod.meta.uid.to_string())
}

/// Returns the uid of the static pod that a mirror pod stands for.
pub fn static_pod_uid(pod: &Value) -> Option<String> {
    let uid = pod["metadata"]["annotations"]["kubernetes.io/config.mirror"].as_str()?;
    Some(crate::excerpt(uid, 256))
}

/// The condition of this type, or `null`.
pub fn condition<'a>(object: &'a Value, kind: &str) -> &'a Value {
    let all = keelson_machinery::tree::items(&object["status"]["conditions"]);
    all.iter()
        .find(|condition| condition["type"] == kind)
        .unwrap_or(&Value::Null)
}

impl View {
    pub fn new(cluster: Arc<dyn Cluster>, user: UserInfo, account: Arc<dyn Account>, namespace: &str) -> View {
        View {
            cluster,
            user,
            kept: Mutex::new(Charge::new(account.clone())),
            account,
            namespace: namespace.into(),
            decisions: Mutex::default(),
            warnings: Mutex::default(),
        }
    }

    /// The same user and scope, with no decision remembered.
    pub fn renewed(&self) -> View {
        self.in_namespace(&self.namespace)
    }

    /// Returns the view of the same user with another scope.
    pub fn in_namespace(&self, namespace: &str) -> View {
        View::new(self.cluster.clone(), self.user.clone(), self.account.clone(), namespace)
    }

    pub fn user(&self) -> &UserInfo {
        &self.user
    }

    /// Returns a new charge to the request's tenant, of no bytes.
    pub fn charge(&self) -> Charge {
        Charge::new(self.account.clone())
    }

    /// Charges an item of the response until the request ends.
    pub fn keep(&self, item: Value) -> Result<Value> {
        self.kept.lock().add(Size::of(&item).memory_bytes())?;
        Ok(item)
    }

    /// The whole cluster, for a caller that has checked another right than that to list.
    pub fn unchecked(&self) -> &dyn Cluster {
        &*self.cluster
    }

    pub fn warn(&self, warning: String) {
        let mut warnings = self.warnings.lock();
        if warnings.len() < WARNINGS_MAX && !warnings.contains(&warning) {
            warnings.push(warning);
        }
    }

    pub fn take_warnings(&self) -> Vec<String> {
        std::mem::take(&mut self.warnings.lock())
    }

    /// `resource` may be `pods/log`.
    pub async fn may(&self, verb: &str, group: &str, resource: &str, namespace: &str, name: &str) -> bool {
        let key = [verb, group, resource, namespace, name].map(String::from);
        if let Some(known) = self.decisions.lock().get(&key) {
            return *known;
        }
        let (resource, subresource) = resource.split_once('/').unwrap_or((resource, ""));
        let attributes = Attributes {
            user: self.user.clone(),
            verb: verb.into(),
            group: group.into(),
            version: "*".into(),
            resource: resource.into(),
            subresource: subresource.into(),
            namespace: namespace.into(),
            name: name.into(),
            is_resource: true,
            ..Attributes::default()
        };
        let is_allowed = self.cluster.allows(&attributes).await.unwrap_or_else(|error| {
            tracing::debug!(error, "authorize a part of a response");
            self.warn("an authorizer has failed, so objects may be missing".into());
            false
        });
        let mut decisions = self.decisions.lock();
        if name.is_empty() || (decisions.len() < NAMED_DECISIONS_MAX && name.len() <= NAME_BYTES_MAX) {
            decisions.insert(key, is_allowed);
        }
        is_allowed
    }

    /// Fails with 403 unless the user may get this object of the core group, in the request's namespace.
    pub async fn require_get(&self, resource: &str, name: &str) -> Result<()> {
        self.require("get", "", resource, &self.namespace, name).await
    }

    /// Fails with 403 unless the user has this right.
    pub async fn require(&self, verb: &str, group: &str, resource: &str, namespace: &str, name: &str) -> Result<()> {
        if self.may(verb, group, resource, namespace, name).await {
            return Ok(());
        }
        let scope = match namespace {
            "" => "at the cluster scope".to_owned(),
            namespace => format!("in the namespace {namespace:?}"),
        };
        let why = format!(
            "User {:?} cannot {verb} resource {resource:?} in API group {group:?} {scope}",
            self.user.name
        );
        Err(ApiError::forbidden(group, resource, name, &why))
    }

    /// An empty namespace stands for all.
    pub async fn may_list(&self, group: &str, plural: &str, namespace: &str) -> bool {
        self.may("list", group, plural, "", "").await
            || (!namespace.is_empty() && self.may("list", group, plural, namespace, "").await)
    }

    /// The objects in the request's scope. Those of a cluster-scoped kind are in every scope.
    pub async fn list(&self, kind: &Arc<Kind>) -> Result<Vec<Arc<Object>>> {
        self.list_in(kind, if kind.namespaced { &self.namespace } else { "" })
            .await
    }

    pub async fn list_in(&self, kind: &Arc<Kind>, namespace: &str) -> Result<Vec<Arc<Object>>> {
        if self.may_list(&kind.group, &kind.plural, namespace).await {
            return self.cluster.objects(kind, namespace, "").await;
        }
        let mut visible = Vec::new();
        if kind.namespaced && namespace.is_empty() {
            for namespace in self.cluster.objects(built_in("namespaces")?, "", "").await? {
                work::step(100);
                if self
                    .may("list", &kind.group, &kind.plural, &namespace.meta.name, "")
                    .await
                {
                    visible.extend(self.cluster.objects(kind, &namespace.meta.name, "").await?);
                }
            }
        }
        Ok(visible)
    }

    /// As [`View::list`], with the request's label selector.
    pub async fn select(&self, kind: &Arc<Kind>, request: &Request) -> Result<Vec<Arc<Object>>> {
        let mut objects = self.list(kind).await?;
        if !request.labels.is_empty() {
            objects.retain(|object| {
                work::step(request.labels.requirements.len());
                request.labels.matches(|key| object.label(key))
            });
        }
        Ok(objects)
    }

    /// An object of a built-in kind.
    pub async fn get(&self, plural: &str, namespace: &str, name: &str) -> Result<Lookup> {
        Ok(match self.find(plural, namespace, name).await? {
            None => Lookup::Hidden,
            Some(None) => Lookup::Missing,
            Some(Some(object)) => Lookup::Found(object.tree(built_in(plural)?)?),
        })
    }

    /// Whether the user can know that there is no such object.
    pub async fn lacks(&self, plural: &str, namespace: &str, name: &str) -> Result<bool> {
        Ok(matches!(self.find(plural, namespace, name).await?, Some(None)))
    }

    async fn find(&self, plural: &str, namespace: &str, name: &str) -> Result<Option<Option<Arc<Object>>>> {
        let kind = built_in(plural)?;
        work::step(100);
        if name.is_empty()
            || kind.namespaced == namespace.is_empty()
            || !(self.may_list(&kind.group, plural, namespace).await
                || self.may("get", &kind.group, plural, namespace, name).await)
        {
            return Ok(None);
        }
        Ok(Some(self.cluster.objects(kind, namespace, name).await?.pop()))
    }

    /// Up to `limit` Events whose names begin so, from the key after `last`, or fewer if they are large. They are read
    /// from the store: a cache of them would be larger than all others.
    pub async fn events(
        &self,
        namespace: &str,
        name_prefix: &str,
        last: Option<&Object>,
        limit: u64,
    ) -> Result<Vec<Object>> {
        if !self.may_list("", "events", namespace).await {
            return Ok(Vec::new());
        }
        let kind = built_in("events")?;
        let prefix = (keys::list_prefix(kind, namespace) + name_prefix).into_bytes();
        let end = keys::prefix_end(&prefix);
        let mut events: Vec<Object> = Vec::new();
        let mut bytes = 0;
        while (events.len() as u64) < limit && bytes < EVENTS_BYTES_MAX {
            let previous = events.last().or(last);
            let start = previous.map_or(prefix.clone(), |previous| [&previous.key[..], &[0]].concat());
            let count = EVENTS_PER_READ.min(limit - events.len() as u64);
            let page = self.cluster.storage().list(&start, &end, count, 0).await?;
            bytes += page.items.iter().map(|kv| kv.value.len()).sum::<usize>();
            events.extend(page.items.iter().map(|kv| Object::load(kind, kv, "")));
            if (page.items.len() as u64) < count {
                break;
            }
        }
        Ok(events)
    }

    /// Returns an object as the store has it now, and the revision that created it. It checks no right.
    ///
    /// A cache could still have an earlier object of that name.
    pub async fn current(&self, kind: &Kind, namespace: &str, name: &str) -> Result<Option<(Object, Revision)>> {
        let key = keys::object(kind, namespace, name);
        let (found, _) = self.cluster.storage().get(key.as_bytes()).await?;
        Ok(found.map(|kv| (Object::load(kind, &kv, ""), kv.create_revision)))
    }

    /// Returns the first revision that a right to an object of this name covers. What came before belongs to an earlier
    /// object of that name, and possibly to another owner. If there is no such object, the right covers nothing.
    pub async fn first_revision(&self, kind: &Kind, namespace: &str, name: &str) -> Result<Revision> {
        let current = self.current(kind, namespace, name).await?;
        Ok(current.map_or(Revision::MAX, |(_, created)| created))
    }

    /// Returns when a namespace was created, in whole seconds. [`View::first_revision`] is the exact boundary.
    pub async fn beginning(&self, namespace: &str) -> Result<Timestamp> {
        let kind = built_in("namespaces")?;
        let found = self
            .cluster
            .objects(kind, "", namespace)
            .await?
            .pop()
            .map(|object| object.tree(kind))
            .transpose()?;
        Ok(text(&found.unwrap_or_default()["metadata"]["creationTimestamp"])
            .parse()
            .unwrap_or_else(|_| Timestamp::now()))
    }

    /// Every stored kind, which discovery shows to all.
    pub fn kinds(&self) -> Vec<Arc<Kind>> {
        self.cluster.kinds()
    }

    /// The kind that `kubectl` takes this word for, such as `deploy` or `deployments.apps`.
    pub fn kind(&self, word: &str) -> Result<Arc<Kind>> {
        let (name, group) = word
            .split_once('.')
            .map_or((word, None), |(name, group)| (name, Some(group)));
        let found = self.kinds().into_iter().find(|kind| {
            let mut names = [&kind.plural, &kind.singular, &kind.kind]
                .into_iter()
                .chain(&kind.short_names);
            names.any(|known| known.eq_ignore_ascii_case(name)) && group.is_none_or(|group| group == kind.group)
        });
        found.ok_or_else(|| ApiError::bad_request(format!("the server doesn't have a resource type {word:?}")))
    }
}
