//! The clients. One is outside and tries the next master after a failure. One runs on each master and stays with it, to
//! see what a master answers while it is cut off.

use super::lab::Lab;
use super::{MASTERS, NAME, OUTSIDE, pods};
use crate::checker::set::WORKLOAD as SET;
use crate::history::{Kind, Record, Recorder};
use crate::runner::RunError;
use crate::workload::kube::Access;
use crate::workload::kube::api::{Api, NoAnswer};
use http::Method;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use serde_json::{Value, json};
use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

/// How long a client waits for an answer. It is part of the pauses that are reported.
const TIMEOUT: Duration = Duration::from_secs(1);
const INTERVAL: Duration = Duration::from_millis(100);
/// Services that each client keeps: together they take more than half of the range.
const SERVICES_HELD: usize = 16;

/// What the clients share.
pub struct Clients<'a> {
    pub lab: &'a Lab,
    pub access: Access,
    pub recorder: &'a Recorder,
    pub seed: u64,
    /// Numbers objects and processes.
    pub next_id: AtomicU64,
    pub stop: AtomicBool,
}

impl Clients<'_> {
    /// Lets the clients work until `faults` returns.
    pub fn work_during(&self, faults: impl FnOnce() -> Result<(), RunError>) -> Result<(), RunError> {
        std::thread::scope(|scope| {
            let places = MASTERS.into_iter().zip(1..).chain([(OUTSIDE, 1)]).zip(0..);
            let start = |((machine, server), n)| scope.spawn(move || Client::new(self, machine, server)?.work(n));
            let threads: Vec<_> = places.map(start).collect();
            let outcome = faults();
            self.stop.store(true, Ordering::Relaxed);
            for thread in threads {
                thread
                    .join()
                    .map_err(|_| RunError::Setup("a client panicked".to_owned()))??;
            }
            outcome
        })
    }

    /// Reads the set from each master. The calling thread stays in the lab's network.
    pub fn read_final(&self) -> Result<(), RunError> {
        for server in self.access.numbers() {
            let mut client = Client::new(self, OUTSIDE, server)?;
            client.timeout = Duration::from_secs(30);
            client.read("read-final");
        }
        Ok(())
    }

    fn id(&self) -> u64 {
        self.next_id.fetch_add(1, Ordering::Relaxed)
    }
}

struct Client<'a> {
    shared: &'a Clients<'a>,
    machine: &'static str,
    server: usize,
    process: u64,
    timeout: Duration,
    api: Api,
    runtime: tokio::runtime::Runtime,
}

impl<'a> Client<'a> {
    fn new(shared: &'a Clients<'a>, machine: &'static str, server: usize) -> Result<Self, RunError> {
        shared.lab.enter(machine)?;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        Ok(Client {
            shared,
            machine,
            server,
            process: shared.id(),
            timeout: TIMEOUT,
            api: Api::new(&shared.access, server),
            runtime: runtime.map_err(RunError::io("start a runtime"))?,
        })
    }

    fn work(mut self, number: u64) -> Result<(), RunError> {
        let mut rng = StdRng::seed_from_u64(self.shared.seed.wrapping_add(number));
        let mut services = VecDeque::new();
        while !self.shared.stop.load(Ordering::Relaxed) {
            let id = self.shared.id();
            let answered = match rng.random_range(0..100) {
                // Lists grow slow, and would be taken for pauses.
                0 if self.machine != OUTSIDE => self.read("read"),
                1 => self.delete(
                    "delete-pod",
                    "pods",
                    &format!("s-{}", rng.random_range(0..pods::REPLICAS)),
                ),
                2..30 => self.change_services(&mut services, id),
                _ => {
                    let body = json!({"metadata": {"name": id.to_string()}});
                    self.call(
                        (SET, "add", id.into()),
                        (Method::POST, "configmaps", Some(&body)),
                        |_| Value::Null,
                    )
                }
            };
            if !answered {
                self.reconnect();
            }
            std::thread::sleep(INTERVAL);
        }
        Ok(())
    }

    fn reconnect(&mut self) {
        if self.machine == OUTSIDE {
            self.server = self.server % MASTERS.len() + 1;
        } else if self.shared.lab.enter(self.machine).is_err() {
            // The machine is off. It has a new network namespace when it has booted.
            std::thread::sleep(TIMEOUT);
        }
        self.api = Api::new(&self.shared.access, self.server);
    }

    fn change_services(&mut self, held: &mut VecDeque<String>, id: u64) -> bool {
        if held.len() >= SERVICES_HELD {
            return self.delete("release", "services", &held[0]) && held.pop_front().is_some();
        }
        let name = format!("s{id}");
        let body = json!({"metadata": {"name": name}, "spec": {"ports": [{"port": 80}]}});
        held.push_back(name.clone());
        let address = |service: &Value| service["spec"]["clusterIP"].clone();
        self.call(
            (NAME, "allocate", name.into()),
            (Method::POST, "services", Some(&body)),
            address,
        )
    }

    fn delete(&mut self, f: &str, resource: &str, name: &str) -> bool {
        self.call(
            (NAME, f, name.into()),
            (Method::DELETE, &format!("{resource}/{name}"), None),
            |_| Value::Null,
        )
    }

    fn read(&mut self, f: &str) -> bool {
        self.call((SET, f, Value::Null), (Method::GET, "configmaps", None), |list| {
            let items = list["items"].as_array().into_iter().flatten();
            items
                .filter_map(|item| item["metadata"]["name"].as_str()?.parse::<u64>().ok())
                .collect()
        })
    }

    /// Sends a request and records it. Returns whether the server gave a definite answer.
    fn call(
        &mut self,
        (workload, f, value): (&str, &str, Value),
        (method, path, body): (Method, &str, Option<&Value>),
        extract: fn(&Value) -> Value,
    ) -> bool {
        let record = |kind, value, error| {
            let key = Some(self.machine.to_owned());
            self.shared.recorder.op(Record {
                key,
                value,
                error,
                ..Record::new(workload, self.process, self.server, kind, f)
            });
        };
        record(Kind::Invoke, value, None);
        let path = format!("/api/v1/namespaces/{NAME}/{path}");
        let request = self.api.call(method, &path, "application/json", body);
        let (kind, error, answered) = match self
            .runtime
            .block_on(async { tokio::time::timeout(self.timeout, request).await })
        {
            Ok(Ok(answer)) if answer.code.is_success() => {
                record(Kind::Ok, extract(&answer.body), None);
                return true;
            }
            Ok(Ok(answer)) if answer.code.is_client_error() => (Kind::Fail, answer.body.to_string(), true),
            Ok(Ok(answer)) => (Kind::Info, answer.body.to_string(), false),
            Ok(Err(NoAnswer::NotSent(error))) => (Kind::Fail, error, false),
            Ok(Err(NoAnswer::Unknown(error))) => (Kind::Info, error, false),
            Err(elapsed) => (Kind::Info, elapsed.to_string(), false),
        };
        record(kind, Value::Null, Some(error));
        if kind == Kind::Info {
            self.process = self.shared.id();
        }
        answered
    }
}
