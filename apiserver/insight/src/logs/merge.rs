//! Merges the streams of nodes by time: exactly for what was written before the request, and within a window after it.

use super::Job;
use crate::Result;
use futures::future::join_all;
use futures::stream::{BoxStream, FuturesUnordered, StreamExt};
use jiff::Timestamp;
use keelson_client::Lines;
use keelson_reports::logs::{LINE_BYTES_MAX, Line, PATH, Query, Record, Tail};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap, HashMap, HashSet};
use std::time::Duration;
use tokio::sync::mpsc;

/// JSON takes up to six bytes for one, and a line may end with a whole record more.
const RECORD_BYTES_MAX: usize = 16 * LINE_BYTES_MAX;
/// How long a node may search without a match.
const SILENCE_MAX: Duration = Duration::from_secs(120);
/// New lines are held so long, or up to so many bytes, for those of other nodes.
const WINDOW: Duration = Duration::from_millis(400);
const WINDOW_BYTES_MAX: usize = 1 << 20;
const FLUSH_EVERY: Duration = Duration::from_millis(100);
/// Between two checks of a follower's right, and of the nodes of its pods.
const REVIEW_EVERY: Duration = Duration::from_secs(2);
const QUEUED_MAX: usize = 128;

struct Source {
    node: String,
    lines: Lines,
}

impl Source {
    /// `None` if the stream has ended or is broken.
    async fn next(mut self) -> (Source, Option<Record>) {
        let line = self.lines.next().await.ok().flatten();
        let mut record = line.and_then(|line| {
            serde_json::from_slice(&line)
                .map(Record::Line)
                .or_else(|_| serde_json::from_slice(&line))
                .ok()
        });
        if let Some(Record::Line(line)) = &mut record {
            line.node.clone_from(&self.node);
        }
        (self, record)
    }
}

struct Merge {
    job: Job,
    out: mpsc::Sender<Record>,
    /// The nodes whose failure was reported.
    failed: parking_lot::Mutex<HashSet<String>>,
}

/// The work ends when the stream is dropped.
pub async fn start(job: Job) -> Result<BoxStream<'static, Record>> {
    let (nodes, (out, mut records)) = (job.nodes(true).await?, mpsc::channel(QUEUED_MAX));
    let merge = Merge {
        job,
        out,
        failed: Default::default(),
    };
    tokio::spawn(async move {
        tokio::select! {
            () = merge.out.closed() => {}
            outcome = merge.run(nodes) => if let Err(error) = outcome {
                merge.warn(error.message).await;
            }
        }
    });
    Ok(futures::stream::poll_fn(move |cx| records.poll_recv(cx)).boxed())
}

impl Merge {
    async fn send(&self, record: Record) {
        // `start` sees that the client has gone.
        let _ = self.out.send(record).await;
    }

    async fn warn(&self, warning: String) {
        self.send(Record::Warning { warning }).await;
    }

    /// A node is named only to those who know of it.
    async fn fail(&self, node: &str, has_pod: bool, why: &str) {
        let sees_nodes = self.job.view.may_list("", "nodes", "").await;
        if (has_pod || sees_nodes) && self.failed.lock().insert(node.into()) {
            self.warn(format!(
                "lines of node {node} are missing: {}",
                if sees_nodes { why } else { "it does not respond" }
            ))
            .await;
        }
    }

    async fn open(&self, node: String, has_pod: bool, query: Query) -> Option<Source> {
        let path = format!("{PATH}?{}", serde_urlencoded::to_string(query).ok()?);
        match crate::usage::call(&self.job.view, &node, &path).await {
            Ok(body) => {
                return Some(Source {
                    node,
                    lines: Lines::bounded(body, RECORD_BYTES_MAX),
                });
            }
            Err(error) => self.fail(&node, has_pod, &error).await,
        }
        None
    }

    /// The next of a node's past lines. The source is lost if it breaks before the end of these.
    async fn next_past(&self, mut source: Source, nodes: &BTreeMap<String, bool>) -> Option<(Source, Option<Line>)> {
        let node = source.node.clone();
        while let Ok((same, Some(record))) = tokio::time::timeout(SILENCE_MAX, source.next()).await {
            match record {
                Record::Line(line) => return Some((same, Some(line))),
                Record::CaughtUp { .. } => return Some((same, None)),
                warning => self.send(warning).await,
            }
            source = same;
        }
        self.fail(&node, nodes.get(&node) == Some(&true), "its response has broken off")
            .await;
        None
    }

    async fn run(&self, nodes: BTreeMap<String, bool>) -> Result<()> {
        let (query, began) = (&self.job.filter.query, Timestamp::now());
        let opening = Vec::from_iter(
            nodes
                .iter()
                .map(|(node, has_pod)| self.open(node.clone(), *has_pod, query.clone())),
        );
        let mut sources = join_all(opening).await;
        let (mut tail, mut newest) = (Tail::default(), HashMap::new());
        // `None` sorts first, so every source is read before a line goes out.
        let mut heads = BinaryHeap::from_iter((0..sources.len()).map(|at| Reverse((None::<Line>, at))));
        while let Some(Reverse((line, at))) = heads.pop() {
            if let Some(line) = line {
                newest.insert(line.node.clone(), line.time);
                match query.tail {
                    Some(count) => tail.push(line, count),
                    None => self.send(Record::Line(line)).await,
                }
            }
            if let Some(source) = sources[at].take()
                && let Some((source, line)) = self.next_past(source, &nodes).await
            {
                sources[at] = Some(source);
                heads.extend(line.map(|line| Reverse((Some(line), at))));
            }
            tokio::task::coop::consume_budget().await;
        }
        if newest.is_empty() && !nodes.values().any(|has_pod| *has_pod) {
            self.warn(format!(
                "no such pod is on a node in namespace {}, and no lines of earlier ones match",
                query.namespace
            ))
            .await;
        }
        for record in tail.into_records().chain([Record::CaughtUp { caught_up: true }]) {
            self.send(record).await;
        }
        match query.follow {
            true => {
                self.follow(sources.into_iter().flatten().collect(), newest, began)
                    .await
            }
            false => Ok(()),
        }
    }

    /// A node that is opened again goes on after its `newest` line.
    async fn follow(
        &self,
        sources: Vec<Source>,
        mut newest: HashMap<String, Timestamp>,
        began: Timestamp,
    ) -> Result<()> {
        let mut open = HashSet::<_>::from_iter(sources.iter().map(|source| source.node.clone()));
        let (mut reading, mut opening) = (
            FuturesUnordered::from_iter(sources.into_iter().map(Source::next)),
            FuturesUnordered::new(),
        );
        let [mut flush, mut review] = [FLUSH_EVERY, REVIEW_EVERY].map(tokio::time::interval);
        review.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let mut window = Window::default();
        loop {
            tokio::select! {
                Some((source, record)) = reading.next() => {
                    if record.is_none() {
                        open.remove(&source.node);
                        continue;
                    }
                    if let Some(Record::Line(line)) = record {
                        newest.insert(line.node.clone(), line.time);
                        window.push(line);
                    }
                    reading.push(source.next());
                }
                Some((node, source)) = opening.next() => match source {
                    Some(source) => reading.push(Source::next(source)),
                    None => drop(open.take::<String>(&node)),
                },
                _ = review.tick() => {
                    self.job.authorize().await?;
                    for node in self.job.nodes(false).await?.into_keys().filter(|node| open.insert(node.clone())) {
                        let after = newest.get(&node).and_then(|time| time.checked_add(Duration::from_nanos(1)).ok());
                        let query = self.job.filter.query.clone();
                        let query = Query { since: after.max(Some(began)).max(query.since), tail: None, ..query };
                        opening.push(async move { (node.clone(), self.open(node, true, query).await) });
                    }
                }
                _ = flush.tick() => {}
            }
            while let Some(line) = window.pop() {
                self.send(Record::Line(line)).await;
            }
        }
    }
}

/// New lines by their time and the order of their arrival.
#[derive(Default)]
struct Window {
    lines: BTreeMap<(Timestamp, u64), (std::time::Instant, Line)>,
    arrivals: u64,
    bytes: usize,
}

impl Window {
    fn push(&mut self, line: Line) {
        self.arrivals += 1;
        self.bytes += line.size_bytes();
        self.lines
            .insert((line.time, self.arrivals), (std::time::Instant::now(), line));
    }

    /// The oldest, once it has waited.
    fn pop(&mut self) -> Option<Line> {
        let oldest = self
            .lines
            .first_entry()
            .filter(|oldest| oldest.get().0.elapsed() >= WINDOW || self.bytes > WINDOW_BYTES_MAX)?;
        let (_, line) = oldest.remove();
        self.bytes -= line.size_bytes();
        Some(line)
    }
}
