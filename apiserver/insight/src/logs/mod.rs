//! The logs of many pods. The nodes filter them, and the API server merges what they send.

mod merge;

use crate::history::Journal;
use crate::request::item;
use crate::view::{self, Lookup, View, built_in};
use crate::{Insight, List, Request, Result, Stream};
use futures::StreamExt;
use keelson_machinery::status::ApiError;
use keelson_machinery::tree::{entries, text};
use keelson_reports::logs::{Filter, KINDS, PodFacts, Query, Record};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Up to this size of a cluster every node is asked, since any may have the logs of a pod that is gone. In a larger
/// one the history names those nodes.
const ASK_ALL_MAX: usize = 64;
const NODES_MAX: usize = 1000;
const RECORDS_PER_CHUNK: usize = 128;

/// An authorized query.
struct Job {
    view: View,
    filter: Filter,
    journal: Option<Arc<Journal>>,
}

impl Job {
    async fn new(insight: &Insight, request: &Request, is_stream: bool) -> Result<Job> {
        let view = insight.view(request);
        let mut query = Query {
            namespace: view.namespace.clone(),
            kind: String::new(),
            name: request.text("name").into(),
            label_selector: request.labels.to_string(),
            container: request.text("container").into(),
            grep: request.text("grep").into(),
            since: request.since()?,
            tail: request
                .parse("tail", "use a number")?
                .or((!is_stream).then_some(request.limit()?)),
            follow: request.flag("follow")?,
        };
        if query.follow && !is_stream {
            return Err(request.invalid("follow", "a list ends; get loglines/all/log instead"));
        }
        match (request.text("kind"), query.name.is_empty()) {
            ("", true) => {}
            ("", false) => query.kind = "Pod".into(),
            (_, true) => return Err(request.invalid("name", "a kind needs one")),
            (word, false) => match &*view.kind(word)?.kind {
                "Service" => select_service(&view, &mut query).await?,
                kind if KINDS.contains(&kind) => query.kind = kind.into(),
                _ => return Err(request.invalid("kind", "use a pod, a workload or a Service, or a label selector")),
            },
        }
        if !view.may("get", "", "pods/log", "", "").await {
            query.since = query.since.max(Some(view.beginning(&view.namespace).await?));
        }
        let job = Job {
            view,
            filter: Filter::new(query).map_err(ApiError::bad_request)?,
            journal: insight.journal.clone(),
        };
        job.authorize().await.map(|()| job)
    }

    async fn authorize(&self) -> Result<()> {
        let query = &self.filter.query;
        self.view
            .renewed()
            .require_get("pods/log", if query.kind == "Pod" { &query.name } else { "" })
            .await
    }

    /// The nodes to ask, each with whether a selected pod is on it now.
    async fn nodes(&self, with_past: bool) -> Result<BTreeMap<String, bool>> {
        let (cluster, query, mut nodes) = (self.view.unchecked(), &self.filter.query, BTreeMap::new());
        if with_past {
            let all = cluster.objects(built_in("nodes")?, "", "").await?;
            let past = match &self.journal {
                _ if all.len() <= ASK_ALL_MAX => all.iter().map(|node| node.meta.name.clone()).collect(),
                Some(journal) => {
                    journal
                        .nodes_of_deleted_pods(&query.namespace, &query.name, query.since)
                        .await?
                }
                None => Default::default(),
            };
            nodes.extend(past.into_iter().map(|node| (node, false)));
        }
        for pod in cluster.objects(built_in("pods")?, &query.namespace, "").await? {
            tokio::task::coop::consume_budget().await;
            let node = view::node_name(&pod);
            let facts = || PodFacts {
                name: pod.meta.name.clone(),
                labels: pod
                    .meta
                    .labels
                    .iter()
                    .map(|(key, value)| (key.into(), value.into()))
                    .collect(),
                owner: view::controller(&pod).map(|(kind, name)| (kind.into(), name.into())),
            };
            if !node.is_empty() && nodes.get(node) != Some(&true) && self.filter.selects(&facts()) {
                nodes.insert(node.into(), true);
            }
        }
        match nodes.len() {
            ..=NODES_MAX => Ok(nodes),
            count => Err(ApiError::bad_request(format!(
                "these pods are or were on {count} nodes: limit is {NODES_MAX}; select fewer"
            ))),
        }
    }
}

async fn select_service(view: &View, query: &mut Query) -> Result<()> {
    let name = std::mem::take(&mut query.name);
    view.require_get("services", &name).await?;
    let Lookup::Found(service) = view.get("services", &view.namespace, &name).await? else {
        return Err(ApiError::not_found("", "services", &name));
    };
    let terms =
        Vec::from_iter(entries(&service["spec"]["selector"]).map(|(key, value)| format!("{key}={}", text(value))));
    if terms.is_empty() {
        return Err(ApiError::bad_request(format!("Service {name} has no selector")));
    }
    query.label_selector = format!("{},{}", terms.join(","), query.label_selector)
        .trim_end_matches(',')
        .into();
    Ok(())
}

pub async fn stream(insight: &Insight, request: &Request) -> Result<Stream> {
    let records = merge::start(Job::new(insight, request, true).await?).await?;
    let encode = |records: Vec<Record>| {
        let lines = records
            .iter()
            .map(|record| serde_json::to_string(record).map(|line| line + "\n"));
        lines
            .collect::<Result<String, _>>()
            .map(Into::into)
            .map_err(ApiError::internal)
    };
    Ok(records.ready_chunks(RECORDS_PER_CHUNK).map(encode).boxed())
}

pub async fn list(insight: &Insight, view: &View, request: &Request) -> Result<List> {
    let mut list = List::default();
    if view.namespace.is_empty() {
        view.warn("logs are read in one namespace at a time".into());
        return Ok(list);
    }
    let mut records = merge::start(Job::new(insight, request, false).await?).await?;
    while let Some(record) = records.next().await {
        match record {
            Record::Line(line) => list.items.push(item(
                &view.namespace,
                &format!("{}.{}", line.pod, line.time.as_nanosecond()),
                serde_json::json!(line),
            )),
            Record::Warning { warning } => view.warn(warning),
            Record::CaughtUp { .. } => {}
        }
    }
    Ok(list)
}
