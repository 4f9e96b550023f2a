//! The small plugins that are off by default.
use super::{Operation, Plugin, Request, Settings, core_object};

use keelson_kinds::objects::Objects;
use keelson_machinery::meta;
use keelson_machinery::status::ApiError;
use keelson_machinery::tree::{entries, items, set, text};
use serde_json::{Map, Value, json};
use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;

const CONTAINER_LISTS: [&str; 3] = ["initContainers", "containers", "ephemeralContainers"];
const HOSTNAME: &str = "kubernetes.io/hostname";

fn containers(pod: &Value) -> impl Iterator<Item = &Value> {
    CONTAINER_LISTS.iter().flat_map(|list| items(&pod["spec"][list]))
}

/// Creates the namespace of a new object if it is missing.
pub struct NamespaceAutoProvision(pub Arc<dyn Objects>);

#[async_trait::async_trait]
impl Plugin for NamespaceAutoProvision {
    fn name(&self) -> &'static str {
        "NamespaceAutoProvision"
    }

    async fn mutate(&self, r: &Request<'_>, object: &mut Value) -> Result<(), ApiError> {
        if r.dry_run
            || r.operation != Operation::Create
            || !r.resource.namespaced
            || core_object(&self.0, "namespaces", "", r.namespace).await?.is_some()
        {
            return Ok(());
        }
        let kind = keelson_kinds::require("", "v1", "namespaces")?;
        let namespace = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": r.namespace}});
        match self.0.create(kind, "", namespace).await {
            Err(e) if e.reason != "AlreadyExists" => Err(r.forbidden(object, &e.message)),
            _ => Ok(()),
        }
    }
}

/// The plugin that refuses writes in a namespace that does not exist. NamespaceLifecycle does that too.
pub struct NamespaceExists(pub Arc<dyn Objects>);

#[async_trait::async_trait]
impl Plugin for NamespaceExists {
    fn name(&self) -> &'static str {
        "NamespaceExists"
    }

    async fn validate(&self, request: &Request<'_>, _object: &Value) -> Result<(), ApiError> {
        if request.resource.namespaced
            && core_object(&self.0, "namespaces", "", request.namespace)
                .await?
                .is_none()
        {
            return Err(ApiError::not_found("", "namespaces", request.namespace));
        }
        Ok(())
    }
}

/// A pod may keep other pods off its node, but not off a whole zone.
pub struct AntiAffinityTopology;

#[async_trait::async_trait]
impl Plugin for AntiAffinityTopology {
    fn name(&self) -> &'static str {
        "LimitPodHardAntiAffinityTopology"
    }

    async fn validate(&self, r: &Request<'_>, pod: &Value) -> Result<(), ApiError> {
        let terms = &pod["spec"]["affinity"]["podAntiAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"];
        match items(terms)
            .iter()
            .map(|term| text(&term["topologyKey"]))
            .find(|key| *key != HOSTNAME)
        {
            Some(key) if r.writes_pod() => {
                let field = "affinity.PodAntiAffinity.RequiredDuringScheduling";
                Err(r.forbidden(
                    pod,
                    &format!("{field} has TopologyKey {key} but only key {HOSTNAME} is allowed"),
                ))
            }
            _ => Ok(()),
        }
    }
}

/// Every start pulls its image, so that nobody runs a private image only because a node has it.
pub struct AlwaysPullImages;

fn has_new_image(r: &Request<'_>, pod: &Value) -> bool {
    r.writes_pod()
        && r.old.is_none_or(|old| {
            let before: HashSet<&Value> = containers(old).map(|c| &c["image"]).collect();
            containers(pod).any(|new| !before.contains(&new["image"]))
        })
}

/// Every place that has a pull policy: its JSON pointer, its path in messages, and the field.
fn pull_policies(pod: &Value) -> Vec<(String, String, &'static str)> {
    let mut places = Vec::new();
    for list in CONTAINER_LISTS {
        for i in 0..items(&pod["spec"][list]).len() {
            places.push((
                format!("/spec/{list}/{i}"),
                format!("spec.{list}[{i}]"),
                "imagePullPolicy",
            ));
        }
    }
    for (i, volume) in items(&pod["spec"]["volumes"]).iter().enumerate() {
        if volume["image"].is_object() {
            places.push((
                format!("/spec/volumes/{i}/image"),
                format!("spec.volumes[{i}].image"),
                "pullPolicy",
            ));
        }
    }
    places
}

#[async_trait::async_trait]
impl Plugin for AlwaysPullImages {
    fn name(&self) -> &'static str {
        "AlwaysPullImages"
    }

    async fn mutate(&self, r: &Request<'_>, pod: &mut Value) -> Result<(), ApiError> {
        if has_new_image(r, pod) {
            for (pointer, _, field) in pull_policies(pod) {
                if let Some(Value::Object(place)) = pod.pointer_mut(&pointer) {
                    place.insert(field.into(), "Always".into());
                }
            }
        }
        Ok(())
    }

    async fn validate(&self, r: &Request<'_>, pod: &Value) -> Result<(), ApiError> {
        if has_new_image(r, pod) {
            for (pointer, path, field) in pull_policies(pod) {
                let policy = pod.pointer(&pointer).map_or("", |place| text(&place[field]));
                if policy != "Always" {
                    let why = format!("{path}.{field}: Unsupported value: {policy:?}: supported values: \"Always\"");
                    return Err(r.forbidden(pod, &why));
                }
            }
        }
        Ok(())
    }
}

/// Adds the node selector of its namespace to a new pod, and limits what the pod may select.
pub struct PodNodeSelector {
    objects: Arc<dyn Objects>,
    /// `clusterDefaultNodeSelector`, and the allowed labels by namespace.
    selectors: Value,
}

/// Parses `a=b,c=d`.
fn label_map(selector: &str) -> Result<Map<String, Value>, ApiError> {
    let pairs = selector
        .split(',')
        .filter(|pair| !pair.is_empty())
        .map(|pair| match pair.split_once('=') {
            Some((key, value)) => Ok((key.trim().to_owned(), value.trim().into())),
            None => Err(ApiError::internal(format!("invalid selector: [{pair}]"))),
        });
    pairs.collect()
}

impl PodNodeSelector {
    pub fn new(objects: Arc<dyn Objects>, settings: &Settings) -> Self {
        let configuration = settings.configuration("PodNodeSelector").unwrap_or(&Value::Null);
        PodNodeSelector {
            objects,
            selectors: configuration["podNodeSelectorPluginConfig"].clone(),
        }
    }

    /// The selectors of a new pod and its namespace together; empty for other requests.
    async fn merged(&self, r: &Request<'_>, pod: &Value) -> Result<Map<String, Value>, ApiError> {
        if !r.writes_pod() || r.operation != Operation::Create {
            return Ok(Map::new());
        }
        let namespace = core_object(&self.objects, "namespaces", "", r.namespace)
            .await?
            .unwrap_or_default();
        let own = meta::annotation(&namespace, "scheduler.alpha.kubernetes.io/node-selector");
        let mut merged = label_map(own.unwrap_or(text(&self.selectors["clusterDefaultNodeSelector"])))?;
        for (key, value) in entries(&pod["spec"]["nodeSelector"]) {
            if merged
                .insert(key.clone(), value.clone())
                .is_some_and(|other| other != *value)
            {
                return Err(r.forbidden(
                    pod,
                    "pod node label selector conflicts with its namespace node label selector",
                ));
            }
        }
        let allowed = label_map(text(&self.selectors[r.namespace]))?;
        if !allowed.is_empty() && merged.iter().any(|(key, value)| allowed.get(key) != Some(value)) {
            return Err(r.forbidden(
                pod,
                "pod node label selector labels conflict with its namespace whitelist",
            ));
        }
        Ok(merged)
    }
}

#[async_trait::async_trait]
impl Plugin for PodNodeSelector {
    fn name(&self) -> &'static str {
        "PodNodeSelector"
    }

    async fn mutate(&self, r: &Request<'_>, pod: &mut Value) -> Result<(), ApiError> {
        let merged = self.merged(r, pod).await?;
        if !merged.is_empty() {
            set(pod, "spec", "nodeSelector", merged.into());
        }
        Ok(())
    }

    async fn validate(&self, r: &Request<'_>, pod: &Value) -> Result<(), ApiError> {
        self.merged(r, pod).await.map(drop)
    }
}

/// A pod that requests an extended resource tolerates the taint of the same name.
pub struct ExtendedResourceToleration;

#[async_trait::async_trait]
impl Plugin for ExtendedResourceToleration {
    fn name(&self) -> &'static str {
        "ExtendedResourceToleration"
    }

    async fn mutate(&self, r: &Request<'_>, pod: &mut Value) -> Result<(), ApiError> {
        if !r.writes_pod() {
            return Ok(());
        }
        let requested = containers(pod)
            .flat_map(|c| entries(&c["resources"]["requests"]))
            .map(|(name, _)| name);
        let extended: BTreeSet<_> = requested
            .filter(|name| name.contains('/') && !name.contains("kubernetes.io/"))
            .collect();
        let mut tolerations = items(&pod["spec"]["tolerations"]).to_vec();
        let before: HashSet<&Value> = items(&pod["spec"]["tolerations"]).iter().collect();
        for name in extended {
            let toleration = json!({"key": name, "operator": "Exists", "effect": "NoSchedule"});
            if !before.contains(&toleration) {
                tolerations.push(toleration);
            }
        }
        if !tolerations.is_empty() {
            set(pod, "spec", "tolerations", tolerations.into());
        }
        Ok(())
    }
}

/// Services get no new `externalIPs`, with which they could intercept traffic.
pub struct DenyServiceExternalIps;

#[async_trait::async_trait]
impl Plugin for DenyServiceExternalIps {
    fn name(&self) -> &'static str {
        "DenyServiceExternalIPs"
    }

    async fn validate(&self, r: &Request<'_>, service: &Value) -> Result<(), ApiError> {
        let before: HashSet<&Value> = r
            .old
            .into_iter()
            .flat_map(|old| items(&old["spec"]["externalIPs"]))
            .collect();
        if r.is("", "services", "")
            && items(&service["spec"]["externalIPs"])
                .iter()
                .any(|ip| !before.contains(ip))
        {
            return Err(r.forbidden(service, "Use of external IPs is denied by admission control"));
        }
        Ok(())
    }
}
