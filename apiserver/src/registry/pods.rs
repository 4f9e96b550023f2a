//! Binding of a pod to a node, and the conditions that the server itself writes.

use super::{RACE_RETRIES_MAX, Registry, WriteRequest, put_bytes};
use keelson_admission::Operation;
use keelson_kinds::stored;
use keelson_machinery::meta;
use keelson_machinery::status::{ApiError, FieldError};
use serde_json::{Value, json};

impl Registry {
    /// Assigns a pod to a node (upstream: pkg/registry/core/pod/storage.BindingREST).
    pub async fn bind(&self, ask: &WriteRequest, binding: &Value) -> Result<(), ApiError> {
        // A Binding that is posted to `bindings` is the older way to the same.
        let ask = &WriteRequest {
            subresource: "binding".into(),
            ..ask.clone()
        };
        let mut binding = binding.clone();
        self.mutate(ask, Operation::Create, &mut binding, None).await?;
        if meta::name(&binding) != ask.name {
            return Err(ApiError::bad_request(
                "name in URL does not match name in Binding object",
            ));
        }
        let node = target(ask, &binding)?;
        self.admit(ask, Operation::Create, &binding, None).await?;
        let mut cached = self.cached(ask);
        for _ in 0..RACE_RETRIES_MAX {
            let mut current = self
                .current_or(ask, cached.take())
                .await?
                .ok_or_else(|| ask.not_found())?;
            let outcome = self
                .bind_once(ask, current.value.take(), current.base(), &binding, node)
                .await;
            if self.confirm(ask, &current, outcome).await?.is_some() {
                return Ok(());
            }
        }
        Err(ask.conflict(super::MODIFIED))
    }

    /// `None` when the race was lost.
    async fn bind_once(
        &self,
        ask: &WriteRequest,
        mut pod: Value,
        base: super::Base,
        binding: &Value,
        node: &str,
    ) -> Result<Option<()>, ApiError> {
        let precondition = |what: &str, wanted: &str, is: &str| match wanted.is_empty() || wanted == is {
            true => Ok(()),
            false => Err(ask.conflict(&format!(
                "Precondition failed: {what} in precondition: {wanted}, {what} in object meta: {is}"
            ))),
        };
        precondition("UID", meta::uid(binding), meta::uid(&pod))?;
        precondition(
            "ResourceVersion",
            meta::resource_version(binding),
            meta::resource_version(&pod),
        )?;
        if let Some(why) = unbindable(&pod) {
            return Err(ApiError::conflict("", "pods/binding", &ask.name, &why));
        }
        pod["spec"]["nodeName"] = node.into();
        if let Some(status) = pod["status"].as_object_mut() {
            // The hint has served: autoscalers would count the pod twice.
            status.remove("nominatedNodeName");
        }
        for (set, field) in [
            (meta::set_annotation as fn(&mut Value, &str, &str), "annotations"),
            (meta::set_label, "labels"),
        ] {
            for (k, v) in binding["metadata"][field].as_object().into_iter().flatten() {
                set(&mut pod, k, v.as_str().unwrap_or_default());
            }
        }
        set_condition(&mut pod, "PodScheduled", "", "");
        let bytes = stored::encode(&ask.resource, pod).await?;
        if ask.dry_run {
            return Ok(Some(()));
        }
        Ok(put_bytes(self, ask, bytes, base, &mut Default::default())
            .await?
            .map(drop))
    }
}

fn target<'a>(ask: &WriteRequest, binding: &'a Value) -> Result<&'a str, ApiError> {
    let target = &binding["target"];
    let (kind, node) = (target["kind"].as_str(), target["name"].as_str());
    let invalid = |e: FieldError| Err(ApiError::invalid("", "Binding", &ask.name, &[e]));
    match (kind.unwrap_or_default(), node.unwrap_or_default()) {
        (kind, _) if !matches!(kind, "" | "Node") => invalid(FieldError::not_supported(
            "target.kind",
            &kind.into(),
            &["Node", "<empty>"],
        )),
        (_, "") => invalid(FieldError::required("target.name", "")),
        (_, node) => Ok(node),
    }
}

/// Why the pod cannot be given a node now.
fn unbindable(pod: &Value) -> Option<String> {
    let name = meta::name(pod);
    if meta::deletion_timestamp(pod).is_some() {
        return Some(format!("pod {name} is being deleted, cannot be assigned to a host"));
    }
    if let Some(node) = pod["spec"]["nodeName"].as_str().filter(|n| !n.is_empty()) {
        return Some(format!("pod {name} is already assigned to node {node:?}"));
    }
    let gated = pod["spec"]["schedulingGates"].as_array().is_some_and(|g| !g.is_empty());
    gated.then(|| format!("pod {name} has non-empty .spec.schedulingGates"))
}

/// Sets a condition to True. Its time of transition stays when it was so before
/// (upstream: pkg/api/pod, UpdatePodCondition).
pub(super) fn set_condition(pod: &mut Value, kind: &str, reason: &str, message: &str) {
    let mut condition = json!({
        "type": kind, "status": "True", "lastProbeTime": null,
        "lastTransitionTime": keelson_machinery::time::format(jiff::Timestamp::now()),
    });
    for (field, text) in [("reason", reason), ("message", message)] {
        if !text.is_empty() {
            condition[field] = text.into();
        }
    }
    if !pod["status"].is_object() {
        pod["status"] = json!({});
    }
    if !pod["status"]["conditions"].is_array() {
        pod["status"]["conditions"] = json!([]);
    }
    let Some(all) = pod["status"]["conditions"].as_array_mut() else {
        return;
    };
    match all.iter_mut().find(|c| c["type"] == kind) {
        Some(c) => {
            if c["status"] == "True" {
                condition["lastTransitionTime"] = c["lastTransitionTime"].clone();
            }
            *c = condition;
        }
        None => all.push(condition),
    }
}
