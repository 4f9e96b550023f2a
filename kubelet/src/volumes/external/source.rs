//! Follows a pod's volume through its claim to the storage behind it.
use super::plugin::{Job, Kind};
use super::record::{Phase, Record};
use super::{api, csi};
use crate::agent::Agent;
use crate::pod::PodExt;
use http::Method;
use k8s_openapi::api::core::v1::{Node, Pod, Volume};
use keelson_client::{Api, json};
use keelson_machinery::tree::text;
use keelson_pods::volumes::claim_name;
use keelson_volumes::{Claim, ClaimExt, Volume as PersistentVolume};
use serde_json::Value;
use std::collections::BTreeMap;

/// Keeps a deleted claim while a scheduled pod uses it.
const PROTECTION: &str = "kubernetes.io/pvc-protection";

/// What the API says about a volume. Objects that do not apply are empty.
#[derive(Default)]
pub struct Source {
    /// The field of the volume's kind, such as `csi`, from the PersistentVolume or from the pod.
    pub fields: Value,
    pub claim: Claim,
    pub volume: Option<PersistentVolume>,
    /// The spec of the CSIDriver.
    pub driver: Value,
    /// What the driver returned when it attached the volume.
    pub publish_context: BTreeMap<String, String>,
}

impl Source {
    pub fn access_modes(&self) -> &[String] {
        self.volume.as_ref().map_or(&[], |volume| &volume.spec.access_modes)
    }

    pub fn has_mode(&self, mode: &str) -> bool {
        self.access_modes().iter().any(|m| m == mode)
    }

    pub fn mount_options(&self) -> Vec<String> {
        self.volume
            .as_ref()
            .map(PersistentVolume::mount_options)
            .unwrap_or_default()
    }

    /// Fails if the volume is not accessible from this node. A pod may have been bound without the scheduler.
    pub async fn check_affinity(&self, agent: &Agent) -> Result<(), String> {
        let Some(terms) = self.volume.as_ref().and_then(PersistentVolume::node_terms) else {
            return Ok(());
        };
        let node = Api::<Node>::all(agent.client.clone())
            .get(&agent.options.node_name)
            .await;
        let node = node.map_err(|e| e.to_string())?;
        match terms.iter().any(|term| term.matches(&node)) {
            true => Ok(()),
            false => Err("no matching NodeSelectorTerms".into()),
        }
    }
}

/// How the containers of a pod use a volume.
#[derive(Default)]
struct Usage {
    mount: bool,
    device: bool,
}

impl Usage {
    fn of(pod: &Pod, volume: &str) -> Self {
        let mut usage = Usage::default();
        for c in crate::pod::all_containers(pod) {
            usage.mount |= c.volume_mounts.iter().any(|m| m.name == volume);
            usage.device |= c.volume_devices.iter().any(|d| d.name == volume);
        }
        usage
    }
}

pub fn claimed_read_only(volume: &Volume) -> bool {
    volume
        .persistent_volume_claim
        .as_ref()
        .is_some_and(|c| c.read_only == Some(true))
}

/// Reads the objects behind `volume`. A pod that `holds` the volume already keeps it while its claim is being deleted.
pub async fn resolve<'a>(agent: &'a Agent, pod: &'a Pod, volume: &Volume, holds: bool) -> Result<Job<'a>, String> {
    let mut source = Source::default();
    let spec = match claim_name(pod, volume) {
        Some(name) => {
            let found = bound_pair(agent, pod, volume, &name, holds).await;
            let (claim, bound) = found.map_err(|e| format!("error processing PVC {}/{name}: {e}", pod.namespace()))?;
            let spec = Value::Object(bound.spec.rest.clone());
            (source.claim, source.volume) = (claim, Some(bound));
            spec
        }
        None => json::to_value(volume).map_err(|e| e.to_string())?,
    };
    let Some((kind, field)) = Kind::FIELDS.into_iter().find(|(_, field)| spec[*field].is_object()) else {
        return Err("no volume plugin matched: this node supports csi, hostPath, local and nfs volumes".into());
    };
    source.fields = spec[field].clone();
    if kind == Kind::Csi {
        source.driver = csi::driver_spec(agent, text(&source.fields["driver"]))
            .await
            .map_err(|e| e.to_string())?;
    }
    let record = describe(pod, volume, kind, &source);
    let (usage, name) = (Usage::of(pod, &volume.name), &volume.name);
    match (record.block, kind) {
        (true, _) if usage.mount => Err(format!(
            "volume {name} has volumeMode Block, but is specified in volumeMounts"
        )),
        (false, _) if usage.device => Err(format!(
            "volume {name} has volumeMode Filesystem, but is specified in volumeDevices"
        )),
        (true, Kind::HostPath | Kind::Nfs) => Err(format!("{field} volumes do not support volumeMode Block")),
        _ => Ok(Job {
            agent,
            pod,
            source,
            record,
        }),
    }
}

/// The claim and its PersistentVolume.
async fn bound_pair(
    agent: &Agent,
    pod: &Pod,
    volume: &Volume,
    name: &str,
    holds: bool,
) -> Result<(Claim, PersistentVolume), String> {
    let namespace = pod.namespace();
    let claim = agent
        .client
        .json(Method::GET, &api::claim_path(namespace, name), None)
        .await;
    let claim: Claim = claim.map_err(|e| format!("failed to fetch PVC from API server: {e}"))?;
    let owned = keelson_client::ObjectExt::is_controlled_by(&claim, &pod.metadata);
    if volume.ephemeral.is_some() && !owned {
        let pod = pod.name();
        return Err(format!(
            "PVC {namespace}/{name} was not created for pod {namespace}/{pod} (pod is not owner)"
        ));
    }
    // A protected claim waits for this pod, so the pod must not wait for the claim.
    let is_protected = claim.metadata.finalizers.iter().flatten().any(|f| f == PROTECTION);
    if !holds && !is_protected && claim.metadata.deletion_timestamp.is_some() {
        return Err("PVC is being deleted".into());
    }
    let name = claim
        .volume_name()
        .filter(|_| claim.phase() == "Bound")
        .ok_or("PVC is not bound")?;
    let bound = agent.client.json(Method::GET, &api::volume_path(name), None).await;
    let bound: PersistentVolume = bound.map_err(|e| format!("failed to fetch PV {name} from API server: {e}"))?;
    let [actual, expected] = [bound.claim_uid(), claim.metadata.uid.as_deref()].map(Option::unwrap_or_default);
    if actual != expected {
        return Err(format!(
            "found PV object {name} but its pv.Spec.ClaimRef.UID {actual} does not point to claim.UID {expected}"
        ));
    }
    Ok((claim, bound))
}

fn describe(pod: &Pod, volume: &Volume, kind: Kind, source: &Source) -> Record {
    let (claim, bound) = (claim_name(pod, volume), source.volume.as_ref());
    let name = bound
        .and_then(|bound| bound.metadata.name.as_deref())
        .unwrap_or(&volume.name);
    let driver = text(&source.fields["driver"]);
    let handle = match (kind, &claim) {
        (Kind::Csi, Some(_)) => text(&source.fields["volumeHandle"]).to_owned(),
        (Kind::Csi, None) => format!("csi-{}", csi::digest(&[pod.uid(), name])),
        _ => text(&source.fields["path"]).to_owned(),
    };
    // The volumes of a pod that name one claim share a mount, which is writable if any of them is.
    let mut sharing = pod
        .spec()
        .volumes
        .iter()
        .flatten()
        .filter(|v| claim_name(pod, v) == claim);
    Record {
        pod_uid: pod.uid().to_owned(),
        volume: volume.name.clone(),
        name: name.to_owned(),
        id: match (kind, &claim) {
            (Kind::Csi, _) => format!("kubernetes.io/csi/{driver}^{handle}"),
            (_, Some(_)) => name.to_owned(),
            (_, None) => format!("{}/{name}", pod.uid()),
        },
        kind,
        driver: driver.to_owned(),
        handle,
        block: bound.is_some_and(PersistentVolume::is_block),
        read_only: source.fields["readOnly"] == true || sharing.all(claimed_read_only),
        attachable: kind == Kind::Csi && claim.is_some() && source.driver["attachRequired"] != false,
        group: bound.and_then(PersistentVolume::group),
        size_bytes: source.claim.capacity().value(),
        claim,
        selinux_label: None,
        phase: Phase::Reserved,
    }
}
