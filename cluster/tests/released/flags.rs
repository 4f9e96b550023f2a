//! Every command and flag of the release `bfd2512a` is still there, and takes its value in the same way.

use std::collections::BTreeSet;
use std::process::Command;

#[test]
fn every_released_flag_exists() {
    let listed = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/released/list-flags"))
        .arg(env!("CARGO_BIN_EXE_keelson"))
        .output()
        .unwrap();
    assert!(listed.status.success(), "{}", String::from_utf8_lossy(&listed.stderr));
    let listed = String::from_utf8(listed.stdout).unwrap();
    let present: BTreeSet<&str> = listed.lines().collect();
    let released: BTreeSet<&str> = include_str!("data/flags-bfd2512a.txt").lines().collect();
    assert!(released.len() > 800);
    let missing: Vec<_> = released.difference(&present).collect();
    assert!(missing.is_empty(), "{missing:#?}");
}
