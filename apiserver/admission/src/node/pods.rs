//! A kubelet and pods: it makes mirrors of its static pods, and reports on, evicts and deletes what runs on it.
use super::{Restriction, Write, core_object};
use crate::Operation;
use keelson_auth::node::references;
use keelson_machinery::meta;
use keelson_machinery::status::ApiError;
use keelson_machinery::tree::{items, same, text};
use serde_json::Value;

impl Restriction {
    pub(super) async fn pod(&self, w: &Write<'_>) -> Result<(), ApiError> {
        let node = w.node;
        let runs_here = |p: &Value| text(&p["spec"]["nodeName"]) == node;
        match (w.request.subresource, w.request.operation) {
            ("", Operation::Create) => self.mirror_pod(w).await,
            ("", Operation::Delete) if w.request.old.is_some_and(runs_here) => Ok(()),
            ("", Operation::Delete) => w.refuse(format!(
                "node {node:?} can only delete pods with spec.nodeName set to itself"
            )),
            ("", Operation::Update) => w.refuse(format!(
                "unexpected operation \"UPDATE\", node {node:?} can only create and delete mirror pods"
            )),
            ("status", Operation::Update) => status(w),
            ("eviction", Operation::Create) => {
                let name = w.name();
                match core_object(&self.objects, "pods", w.request.namespace, name).await? {
                    None => Err(ApiError::not_found("", "pods", name)),
                    Some(pod) if runs_here(&pod) => Ok(()),
                    Some(_) => w.refuse(format!(
                        "node {node} can only evict pods with spec.nodeName set to itself"
                    )),
                }
            }
            (other, _) => w.refuse(format!(
                "unexpected pod subresource {other:?}, only 'status' and 'eviction' are allowed"
            )),
        }
    }

    async fn mirror_pod(&self, w: &Write<'_>) -> Result<(), ApiError> {
        let (node, pod) = (w.node, w.object);
        if meta::annotation(pod, "kubernetes.io/config.mirror").is_none() {
            return w.refuse(format!(
                "pod does not have \"kubernetes.io/config.mirror\" annotation, node {node:?} can only create mirror pods"
            ));
        }
        if text(&pod["spec"]["nodeName"]) != node {
            return w.refuse(format!(
                "node {node:?} can only create pods with spec.nodeName set to itself"
            ));
        }
        self.owned_by_the_node(w).await?;
        match references::first_of_pod(pod) {
            Some(what) => w.refuse(format!("node {node:?} can not create pods that reference {what}")),
            None => Ok(()),
        }
    }

    /// So that the pod goes with its Node.
    async fn owned_by_the_node(&self, w: &Write<'_>) -> Result<(), ApiError> {
        let node = w.node;
        let owner = match items(&w.object["metadata"]["ownerReferences"]) {
            [one] => one,
            [] => {
                return w.refuse(format!(
                    "node {node:?} can only create pods with an owner reference set to itself"
                ));
            }
            _ => {
                return w.refuse(format!(
                    "node {node:?} can only create pods with a single owner reference set to itself"
                ));
            }
        };
        if owner["apiVersion"] != "v1" || owner["kind"] != "Node" || owner["name"] != node {
            return w.refuse(format!(
                "node {node:?} can only create pods with an owner reference set to itself"
            ));
        }
        if owner["controller"] != true {
            return w.refuse(format!(
                "node {node:?} can only create pods with a controller owner reference set to itself"
            ));
        }
        if owner["blockOwnerDeletion"] == true {
            return w.refuse(format!(
                "node {node:?} must not set blockOwnerDeletion on an owner reference"
            ));
        }
        let known = core_object(&self.objects, "nodes", "", node).await?;
        let known = known.ok_or_else(|| ApiError::not_found("", "nodes", node))?;
        let (given, uid) = (text(&owner["uid"]), meta::uid(&known));
        if given != uid {
            return w.refuse(format!("node {node} UID mismatch: expected {given} got {uid}"));
        }
        Ok(())
    }
}

fn status(w: &Write<'_>) -> Result<(), ApiError> {
    let (node, new, old) = (w.node, w.object, w.request.old.unwrap_or(&Value::Null));
    if text(&old["spec"]["nodeName"]) != node {
        return w.refuse(format!(
            "node {node:?} can only update pod status for pods with spec.nodeName set to itself"
        ));
    }
    if !same(&old["metadata"]["labels"], &new["metadata"]["labels"]) {
        return w.refuse(format!("node {node:?} cannot update labels through pod status"));
    }
    for (field, what) in [
        ("resourceClaimStatuses", "resource claim statues"),
        ("extendedResourceClaimStatus", "extended resource claim status"),
    ] {
        if !same(&old["status"][field], &new["status"][field]) {
            return w.refuse(format!("node {node:?} cannot update {what}"));
        }
    }
    Ok(())
}
