//! What a cluster holds before a workload begins, and what the client that wrote it knows of it.

use crate::answers;
use crate::calls::{Call, Calls, Simple};
use crate::load::{Outcome, Plan, Until, run_calls};
use crate::requests::{self as ask, Random};
use crate::target::Cluster;
use crate::workload::Data;
use keelson_bench_load::process::Usage;
use std::io;

const CONNECTIONS: usize = 16;
const OUTSTANDING: usize = 512;

/// Keys that were written, as their client remembers them.
#[derive(Default)]
pub struct Filled {
    /// The revision at which each key was written last.
    pub revisions: Vec<i64>,
    /// Keys created after those, with the numbers that follow.
    pub created: u64,
    /// How the first writing of the keys went, and what it used.
    pub outcome: Outcome,
    pub used: Usage,
    /// What the data took on disk afterwards; 0 where it was not looked at.
    pub disk_bytes: u64,
}

struct Filling<'a> {
    value_bytes: usize,
    /// The keys, in the order in which they are written.
    order: &'a [u64],
    revisions: &'a mut [i64],
}

impl Calls for Filling<'_> {
    fn next(&mut self, n: u64, out: &mut Vec<u8>) -> Call {
        let tag = self.order.get(n as usize).copied().unwrap_or_default();
        ask::put(tag, ask::value(n, self.value_bytes), out);
        Call { path: None, tag }
    }
    fn answered(&mut self, tag: u64, message: &[u8]) -> bool {
        let revision = answers::revision(message);
        if let (Some(known), Some(revision)) = (self.revisions.get_mut(tag as usize), revision) {
            *known = revision;
        }
        revision.is_some()
    }
}

/// Makes so many puts as fast as may be; that all succeed is what makes it a filling.
fn put_all<C: Calls>(cluster: &Cluster, puts: u64, calls: &mut C) -> io::Result<Outcome> {
    let plan = Plan::on(cluster, ask::PUT, CONNECTIONS, OUTSTANDING, Until::Calls(puts));
    let outcome = run_calls(&plan, calls)?;
    if outcome.failures > 0 {
        let failures = outcome.failures;
        return Err(io::Error::other(format!("{failures} puts failed while filling")));
    }
    Ok(outcome)
}

/// Makes so many puts, of which `next` writes the n-th.
pub fn puts(cluster: &Cluster, puts: u64, next: impl FnMut(u64, &mut Vec<u8>)) -> io::Result<Outcome> {
    put_all(cluster, puts, &mut Simple(next))
}

/// Returns the key numbers `0..keys` in a random order, which is the same for Keelson and etcd.
pub fn shuffled_keys(keys: u64) -> Vec<u64> {
    let mut order: Vec<u64> = (0..keys).collect();
    let mut random = Random::new(5);
    for last in (1..order.len()).rev() {
        order.swap(last, random.below(last as u64 + 1) as usize);
    }
    order
}

/// Writes the keys, each by a put of its own, and ages the store if the data asks for that.
pub fn fill(cluster: &Cluster, data: &Data) -> io::Result<Filled> {
    let order: Vec<u64> = (0..data.keys).collect();
    let mut revisions = vec![0; order.len()];
    let mut write_in = |order: &[u64]| {
        let mut calls = Filling {
            value_bytes: data.value,
            order,
            revisions: &mut revisions,
        };
        put_all(cluster, data.keys, &mut calls)
    };
    let before = cluster.usage()?;
    let outcome = write_in(&order)?;
    let used = cluster.usage()?.since(before);
    if data.is_aged && data.keys > 0 {
        write_in(&shuffled_keys(data.keys))?;
        crate::upkeep::compact(&cluster.leader()?)?;
    }
    Ok(Filled {
        revisions,
        created: 0,
        outcome,
        used,
        disk_bytes: 0,
    })
}
