//! The commands of `docs/getting-started/tutorial.md`, as they stand there.

use crate::harness::{Case, alone};
use crate::lab::Lab;

pub fn cases() -> Vec<Case> {
    vec![alone("tutorial: its commands work", tutorial)]
}

/// A block runs on the first machine, unless its first line names the second. Each comment that begins with `# →` must
/// be in the block's output.
fn tutorial() {
    let lab = Lab::new();
    let (first, second) = (lab.add("one"), lab.add("two"));
    let blocks = include_str!("../../../docs/getting-started/tutorial.md")
        .split("```sh\n")
        .skip(1);
    let (mut join, mut count) = (String::new(), 0);
    for block in blocks.map(|block| block.split("```").next().unwrap()) {
        let machine = if block.starts_with("# On the second machine") {
            &second
        } else {
            &first
        };
        let script = block.replace("keelson join …", &join);
        let output = machine.run(&["bash", "-euc", &script]);
        for (_, expected) in block.lines().filter_map(|line| line.split_once("# → ")) {
            assert!(
                output.contains(expected.trim_end_matches('…')),
                "{block}printed {output}"
            );
            count += 1;
        }
        join = output
            .lines()
            .find(|line| line.starts_with("keelson join "))
            .map_or(join, str::to_owned);
    }
    assert!(count >= 5, "only {count} outputs were compared");
}
