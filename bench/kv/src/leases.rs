//! Leases granted and kept alive.

use crate::answers;
use crate::calls::{Call, Calls};
use crate::load::{Outcome, Plan, run, run_calls};
use crate::requests::{self as ask, Random};
use std::io;

/// Longer than any round, so that none expires.
const SECONDS: i64 = 3600;

/// Grants with ids from `first` on; their number is the outcome's calls.
pub fn grant(plan: &Plan<'_>, first: i64) -> io::Result<Outcome> {
    run(plan, |n, out| ask::lease_grant(first + n as i64, SECONDS, out))
}

struct KeepAlives {
    random: Random,
    leases: u64,
}

impl Calls for KeepAlives {
    const STREAMS: bool = true;
    fn next(&mut self, _: u64, out: &mut Vec<u8>) -> Call {
        ask::lease_keep_alive(1 + self.random.below(self.leases) as i64, out);
        Call::default()
    }
    fn answered(&mut self, _: u64, message: &[u8]) -> bool {
        answers::time_to_live(message) > 0
    }
}

/// A stream for each outstanding call, each with one lease asked for at a time, any of those with ids from 1 on.
pub fn keep_alive(plan: &Plan<'_>, leases: u64) -> io::Result<Outcome> {
    let random = Random::new(11);
    run_calls(plan, &mut KeepAlives { random, leases })
}
