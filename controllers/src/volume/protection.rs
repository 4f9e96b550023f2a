//! Keeps claims, volumes and VolumeAttributesClasses from being deleted while they are in use. Admission adds the
//! finalizers; these controllers remove them, and add them to objects that were created without.
use super::{BY_CLAIM, claim_keys, uses};
use crate::common::keyed::{Reconcile, done, enqueue, enqueue_later, enqueue_own, serve};
use crate::common::untyped::Resource;
use crate::common::{Context, Error, Outcome, conditions, pods};
use keelson_client::{Api, Client, DynamicObject, ListParams, ObjectExt, Store, WorkQueue};
use keelson_pods::slim::SlimPod;
use keelson_upstream::Gate;
use keelson_volumes::{Claim, ClaimExt, Volume};
use serde_json::json;

const ATTRIBUTES_CLASSES: Resource = Resource("storage.k8s.io", "v1", "volumeattributesclasses");
const BY_ATTRIBUTES_CLASS: &str = "attributes-class";

/// The object with its finalizer added or removed, if either is due.
fn plan<K: ObjectExt + Clone>(object: Option<&K>, finalizer: &str, in_use: impl FnOnce(&K) -> bool) -> Option<K> {
    let object = object?;
    match (object.is_deleting(), object.has_finalizer(finalizer)) {
        (false, false) => Some(object.with_finalizer(finalizer, true)),
        (true, true) if !in_use(object) => Some(object.with_finalizer(finalizer, false)),
        _ => None,
    }
}

/// Protects claims that a scheduled pod uses.
pub async fn run_claims(ctx: Context) {
    let (claims, pods) = tokio::join!(super::claims(&ctx), super::pods(&ctx));
    let queue = WorkQueue::new("pvcprotection");
    enqueue_own(&claims, &queue);
    enqueue_later(&pods, &queue, claim_keys);
    let controller = Claims {
        client: ctx.client.clone(),
        claims: claims.store(),
        pods: pods.store(),
        reports_use: ctx.options.features.has(Gate::PersistentVolumeClaimUnusedSinceTime),
    };
    serve(&ctx, &queue, controller).await;
}

struct Claims {
    client: Client,
    claims: Store<Claim>,
    pods: Store<SlimPod>,
    reports_use: bool,
}

/// A pod that has shut down lets go of its ephemeral claims: in a foreground deletion it waits for them in turn.
fn holds(pod: &SlimPod, claim: &Claim) -> bool {
    let shut_down = pod.is_deleting() && pod.metadata.deletion_grace_period_seconds == Some(0);
    !pods::node_name(pod).is_empty() && uses(pod, claim).any(|v| v.ephemeral.is_none() || !shut_down)
}

impl Claims {
    /// Keeps the condition `Unused` of a bound claim current. Its time says since when no pod has used the claim.
    async fn report_use(&self, key: &str) -> Outcome {
        let is_reported = |claim: &Claim| self.reports_use && !claim.is_deleting() && claim.phase() == "Bound";
        let Some(claim) = self.claims.get(key).filter(|claim| is_reported(claim)) else {
            return Ok(None);
        };
        let users = self.pods.by_index(BY_CLAIM, key);
        let is_used = users
            .iter()
            .any(|pod| !pods::is_terminal(pod) && uses(pod, &claim).next().is_some());
        let condition = if is_used {
            conditions::new(
                "Unused",
                false,
                "PodUsingPVC",
                "A pod is currently referencing this PVC",
            )
        } else {
            conditions::new(
                "Unused",
                true,
                "NoPodsUsingPVC",
                "No pods are currently referencing this PVC",
            )
        };
        let mut status = json!(claim.status);
        if conditions::find(&status, "Unused")["status"] == condition["status"] {
            return Ok(None);
        }
        conditions::set(&mut status, condition);
        let mut claim = Claim::clone(&claim);
        claim.status = serde_json::from_value(status).map_err(|error| Error::Other(format!("{key}: {error}")))?;
        done(Api::all(self.client.clone()).replace_status(claim.name(), &claim).await)
    }
}

impl Reconcile for Claims {
    async fn reconcile(&self, key: &str) -> Outcome {
        let in_use = |claim: &Claim| self.pods.by_index(BY_CLAIM, key).iter().any(|p| holds(p, claim));
        let Some(claim) = plan(self.claims.get(key).as_deref(), "kubernetes.io/pvc-protection", in_use) else {
            return self.report_use(key).await;
        };
        if claim.is_deleting() {
            // The cache may not show a pod that was just scheduled.
            let api = Api::<SlimPod>::namespaced(self.client.clone(), claim.namespace());
            let live = api.list(&ListParams::default()).await?;
            // A pod that cannot be read may use any claim of its namespace.
            if live.items.iter().any(|p| holds(p, &claim)) || !self.pods.unreadable_in(claim.namespace()).is_empty() {
                return Err(Error::Behind);
            }
        }
        done(Api::all(self.client.clone()).replace(claim.name(), &claim).await)
    }
}

/// Protects volumes that are bound.
pub async fn run_volumes(ctx: Context) {
    let volumes = super::volumes(&ctx).await;
    let queue = WorkQueue::new("pvprotection");
    enqueue_own(&volumes, &queue);
    let (client, volumes) = (ctx.client.clone(), volumes.store());
    serve(&ctx, &queue, Volumes { client, volumes }).await;
}

struct Volumes {
    client: Client,
    volumes: Store<Volume>,
}

impl Reconcile for Volumes {
    async fn reconcile(&self, name: &str) -> Outcome {
        let in_use = |volume: &Volume| volume.phase() == "Bound";
        match plan(self.volumes.get(name).as_deref(), "kubernetes.io/pv-protection", in_use) {
            Some(volume) => done(Api::all(self.client.clone()).replace(name, &volume).await),
            None => Ok(None),
        }
    }
}

/// Protects VolumeAttributesClasses that a claim or a volume names.
pub async fn run_attributes_classes(ctx: Context) {
    let (classes, claims, volumes) = tokio::join!(
        ATTRIBUTES_CLASSES.informer(&ctx),
        super::claims(&ctx),
        super::volumes(&ctx)
    );
    claims.store().add_index(BY_ATTRIBUTES_CLASS, classes_of_claim);
    volumes.store().add_index(BY_ATTRIBUTES_CLASS, classes_of_volume);
    let queue = WorkQueue::new("vacprotection");
    enqueue_own(&classes, &queue);
    enqueue(&claims, &queue, classes_of_claim);
    enqueue(&volumes, &queue, classes_of_volume);
    let controller = AttributesClasses {
        client: ctx.client.clone(),
        classes: classes.store(),
        claims: claims.store(),
        volumes: volumes.store(),
    };
    serve(&ctx, &queue, controller).await;
}

struct AttributesClasses {
    client: Client,
    classes: Store<DynamicObject>,
    claims: Store<Claim>,
    volumes: Store<Volume>,
}

fn classes_of_claim(claim: &Claim) -> Vec<String> {
    let status = claim.status.as_ref();
    let desired = claim.spec().volume_attributes_class_name.clone();
    let current = status.and_then(|s| s.current_volume_attributes_class_name.clone());
    let modifying = status.and_then(|s| s.modify_volume_status.as_ref());
    let target = modifying.and_then(|m| m.target_volume_attributes_class_name.clone());
    [desired, current, target].into_iter().flatten().collect()
}

fn classes_of_volume(volume: &Volume) -> Vec<String> {
    Vec::from_iter(volume.attributes_class().map(str::to_owned))
}

impl Reconcile for AttributesClasses {
    async fn reconcile(&self, name: &str) -> Outcome {
        let in_use = |_: &DynamicObject| {
            !self.claims.by_index(BY_ATTRIBUTES_CLASS, name).is_empty()
                || !self.volumes.by_index(BY_ATTRIBUTES_CLASS, name).is_empty()
        };
        match plan(
            self.classes.get(name).as_deref(),
            "kubernetes.io/vac-protection",
            in_use,
        ) {
            Some(class) => done(ATTRIBUTES_CLASSES.replace(&self.client, &class).await),
            None => Ok(None),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::common::untyped::patched;
    use serde_json::json;

    const TIME: &str = "2026-01-01T00:00:00Z";

    #[test]
    fn the_finalizer_stays_until_the_object_is_deleted_and_unused() {
        for (deleted, finalizers, in_use, expected) in [
            (None, vec!["other"], false, Some("other,ours")),
            (None, vec!["ours"], false, None),
            (Some(TIME), vec!["ours"], true, None),
            (Some(TIME), vec!["ours", "other"], false, Some("other")),
            (Some(TIME), vec!["other"], true, None),
        ] {
            let patch = json!({"metadata": {"deletionTimestamp": deleted, "finalizers": finalizers}});
            let planned = plan::<Claim>(Some(&patched(json!({}), &patch)), "ours", |_| in_use);
            let finalizers = planned.map(|c| c.metadata.finalizers.unwrap().join(","));
            assert_eq!(finalizers.as_deref(), expected, "{patch}");
        }
    }

    #[test]
    fn only_scheduled_pods_hold_claims() {
        let owner = json!({"apiVersion": "v1", "kind": "Pod", "name": "p", "uid": "1", "controller": true});
        let claim = patched(
            json!({"metadata": {"name": "p-v", "ownerReferences": [owner]}}),
            &json!({}),
        );
        let pod = json!({"metadata": {"name": "p", "uid": "1"},
            "spec": {"nodeName": "n", "volumes": [{"name": "v", "ephemeral": {}}]}});
        let shut_down = json!({"deletionTimestamp": TIME, "deletionGracePeriodSeconds": 0});
        let named = json!({"volumes": [{"name": "w", "persistentVolumeClaim": {"claimName": "p-v"}}]});
        for (patch, expected) in [
            (json!({}), true),
            (json!({"spec": {"nodeName": null}}), false),
            (json!({"metadata": {"uid": "2"}}), false),
            (json!({"metadata": shut_down}), false),
            (json!({"metadata": shut_down, "spec": named}), true),
        ] {
            assert_eq!(holds(&patched(pod.clone(), &patch), &claim), expected, "{patch}");
        }
    }
}
