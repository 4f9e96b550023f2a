//! CPU and memory over the last hour. The nodes keep the samples, and are asked for those of one page.

use crate::node_response::{NODE_TIMEOUT, NodeError, NodeResponse};
use crate::request::item;
use crate::view::{self, View, built_in};
use crate::{List, Request, Result};
use futures::{StreamExt, TryStreamExt};
use jiff::Timestamp;
use keelson_kinds::stored::Object;
use keelson_machinery::tree::text;
use keelson_reports::{Sample, USAGE_PATH, Usage};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;

const NODES_AT_ONCE: usize = 32;
const REPORT_BYTES_MAX: usize = 8 << 20;
/// What a node may give for one series.
const SAMPLES_MAX: usize = 256;

pub async fn pods(view: &View, request: &Request) -> Result<List> {
    let query =
        serde_urlencoded::to_string([("namespace", &view.namespace), ("pod", &request.name)]).unwrap_or_default();
    page(view, request, "pods", &query).await
}

pub async fn nodes(view: &View, request: &Request) -> Result<List> {
    page(view, request, "nodes", "node=true").await
}

fn key(object: &Object) -> String {
    format!("{}/{}", object.meta.namespace, object.meta.name)
}

async fn page(view: &View, request: &Request, plural: &str, query: &str) -> Result<List> {
    let (is_pods, limit) = (plural == "pods", request.limit()?);
    let mut objects = view.select(built_in(plural)?, request).await?;
    objects.retain(|object| {
        (request.name.is_empty() || request.name == *object.meta.name)
            && !(is_pods && view::node_name(object).is_empty())
            && *key(object) > *request.text("continue")
    });
    objects.sort_by(|a, b| a.key.cmp(&b.key));
    let continue_token = if objects.len() > limit {
        key(&objects[limit - 1])
    } else {
        String::new()
    };
    let mut by_node = BTreeMap::<String, Vec<Arc<Object>>>::new();
    for object in objects.into_iter().take(limit) {
        let node = if is_pods {
            view::node_name(&object)
        } else {
            &object.meta.name
        };
        by_node.entry(node.into()).or_default().push(object);
    }
    let read = |(node, objects): (String, Vec<Arc<Object>>)| async move {
        match report(view, &node, query).await {
            Ok(usage) => items(view, &usage, &objects, is_pods),
            Err(NodeError::Refused(error)) => Err(error),
            Err(NodeError::Failed(error)) => {
                tracing::debug!(node, error, "read the usage of a node");
                view.warn(format!("node {node} does not report its usage"));
                Ok(Vec::new())
            }
        }
    };
    let reports = futures::stream::iter(by_node).map(read).buffer_unordered(NODES_AT_ONCE);
    let items = reports.try_concat().await?;
    Ok(List {
        continue_token,
        ..BTreeMap::from_iter(items).into_values().collect()
    })
}

/// Returns the items of the objects that are on one node, each with its key. A node is believed about no others.
fn items(view: &View, usage: &Usage, objects: &[Arc<Object>], is_pods: bool) -> Result<Vec<(String, Value)>> {
    let mut items = Vec::new();
    for object in objects {
        let samples = if is_pods {
            pod_samples(usage, object)?
        } else {
            &usage.node
        };
        if let Some(item) = series(object, samples) {
            items.push((key(object), view.keep(item)?));
        }
    }
    Ok(items)
}

/// Returns the samples of a pod, without those of an earlier pod of its name.
fn pod_samples<'a>(usage: &'a Usage, pod: &Object) -> Result<&'a [Sample]> {
    let samples = usage.pods.get(&key(pod)).map_or(&[][..], Vec::as_slice);
    if let Some(uid) = usage.uids.get(&key(pod)) {
        return Ok(if *uid == view::uid_on_node(pod)? { samples } else { &[] });
    }
    // A node of an earlier release keeps its samples by name.
    let tree = pod.tree(built_in("pods")?)?;
    let created = text(&tree["metadata"]["creationTimestamp"]).parse::<Timestamp>();
    let created = created.unwrap_or(Timestamp::MAX).as_second();
    Ok(&samples[samples.partition_point(|(time, ..)| i64::from(*time) <= created)..])
}

async fn report(view: &View, node: &str, query: &str) -> Result<Usage, NodeError> {
    let path = format!("{USAGE_PATH}?{query}");
    let mut response = NodeResponse::open(view, node, &path, REPORT_BYTES_MAX).await?;
    let document = tokio::time::timeout(NODE_TIMEOUT, response.next_line()).await;
    let document = document.map_err(NodeError::failed)??;
    serde_json::from_slice(&document.unwrap_or_default()).map_err(NodeError::failed)
}

fn series(object: &Object, samples: &[Sample]) -> Option<Value> {
    let recent = samples.iter().skip(samples.len().saturating_sub(SAMPLES_MAX));
    let (times, cpu, memory): (Vec<u32>, Vec<u32>, Vec<u64>) = recent.copied().collect();
    let quantities = |cpu: &u32, memory: &u64| json!({"cpu": format!("{}m", cpu.div_ceil(1000)), "memory": format!("{}Mi", memory.div_ceil(1 << 20))});
    let fields = json!({
        "last": quantities(cpu.last()?, memory.last()?), "peak": quantities(cpu.iter().max()?, memory.iter().max()?),
        "times": times, "cpuMicrocores": cpu, "memoryBytes": memory,
    });
    Some(item(&object.meta.namespace, &object.meta.name, fields))
}
