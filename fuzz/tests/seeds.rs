//! Every target runs its seeds, whole and cut short.
#![allow(clippy::unwrap_used)]

use keelson_fuzz::seeds::targets;
use std::path::Path;

/// The number of inputs that one target runs, unless it has more seeds.
const INPUTS_PER_TARGET: usize = 128;
/// The number of lengths at which one seed is run, at most.
const CUTS_MAX: usize = 16;

#[test]
fn every_target_has_a_program_and_survives_its_seeds() {
    let programs = Path::new(env!("CARGO_MANIFEST_DIR")).join("fuzz_targets");
    let targets = targets();
    assert_eq!(programs.read_dir().unwrap().count(), targets.len());
    for (name, run, seeds) in targets {
        assert!(programs.join(format!("{name}.rs")).is_file(), "{name}");
        let cuts = (INPUTS_PER_TARGET / seeds.len()).clamp(1, CUTS_MAX);
        for seed in &seeds {
            (1..=cuts).for_each(|cut| run(&seed[..seed.len() * cut / cuts]));
        }
    }
}
