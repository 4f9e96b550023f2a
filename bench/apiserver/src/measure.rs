//! One round of a workload on one side.

use crate::catalogue::{Load, Workload};
use crate::client::{Client, JSON, Method, Request, STRATEGIC_PATCH, Target};
use crate::load::{Outcome, Plan, Until, run};
use crate::objects::{self, FILLED, RENEWAL, TURN, WORK};
use crate::report::{Figure, Sample};
use crate::servers::Side;
use crate::work::{Creates, Gets, Lists, Patches, Updates};
use crate::{custom, heartbeat, policies, watching};
use keelson_bench_load::process::Usage;
use serde_json::{Value, json};
use std::io;
use std::time::Duration;

/// Requests under way on one connection, where there are many.
const SLOTS: usize = 16;
/// Pods and Leases that are read and changed: as many as a workload has requests under way.
const OBJECTS: usize = 128;
/// Requests under way while pods are filled in.
const FILLING: usize = 32;
const MB: f64 = 1e6;

fn plan(outstanding: usize, until: Until) -> Plan {
    let connections = (outstanding.div_ceil(SLOTS)..outstanding)
        .find(|connections| outstanding.is_multiple_of(*connections))
        .unwrap_or(outstanding);
    Plan {
        connections,
        slots: outstanding / connections,
        until,
    }
}

fn pod_path(n: usize) -> String {
    format!("{}/w{n:03}", objects::pods(WORK))
}

fn lease_path(n: usize) -> String {
    format!("{}/node-{n:03}", objects::leases())
}

fn read(client: &mut Client, path: &str) -> io::Result<Vec<u8>> {
    client.call(&Request::get(path))
}

/// A server that holds what a workload needs: so many pods, and some to work on.
pub fn fill(side: &mut Side, pods: u64) -> io::Result<()> {
    let mut client = Client::open(&side.target)?;
    side.target.token = objects::prepare(&mut client)?;
    let mut client = Client::open(&side.target)?;
    for n in 0..OBJECTS {
        let pod = objects::pod(WORK, &format!("w{n:03}"));
        objects::ensure(&mut client, &objects::pods(WORK), &pod)?;
        let lease = objects::lease(&format!("node-{n:03}"));
        objects::ensure(&mut client, &objects::leases(), &lease)?;
    }
    let plan = plan(FILLING, Until::Calls(pods));
    run(&side.target, plan, |_| Creates::new(FILLED, "web-6d8f4d9c7b"))?
        .succeeded()
        .map(drop)
}

/// The objects of a connection's slots.
fn updates(client: &mut Client, paths: Vec<String>, mark: &'static [u8]) -> io::Result<Updates> {
    let objects = paths.iter().map(|path| read(client, path)).collect::<io::Result<_>>()?;
    Ok(Updates { paths, objects, mark })
}

/// Takes the entries of all owners from an object.
fn disown(client: &mut Client, path: &str) -> io::Result<()> {
    let mut object: Value = serde_json::from_slice(&read(client, path)?)?;
    object["metadata"]["managedFields"] = json!([{}]);
    client.call(&Request::new(Method::Put, path).with(&object)).map(drop)
}

/// Which objects a connection's slots have.
fn share(connection: usize, plan: Plan) -> std::ops::Range<usize> {
    let first = connection * plan.slots;
    first..first + plan.slots
}

fn drive(target: &Target, workload: &Workload, time: Duration) -> io::Result<Outcome> {
    let plan = plan(workload.outstanding, Until::Elapsed(time));
    let all = 0..plan.connections;
    let mut client = Client::open(target)?;
    let mut changed = |path: fn(usize) -> String, mark| -> io::Result<Vec<Updates>> {
        let each = |n| updates(&mut client, share(n, plan).map(path).collect(), mark);
        all.clone().map(each).collect()
    };
    match workload.load {
        Load::Create | Load::CreateUnderPolicies => run(target, plan, |_| Creates::new(WORK, "new")),
        Load::Get(accept) => run(target, plan, |turn| Gets {
            names: (0..OBJECTS).map(|n| format!("w{n:03}")).collect(),
            accept,
            turn,
        }),
        Load::Update => write_back(target, plan, changed(pod_path, TURN)?),
        Load::UpdateUnowned => {
            let path = |n| pod_path(OBJECTS - 1 - n);
            let mut client = Client::open(target)?;
            (0..workload.outstanding).try_for_each(|n| disown(&mut client, &path(n)))?;
            write_back(target, plan, changed(|n| pod_path(OBJECTS - 1 - n), TURN)?)
        }
        Load::Lease => write_back(target, plan, changed(lease_path, RENEWAL)?),
        Load::Patch => run(target, plan, |n| Patches {
            paths: share(n, plan).map(pod_path).collect(),
            content_type: STRATEGIC_PATCH,
        }),
        Load::List(accept) => {
            // Each reader has a connection of its own.
            let plan = Plan {
                connections: workload.outstanding,
                slots: 1,
                ..plan
            };
            run(target, plan, |_| Lists::of_pods(accept))
        }
        Load::Heartbeat => heartbeat::run(target, workload.outstanding, time),
        Load::Watch => watching::run(target, workload.outstanding, &objects::pods(WORK), time),
        Load::WatchCustom => watching::run(target, workload.outstanding, &custom::widgets(WORK), time),
        Load::ListCustom => run(target, plan, |_| Lists {
            path: custom::widgets(FILLED),
            accept: JSON,
        }),
        Load::Cache | Load::Definitions => Ok(Outcome::default()),
    }
}

fn write_back(target: &Target, plan: Plan, work: Vec<Updates>) -> io::Result<Outcome> {
    let work = std::sync::Mutex::new(work);
    run(target, plan, |_| {
        let mut left = work.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
        left.pop().unwrap_or(Updates {
            paths: Vec::new(),
            objects: Vec::new(),
            mark: TURN,
        })
    })
}

/// Warms the server up, then measures.
pub fn on(side: &mut Side, workload: &Workload, time: Duration) -> io::Result<Sample> {
    match workload.load {
        Load::Cache => cache(side),
        Load::Definitions => custom::cost_of_definitions(side),
        Load::CreateUnderPolicies => under_policies(side, workload, time),
        _ => timed(side, workload, time),
    }
}

/// Measures without policies, then with them, and reports the difference in the server's processor time.
fn under_policies(side: &mut Side, workload: &Workload, time: Duration) -> io::Result<Sample> {
    let without = timed(side, workload, time)?;
    let with = policies::install(&side.target).and_then(|()| timed(side, workload, time));
    policies::remove(&side.target)?;
    let mut with = with?;
    let added = with.server_cpu_us - without.server_cpu_us;
    with.figures.push(Figure::new("added by 100 policies", "µs", added));
    Ok(with)
}

fn timed(side: &mut Side, workload: &Workload, time: Duration) -> io::Result<Sample> {
    drive(&side.target, workload, time / 4)?.succeeded()?;
    side.forget_peak()?;
    let (all, server) = (side.usage()?, side.server_usage()?);
    let outcome = drive(&side.target, workload, time)?.succeeded()?;
    let resident_before = server.resident_bytes;
    let used = |now: Usage, before| now.since(before);
    let mut sample = Sample::new(&outcome, used(side.usage()?, all), used(side.server_usage()?, server));
    if matches!(workload.load, Load::List(_)) {
        let grown = side.peak_bytes()?.saturating_sub(resident_before) as f64 / MB;
        sample.figures.push(Figure::new("memory growth", "MB", grown));
    }
    if workload.load == Load::Heartbeat {
        let p99 = Figure::new(heartbeat::P99, "ms", sample.p99_us / 1e3);
        sample.figures.push(p99);
    }
    Ok(sample)
}

/// What the first list of all pods leaves in the memory of a server that was just started, bytes.
fn held(side: &mut Side) -> io::Result<f64> {
    side.restart()?;
    let before = side.server_usage()?.anonymous_bytes;
    let mut client = Client::open(&side.target)?;
    let page = format!("{}?limit=1", objects::pods(FILLED));
    read(&mut client, &page)?;
    Ok(side.server_usage()?.anonymous_bytes.saturating_sub(before) as f64)
}

fn cache(side: &mut Side) -> io::Result<Sample> {
    let owned = held(side)?;
    let mut client = Client::open(&side.target)?;
    let list: Value = serde_json::from_slice(&read(&mut client, &objects::pods(FILLED))?)?;
    for pod in list["items"].as_array().into_iter().flatten() {
        let name = pod["metadata"]["name"].as_str().unwrap_or_default();
        disown(&mut client, &format!("{}/{name}", objects::pods(FILLED)))?;
    }
    drop(client);
    let unowned = held(side)?;
    Ok(Sample {
        figures: vec![
            Figure::new("cache with managedFields", "MB", owned / MB),
            Figure::new("cache without", "MB", unowned / MB),
            Figure::new("with managedFields over without", "", owned / unowned),
        ],
        ..Sample::default()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_two_requests_write_one_object() {
        let plan = plan(32, Until::Calls(1));
        let mut all: Vec<_> = (0..plan.connections).flat_map(|n| share(n, plan)).collect();
        all.dedup();
        assert_eq!(all, (0..32).collect::<Vec<_>>());
        assert!(all.len() <= OBJECTS);
    }
}
