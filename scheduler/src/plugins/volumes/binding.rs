//! VolumeBinding: keeps a pod near its volumes, and binds the claims that wait for their first consumer.
use super::binder::{Binder, Reservation};
use super::kinds::{CSIDriver, CSIStorageCapacity};
use super::matching::{Choices, Demands};
use super::{changes_own_claim, claims_of, frees_volumes, key_of, scoring};
use crate::config::args::{Args, Point};
use crate::framework::{
    Candidates, Cluster, ClusterEvent, Code, CycleState, Feasible, Handle, NodeInfo, Plugin, PodInfo, Rejection,
    Verdict,
};
use crate::plugins::stored::{changes_topology, not_owned, written};
use async_trait::async_trait;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use keelson_client::ObjectExt;
use keelson_upstream::Gate;
use keelson_volumes::{Claim, ClaimExt, StorageClass, Volume};
use std::sync::Arc;
use std::time::Duration;

pub const NAME: &str = "VolumeBinding";

pub struct VolumeBinding {
    binder: Arc<Binder>,
    timeout: Duration,
    /// The score by the used share of storage, or `None` while nodes are not scored.
    shape: Option<Vec<Point>>,
}

impl VolumeBinding {
    pub fn new(args: &Args, handle: &Handle) -> Self {
        let shape = args.storage_shape.as_deref().unwrap_or(&scoring::DEFAULT_SHAPE);
        VolumeBinding {
            binder: handle.shared(|| Binder::new(handle)),
            timeout: args.bind_timeout,
            shape: handle
                .features
                .has(Gate::StorageCapacityScoring)
                .then(|| shape.to_vec()),
        }
    }

    fn usable_claim(&self, pod: &PodInfo, name: &str, ephemeral: bool) -> Result<Arc<Claim>, String> {
        let claim = self
            .binder
            .storage
            .claim(pod, name)
            .map_err(|not_found| match ephemeral {
                true => format!("waiting for ephemeral volume controller to create the persistentvolumeclaim {name:?}"),
                false => not_found,
            })?;
        if claim.phase() == "Lost" {
            let volume = claim.volume_name().unwrap_or_default();
            return Err(format!(
                "persistentvolumeclaim {name:?} bound to non-existent persistentvolume {volume:?}"
            ));
        }
        if claim.is_deleting() {
            return Err(format!("persistentvolumeclaim {name:?} is being deleted"));
        }
        let owner = ObjectMeta {
            uid: Some(pod.uid().to_owned()),
            ..ObjectMeta::default()
        };
        if ephemeral && !claim.is_controlled_by(&owner) {
            return Err(not_owned("PVC", &key_of(&claim), pod));
        }
        Ok(claim)
    }

    fn demands(&self, pod: &PodInfo) -> Result<Demands, String> {
        let claims = claims_of(pod).map(|(name, ephemeral)| self.usable_claim(pod, name, ephemeral));
        let (storage, mut demands) = (&self.binder.storage, Demands::default());
        for claim in claims.collect::<Result<Vec<_>, _>>()? {
            if claim.is_bound() {
                demands
                    .bound
                    .push(storage.volumes.get(claim.volume_name().unwrap_or_default()));
            } else if demands.waiting.iter().all(|known| known.claim.name() != claim.name()) {
                let class = storage
                    .classes
                    .get(claim.class().unwrap_or_default())
                    .filter(|class| class.waits_for_consumer() && claim.volume_name().is_none())
                    .ok_or("pod has unbound immediate PersistentVolumeClaims")?;
                demands.waiting.push(self.binder.offers(claim, class));
            }
        }
        demands
            .waiting
            .sort_by_key(|w| w.selected_node.is_none().then(|| w.claim.request()));
        Ok(demands)
    }
}

fn choices<'a>(demands: &'a Demands, node: &NodeInfo) -> Result<Choices<'a>, Rejection> {
    demands.on(&node.node).map_err(|reasons| Rejection {
        code: Code::UnschedulableAndUnresolvable,
        plugin: NAME,
        reasons: reasons.into_iter().flatten().map(Into::into).collect(),
    })
}

#[async_trait]
impl Plugin for VolumeBinding {
    fn name(&self) -> &'static str {
        NAME
    }

    fn queueing_hint(&self, pod: &PodInfo, event: &ClusterEvent) -> bool {
        if let Some((old, new)) = event.object::<Volume>() {
            return old.into_iter().chain(new).any(|volume| match &volume.spec.claim_ref {
                Some(to) => {
                    to.namespace.as_deref() == Some(pod.namespace())
                        && claims_of(pod).any(|(name, _)| Some(name) == to.name.as_deref())
                }
                None => true,
            });
        }
        changes_own_claim(pod, event)
            || changes_topology(event)
            || frees_volumes(event)
            || written::<StorageClass>(event).is_some()
            || written::<CSIStorageCapacity>(event).is_some()
            || event.object::<CSIDriver>().is_some()
    }

    fn pre_filter(&self, state: &mut CycleState, pod: &PodInfo, _: &Cluster) -> Result<Candidates, Rejection> {
        if claims_of(pod).next().is_none() {
            return Ok(Candidates::Skip);
        }
        state.write(self.demands(pod).map_err(|why| Rejection::unresolvable(NAME, why))?);
        Ok(Candidates::All)
    }

    fn filter(&self, state: &CycleState, _: &PodInfo, node: &NodeInfo) -> Verdict {
        choices(state.require(NAME)?, node).map(drop)
    }

    fn pre_score(&self, state: &mut CycleState, _: &PodInfo, _: &Cluster, _: &[Feasible]) -> bool {
        self.shape.is_some()
            && state
                .read::<Demands>()
                .is_some_and(|demands| !demands.waiting.is_empty())
    }

    fn score(&self, state: &CycleState, _: &PodInfo, node: &NodeInfo) -> i64 {
        let Some((shape, demands)) = self.shape.as_ref().zip(state.read::<Demands>()) else {
            return 0;
        };
        choices(demands, node).map_or(0, |choices| scoring::score(shape, demands, &choices, &node.node))
    }

    fn reserve(&self, state: &mut CycleState, _: &PodInfo, node: &NodeInfo) -> Verdict {
        let Some(demands) = state.read::<Demands>().filter(|demands| !demands.waiting.is_empty()) else {
            return Ok(());
        };
        let chosen = demands.waiting.iter().zip(choices(demands, node)?);
        let reservations: Vec<_> = chosen
            .map(|(claim, volume)| self.binder.assume(claim, volume, &node.node))
            .collect();
        state.write(reservations);
        // The lists of candidates may be long, and the binding may take minutes.
        state.write(Demands::default());
        Ok(())
    }

    async fn unreserve(&self, state: &mut CycleState, _: &PodInfo, _: &str) {
        state.write(Vec::<Reservation>::new());
    }

    fn delays_binding(&self, state: &CycleState, _: &PodInfo) -> bool {
        state.read::<Vec<Reservation>>().is_some()
    }

    async fn pre_bind(&self, state: &mut CycleState, _: &PodInfo, _: &str) -> Verdict {
        let Some(reservations) = state.read::<Vec<Reservation>>() else {
            return Ok(());
        };
        let all = futures::future::try_join_all(reservations.iter().map(|one| self.binder.bind(one)));
        let why = match tokio::time::timeout(self.timeout, all).await {
            Ok(Ok(_)) => return Ok(()),
            Ok(Err(why)) => why,
            Err(_) => "context deadline exceeded".into(),
        };
        Err(Rejection::new(Code::Error, NAME, format!("binding volumes: {why}")))
    }
}
