//! Generated objects of every kind go to the stock kube-apiserver and to ours: as creations, updates and updates of
//! the status. Codes, causes and warnings must be equal, and so must the changed part of an accepted object.
//!
//! A fixed sample runs by default. `KEELSON_GENERATED=REGEX` runs every case whose title matches; `.` runs all.
mod changes;
mod extremes;
mod readable;

use super::alike::{self, Kind, Pair};
use super::harness::{Answer, Cluster, User};
use super::peer::Peer;
use changes::{Change, Generator};
use futures::{StreamExt, stream};
use keelson_upstream::KubernetesVersion;
use regex::Regex;
use serde_json::Value;
use std::collections::HashSet;
use std::sync::LazyLock;

/// The distance between the cases of the default sample. It is a prime, so that no value of a field is always left out.
const SAMPLE_STEP: usize = 47;
/// The same distance in `cluster/test.sh --all`.
const FULL_RUN_SAMPLE_STEP: usize = 11;
/// The least number of cases that the generator must have.
const CASES_MIN: usize = 22_000;
const AT_ONCE: usize = 8;

/// Allocated addresses, and the structures of Go that a message shows. Hand-written cases compare the common ones.
static STRUCTURE: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r"(?s)value: ([\[{].*[\]}]|null)(:| \()|10\.96\.\d+\.\d+|\n@@.*").unwrap());
/// Parts of accepted objects that each server chooses for itself.
static CHOSEN: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r"/(managedFields|creationTimestamp|resourceVersion|clusterIPs?|nodePort|healthCheckNodePort|lastTransitionTime|lastUpdateTime)\b").unwrap()
});

/// Returns whether a text is a time during this test. A server has chosen it, and the other may be a second later.
fn is_present_time(text: &str) -> bool {
    text.parse::<jiff::Timestamp>()
        .is_ok_and(|time| jiff::Timestamp::now().duration_since(time).abs() < jiff::SignedDuration::from_hours(2))
}

fn leaves(pointer: &str, value: &Value, out: &mut Vec<String>) {
    match value {
        _ if CHOSEN.is_match(pointer) => {}
        Value::Null => {}
        Value::String(text) if is_present_time(text) => out.push(format!("{pointer}=now")),
        Value::Array(items) => (0..)
            .zip(items)
            .for_each(|(i, v)| leaves(&format!("{pointer}/{i}"), v, out)),
        Value::Object(map) => map.iter().for_each(|(k, v)| leaves(&format!("{pointer}/{k}"), v, out)),
        _ => out.push(alike::steady(&format!("{pointer}={value}"), "")),
    }
}

fn outcome(answer: &Answer, change: &Change) -> Vec<String> {
    let told = alike::told(answer).into_iter();
    let mut lines: Vec<String> = told
        .map(|line| STRUCTURE.replace(&line, "…").replace("storageOS", "storageos"))
        .collect();
    if answer.code < 300 {
        let object = answer.json();
        leaves(
            &change.pointer,
            object.pointer(&change.pointer).unwrap_or(&Value::Null),
            &mut lines,
        );
        leaves("generation", &object["metadata"]["generation"], &mut lines);
    } else {
        // Which warnings accompany a refusal depends on the order of upstream's code.
        lines.retain(|line| !line.starts_with("Warning"));
    }
    lines.sort();
    lines.dedup();
    lines
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Verb {
    Create,
    Update,
    Status,
}

async fn send(pair: &Pair, kind: &Kind, verb: Verb, change: &Change) -> [Answer; 2] {
    let path = kind.object_path();
    let edit = alike::Change::from([(change.pointer.clone(), change.value.clone())]);
    match verb {
        Verb::Create => {
            let mut object = kind.object.clone();
            alike::set(&mut object, &change.pointer, &change.value);
            pair.post(&format!("{}?dryRun=All", kind.path), &object).await
        }
        Verb::Update => pair.change(&path, &edit).await,
        Verb::Status => pair.change(&format!("{path}/status"), &edit).await,
    }
}

async fn schemas(peer: &User, api_version: &str) -> Value {
    let root = if api_version == "v1" { "api" } else { "apis" };
    peer.get(&format!("/openapi/v3/{root}/{api_version}")).await.ok()["components"]["schemas"].take()
}

/// Returns the cases in which our response is known to differ. Its status code must be equal even there.
fn known_differences(version: KubernetesVersion) -> Regex {
    let of_newest = include_str!("differences-newest.txt")
        .lines()
        .filter(|_| version == KubernetesVersion::NEWEST);
    any_of(include_str!("differences.txt").lines().chain(of_newest))
}

fn any_of<'a>(lines: impl Iterator<Item = &'a str>) -> Regex {
    let patterns: Vec<&str> = lines.filter(|l| !l.is_empty() && !l.starts_with('#')).collect();
    Regex::new(&patterns.join("|")).unwrap()
}

#[tokio::test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs kube-apiserver")]
async fn generated_objects_get_the_answers_of_upstream() {
    compare(KubernetesVersion::OLDEST).await;
}

#[tokio::test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs kube-apiserver")]
async fn generated_objects_get_the_answers_of_the_newest_upstream() {
    compare(KubernetesVersion::NEWEST).await;
}

async fn compare(version: KubernetesVersion) {
    let cluster = Cluster::start_as(version).await;
    let features = cluster.options.features;
    let peer = Peer::start(&cluster).await;
    let pair = Pair::new(&cluster, &peer).await;
    let chosen = std::env::var("KEELSON_GENERATED").ok().map(|r| Regex::new(&r).unwrap());
    let known = known_differences(version);
    let reworded = any_of(include_str!("reworded.txt").lines());
    let is_full_run = crate::is_full_run();
    let step = if is_full_run { FULL_RUN_SAMPLE_STEP } else { SAMPLE_STEP };
    let (mut seen, mut count, mut wrong) = (HashSet::new(), 0, Vec::new());
    for kind in alike::kinds_in(&features) {
        let served = kind.served();
        if !seen.insert(served.id) {
            continue;
        }
        let schemas = schemas(&pair.peer, &served.api_version()).await;
        let changes = Generator::new(&schemas, version).changes(served.type_id().unwrap(), &kind.object);
        for verb in [Verb::Create, Verb::Update, Verb::Status] {
            // `upstream/status/resources.txt` lists the subresources that only upstream has.
            if verb == Verb::Status
                && served
                    .subresources
                    .iter()
                    .all(|subresource| subresource.name != "status")
            {
                continue;
            }
            if verb == Verb::Update {
                pair.make(&kind.path, &kind.object).await;
                pair.wait_until_established(&kind).await;
            }
            let cases = changes
                .iter()
                .filter(|c| c.pointer.starts_with("/status") == (verb == Verb::Status));
            let cases = cases.map(|c| (format!("{}.{} {verb:?} {}", served.kind, served.version, c.title), c));
            let cases = cases.enumerate().filter(|(i, (title, _))| {
                chosen
                    .as_ref()
                    .map_or(i % step == 0 || is_full_run && known.is_match(title), |r| {
                        r.is_match(title)
                    })
            });
            let differences = stream::iter(cases).map(async |(_, (title, change))| {
                let responses = send(&pair, &kind, verb, change).await;
                if known.is_match(&title) && responses[0].code == responses[1].code {
                    return None;
                }
                let is_reworded = version == KubernetesVersion::NEWEST && reworded.is_match(&title);
                if is_reworded && responses.iter().all(|response| response.code == 422) {
                    return None;
                }
                let [ours, peer] = responses.map(|response| outcome(&response, change));
                (ours != peer).then(|| format!("{title}\n{}", alike::difference(&ours, &peer)))
            });
            let differences: Vec<_> = differences.buffered(AT_ONCE).collect().await;
            count += differences.len();
            wrong.extend(differences.into_iter().flatten());
        }
    }
    assert!(wrong.is_empty(), "{} of {count}\n{}", wrong.len(), wrong.join("\n"));
    let mut stored = keelson_kinds::served(&features).filter(|k| k.is_stored() && k.version == "v1");
    let missed = stored.find(|kind| !seen.contains(&kind.id));
    assert_eq!(missed.map(|kind| &kind.kind), None, "a kind has no object in cases/");
    assert!(
        count >= if chosen.is_some() { 1 } else { CASES_MIN / step },
        "{count} cases"
    );
    eprintln!("{count} cases");
}
