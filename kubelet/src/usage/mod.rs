//! The last hour of CPU and memory of the node and its pods. It reads cgroups, and never asks the runtime.
//!
//! A pod takes 4 KB. A crash loses the samples of up to five minutes.

mod findings;

use crate::agent::Agent;
use crate::pod::PodExt;
use crate::stats::{self, host};
use keelson_reports::{Sample, Usage};
use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

const EVERY: Duration = Duration::from_secs(15);
const SAMPLES_MAX: usize = 240;
const SAVE_EVERY_ROUNDS: u64 = 20;

/// The last counters by the pod's uid. The node's is empty.
type Readings = HashMap<String, stats::Usage>;

fn file(agent: &Agent) -> PathBuf {
    agent.options.root_dir.join("usage.json")
}

/// Samples, and reports findings, until the agent stops.
pub async fn run(agent: Arc<Agent>) {
    let sampling = async {
        if agent.options.insight.keeps_usage {
            let saved = std::fs::read(file(&agent)).unwrap_or_default();
            *agent.usage.lock() = serde_json::from_slice(&saved).unwrap_or_default();
            agent.stop.run_until_cancelled(keep_sampling(&agent)).await;
            save(&agent);
        }
    };
    tokio::join!(sampling, agent.stop.run_until_cancelled(findings::run(&agent)));
}

async fn keep_sampling(agent: &Arc<Agent>) {
    let mut readings = Readings::new();
    for round in 1_u64.. {
        let work = move |agent: &Agent| {
            if round % SAVE_EVERY_ROUNDS == 0 {
                save(agent);
            }
            sample(agent, &readings)
        };
        readings = stats::blocking(agent, work).await.unwrap_or_default();
        tokio::time::sleep(EVERY).await;
    }
}

fn save(agent: &Agent) {
    let text = serde_json::to_vec(&*agent.usage.lock()).unwrap_or_default();
    if let Err(error) = keelson_stdx::atomic::write_unsynced(&file(agent), &text, 0o600) {
        tracing::debug!(%error, "save the last hour of usage");
    }
}

fn sample(agent: &Agent, earlier: &Readings) -> Readings {
    let pods = agent.pods.list();
    let read = pods
        .iter()
        .filter_map(|pod| Some((pod.uid().to_owned(), stats::Usage::of(&agent.cgroups.of_pod(pod))?)));
    let readings = Readings::from_iter(read.chain([(String::new(), host::usage())]));
    let mut usage = agent.usage.lock();
    append(&mut usage.node, earlier.get("").copied(), readings.get(""));
    // Right after a start no pod is known yet, and the saved samples wait for them.
    let mut before = if pods.is_empty() {
        Default::default()
    } else {
        std::mem::take(&mut usage.pods)
    };
    let uids_before = usage.uids.clone();
    if !pods.is_empty() {
        usage.uids.clear();
    }
    for pod in pods {
        let key = format!("{}/{}", pod.namespace(), pod.name());
        // While an earlier pod of the same name is still ending, the first of the two is sampled.
        if usage.uids.contains_key(&key) {
            continue;
        }
        usage.uids.insert(key.clone(), pod.uid().to_owned());
        if uids_before.get(&key).is_some_and(|uid| uid != pod.uid()) {
            before.remove(&key);
        }
        let samples = usage
            .pods
            .entry(key.clone())
            .or_insert_with(|| before.remove(&key).unwrap_or_default());
        // A pod that has started since the last round is measured from its start.
        let start = pod
            .status
            .as_ref()
            .and_then(|status| status.start_time.as_ref())
            .map(|time| time.0);
        let start = start.filter(|at| {
            earlier
                .get("")
                .is_some_and(|node| at.as_second() >= node.at.as_second())
        });
        let from = earlier.get(pod.uid()).copied().or(start.map(|at| stats::Usage {
            at,
            ..Default::default()
        }));
        append(samples, from, readings.get(pod.uid()));
    }
    readings
}

fn append(samples: &mut Vec<Sample>, from: Option<stats::Usage>, to: Option<&stats::Usage>) {
    if let Some((from, to)) = from.zip(to)
        && let Ok(window_ms @ 1..) = u64::try_from(to.at.duration_since(from.at).as_millis())
    {
        let microcores = to.cpu_nanos.saturating_sub(from.cpu_nanos) / window_ms;
        samples.push((
            to.at.as_second() as u32,
            microcores.try_into().unwrap_or(u32::MAX),
            to.memory.working_set,
        ));
    }
    let (now, span) = (
        jiff::Timestamp::now().as_second(),
        EVERY.as_secs() as i64 * SAMPLES_MAX as i64,
    );
    samples.retain(|(time, ..)| (now - span..=now).contains(&i64::from(*time)));
    samples.drain(..samples.len().saturating_sub(SAMPLES_MAX));
}

/// The samples of the node and of the named pods.
pub fn select(agent: &Agent, only_node: bool, namespace: Option<&str>, pod: Option<&str>) -> Usage {
    let usage = agent.usage.lock();
    let is_wanted = |key: &str| {
        key.split('/')
            .zip([namespace, pod])
            .all(|(part, wanted)| wanted.is_none_or(|wanted| wanted == part))
    };
    let pods = usage.pods.iter().filter(|(key, _)| !only_node && is_wanted(key));
    let uids = usage.uids.iter().filter(|(key, _)| !only_node && is_wanted(key));
    Usage {
        node: usage.node.clone(),
        uids: uids.map(|(key, uid)| (key.clone(), uid.clone())).collect(),
        pods: pods.map(|(key, samples)| (key.clone(), samples.clone())).collect(),
    }
}
