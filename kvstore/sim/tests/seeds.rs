//! What every change has to pass: seeds that must be good, and that they replay.
#![allow(clippy::unwrap_used)]

use keelson_sim::{Options, run, run_seeds};
use parking_lot::Mutex;

/// Requests of a seed: enough for purges, snapshots and changes of members, and short enough for all the seeds.
const STEPS: u64 = 150;

fn is_full_run() -> bool {
    std::env::var_os("KEELSON_TEST_ALL").is_some()
}

fn threads() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}

#[test]
fn the_first_seeds_violate_nothing() {
    // `keelson-sim --seeds` runs as many as one likes.
    let seeds: u64 = if is_full_run() { 60 } else { 20 };
    let options = |seed| Options {
        steps: STEPS,
        ..Options::new(seed)
    };
    let (bad, seen) = (Mutex::new(Vec::new()), Mutex::new(Vec::new()));
    run_seeds(1..=seeds, threads(), options, |report| {
        if let Some(violation) = &report.violation {
            let tail = report.lines.join("\n");
            bad.lock().push(format!("seed {}: {violation}\n{tail}", report.seed));
        }
        seen.lock().push(report.counts);
    })
    .unwrap();
    let bad = bad.into_inner();
    assert!(bad.is_empty(), "{} seeds:\n{}", bad.len(), bad.join("\n\n"));
    // And they saw something.
    let seen = seen.into_inner();
    let sum = |count: fn(&keelson_sim::Counts) -> u64| seen.iter().map(count).sum::<u64>();
    assert!(sum(|c| c.acked) > 50 * seeds);
    assert!(sum(|c| c.unknown) > 2 * seeds);
    assert!(sum(|c| c.reads) > 15 * seeds);
    assert!(sum(|c| c.events) > 25 * seeds);
    assert!(sum(|c| c.installs) > seeds / 4);
    assert!(sum(|c| c.crashes) > 5 * seeds);
    assert!(sum(|c| c.log_cuts) > seeds / 7);
    assert!(sum(|c| c.flipped_bits) > seeds / 7);
    // About one seed in ten has these two faults.
    assert!(sum(|c| c.spoiled_rows) > 0);
    assert!(sum(|c| c.lost_states) > 0);
    assert!(sum(|c| c.changes) > seeds / 7);
}

#[test]
fn a_seed_replays_exactly() {
    let last = if is_full_run() { 6 } else { 2 };
    for seed in 1..=last {
        let runs = [1, 2].map(|_| run(&Options::new(seed)).unwrap());
        let [first, second] = &runs;
        assert_eq!(first.hash, second.hash, "seed {seed}");
        assert_eq!((first.polls, first.counts), (second.polls, second.counts));
        assert_eq!(first.lines, second.lines);
    }
    let other = run(&Options::new(7)).unwrap();
    assert_ne!(other.hash, run(&Options::new(8)).unwrap().hash);
}
