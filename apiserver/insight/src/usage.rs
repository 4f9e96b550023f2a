//! CPU and memory over the last hour. The nodes keep the samples, and are asked for those of one page.

use crate::request::item;
use crate::view::{self, View, built_in, condition};
use crate::{List, Request, Result};
use futures::StreamExt;
use keelson_kinds::stored::Object;
use keelson_reports::{Sample, USAGE_PATH, Usage};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

const NODES_AT_ONCE: usize = 32;
const NODE_TIMEOUT: Duration = Duration::from_secs(3);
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
        (request.name.is_empty() || request.name == object.meta.name)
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
    // A node is believed only about itself and its own pods.
    let read = |(node, objects): (String, Vec<Arc<Object>>)| async move {
        let usage = report(view, &node, query).await.inspect_err(|error| {
            tracing::debug!(node, error, "read the usage of a node");
            view.warn(format!("node {node} does not report its usage"));
        });
        let usage = usage.unwrap_or_default();
        let samples = |object| {
            if is_pods {
                usage.pods.get(&key(object))
            } else {
                Some(&usage.node)
            }
        };
        Vec::from_iter(
            objects
                .iter()
                .filter_map(|object| Some((key(object), series(object, samples(object)?)?))),
        )
    };
    let items = futures::stream::iter(by_node)
        .map(read)
        .buffer_unordered(NODES_AT_ONCE)
        .concat()
        .await;
    Ok(List {
        continue_token,
        ..BTreeMap::from_iter(items).into_values().collect()
    })
}

/// Opens a response of a kubelet. One that has stopped reporting is not waited for.
pub async fn call(view: &View, node: &str, path: &str) -> Result<keelson_client::Body, String> {
    let kind = built_in("nodes").map_err(|error| error.message)?;
    let found = view
        .unchecked()
        .objects(kind, "", node)
        .await
        .map_err(|error| error.message)?
        .pop();
    if found.is_none_or(|node| {
        !node.digest.is_well
            && node
                .tree(kind)
                .is_ok_and(|node| condition(&node, "Ready")["status"] == "Unknown")
    }) {
        return Err("it has stopped reporting".into());
    }
    tokio::time::timeout(NODE_TIMEOUT, view.unchecked().kubelet(node, path))
        .await
        .map_err(|error| error.to_string())?
}

async fn report(view: &View, node: &str, query: &str) -> Result<Usage, keelson_client::transport::BoxError> {
    let mut lines = keelson_client::Lines::bounded(
        call(view, node, &format!("{USAGE_PATH}?{query}")).await?,
        REPORT_BYTES_MAX,
    );
    Ok(serde_json::from_slice(
        &tokio::time::timeout(NODE_TIMEOUT, lines.next())
            .await??
            .unwrap_or_default(),
    )?)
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
