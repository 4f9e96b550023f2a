//! Watch fan-out: one object is changed, and the next change waits until every watcher has heard.

use crate::client::{Client, MERGE_PATCH, Request, Target};
use crate::load::{Outcome, Work};
use crate::work::Patches;
use keelson_bench_load::h2::Event;
use keelson_bench_load::process::own_cpu;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc;
use std::time::{Duration, Instant};

const CONNECTIONS: usize = 4;
/// Longer than any round; both servers end a watch after half an hour at the earliest.
const HEARS_MAX: Duration = Duration::from_secs(30);

/// Watches a collection with so many watchers while its object `w000` changes. An event at a watcher is a call.
pub fn run(target: &Target, watchers: usize, collection: &str, time: Duration) -> io::Result<Outcome> {
    let share = watchers / CONNECTIONS;
    let mut writer = Client::open(target)?;
    let list = writer.call(&Request::get(format!("{collection}?limit=1")))?;
    let list: serde_json::Value = serde_json::from_slice(&list)?;
    let version = list["metadata"]["resourceVersion"].as_str().unwrap_or_default();
    let watch = Request::get(format!("{collection}?watch=1&resourceVersion={version}"));
    let is_last = AtomicBool::new(false);
    let (tell, heard) = mpsc::channel();
    let mut outcome = Outcome::default();
    std::thread::scope(|scope| {
        let mut threads = Vec::new();
        for _ in 0..CONNECTIONS {
            let mut client = Client::open(target)?;
            for _ in 0..share {
                client.request(&watch);
            }
            let (tell, is_last) = (tell.clone(), &is_last);
            threads.push(scope.spawn(move || listen(client, share, &tell, is_last)));
        }
        drop(tell);
        let mut patches = Patches {
            paths: vec![format!("{collection}/w000")],
            content_type: MERGE_PATCH,
        };
        let (mut request, begin, cpu) = (Request::get(""), Instant::now(), own_cpu());
        let mut ended = false;
        while !ended {
            ended = begin.elapsed() >= time;
            is_last.store(ended, Ordering::Release);
            patches.next(0, &mut request);
            let since = Instant::now();
            writer.call(&request)?;
            for _ in 0..CONNECTIONS {
                let told = heard.recv_timeout(HEARS_MAX);
                told.map_err(|_| io::Error::other("watchers do not hear of a change"))?;
            }
            let took = since.elapsed();
            (0..share * CONNECTIONS).for_each(|_| outcome.latency.add(took));
            outcome.calls += (share * CONNECTIONS) as u64;
        }
        outcome.elapsed = begin.elapsed();
        outcome.generator = own_cpu().saturating_sub(cpu);
        for thread in threads {
            let used = thread.join().map_err(|_| io::Error::other("a watcher panicked"))?;
            outcome.generator += used?;
        }
        Ok(outcome)
    })
}

/// Tells each time when all watchers of a connection have had one event more; the processor time that it took.
fn listen(mut client: Client, share: usize, tell: &mpsc::Sender<()>, is_last: &AtomicBool) -> io::Result<Duration> {
    let (mut events, cpu) = (0, own_cpu());
    loop {
        // An event ends with the only line break in it.
        client.step(|event| {
            if let Event::Data { bytes, .. } = event {
                events += bytes.iter().filter(|b| **b == b'\n').count();
            }
        })?;
        if events >= share {
            events -= share;
            let ends = is_last.load(Ordering::Acquire);
            if tell.send(()).is_err() || ends {
                return Ok(own_cpu().saturating_sub(cpu));
            }
        }
    }
}
