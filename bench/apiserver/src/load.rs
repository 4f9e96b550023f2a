//! A closed loop: so many requests are kept outstanding over so many connections, each with a thread of its own.

use crate::client::{Client, Request, Target, is_refusal};
use keelson_bench_load::histogram::Histogram;
use keelson_bench_load::process::own_cpu;
use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// Bytes of an answer that are looked at where it is not kept.
const START_BYTES: usize = 256;

/// What one connection asks for. Slots are its requests under way, each with one at a time.
pub trait Work: Send {
    /// Whether `answered` wants answers whole.
    const KEEPS: bool = false;
    fn next(&mut self, slot: usize, request: &mut Request);
    fn answered(&mut self, _slot: usize, _answer: &[u8]) {}
}

#[derive(Clone, Copy)]
pub struct Plan {
    pub connections: usize,
    /// Requests under way on each connection.
    pub slots: usize,
    pub until: Until,
}

#[derive(Clone, Copy)]
pub enum Until {
    Elapsed(Duration),
    /// So many requests, of all connections together.
    Calls(u64),
}

#[derive(Default)]
pub struct Outcome {
    pub calls: u64,
    pub failures: u64,
    pub body_bytes: u64,
    pub elapsed: Duration,
    pub latency: Histogram,
    /// Processor time of the loop itself.
    pub generator: Duration,
    /// What the first failure said.
    pub failure: Option<String>,
}

impl Outcome {
    /// The outcome, or an error if any request failed.
    pub fn succeeded(self) -> io::Result<Outcome> {
        match &self.failure {
            Some(why) => Err(io::Error::other(format!("{} requests failed: {why}", self.failures))),
            None => Ok(self),
        }
    }

    fn add(&mut self, other: Outcome) {
        self.calls += other.calls;
        self.failures += other.failures;
        self.body_bytes += other.body_bytes;
        self.latency.merge(&other.latency);
        self.generator += other.generator;
        self.failure = self.failure.take().or(other.failure);
    }
}

struct Slot {
    stream: u32,
    since: Instant,
    answer: Vec<u8>,
    is_open: bool,
}

/// Runs the plan with the work that `make` gives each connection.
pub fn run<W: Work>(target: &Target, plan: Plan, make: impl Fn(usize) -> W) -> io::Result<Outcome> {
    let clients: io::Result<Vec<_>> = (0..plan.connections).map(|_| Client::open(target)).collect();
    let started = AtomicU64::new(0);
    let begin = Instant::now();
    let more = || match plan.until {
        Until::Elapsed(time) => begin.elapsed() < time,
        Until::Calls(calls) => started.fetch_add(1, Ordering::Relaxed) < calls,
    };
    let mut all = Outcome::default();
    std::thread::scope(|scope| {
        let threads: Vec<_> = clients?
            .into_iter()
            .enumerate()
            .map(|(n, client)| {
                let (work, more) = (make(n), &more);
                scope.spawn(move || connection(client, plan.slots, work, more))
            })
            .collect();
        for thread in threads {
            let done = thread.join().map_err(|_| io::Error::other("the load panicked"))?;
            all.add(done?);
        }
        io::Result::Ok(())
    })?;
    all.elapsed = begin.elapsed();
    Ok(all)
}

fn connection<W: Work>(mut client: Client, slots: usize, mut work: W, more: &impl Fn() -> bool) -> io::Result<Outcome> {
    let (mut outcome, mut request, cpu) = (Outcome::default(), Request::get(""), own_cpu());
    let mut all: Vec<Slot> = Vec::with_capacity(slots);
    for slot in 0..slots {
        let is_open = more();
        if is_open {
            work.next(slot, &mut request);
        }
        all.push(Slot {
            stream: if is_open { client.request(&request) } else { 0 },
            since: Instant::now(),
            answer: Vec::new(),
            is_open,
        });
    }
    let mut done = Vec::new();
    while all.iter().any(|s| s.is_open) {
        client.step(|event| {
            let (stream, bytes, ended) = event.into_parts();
            let Some((at, slot)) = all
                .iter_mut()
                .enumerate()
                .find(|(_, s)| s.is_open && s.stream == stream)
            else {
                return;
            };
            outcome.body_bytes += bytes.len() as u64;
            if W::KEEPS || slot.answer.len() < START_BYTES {
                slot.answer.extend_from_slice(bytes);
            }
            if ended {
                done.push(at);
            }
        })?;
        let now = Instant::now();
        for at in done.drain(..) {
            let Some(slot) = all.get_mut(at) else { continue };
            if is_refusal(&slot.answer) {
                outcome.failures += 1;
                let say = || String::from_utf8_lossy(&slot.answer).trim().to_owned();
                outcome.failure.get_or_insert_with(say);
            } else {
                outcome.calls += 1;
                outcome.latency.add(now.saturating_duration_since(slot.since));
                work.answered(at, &slot.answer);
            }
            slot.answer.clear();
            slot.is_open = more();
            if slot.is_open {
                work.next(at, &mut request);
                slot.stream = client.request(&request);
                slot.since = now;
            }
        }
    }
    outcome.generator = own_cpu().saturating_sub(cpu);
    Ok(outcome)
}
