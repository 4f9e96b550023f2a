//! `/podLogs`: the logs of many pods in one stream. Each query has a thread of low priority.

use super::State;
use super::answer::{self, Refusal};
use crate::logs::archive::facts;
use crate::logs::gather::Gatherer;
use crate::pod::PodExt;
use bytes::Bytes;
use http::{Response, StatusCode};
use keelson_client::Body;
use keelson_reports::logs::{Filter, Query, Record};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;

const QUERIES_MAX: usize = 128;
const NAMESPACE_QUERIES_MAX: usize = 16;
const CHUNK_BYTES: usize = 32 << 10;
const FOLLOW_EVERY: Duration = Duration::from_millis(250);
const NICENESS: i32 = 10;

/// The namespace of each query in progress.
#[derive(Default)]
pub struct Queries(parking_lot::Mutex<Vec<Arc<str>>>);

impl Queries {
    /// The query counts while the result lives.
    fn begin(&self, namespace: &str) -> Result<Arc<str>, Refusal> {
        let (mut all, place) = (self.0.lock(), Arc::<str>::from(namespace));
        all.retain(|other| Arc::strong_count(other) > 1);
        // No namespace gets more queries than stay free for the others.
        let limit = NAMESPACE_QUERIES_MAX.min(QUERIES_MAX - all.len());
        if all.iter().filter(|other| **other == place).count() >= limit {
            return Err(Refusal::new(
                StatusCode::TOO_MANY_REQUESTS,
                "too many queries of logs at once",
            ));
        }
        all.push(place.clone());
        Ok(place)
    }
}

pub fn serve(state: &Arc<State>, query: &str) -> Result<Response<Body>, Refusal> {
    let query: Query = serde_urlencoded::from_str(query).map_err(|error| Refusal::bad_request(error.to_string()))?;
    let place = state.log_queries.begin(&query.namespace)?;
    let roots = [
        state.agent.options.pod_logs_dir.clone(),
        state.agent.log_archive.root.clone(),
    ];
    let (state, (sender, chunks)) = (state.clone(), mpsc::channel(2));
    let run = move || {
        // On Linux it concerns this thread alone, and a failure costs only fairness.
        let _ = rustix::process::nice(NICENESS);
        // Compiling a pattern is too costly for the shared threads.
        match Filter::new(query) {
            Ok(filter) => send_all(&state, Gatherer::new(filter, roots), &sender),
            Err(warning) => {
                let line = format!("{}\n", serde_json::json!(Record::Warning { warning }));
                // It fails only if the client has gone.
                let _ = sender.blocking_send(Ok(line.into()));
            }
        }
        drop(place);
    };
    std::thread::Builder::new()
        .name("pod-logs".into())
        .spawn(run)
        .map_err(Refusal::internal)?;
    Ok(answer::stream(chunks))
}

fn send_all(state: &State, mut gatherer: Gatherer, sender: &mpsc::Sender<std::io::Result<Bytes>>) {
    let live = |uid: &str| {
        state
            .pods
            .list()
            .iter()
            .find(|pod| pod.uid() == uid)
            .map(|pod| facts(pod))
    };
    let is_wanted = || !sender.is_closed();
    let mut chunk = Vec::new();
    // `None` flushes. A failure means that the client has gone, which `is_wanted` sees.
    let mut send = |record: Option<Record>| {
        if let Some(record) = &record {
            let _ = serde_json::to_writer(&mut chunk, record);
            chunk.push(b'\n');
        }
        if chunk.len() >= record.map_or(1, |_| CHUNK_BYTES) {
            let _ = sender.blocking_send(Ok(std::mem::take(&mut chunk).into()));
        }
    };
    match gatherer.filter.query.tail {
        Some(count) => gatherer.read_last(count, &live, &is_wanted, &mut |record| send(Some(record))),
        None => gatherer.read(&live, &is_wanted, &mut |line| send(Some(Record::Line(line)))),
    }
    send(Some(Record::CaughtUp { caught_up: true }));
    send(None);
    while gatherer.filter.query.follow && is_wanted() && !state.agent.stop.is_cancelled() {
        std::thread::sleep(FOLLOW_EVERY);
        gatherer.read(&live, &is_wanted, &mut |line| send(Some(Record::Line(line))));
        send(None);
    }
}
