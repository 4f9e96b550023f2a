//! Gives each pod its claims.
use super::{BY_POD, CLAIMS, consumers, is_allocated, is_done};
use crate::common::keyed::{Reconcile, done};
use crate::common::limits::{self, Exceeded, RESOURCE_CLAIMS_MAX};
use crate::common::untyped::field;
use crate::common::{Context, Error, Outcome, key, pods};
use k8s_openapi::api::core::v1::{PodResourceClaim, PodResourceClaimStatus};
use keelson_client::{Api, DynamicObject, ObjectExt, Patch, PatchParams, Store};
use keelson_pods::slim::SlimPod;
use parking_lot::Mutex;
use serde_json::json;
use std::collections::{BTreeSet, HashMap};

/// Names the entry of the pod's `resourceClaims` that a claim was created for.
const REQUEST_ANNOTATION: &str = "resource.kubernetes.io/pod-claim-name";
/// Leaves room for the random suffix in a name of 63 characters.
const PREFIX_LEN_MAX: usize = 57;

/// The pod's `resourceClaims`.
pub fn requests(pod: &SlimPod) -> &[PodResourceClaim] {
    pod.spec
        .as_ref()
        .and_then(|s| s.resource_claims.as_deref())
        .unwrap_or_default()
}

fn recorded<'a>(pod: &'a SlimPod, request: &PodResourceClaim) -> Option<&'a PodResourceClaimStatus> {
    let statuses = pod.status.as_ref()?.resource_claim_statuses.as_ref()?;
    statuses.iter().find(|status| status.name == request.name)
}

fn claim_name<'a>(pod: &'a SlimPod, request: &'a PodResourceClaim) -> Option<&'a str> {
    request
        .resource_claim_name
        .as_deref()
        .or_else(|| recorded(pod, request)?.resource_claim_name.as_deref())
}

/// The keys of the claims and templates that `pod` names.
pub fn references(pod: &SlimPod) -> Vec<String> {
    let names = requests(pod)
        .iter()
        .take(RESOURCE_CLAIMS_MAX)
        .flat_map(|r| [claim_name(pod, r), r.resource_claim_template_name.as_deref()]);
    names.flatten().map(|name| pod.sibling(name)).collect()
}

/// A long prefix shortens both names in proportion, so that both remain recognizable.
fn name_prefix(pod: &str, request: &str) -> String {
    let full = format!("{pod}-{request}-");
    if full.len() <= PREFIX_LEN_MAX {
        return full;
    }
    let cut = |name: &str| -> String { name.chars().take(name.len() * PREFIX_LEN_MAX / full.len()).collect() };
    match cut(pod).trim_end_matches('.') {
        "" => cut(request),
        pod => format!("{pod}-{}", cut(request)),
    }
}

fn from_template(pod: &SlimPod, request: &str, template: &DynamicObject) -> serde_json::Result<DynamicObject> {
    let template = field(template, "spec");
    let owner = json!({"apiVersion": "v1", "kind": "Pod", "name": pod.name(), "uid": pod.uid(), "controller": true});
    let claim = json!({"apiVersion": "resource.k8s.io/v1", "kind": "ResourceClaim", "spec": template["spec"],
        "metadata": {"generateName": name_prefix(pod.name(), request), "ownerReferences": [owner],
            "labels": template["metadata"]["labels"], "annotations": template["metadata"]["annotations"]}});
    let mut claim: DynamicObject = keelson_client::json::from_value(claim)?;
    claim.annotate(REQUEST_ANNOTATION, request);
    Ok(claim)
}

/// The half of the controller that reconciles pods.
pub struct Pods {
    pub ctx: Context,
    pub pods: Store<SlimPod>,
    pub claims: Store<DynamicObject>,
    pub templates: Store<DynamicObject>,
    /// The claim last created for each pod and request. Names are random, so a lagging cache would cause duplicates.
    pub created: Mutex<HashMap<String, HashMap<String, String>>>,
}

impl Reconcile for Pods {
    async fn reconcile(&self, key: &str) -> Outcome {
        let Some(pod) = self.pods.get(key).filter(|pod| !pod.is_deleting() && !is_done(pod)) else {
            self.created.lock().remove(key);
            return Ok(None);
        };
        if let Err(why) = self.check_size(&pod) {
            return self.ctx.refuse(&*pod, &why);
        }
        let mut statuses = Vec::new();
        for request in requests(&pod) {
            let name = self.ensure_claim(&pod, request).await.inspect_err(|why| {
                let message = format!("PodResourceClaim {}: {why}", request.name);
                self.ctx.event(&*pod, "Warning", "FailedResourceClaimCreation", message);
            })?;
            if name.is_some() && name.as_deref() != claim_name(&pod, request) {
                statuses.push(json!({"name": request.name, "resourceClaimName": name}));
            }
        }
        if statuses.is_empty() {
            return self.reserve(&pod).await;
        }
        let patch = json!({"metadata": {"uid": pod.uid()}, "status": {"resourceClaimStatuses": statuses}});
        let api = Api::<SlimPod>::namespaced(self.ctx.client.clone(), pod.namespace());
        done(
            api.patch_status(pod.name(), &PatchParams::default(), &Patch::Strategic(patch))
                .await,
        )
    }
}

impl Pods {
    /// Each request copies its template.
    fn check_size(&self, pod: &SlimPod) -> Result<(), Exceeded> {
        limits::check_count(requests(pod).len(), RESOURCE_CLAIMS_MAX, "the pod's resourceClaims")?;
        let names: Vec<_> = requests(pod)
            .iter()
            .filter_map(|r| r.resource_claim_template_name.as_ref())
            .collect();
        let templates = BTreeSet::from_iter(&names)
            .into_iter()
            .filter_map(|name| self.templates.get(&pod.sibling(name)));
        let largest = templates
            .map(|template| limits::json_bytes(field(&template, "spec")))
            .max();
        limits::check_copies(names.len(), largest.unwrap_or(0))
    }

    /// The name of the claim for a request that has a template.
    async fn ensure_claim(&self, pod: &SlimPod, request: &PodResourceClaim) -> Result<Option<String>, Error> {
        // A status without a name says that no claim is needed.
        let needed = recorded(pod, request).is_none_or(|status| status.resource_claim_name.is_some());
        let Some(template) = request.resource_claim_template_name.as_ref().filter(|_| needed) else {
            return Ok(None);
        };
        if let Some(name) = self.find_claim(pod, request).await? {
            return Ok(Some(name));
        }
        let template = self.templates.get(&pod.sibling(template)).ok_or_else(|| {
            let why = format!("resourceclaimtemplate.resource.k8s.io {template:?} not found");
            Error::Other(format!("resource claim template {template:?}: {why}"))
        })?;
        let claim = from_template(pod, &request.name, &template).map_err(|e| Error::Other(e.to_string()))?;
        let claim = CLAIMS.api(&self.ctx.client, pod.namespace()).create(&claim).await?;
        let mut created = self.created.lock();
        created
            .entry(key(&pod.metadata))
            .or_default()
            .insert(request.name.clone(), claim.name().to_owned());
        Ok(claim.metadata.name)
    }

    /// Looks for the claim in the pod's status, the one just created, and one that a crash left unrecorded.
    async fn find_claim(&self, pod: &SlimPod, request: &PodResourceClaim) -> Result<Option<String>, Error> {
        let mut owned = self.claims.by_index(BY_POD, pod.uid());
        owned.retain(|claim| claim.namespace() == pod.namespace() && claim.is_controlled_by(&pod.metadata));
        let created = self
            .created
            .lock()
            .get(&key(&pod.metadata))
            .and_then(|c| c.get(&request.name).cloned());
        let api = CLAIMS.api(&self.ctx.client, pod.namespace());
        for name in claim_name(pod, request).into_iter().chain(created.as_deref()) {
            let cached = owned.iter().any(|claim| claim.name() == name);
            if cached
                || api
                    .get_opt(name)
                    .await?
                    .is_some_and(|claim| claim.is_controlled_by(&pod.metadata))
            {
                return Ok(Some(name.to_owned()));
            }
        }
        let unrecorded = owned
            .iter()
            .filter(|claim| claim.annotation(REQUEST_ANNOTATION) == Some(&request.name));
        Ok(unrecorded.map(|claim| claim.name().to_owned()).min())
    }

    /// Reserves allocated claims for a pod that got its node without the scheduler.
    async fn reserve(&self, pod: &SlimPod) -> Outcome {
        if pods::node_name(pod).is_empty() {
            return Ok(None);
        }
        for request in requests(pod) {
            if let Some(claim) = claim_name(pod, request).and_then(|name| self.claims.get(&pod.sibling(name)))
                && is_allocated(&claim)
                && !claim.is_deleting()
                && !consumers(&claim).iter().any(|consumer| consumer["uid"] == pod.uid())
            {
                let consumer = json!({"resource": "pods", "name": pod.name(), "uid": pod.uid()});
                let mut status = field(&claim, "status").clone();
                status["reservedFor"] = [consumers(&claim), &[consumer]].concat().into();
                CLAIMS.replace_status(&self.ctx.client, &claim, status).await?;
            }
        }
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_names_are_shortened_to_a_valid_prefix() {
        let (p, r) = (|n| "p".repeat(n), |n| "r".repeat(n));
        assert_eq!(name_prefix("web", "gpu"), "web-gpu-");
        assert_eq!(name_prefix(&p(80), &r(32)), format!("{}-{}", p(40), r(16)));
        assert_eq!(
            name_prefix(&format!("{}.{}", p(39), p(40)), &r(32)),
            format!("{}-{}", p(39), r(16))
        );
        assert_eq!(name_prefix("p", &r(63)), r(54));
    }
}
