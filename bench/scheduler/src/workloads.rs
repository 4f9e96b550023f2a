//! The measurements: each prepares a server, runs one scheduler on it, and gives one figure.

use crate::Row;
use crate::memory_api::MemoryApi;
use crate::objects::{self, PODS_PER_NODE, VICTIMS_PER_NODE, ZONES};
use crate::scheduler::Scheduler;
use keelson_bench_apiserver::client::{Client, Request, Target};
use keelson_bench_apiserver::load::{self, Plan, Until, Work};
use keelson_bench_apiserver::objects::{WORK, ensure, pods, post, prepare};
use keelson_bench_apiserver::pki::Keys;
use keelson_bench_apiserver::servers::{Programs, Side};
use keelson_bench_load::h2::Event;
use serde_json::{Value, json};
use std::io;
use std::ops::Range;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

const START_MAX: Duration = Duration::from_secs(600);
const POLL: Duration = Duration::from_millis(20);

/// One row on one side.
pub struct Run<'a> {
    pub command: &'a mut Command,
    pub keys: Keys,
    pub dir: &'a Path,
    pub nodes: u64,
    pub pods: u64,
    pub limit: Duration,
}

impl Run<'_> {
    /// Starts the scheduler on an API in memory. A first bound pod shows that it has read the cluster.
    fn in_memory(&mut self, running: u64) -> io::Result<(MemoryApi, Scheduler)> {
        let api = MemoryApi::start(&self.keys, self.nodes, running)?;
        let mut scheduler = Scheduler::start(self.command, &api.target, &self.keys, self.dir)?;
        api.add_pending(0..1);
        if !wait(&api, &mut scheduler, 1, START_MAX)? {
            return Err(io::Error::other("the scheduler binds no pod"));
        }
        scheduler.settled()?;
        Ok((api, scheduler))
    }

    pub fn decisions(mut self) -> io::Result<f64> {
        let (api, mut scheduler) = self.in_memory(0)?;
        let count = self.pods.min(self.nodes * PODS_PER_NODE);
        let before = scheduler.decisions()?;
        api.add_pending(1..count);
        wait(&api, &mut scheduler, count, self.limit)?;
        let after = scheduler.decisions()?;
        Ok((after.0 - before.0) / (after.1 - before.1))
    }

    pub fn memory(mut self) -> io::Result<f64> {
        let (_api, mut scheduler) = self.in_memory(self.nodes * 10)?;
        Ok(scheduler.usage()?.resident_bytes as f64 / 1e6)
    }

    fn server(&self, programs: &Programs) -> io::Result<Side> {
        let server = Side::start(programs, &self.keys, &self.dir.join("server"))?;
        prepare(&mut Client::open(&server.target)?)?;
        create(&server.target, "/api/v1/nodes", 0..self.nodes, &objects::node)?;
        Ok(server)
    }

    /// The pods are created while the scheduler runs, so reading them counts, and so does writing their events.
    pub fn cpu(self, programs: &Programs) -> io::Result<f64> {
        let server = self.server(programs)?;
        let mut scheduler = Scheduler::start(self.command, &server.target, &self.keys, self.dir)?;
        let place = |range: Range<u64>| {
            let (bindings, count) = (Bindings::watch(&server.target)?, range.end - range.start);
            let counting = std::thread::spawn(move || bindings.rate(count, START_MAX));
            create(&server.target, &pods(WORK), range, &|n| objects::pending(Row::Basic, n))?;
            counting.join().map_err(|_| io::Error::other("the watcher panicked"))?
        };
        place(0..1)?;
        let (before, count) = (scheduler.settled()?, self.pods.min(self.nodes * (PODS_PER_NODE - 1)));
        place(1..count + 1)?;
        Ok(scheduler.settled()?.since(before).cpu_seconds * 1e6 / count as f64)
    }

    /// The pods wait before the scheduler starts, so their creation does not count.
    pub fn throughput(self, programs: &Programs, row: Row) -> io::Result<f64> {
        let server = self.server(programs)?;
        let target = &server.target;
        let mut count = self.pods.min(self.nodes / ZONES * PODS_PER_NODE);
        if row == Row::Preemption {
            count = (self.pods / VICTIMS_PER_NODE).min(self.nodes);
            let class = json!({"metadata": {"name": "high"}, "value": 10});
            ensure(
                &mut Client::open(target)?,
                "/apis/scheduling.k8s.io/v1/priorityclasses",
                &class,
            )?;
            create(target, &pods(WORK), 0..self.nodes * VICTIMS_PER_NODE, &objects::victim)?;
        }
        create(target, &pods(WORK), 0..count, &|n| objects::pending(row, n))?;
        let bindings = Bindings::watch(target)?;
        let mut scheduler = Scheduler::start(self.command, target, &self.keys, self.dir)?;
        // Preemptors bind late and together, so a part of them says nothing about the rate.
        let rate = bindings.rate(count, if row == Row::Preemption { START_MAX } else { self.limit });
        scheduler.usage().and(rate)
    }
}

/// Whether `count` pods were bound within the limit.
fn wait(api: &MemoryApi, scheduler: &mut Scheduler, count: u64, limit: Duration) -> io::Result<bool> {
    let begin = Instant::now();
    while api.bound() < count && begin.elapsed() < limit {
        scheduler.usage()?;
        std::thread::sleep(POLL);
    }
    Ok(api.bound() >= count)
}

type Make<'a> = &'a (dyn Fn(u64) -> Value + Sync);

struct Numbered<'a> {
    path: &'a str,
    next: u64,
    make: Make<'a>,
}

impl Work for Numbered<'_> {
    fn next(&mut self, _: usize, request: &mut Request) {
        *request = post(self.path, &(self.make)(self.next));
        self.next += 1;
    }
}

fn create(server: &Target, path: &str, numbers: Range<u64>, make: Make) -> io::Result<()> {
    let next = numbers.start;
    let plan = Plan {
        connections: 1,
        slots: 64,
        until: Until::Calls(numbers.end - next),
    };
    load::run(server, plan, |_| Numbered { path, next, make })?
        .succeeded()
        .map(drop)
}

/// A watch of the pods that have a node.
struct Bindings {
    client: Client,
    stream: u32,
    /// Of the last event.
    version: String,
}

impl Bindings {
    fn watch(server: &Target) -> io::Result<Bindings> {
        let (mut client, pods) = (Client::open(server)?, pods(WORK));
        let list = client.call(&Request::get(format!("{pods}?limit=1")))?;
        let list: Value = serde_json::from_slice(&list)?;
        let version = list["metadata"]["resourceVersion"]
            .as_str()
            .unwrap_or_default()
            .to_owned();
        let stream = Self::open(&mut client, &version);
        Ok(Bindings {
            client,
            stream,
            version,
        })
    }

    fn open(client: &mut Client, version: &str) -> u32 {
        let query = format!("watch=1&resourceVersion={version}&fieldSelector=spec.nodeName!%3D");
        client.request(&Request {
            accept: "application/json;as=PartialObjectMetadata;g=meta.k8s.io;v=v1",
            ..Request::get(format!("{}?{query}", pods(WORK)))
        })
    }

    /// Pods bound per second, from the first binding or eviction until `count` are bound or the limit has passed.
    fn rate(mut self, count: u64, limit: Duration) -> io::Result<f64> {
        let (mut text, mut bound, mut begin, mut ended) = (Vec::new(), 0, None, false);
        loop {
            // kube-apiserver ends a watch that falls behind.
            if std::mem::take(&mut ended) {
                text.clear();
                self.stream = Self::open(&mut self.client, &self.version);
            }
            self.client.step(|event| match event {
                Event::Data { stream, bytes, end } if stream == self.stream => {
                    text.extend_from_slice(bytes);
                    ended |= end;
                }
                Event::End { stream } | Event::Reset { stream } if stream == self.stream => ended = true,
                _ => {}
            })?;
            let Some(last) = text.iter().rposition(|b| *b == b'\n') else {
                continue;
            };
            let lines = text[..last].split(|b| *b == b'\n');
            let event: Value = serde_json::from_slice(lines.clone().next_back().unwrap_or_default())?;
            let version = event["object"]["metadata"]["resourceVersion"].as_str();
            self.version = version
                .ok_or_else(|| io::Error::other(format!("the watch failed: {event}")))?
                .to_owned();
            bound += lines.filter(|line| line.starts_with(br#"{"type":"ADDED""#)).count() as u64;
            text.drain(..=last);
            // What arrived with the first event was bound before the clock started.
            let (start, early) = *begin.get_or_insert((Instant::now(), bound));
            if bound >= count || start.elapsed() > limit {
                return Ok((bound - early) as f64 / start.elapsed().as_secs_f64());
            }
        }
    }
}
