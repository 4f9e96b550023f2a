//! Which machine suffers what, and for how long. One machine is away at a time, so clients must be able to go on.

use super::NODES;
use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{Rng, SeedableRng};
use std::time::Duration;

/// The time between two faults.
pub const REST: Duration = Duration::from_secs(8);
/// Long enough for a node to be marked unreachable and its Pods to be evicted.
const LONG_S: u64 = 70;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    Cut,
    Off,
    /// A file is damaged while the machine is off.
    Damage,
    DiskFull,
}

impl Fault {
    pub const ALL: [Fault; 4] = [Fault::Cut, Fault::Off, Fault::Damage, Fault::DiskFull];

    /// For the first two, also the lab's command.
    pub fn name(self) -> &'static str {
        match self {
            Fault::Cut => "cut",
            Fault::Off => "off",
            Fault::Damage => "damage",
            Fault::DiskFull => "disk-full",
        }
    }
}

#[derive(Debug, PartialEq, Eq)]
pub struct Step {
    /// An index of [`NODES`].
    pub node: usize,
    pub fault: Fault,
    pub lasts: Duration,
    /// Selects among the forms of the fault.
    pub choice: usize,
}

/// Rounds in which each machine suffers each fault. The last fault of a round is long.
pub fn draw(seed: u64, mut time: Duration) -> Vec<Step> {
    let mut rng = StdRng::seed_from_u64(seed);
    let (mut plan, mut round) = (Vec::new(), Vec::new());
    while !time.is_zero() {
        let Some((node, fault)) = round.pop() else {
            round.extend((0..NODES.len()).flat_map(|node| Fault::ALL.map(|fault| (node, fault))));
            round.shuffle(&mut rng);
            continue;
        };
        let lasts = Duration::from_secs(if round.is_empty() {
            LONG_S
        } else {
            rng.random_range(4..=18)
        });
        let choice = rng.random::<u16>().into();
        plan.push(Step {
            node,
            fault,
            lasts,
            choice,
        });
        time = time.saturating_sub(lasts + REST);
    }
    plan
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn the_seed_decides_and_seven_minutes_cover_every_fault_on_every_machine() {
        let plan = |seed| draw(seed, Duration::from_secs(420));
        for seed in 0..20 {
            assert_eq!(plan(seed), plan(seed));
            assert_ne!(plan(seed), plan(seed + 1));
            let pairs: BTreeSet<_> = plan(seed).iter().map(|step| (step.node, step.fault.name())).collect();
            assert_eq!(pairs.len(), 16);
        }
    }
}
