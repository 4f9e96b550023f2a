//! Watch fan-out: many watchers, a few writers, and what an event and a watcher cost the server.

use crate::answers;
use crate::caller::wait;
use crate::grpc::{Connection, Event, messages};
use crate::load::{Outcome, SILENCE_MAX};
use crate::requests as ask;
use crate::target::Cluster;
use crate::unary;
use keelson_bench_load::histogram::Histogram;
use keelson_bench_load::process::own_cpu;
use keelson_proto::etcdserverpb as pb;
use std::collections::HashMap;
use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// Puts that are under way at a time.
const BURST_MAX: u64 = 1000;

/// So many streams of so many watchers; watcher `n` is on key `n` modulo `keys`.
#[derive(Clone, Copy)]
pub struct FanOut {
    pub streams: usize,
    pub watchers_per_stream: usize,
    pub keys: u64,
    pub prev_kv: bool,
}

/// Puts that wait for room in the server's window.
struct Writer {
    connection: Connection,
    keys: u64,
    next: u64,
    left: u64,
    value: Vec<u8>,
    message: Vec<u8>,
}

impl Writer {
    fn go_on(&mut self) -> io::Result<()> {
        while self.left > 0 && self.connection.has_room(self.message.len() + 64) {
            self.message.clear();
            ask::put(self.next % self.keys, &self.value, &mut self.message);
            self.connection.request(&self.message, false);
            self.next += 1;
            self.left -= 1;
        }
        self.connection.flush()
    }
}

/// Open watch streams.
pub struct Watchers {
    connection: Connection,
    buffers: HashMap<u32, Vec<u8>>,
    plan: FanOut,
}

impl Watchers {
    /// Opens all watchers and waits until each is confirmed.
    pub fn open(cluster: &Cluster, plan: FanOut) -> io::Result<Watchers> {
        let mut watchers = Watchers {
            connection: Connection::open(&cluster.address(), ask::WATCH)?,
            buffers: HashMap::new(),
            plan,
        };
        let (mut n, mut confirmed) = (0, 0);
        for _ in 0..plan.streams {
            let mut stream = None;
            for _ in 0..plan.watchers_per_stream {
                let create = pb::WatchCreateRequest {
                    key: ask::key(n % plan.keys).into(),
                    prev_kv: plan.prev_kv,
                    ..Default::default()
                };
                let request = ask::watch(create);
                while !watchers.connection.has_room(request.len()) {
                    watchers.step(None, &mut |created, _| confirmed += u64::from(created))?;
                }
                match stream {
                    None => stream = Some(watchers.connection.request(&request, true)),
                    Some(stream) => watchers.connection.message(stream, &request, true),
                }
                n += 1;
            }
        }
        let begin = Instant::now();
        while confirmed < n {
            watchers.step(None, &mut |created, _| confirmed += u64::from(created))?;
            if begin.elapsed() > SILENCE_MAX {
                return Err(io::Error::other("watchers are not confirmed within a minute"));
            }
        }
        Ok(watchers)
    }

    /// Sends and receives what is there to; each answer as whether it confirms a watcher, and how many events it holds.
    fn step(&mut self, writer: Option<&mut Writer>, on: &mut impl FnMut(bool, u64)) -> io::Result<()> {
        self.connection.flush()?;
        match writer {
            None => wait(std::iter::once(&self.connection))?,
            Some(writer) => {
                writer.go_on()?;
                wait([&self.connection, &writer.connection].into_iter())?;
                writer.connection.receive(|_| ())?;
            }
        }
        let (buffers, mut problem) = (&mut self.buffers, None);
        self.connection.receive(|event| match event {
            Event::Data { stream, bytes, .. } => {
                let buffer = buffers.entry(stream).or_default();
                messages(buffer, bytes, |answer| {
                    let (created, canceled, events) = answers::watch(answer);
                    if canceled {
                        problem = Some(io::Error::other("a watcher was refused"));
                    }
                    on(created, events);
                });
            }
            Event::End { .. } | Event::Reset { .. } => problem = Some(io::Error::other("a watch stream ended")),
        })?;
        problem.map_or(Ok(()), Err)
    }

    /// Writes one key after another, each when all watchers have heard of the one before. An event is a call, whose
    /// latency is from the request that writes to the event at each watcher.
    pub fn drive(&mut self, cluster: &Cluster, time: Duration) -> io::Result<Outcome> {
        let mut writer = Writer {
            connection: Connection::open(&cluster.address(), ask::PUT)?,
            keys: self.plan.keys,
            next: 0,
            left: 0,
            value: vec![b'v'; 256],
            message: Vec::new(),
        };
        let all = (self.plan.streams * self.plan.watchers_per_stream) as u64;
        let (begin, cpu, mut events, mut latency) = (Instant::now(), own_cpu(), 0u64, Histogram::default());
        while begin.elapsed() < time {
            // A burst that touches every watcher once, or one key that touches them all.
            let burst = self.plan.keys.min(BURST_MAX);
            let wanted = burst * all / self.plan.keys;
            let (since, mut heard) = (Instant::now(), 0);
            writer.left = burst;
            while heard < wanted {
                self.step(Some(&mut writer), &mut |_, count| {
                    heard += count;
                    let took = since.elapsed();
                    (0..count).for_each(|_| latency.add(took));
                })?;
                if since.elapsed() > SILENCE_MAX {
                    return Err(io::Error::other("watchers do not hear of a put within a minute"));
                }
            }
            events += heard;
        }
        Ok(Outcome {
            calls: events,
            elapsed: begin.elapsed(),
            latency,
            generator: own_cpu().saturating_sub(cpu),
            ..Outcome::default()
        })
    }
}

/// Runs a load of single changes under a watcher. Its time ends when the watcher has heard of all.
pub fn meanwhile(address: &str, load: impl FnOnce() -> io::Result<Outcome>) -> io::Result<Outcome> {
    let (from, wanted) = (unary::revision(address)? + 1, AtomicU64::new(u64::MAX));
    std::thread::scope(|scope| {
        let watcher = scope.spawn(|| follow(address, from, true, &wanted));
        let (mut outcome, ended) = (load()?, Instant::now());
        // One more change wakes a watcher that has everything.
        wanted.store((unary::revision(address)? + 2 - from).unsigned_abs(), Ordering::Release);
        unary::drain(
            address,
            ask::PUT,
            &pb::PutRequest {
                key: "end".into(),
                ..Default::default()
            },
            SILENCE_MAX,
        )?;
        watcher
            .join()
            .map_err(|_| io::Error::other("the watcher's thread ended"))??;
        outcome.elapsed += ended.elapsed();
        Ok(outcome)
    })
}

/// Watches everything from a revision on, until so many events have come; their number.
pub fn follow(address: &str, start_revision: i64, prev_kv: bool, wanted: &AtomicU64) -> io::Result<u64> {
    let mut connection = Connection::open(address, ask::WATCH)?;
    let create = pb::WatchCreateRequest {
        key: vec![0].into(),
        range_end: vec![0].into(),
        start_revision,
        prev_kv,
        ..Default::default()
    };
    connection.request(&ask::watch(create), true);
    let (mut buffer, mut events, mut heard) = (Vec::new(), 0, Instant::now());
    while events < wanted.load(Ordering::Acquire) {
        connection.flush()?;
        wait(std::iter::once(&connection))?;
        let (before, mut problem) = (events, None);
        let alive = connection.receive(|event| match event {
            Event::Data { bytes, .. } => {
                messages(&mut buffer, bytes, |answer| events += answers::watch(answer).2);
            }
            Event::End { .. } | Event::Reset { .. } => problem = Some(io::Error::other("the watch ended")),
        })?;
        if let Some(e) = problem {
            return Err(e);
        }
        if events > before {
            heard = Instant::now();
        }
        if !alive || heard.elapsed() > SILENCE_MAX {
            return Err(io::Error::other("the watch hears nothing more"));
        }
    }
    Ok(events)
}
