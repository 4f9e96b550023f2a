//! Writes the status of ResourceClaims.
use super::allocator::Solution;
use super::inventory::Device;
use super::kinds::ResourceClaim;
use super::requests::Wish;
use crate::framework::PodInfo;
use crate::plugins::stored::{Writable, Writer};
use keelson_upstream::{Features, Gate, KubernetesVersion};
use serde_json::{Value, json};
use std::sync::Arc;

const FINALIZER: &str = "resource.kubernetes.io/delete-protection";

/// The claim's part of a solution, as `status.allocation`.
pub fn allocation(claim: &Arc<ResourceClaim>, solution: &Solution, node: &str, features: &Features) -> Value {
    let own = || solution.iter().filter(|(wish, _)| wish.is_of(claim));
    let results = own().map(|(wish, device)| {
        let slice = &device.slice.spec;
        let mut result = json!({"request": wish.name, "driver": slice.driver, "pool": slice.pool.name, "device": device.json()["name"],
            "adminAccess": wish.admin_access.then_some(true),
            "tolerations": (!wish.tolerations.is_empty()).then_some(&wish.tolerations)});
        if let Some(share) = wish.share(device) {
            result["shareID"] = uuid::Uuid::new_v4().to_string().into();
            result["consumedCapacity"] = json!(share);
        }
        if !device.spec().binding_conditions.is_empty() {
            result["bindingConditions"] = json!(device.spec().binding_conditions);
            result["bindingFailureConditions"] = json!(device.spec().binding_failure_conditions);
        }
        result
    });
    let (mut wishes, devices): (Vec<_>, Vec<_>) = own().map(|(wish, device)| (&**wish, device)).unzip();
    wishes.dedup_by(|a, b| a.name == b.name);
    let config = configuration(claim, &wishes, features.version());
    let mut allocation = json!({"devices": {"results": results.collect::<Value>(), "config": config},
        "nodeSelector": node_term(&devices, node).map(|term| json!({"nodeSelectorTerms": [term]}))});
    if features.has(Gate::DRADeviceBindingConditions) {
        allocation["allocationTimestamp"] = format!("{:.0}", jiff::Timestamp::now()).into();
    }
    allocation
}

/// The configuration of each class that is used, then that of the claim.
fn configuration(claim: &ResourceClaim, wishes: &[&Wish], version: KubernetesVersion) -> Vec<Value> {
    let entry = |source: &str, requests: &[String], opaque: &Value| {
        let applies_to_all = version >= KubernetesVersion::V1_36 && wishes.iter().all(|wish| wish.is_among(requests));
        json!({"source": source, "requests": if applies_to_all { &[] } else { requests }, "opaque": opaque})
    };
    let mut all = Vec::new();
    for wish in wishes {
        let users = wishes.iter().filter(|other| Arc::ptr_eq(&other.class, &wish.class));
        let requests: Vec<_> = users.map(|other| other.name.clone()).collect();
        if requests.first() == Some(&wish.name) {
            let entries = wish.class.spec.config.iter();
            all.extend(entries.map(|c| entry("FromClass", &requests, &c.opaque)));
        }
    }
    for c in &claim.spec.devices.config {
        if c.requests.is_empty() || wishes.iter().any(|wish| wish.is_among(&c.requests)) {
            all.push(entry("FromClaim", &c.requests, &c.opaque));
        }
    }
    all
}

/// Selects the nodes that reach all of the devices; `None` means every node.
fn node_term(devices: &[&Device], node: &str) -> Option<Value> {
    let (mut fields, mut labels) = (Vec::new(), Vec::new());
    for device in devices {
        let nodes = device.nodes();
        let terms = nodes
            .node_selector
            .as_ref()
            .map_or(&[][..], |selector| &selector.node_selector_terms);
        // Alternative terms, which only a device can have, do not merge into one.
        if !nodes.node_name.is_empty() || device.spec().binds_to_node || terms.len() > 1 {
            let name = json!({"key": "metadata.name", "operator": "In", "values": [node]});
            return Some(json!({"matchFields": [name]}));
        }
        for term in terms {
            for (all, more) in [
                (&mut fields, &term.match_fields),
                (&mut labels, &term.match_expressions),
            ] {
                let new: Vec<_> = more
                    .iter()
                    .flatten()
                    .filter(|requirement| !all.contains(requirement))
                    .collect();
                all.extend(new);
            }
        }
    }
    (fields.len() + labels.len() > 0).then(|| json!({"matchFields": fields, "matchExpressions": labels}))
}

/// Reserves the claim for the pod, and writes its new allocation if it has one.
pub async fn reserve(
    writer: &Writer,
    seen: &Arc<ResourceClaim>,
    allocation: Option<&Value>,
    pod: &PodInfo,
) -> Result<Arc<ResourceClaim>, String> {
    let check = |claim: &ResourceClaim| {
        let what = match &claim.status.allocation {
            _ if claim.metadata.deletion_timestamp.is_some() => "deleted",
            current if *current == seen.status.allocation => return Ok(()),
            Some(_) => "allocated elsewhere",
            None => "deallocated",
        };
        Err(format!("claim {} got {what} in the meantime", claim.metadata.key()))
    };
    let protect = |claim: &ResourceClaim| {
        check(claim)?;
        let is_needed = allocation.is_some() && !claim.metadata.finalizers.iter().any(|name| name == FINALIZER);
        Ok(is_needed.then(|| json!({"metadata": {"finalizers": [FINALIZER]}})))
    };
    let reserve = |claim: &ResourceClaim| {
        check(claim)?;
        let mut status = json!({"reservedFor": [{"resource": "pods", "name": pod.name(), "uid": pod.uid()}]});
        if let Some(allocation) = allocation {
            status["allocation"] = allocation.clone();
        }
        Ok(Some(json!({"status": status})))
    };
    let protected = writer.update(seen.clone(), "", &protect).await?;
    writer.update(protected, "/status", &reserve).await
}

/// Removes the pod's reservation.
pub async fn unreserve(writer: &Writer, claim: Arc<ResourceClaim>, pod: &PodInfo) -> Result<(), String> {
    let patch = json!({"status": {"reservedFor": [{"$patch": "delete", "uid": pod.uid()}]}});
    let change = |claim: &ResourceClaim| Ok(claim.is_reserved_for(pod.uid()).then(|| patch.clone()));
    writer.update(claim, "/status", &change).await.map(drop)
}

/// Whether no other pod uses the claim.
pub fn is_idle(claim: &ResourceClaim, pod: &PodInfo) -> bool {
    claim
        .status
        .reserved_for
        .iter()
        .all(|consumer| consumer.uid == pod.uid())
}

/// Removes the allocation of an idle claim.
pub async fn deallocate(writer: &Writer, claim: Arc<ResourceClaim>, pod: &PodInfo) -> Result<(), String> {
    let change = |claim: &ResourceClaim| match is_idle(claim, pod) {
        true => Ok(Some(
            json!({"status": {"reservedFor": null, "allocation": null, "devices": null}}),
        )),
        false => Err(format!("claim {} got reserved in the meantime", claim.metadata.key())),
    };
    writer.update(claim, "/status", &change).await.map(drop)
}

/// Deletes a claim that the scheduler has created. Its devices are free at once, since no pod has run with them.
pub async fn delete(writer: &Writer, claim: Arc<ResourceClaim>) -> Result<(), String> {
    let patch = json!({"metadata": {"$deleteFromPrimitiveList/finalizers": [FINALIZER]}});
    let claim = writer.update(claim, "", &|_| Ok(Some(patch.clone()))).await?;
    let options = json!({"preconditions": {"uid": claim.metadata.uid}});
    writer
        .write(http::Method::DELETE, &claim.path(), options)
        .await
        .map(drop)
}
