//! The logs of many pods. The nodes filter them, and the API server merges what they send.

mod merge;
mod residents;

use crate::history::{Depth, Journal};
use crate::request::item;
use crate::view::{self, Lookup, View, built_in};
use crate::{Insight, List, Request, Result, Stream};
use futures::{StreamExt, TryStreamExt};
use keelson_kinds::stored::digest;
use keelson_machinery::status::ApiError;
use keelson_machinery::tree::{entries, text};
use keelson_machinery::work;
use keelson_reports::logs::{Filter, KINDS, Line, PodFacts, Query, Record, workload};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Up to this size of a cluster every node is asked, since any may have the logs of a pod that is gone. In a larger
/// one the history names those nodes.
const ASK_ALL_MAX: usize = 64;
const NODES_MAX: usize = 1000;
/// The number of lines in a list. Each takes ten times as much memory there as in a stream.
const LIST_LINES_MAX: usize = 5000;

/// The number of a CronJob's Jobs that a query names. They are part of a URL.
const NAMED_JOBS_MAX: usize = 50;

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
            jobs: String::new(),
        };
        if query.follow && !is_stream {
            return Err(request.invalid("follow", "a list ends; get loglines/all/log instead"));
        }
        if !is_stream {
            query.tail = query.tail.min(Some(LIST_LINES_MAX));
        }
        match (request.text("kind"), query.name.is_empty()) {
            ("", true) => {}
            ("", false) => query.kind = "Pod".into(),
            (_, true) => return Err(request.invalid("name", "a kind needs one")),
            (word, false) => match &*view.kind(word)?.kind {
                "Service" => select_service(&view, &mut query).await?,
                "CronJob" => select_cron_job(&view, &mut query).await?,
                kind if KINDS.contains(&kind) => query.kind = kind.into(),
                _ => return Err(request.invalid("kind", "use a pod, a workload or a Service, or a label selector")),
            },
        }
        Job::from_query(insight, view, query).await
    }

    async fn from_query(insight: &Insight, view: View, mut query: Query) -> Result<Job> {
        if !view.may("get", "", "pods/log", "", "").await {
            query.since = query.since.max(Some(view.beginning(&view.namespace).await?));
        }
        let job = Job {
            view,
            // The nodes match the lines.
            filter: Filter::new(query).map_err(ApiError::bad_request)?.without_pattern(),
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

    /// Returns whether a node may have the lines of a deleted pod that the reader may see.
    async fn may_have_run_on(&self, node: &str) -> Result<bool> {
        let Some(journal) = &self.journal else {
            return Ok(self.view.may("get", "", "pods/log", "", "").await);
        };
        for depth in [Depth::Placements, Depth::AllRings] {
            let deleted = journal.deleted_pods(&self.view, &self.filter.query, depth).await?;
            if deleted.iter().any(|placement| placement.node == node) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// The nodes to ask, each with whether a selected pod is on it now.
    async fn nodes(&self, with_past: bool) -> Result<BTreeMap<String, bool>> {
        let (cluster, query, mut nodes) = (self.view.unchecked(), &self.filter.query, BTreeMap::new());
        if with_past {
            let all = cluster.objects(built_in("nodes")?, "", "").await?;
            let past = match &self.journal {
                _ if all.len() <= ASK_ALL_MAX => all.iter().map(|node| node.meta.name.to_string()).collect(),
                Some(journal) => {
                    let deleted = journal.deleted_pods(&self.view, query, Depth::AllRings).await?;
                    deleted
                        .into_iter()
                        .map(|placement| placement.node)
                        .collect::<BTreeSet<_>>()
                }
                None => Default::default(),
            };
            nodes.extend(past.into_iter().map(|node| (node, false)));
        }
        let name = if query.kind == "Pod" { query.name.as_str() } else { "" };
        for pod in cluster.objects(built_in("pods")?, &query.namespace, name).await? {
            work::step(10);
            let node = view::node_name(&pod);
            let facts = || PodFacts {
                name: pod.meta.name.to_string(),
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

/// Selects a CronJob. Nodes know its scheduled Jobs by their names, and have to be told of those that users have created.
async fn select_cron_job(view: &View, query: &mut Query) -> Result<()> {
    query.kind = "CronJob".into();
    let mut names = Vec::new();
    for job in view
        .unchecked()
        .objects(built_in("jobs")?, &query.namespace, "")
        .await?
    {
        work::step(10);
        let is_scheduled = workload(("Job", &job.meta.name), None) == ("CronJob", query.name.as_str());
        if !is_scheduled && digest::controller(&job.raw()) == Some(("CronJob", &query.name)) {
            names.push(job.meta.name.to_string());
        }
    }
    query.jobs = names[names.len().saturating_sub(NAMED_JOBS_MAX)..].join(",");
    Ok(())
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
    let records = merge::start(Job::new(insight, request, true).await?, true).await?;
    let encode = |chunk: Result<Vec<Record>>| {
        // The status has been sent, so an error becomes the last line.
        let records = chunk.unwrap_or_else(|error| vec![Record::Warning { warning: error.message }]);
        let lines = records
            .iter()
            .map(|record| serde_json::to_string(record).map(|line| line + "\n"));
        lines
            .collect::<Result<String, _>>()
            .map(Into::into)
            .map_err(ApiError::internal)
    };
    Ok(records.map(encode).boxed())
}

/// Returns the last lines of a pod that exists, or of a workload's pods including deleted ones.
pub async fn last_lines(insight: &Insight, view: &View, query: Query) -> Result<Vec<Line>> {
    let with_past = query.kind != "Pod";
    let job = Job::from_query(insight, view.in_namespace(&query.namespace), query).await?;
    let records: Vec<Record> = merge::start(job, with_past).await?.try_concat().await?;
    let line = |record| match record {
        Record::Line(line) => Some(line),
        _ => None,
    };
    Ok(records.into_iter().filter_map(line).collect())
}

pub async fn list(insight: &Insight, view: &View, request: &Request) -> Result<List> {
    let mut list = List::default();
    if view.namespace.is_empty() {
        view.warn("logs are read in one namespace at a time".into());
        return Ok(list);
    }
    let chunks = merge::start(Job::new(insight, request, false).await?, true).await?;
    let mut records = chunks
        .map_ok(|records| futures::stream::iter(records).map(Ok::<_, ApiError>))
        .try_flatten();
    while let Some(record) = records.try_next().await? {
        match record {
            Record::Line(line) => {
                let name = format!("{}.{}", line.pod, line.time.as_nanosecond());
                let line = item(&view.namespace, &name, serde_json::json!(line));
                list.items.push(view.keep(line)?);
            }
            Record::Warning { warning } => view.warn(warning),
            Record::CaughtUp { .. } => {}
        }
    }
    if list.items.len() == LIST_LINES_MAX {
        view.warn(format!(
            "a list has at most {LIST_LINES_MAX} lines: get loglines/all/log for more"
        ));
    }
    Ok(list)
}
