//! What the checkers' tests share: histories written as text, and a simulated store with concurrent clients that
//! makes good histories at random, for mutations to spoil.

mod schedule;
mod script;
mod store;

pub(crate) use schedule::{Request, Schedule};
pub(crate) use script::history;
pub(crate) use store::{Kept, Store};

use super::{Checker, Evidence, Verdict};
use crate::history::{FinalState, Op, WatchKind, WatchRecord, WatchStart};

pub(crate) fn evidence(ops: Vec<Op>) -> Evidence {
    let mut evidence = super::golden::evidence_of(ops);
    evidence.meta.time_s = 1;
    evidence.meta.began = "1970-01-01T00:00:00Z".to_owned();
    evidence
}

/// The same with a spectator of member 1.
pub(crate) fn judged(ops: Vec<Op>, store: &Store) -> Evidence {
    let mut evidence = evidence(ops);
    evidence.watches.insert("spectator-1".to_owned(), spectator(store, 1));
    evidence
}

/// What a spectator of member `node` was sent, each revision in a message of its own.
pub(crate) fn spectator(store: &Store, node: usize) -> Vec<WatchRecord> {
    let record = |time_ns, what| WatchRecord {
        time_ns,
        node,
        stream: 1,
        what,
    };
    let mut records = vec![
        record(0, WatchKind::Start(WatchStart::everything(1))),
        record(0, WatchKind::Created { revision: 1 }),
    ];
    for (time_ns, events) in &store.log {
        let sent = WatchKind::Events {
            revision: events[0].mod_revision,
            fragment: false,
            events: events.clone(),
        };
        records.push(record(*time_ns, sent));
    }
    let revision = store.revision;
    records.push(record(u64::MAX, WatchKind::Progress { revision }));
    records
}

/// What each of three members holds in the end.
pub(crate) fn finals(store: &Store) -> Vec<FinalState> {
    (1..=3)
        .map(|node| FinalState {
            node,
            revision: store.revision,
            compact_revision: 0,
            hash: 7,
            hash_revision: store.revision,
            kvs: store.kvs(),
        })
        .collect()
}

/// Judges, and tells the names of the anomalies, each once.
pub(crate) fn anomalies(checker: &dyn Checker, evidence: &Evidence) -> Vec<String> {
    let judgement = checker.check(evidence);
    let mut names: Vec<String> = judgement.findings.iter().map(|f| f.anomaly.clone()).collect();
    names.sort();
    names.dedup();
    assert_eq!(judgement.verdict == Verdict::Fail, !names.is_empty(), "{judgement:?}");
    names
}
