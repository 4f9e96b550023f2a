//! What a cluster promises while machines fail. [`crate::machines`] tells what is recorded; the checker `set` finds
//! lost writes.
//!
//! At most one container runs for a Pod of a StatefulSet (`duplicate-identity`). Two Services never have one address
//! (`duplicate-address`). After healing, all nodes and Pods become ready (`not-converged`).

#[cfg(test)]
mod tests;

use super::{Checker, Evidence, Judgement, identity};
use crate::history::{Op, Outcome};
use crate::machines::{NAME, OUTSIDE};
use serde_json::json;
use std::collections::{BTreeMap, HashMap};

/// The checker `machines`.
pub struct MachinesChecker;

impl Checker for MachinesChecker {
    fn name(&self) -> &'static str {
        NAME
    }

    fn check(&self, evidence: &Evidence) -> Judgement {
        let mut judgement = Judgement::new(NAME);
        let ops = evidence.history.of(NAME);
        identity::one_pod_per_name(&ops, &mut judgement);
        addresses(&ops, &mut judgement);
        healed(&evidence.history.ops, &mut judgement);
        judgement.count("longest pause, ms", longest_pause_ns(&evidence.history.ops) / 1_000_000);
        judgement
    }
}

/// A Service certainly has its address from the return of `allocate` until the call of its first `release`.
fn addresses(ops: &[&Op], judgement: &mut Judgement) {
    let releases = ops.iter().rev().filter(|op| op.f == "release" && !op.is_fail());
    let released: HashMap<_, _> = releases.map(|op| (op.value.as_str(), op.call_ns)).collect();
    let mut holders: BTreeMap<&str, Vec<&Op>> = BTreeMap::new();
    for op in ops.iter().filter(|op| op.f == "allocate") {
        if let Some(address) = op.answer().and_then(|answer| answer.as_str()) {
            holders.entry(address).or_default().push(op);
            judgement.count("addresses allocated", 1);
        }
    }
    if holders.values().all(|holders| holders.len() < 2) {
        judgement.unknown("no Service address was used again".to_owned());
    }
    for (address, mut holders) in holders {
        holders.sort_by_key(|op| op.return_ns);
        for (first, second) in holders.iter().zip(holders.iter().skip(1)) {
            if released
                .get(&first.value.as_str())
                .is_none_or(|&at| Some(at) > second.return_ns)
            {
                let message = format!("Service {} got {address} while {} had it", second.value, first.value);
                judgement.fail("duplicate-address", message, vec![first.index, second.index], json!({}));
            }
        }
    }
}

fn healed(ops: &[Op], judgement: &mut Judgement) {
    for f in ["settle", "read-final"] {
        let mut ends = ops.iter().filter(|op| op.f == f).peekable();
        if ends.peek().is_none() {
            judgement.unknown(format!("the run has no {f}"));
        }
        for op in ends {
            if let Outcome::Fail { error } | Outcome::Info { error } = &op.outcome {
                judgement.fail("not-converged", format!("{f}: {error}"), vec![op.index], json!({}));
            }
        }
    }
}

/// The longest time in which the outside client tried to write and nothing was acknowledged.
fn longest_pause_ns(ops: &[Op]) -> u64 {
    let (mut longest, mut since) = (0, None);
    for op in ops
        .iter()
        .filter(|op| op.key.as_deref() == Some(OUTSIDE) && op.f != "read-final")
    {
        let began = *since.get_or_insert(op.call_ns);
        longest = longest.max(op.return_ns.unwrap_or(op.call_ns).saturating_sub(began));
        if op.is_ok() {
            since = None;
        }
    }
    longest
}
