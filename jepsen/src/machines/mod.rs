//! `keelson-jepsen machines`: a real cluster of three masters and a worker, whose machines are cut off, lose
//! power, have files damaged and run out of disk.
//!
//! # What is recorded
//! - Workload `set`: `add` creates a ConfigMap; `read` and `read-final` list them.
//! - Workload `machines`: `allocate` creates the Service named by the value and answers its address; `release` deletes
//!   it. `delete-pod` deletes a Pod of a StatefulSet. `start` and `stop` are the first and the last heartbeat of a
//!   container, in their true order but recorded at the end. `settle` waits for nodes and Pods after healing.
//!
//! The key of an operation is the machine on which its client runs.

mod clients;
mod faults;
mod lab;
mod plan;
mod pods;

use crate::history::{Clock, FaultRecord, Folder, Kind, Meta, Phase, Record, Recorder};
use crate::runner::{Ruling, RunError, judge};
use crate::workload::kube::Access;
use clients::Clients;
use keelson_print::println;
use lab::Lab;
use plan::Fault;
use serde_json::Value;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// The name of the workload, and of its namespace.
pub const NAME: &str = "machines";
/// The machine that is no node and suffers no fault.
pub const OUTSIDE: &str = "client";
const MASTERS: [&str; 3] = ["m1", "m2", "m3"];
const NODES: [&str; 4] = ["m1", "m2", "m3", "worker"];

/// Makes a run with the program `keelson`, records it in `path` and judges it.
///
/// # Errors
/// When the lab or the cluster cannot be set up, or the run is interrupted.
pub fn run(
    keelson: &Path,
    seed: u64,
    time: Duration,
    path: &Path,
    interrupted: &AtomicBool,
) -> Result<Ruling, RunError> {
    let writing = || RunError::io(format!("write to {}", path.display()));
    let folder = std::path::absolute(path)
        .and_then(|path| Folder::create(&path))
        .map_err(writing())?;
    let lab = Lab::create(keelson, &folder)?;
    let meta = Meta {
        seed,
        target: "keelson".to_owned(),
        version: lab.sh(OUTSIDE, "keelson --version")?,
        nodes: NODES.len(),
        time_s: time.as_secs(),
        workloads: vec![NAME.to_owned(), crate::checker::set::WORKLOAD.to_owned()],
        faults: Fault::ALL.map(|fault| fault.name().to_owned()).into(),
        bug: None,
        options: Default::default(),
        began: jiff::Timestamp::now().to_string(),
    };
    folder.write_json("meta.json", &meta).map_err(writing())?;
    let access = start_cluster(&lab)?;
    pods::create(&lab, &folder)?;
    settle(&lab)?;

    let recorder = Recorder::create(&folder, Clock::begin()).map_err(writing())?;
    let clients = Clients {
        lab: &lab,
        access,
        recorder: &recorder,
        seed,
        next_id: AtomicU64::new(1),
        stop: AtomicBool::new(false),
    };
    clients.work_during(|| strike(&lab, &recorder, &plan::draw(seed, time), interrupted))?;

    recorder.op(Record::new(NAME, 0, 0, Kind::Invoke, "settle"));
    let error = settle(&lab).err().map(|error| error.to_string());
    let kind = if error.is_some() { Kind::Fail } else { Kind::Ok };
    recorder.op(Record {
        error,
        ..Record::new(NAME, 0, 0, kind, "settle")
    });
    clients.read_final()?;
    drop(lab);
    pods::record(&folder, &recorder)?;
    recorder.finish().map_err(writing())?;
    judge(&folder)
}

fn start_cluster(lab: &Lab) -> Result<Access, RunError> {
    let [first, others @ ..] = NODES;
    // In a small range, API servers often want the same address.
    let flags = faults::prepare(lab, first)?;
    lab.sh(first, &format!("keelson up --service-cidr 10.96.0.0/25 {flags}"))?;
    for machine in others {
        faults::join(lab, machine, faults::prepare(lab, machine)?)?;
    }
    lab.sh(
        first,
        "kubectl create namespace machines
        kubectl create serviceaccount jepsen
        kubectl create clusterrolebinding jepsen --clusterrole cluster-admin --serviceaccount default:jepsen",
    )?;
    let token = lab.sh(first, "kubectl create token jepsen --duration 720h")?;
    let ca = lab.sh(first, "cat /var/lib/keelson/keelson/pki/ca.crt")?;
    let mut servers = Vec::new();
    for master in MASTERS {
        let address = format!("{}:6443", lab.call("ip", &[master])?);
        servers.push(
            address
                .parse()
                .map_err(|error| RunError::Setup(format!("{address}: {error}")))?,
        );
    }
    Access::new(servers, &ca, &token).map_err(|error| RunError::Setup(error.to_string()))
}

fn settle(lab: &Lab) -> Result<String, RunError> {
    lab.sh(
        MASTERS[0],
        "kubectl wait --for=condition=Ready nodes --all --timeout 3m
        kubectl -n machines rollout status statefulset/s --timeout 3m",
    )
}

fn strike(lab: &Lab, recorder: &Recorder, plan: &[plan::Step], interrupted: &AtomicBool) -> Result<(), RunError> {
    let wait = |time: Duration| {
        let began = Instant::now();
        while began.elapsed() < time {
            if interrupted.load(Ordering::Relaxed) {
                return Err(RunError::Interrupted);
            }
            std::thread::sleep(Duration::from_millis(100));
        }
        Ok(())
    };
    wait(plan::REST)?;
    for (id, step) in (1..).zip(plan) {
        let machine = NODES[step.node];
        let record = |phase| {
            recorder.fault(FaultRecord {
                time_ns: 0,
                id,
                phase,
                fault: step.fault.name().to_owned(),
                nodes: vec![step.node + 1],
                detail: Value::Null,
            });
        };
        println!("{} {machine} for {} s", step.fault.name(), step.lasts.as_secs());
        record(Phase::Begin);
        faults::strike(lab, machine, step)?;
        wait(step.lasts)?;
        faults::heal(lab, machine, step.fault)?;
        record(Phase::End);
        wait(plan::REST)?;
    }
    Ok(())
}
