//! Why a pod is where it is, or nowhere.

use crate::request::item;
use crate::view::{self, Lookup, View, built_in, condition};
use crate::{Insight, List, Request, Result, excerpt};
use keelson_machinery::status::ApiError;
use keelson_machinery::{meta, tree};
use serde_json::{Value, json};

/// How much of the scheduler's message is shown. It names every resource that a pod lacks, and a pod can ask for thousands.
const MESSAGE_CHARS_MAX: usize = 2000;

/// For one pod, the verdict of each node. For a list, what the scheduler last said of each pod that waits.
pub async fn list(insight: &Insight, view: &View, request: &Request) -> Result<List> {
    if request.name.is_empty() || view.namespace.is_empty() {
        let (kind, limit) = (built_in("pods")?, request.limit()?);
        let mut pods = view.list(kind).await?;
        pods.retain(|pod| view::node_name(pod).is_empty() && pod.digest.phase() == "Pending");
        if pods.len() > limit {
            view.warn(format!("these are {limit} of {} pods that wait", pods.len()));
        }
        return pods
            .iter()
            .take(limit)
            .map(|pod| view.keep(explanation(&pod.tree(kind)?, None)))
            .collect();
    }
    view.require_get("pods", &request.name).await?;
    let Lookup::Found(pod) = view.get("pods", &view.namespace, &request.name).await? else {
        return Err(ApiError::not_found("", "pods", &request.name));
    };
    // Verdicts and scores show what runs on each node.
    let sees_all = view.may_list("", "nodes", "").await && view.may_list("", "pods", "").await;
    let Some((explain, client)) = insight
        .options
        .explainer
        .zip(view.unchecked().scheduler_client())
        .filter(|_| sees_all)
    else {
        view.warn("the verdict of each node needs the right to list nodes and all pods".into());
        return Ok(List::from_iter([explanation(&pod, None)]));
    };
    let (_turn, mut unbound) = (insight.explaining.lock().await, pod.clone());
    tree::remove(&mut unbound, "spec", "nodeName");
    let verdicts = explain(client, unbound).await.map_err(ApiError::bad_request)?;
    Ok(List::from_iter([view.keep(explanation(&pod, Some(verdicts)))?]))
}

fn explanation(pod: &Value, verdicts: Option<Value>) -> Value {
    let (namespace, name) = (meta::namespace(pod), meta::name(pod));
    let message = condition(pod, "PodScheduled")["message"].as_str();
    let message = message.map(|message| excerpt(message, MESSAGE_CHARS_MAX));
    let mut fields = verdicts.unwrap_or_else(|| json!({"message": message, "best": [], "nodes": []}));
    fields["pod"] = json!({"namespace": namespace, "name": name, "node": pod["spec"]["nodeName"], "nominatedNode": pod["status"]["nominatedNodeName"]});
    item(namespace, name, fields)
}
