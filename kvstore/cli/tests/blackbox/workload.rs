//! Runs one of the programs in `tests/clients`, and judges what it reports.
//!
//! A workload keeps a lease alive, watches the prefix `keys/`, and writes keys with that prefix, until it is killed.
//! Nothing else is written meanwhile, so its watch must have one event for every revision. It prints these lines:
//!
//! | Line | Meaning |
//! |---|---|
//! | `started REVISION` | It has put the key `leased` with its lease. The watch starts after this revision. |
//! | `put KEY REVISION` | It has put a key whose value is its name. |
//! | `get KEY VALUE` | It has read that key. |
//! | `txn KEY REVISION SUCCEEDED` | It has put another key, on the condition that the first has its value. |
//! | `event KEY REVISION` | The watch has delivered an event. |
//! | `renewed SECONDS` | The lease was renewed, or is gone if the number is 0. |
//! | `failed REASON` | A request or a stream has failed, as some must when a member is killed. |

use crate::cluster::{BOUND, Cluster, Kind};
use std::collections::HashMap;
use std::io::{BufRead, BufReader};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::time::{Duration, Instant};

/// The time for a workload's first successes. On a busy machine, a JVM needs half a minute to start.
const START_TIMEOUT: Duration = Duration::from_secs(120);

/// How many lines of each kind count as progress. One could be a late response from before a failure.
const PROGRESS: [(&str, usize); 5] = [("put", 10), ("get", 10), ("txn", 10), ("event", 20), ("renewed", 2)];

/// A key, and the revision at which it was written.
#[derive(Debug, PartialEq, Eq)]
struct Write {
    key: String,
    revision: i64,
}

impl Write {
    fn parse(key: &str, revision: &str) -> Write {
        Write {
            key: key.to_owned(),
            revision: revision.parse().unwrap(),
        }
    }
}

/// A running workload. It is killed when this is dropped.
pub struct Workload {
    kind: Kind,
    process: Child,
    lines: Receiver<String>,
    /// The number of lines so far, by their first word.
    line_counts: HashMap<String, usize>,
    /// The revision of the last event, or the one after which the watch starts.
    watched_revision: i64,
    events: Vec<Write>,
    acknowledged_writes: Vec<Write>,
    last_failure: Option<String>,
}

/// Returns the revision in a response that etcdctl has printed as JSON.
pub fn revision_of(response: &str) -> i64 {
    let response: serde_json::Value = serde_json::from_str(response).unwrap();
    response["header"]["revision"].as_i64().unwrap()
}

impl Workload {
    /// Starts the program, and waits until every kind of request has succeeded several times.
    pub fn start(cluster: &Cluster, command: &mut Command) -> Workload {
        command.stdin(Stdio::null()).stdout(Stdio::piped());
        let mut process = cluster.net.inside(|| command.spawn()).unwrap();
        let output = BufReader::new(process.stdout.take().unwrap());
        let (sender, lines) = channel();
        std::thread::spawn(move || {
            output
                .lines()
                .map_while(Result::ok)
                .try_for_each(|line| sender.send(line))
        });
        let mut workload = Workload {
            kind: cluster.kind,
            process,
            lines,
            line_counts: HashMap::new(),
            watched_revision: 0,
            events: Vec::new(),
            acknowledged_writes: Vec::new(),
            last_failure: None,
        };
        workload.read_until("the first successes", START_TIMEOUT, Workload::has_progressed);
        workload
    }

    /// Waits until every kind of request has succeeded several times after this call.
    pub fn wait_for_progress(&mut self, situation: &str) {
        while let Ok(line) = self.lines.try_recv() {
            self.judge(&line);
        }
        self.line_counts.clear();
        self.read_until(&format!("progress {situation}"), BOUND, Workload::has_progressed);
    }

    fn has_progressed(&self) -> bool {
        PROGRESS
            .iter()
            .all(|(word, needed)| self.line_counts.get(*word).is_some_and(|count| count >= needed))
    }

    /// Waits for the event of `revision`, and checks that each write up to it had an event with its key and revision.
    pub fn check_events_up_to(&mut self, revision: i64) {
        self.read_until("the last event", BOUND, |workload| {
            workload.watched_revision >= revision
        });
        for write in self
            .acknowledged_writes
            .iter()
            .filter(|write| write.revision <= revision)
        {
            assert!(self.events.contains(write), "{:?}: {write:?} has no event", self.kind);
        }
    }

    fn read_until(&mut self, what: &str, timeout: Duration, is_done: impl Fn(&Workload) -> bool) {
        let deadline = Instant::now() + timeout;
        while !is_done(self) {
            let line = match deadline.checked_duration_since(Instant::now()) {
                Some(remaining) => self.lines.recv_timeout(remaining).ok(),
                None => None,
            };
            let Some(line) = line else {
                panic!(
                    "{:?}: waited in vain for {what}; lines: {:?}; last failure: {:?}; exit status: {:?}",
                    self.kind,
                    self.line_counts,
                    self.last_failure,
                    self.process.try_wait().unwrap()
                );
            };
            self.judge(&line);
        }
    }

    fn judge(&mut self, line: &str) {
        let kind = self.kind;
        let words: Vec<&str> = line.split(' ').collect();
        match words[..] {
            ["started", revision] => self.watched_revision = revision.parse().unwrap(),
            ["put", key, revision] | ["txn", key, revision, "true"] => {
                self.acknowledged_writes.push(Write::parse(key, revision));
            }
            ["get", key, value] => assert_eq!(value, key, "{kind:?}: a read has missed an acknowledged write"),
            ["event", key, revision] => {
                let event = Write::parse(key, revision);
                self.watched_revision += 1;
                assert_eq!(
                    event.revision, self.watched_revision,
                    "{kind:?}: an event is lost or repeated"
                );
                self.events.push(event);
            }
            ["renewed", seconds] => assert!(seconds.parse::<i64>().unwrap() > 0, "{kind:?}: the lease is gone"),
            ["failed", ..] => self.last_failure = Some(line.to_owned()),
            _ => panic!("{kind:?}: the workload must not report {line:?}"),
        }
        *self.line_counts.entry(words[0].to_owned()).or_default() += 1;
    }
}

impl Drop for Workload {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
