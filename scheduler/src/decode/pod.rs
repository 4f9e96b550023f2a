//! Decodes pods. Requests, selectors and terms are parsed once per class, not once per pod.
use super::{Interner, wire};
use crate::framework::{
    Claims, Pending, PodClaim, PodClass, PodId, PodInfo, PodLabels, PodVolume, Unscheduled, digest_of,
};
use keelson_client::json::from_slice;
use serde_json::Result;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The owners whose selectors default spreading reads, as JSON. Pods of other owners can share a class.
const SPREAD_OWNERS: [&str; 3] = ["\"ReplicaSet\"", "\"StatefulSet\"", "\"ReplicationController\""];

pub struct DecodedPod {
    pub pod: Arc<PodInfo>,
    pub node: Option<String>,
    /// Succeeded or failed: the pod holds no resources.
    pub ended: bool,
    pub resource_version: String,
}

#[derive(Default)]
pub struct PodDecoder {
    pub keeps_json: bool,
    classes: Interner<PodClass>,
    labels: Interner<PodLabels>,
    strings: Interner<str>,
    buffer: Vec<u8>,
}

impl PodDecoder {
    pub fn new(keeps_json: bool) -> Self {
        PodDecoder {
            keeps_json,
            ..Self::default()
        }
    }

    pub fn decode(&mut self, json: &str) -> Result<DecodedPod> {
        let mut pod: wire::Pod = serde_json::from_str(json)?;
        let node = pod.spec.node_name.take().filter(|name| !name.is_empty());
        let (meta, status) = (&pod.metadata, &pod.status);
        let condition = |kind, value| {
            status
                .conditions
                .iter()
                .flatten()
                .find(|c| c.kind == kind && c.status == value)
        };
        let pending = || Pending {
            resource_version: meta.resource_version.clone(),
            generation: meta.generation,
            nominated_node: status.nominated_node_name.clone().filter(|name| !name.is_empty()),
            condition: condition("PodScheduled", "False").map(|c| Unscheduled {
                reason: c.reason.to_string(),
                message: c.message.to_string(),
                observed_generation: c.observed_generation,
            }),
            json: self.keeps_json.then(|| json.into()),
        };
        // Only a pod from a file lacks a uid.
        let uid: Box<str> = if meta.uid.is_empty() {
            meta.key().into()
        } else {
            (*meta.uid).into()
        };
        let info = PodInfo {
            id: PodId::of(&uid),
            uid,
            name: (*meta.name).into(),
            pending: node.is_none().then(pending).map(Box::new),
            started_s: status.start_time.map_or(i64::MAX, |time| time.as_second()),
            terminating: meta.deletion_timestamp.is_some(),
            preempted: condition("DisruptionTarget", "True").is_some_and(|c| c.reason == "PreemptionByScheduler"),
            claims: claims(&pod)?,
            labels: self.labels(meta)?,
            class: self.class(&mut pod, node.is_some())?,
        };
        Ok(DecodedPod {
            pod: Arc::new(info),
            node,
            ended: matches!(&*pod.status.phase, "Succeeded" | "Failed"),
            resource_version: pod.metadata.resource_version,
        })
    }

    fn labels(&mut self, meta: &wire::Metadata) -> Result<Arc<PodLabels>> {
        let id = digest_of((&meta.namespace, meta.labels.map(|json| json.get())));
        if let Some(known) = self.labels.get(id) {
            return Ok(known);
        }
        let (namespace, labels) = (self.strings.text(&meta.namespace), self.strings.labels(meta.labels)?);
        Ok(self.labels.insert(id, Arc::new(PodLabels { id, namespace, labels })))
    }

    /// Strips the pod of all that would split classes without changing a decision.
    fn class(&mut self, pod: &mut wire::Pod, bound: bool) -> Result<Arc<PodClass>> {
        let wire::Pod { metadata, spec, status } = pod;
        let spreads = |o: &wire::Owner| o.kind.is_some_and(|kind| SPREAD_OWNERS.contains(&kind.get()));
        metadata
            .owner_references
            .get_or_insert_default()
            .retain(|o| !bound && o.controller == Some(true) && spreads(o));
        status
            .conditions
            .get_or_insert_default()
            .retain(|c| c.kind == "PodResizePending");
        let containers = spec.containers.iter_mut().chain(&mut spec.init_containers).flatten();
        if bound {
            containers.for_each(|c| c.image = None);
            spec.affinity.iter_mut().for_each(|a| a.node_affinity = None);
            (spec.node_selector, spec.tolerations, spec.topology_spread_constraints) = (None, None, None);
        } else {
            // The claim for an extended resource names its container.
            let has_extended_resource =
                |container: &wire::Container| container.resources.is_some_and(|json| json.get().contains('/'));
            containers
                .filter(|container| !has_extended_resource(container))
                .for_each(|container| container.name = None);
        }
        spec.volumes
            .get_or_insert_default()
            .retain(|json| !bound && json.get().contains("\"reference\""));
        self.buffer.clear();
        serde_json::to_writer(&mut self.buffer, pod)?;
        let id = digest_of(&self.buffer);
        match self.classes.get(id) {
            Some(known) => Ok(known),
            None => Ok(self
                .classes
                .insert(id, Arc::new(PodClass::new(id, from_slice(&self.buffer)?)))),
        }
    }
}

fn claims(pod: &wire::Pod) -> Result<Option<Box<Claims>>> {
    let mut claims = Claims::default();
    for json in pod.spec.volumes.iter().flatten() {
        let volume: wire::Volume = serde_json::from_str(json.get())?;
        claims.volumes.push(match volume.persistent_volume_claim {
            Some(source) => PodVolume::Claim {
                name: source.claim_name,
                ephemeral: false,
            },
            None if volume.ephemeral.is_some() => PodVolume::Claim {
                name: format!("{}-{}", pod.metadata.name, volume.name),
                ephemeral: true,
            },
            None if volume.disk.is_some() => {
                // The client has compiled the decoder of Pod; that of Volume alone would be compiled again.
                let wrapped = format!(r#"{{"spec":{{"volumes":[{json}]}}}}"#);
                let wrapped: k8s_openapi::api::core::v1::Pod = from_slice(wrapped.as_bytes())?;
                PodVolume::Inline(Box::new(
                    wrapped.spec.and_then(|s| s.volumes?.pop()).unwrap_or_default(),
                ))
            }
            None => continue,
        });
    }
    let statuses = pod.status.resource_claim_statuses.iter().flatten();
    let statuses: BTreeMap<_, _> = statuses.map(|status| (&status.name, status)).collect();
    for claim in pod.spec.resource_claims.iter().flatten() {
        let status = statuses.get(&claim.name);
        claims.resources.push(PodClaim {
            name: claim.name.clone(),
            claim_name: claim
                .resource_claim_name
                .clone()
                .or_else(|| status?.resource_claim_name.clone()),
            from_template: claim.resource_claim_template_name.is_some(),
            has_status: status.is_some(),
        });
    }
    Ok((claims != Claims::default()).then(|| Box::new(claims)))
}
