//! Every target runs its seeds, whole and cut short.
#![allow(clippy::unwrap_used)]

use keelson_fuzz::seeds::targets;
use std::path::Path;

const CUTS: usize = 16;

#[test]
fn every_target_has_a_program_and_survives_its_seeds() {
    let programs = Path::new(env!("CARGO_MANIFEST_DIR")).join("fuzz_targets");
    assert_eq!(programs.read_dir().unwrap().count(), targets().len());
    for (name, run, seeds) in targets() {
        assert!(programs.join(format!("{name}.rs")).is_file(), "{name}");
        for seed in &seeds {
            (1..=CUTS).for_each(|cut| run(&seed[..seed.len() * cut / CUTS]));
        }
        // `fuzz/run` begins the corpora with them.
        if let Some(corpus) = std::env::var_os("KEELSON_FUZZ_CORPUS") {
            let folder = Path::new(&corpus).join(name);
            std::fs::create_dir_all(&folder).unwrap();
            for (n, seed) in seeds.iter().enumerate() {
                std::fs::write(folder.join(format!("seed-{n}")), seed).unwrap();
            }
        }
    }
}
