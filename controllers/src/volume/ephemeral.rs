//! Creates the claims of generic ephemeral volumes (KEP-1698). The garbage collector deletes them with their pod.
use super::{BY_CLAIM, pod_volumes};
use crate::common::keyed::{Reconcile, enqueue, keys, serve};
use crate::common::{Context, Error, Outcome, key};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use keelson_client::events::controller_ref;
use keelson_client::{Api, ObjectExt, Store, WorkQueue};
use keelson_pods::slim::{SlimPod, Volume};
use keelson_volumes::Claim;

/// Runs the controller until it is dropped.
pub async fn run(ctx: Context) {
    let queue = WorkQueue::new("ephemeral_volume");
    enqueue(&ctx.factory.informer::<SlimPod>(), &queue, |pod| {
        pod_volumes(pod)
            .any(|v| v.ephemeral.is_some())
            .then(|| key(&pod.metadata))
    });
    let (claims, pods) = tokio::join!(super::claims(&ctx), super::pods(&ctx));
    let store = pods.store();
    enqueue(&claims, &queue, move |c| {
        keys(store.by_index(BY_CLAIM, &key(&c.metadata)))
    });
    let controller = Ephemeral {
        ctx: ctx.clone(),
        claims: claims.store(),
        pods: pods.store(),
    };
    serve(&ctx, &queue, controller).await;
}

struct Ephemeral {
    ctx: Context,
    claims: Store<Claim>,
    pods: Store<SlimPod>,
}

impl Reconcile for Ephemeral {
    async fn reconcile(&self, pod_key: &str) -> Outcome {
        let Some(pod) = self.pods.get(pod_key).filter(|p| !p.is_deleting()) else {
            return Ok(None);
        };
        let wanted: Vec<_> = pod_volumes(&pod)
            .filter_map(|v| Some((&v.name, claim_for(&pod, v)?)))
            .collect();
        for (volume, claim) in wanted {
            let claim_key = key(&claim.metadata);
            let why = match self.claims.get(&claim_key) {
                Some(existing) if existing.is_controlled_by(&pod.metadata) => continue,
                Some(_) => format!("PVC {claim_key} was not created for pod {pod_key} (pod is not owner)"),
                None => match Api::all(self.ctx.client.clone()).create(&claim).await {
                    Ok(_) => continue,
                    Err(e) if e.is_already_exists() => return Err(Error::Behind),
                    Err(e) => format!("create PVC {}: {e}", claim.name()),
                },
            };
            let message = format!("ephemeral volume {volume}: {why}");
            self.ctx.event(&*pod, "Warning", "FailedBinding", message.clone());
            return Err(Error::Other(message));
        }
        Ok(None)
    }
}

fn claim_for(pod: &SlimPod, volume: &Volume) -> Option<Claim> {
    let template = volume.ephemeral.as_ref()?.volume_claim_template.clone()?;
    Some(Claim {
        metadata: ObjectMeta {
            name: Some(pod.claim_name(volume)),
            namespace: pod.metadata.namespace.clone(),
            owner_references: Some(vec![controller_ref(pod)]),
            labels: template.metadata.as_ref().and_then(|m| m.labels.clone()),
            annotations: template.metadata.and_then(|m| m.annotations),
            ..ObjectMeta::default()
        },
        spec: Some(template.spec),
        status: None,
    })
}
