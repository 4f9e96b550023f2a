//! Runs the commands of the pages in `docs/getting-started`, as they stand there.

use crate::harness::{Case, alone};
use crate::lab::Lab;

pub fn cases() -> Vec<Case> {
    vec![
        alone("tutorial: its commands work", tutorial),
        alone("tutorial: the API server runs without root", without_root),
    ]
}

/// Returns the text of each `sh` block of a page.
fn shell_blocks(page: &str) -> impl Iterator<Item = &str> {
    page.split("```sh\n")
        .skip(1)
        .map(|block| block.split("```").next().unwrap())
}

fn without_root() {
    let lab = Lab::new();
    let machine = lab.add("one");
    let pages = [
        include_str!("../../../docs/guides/test-clusters.md"),
        include_str!("../../../docs/getting-started/without-root.md"),
    ];
    let mut script: String = pages.into_iter().flat_map(shell_blocks).collect();
    script += "keelson up 2>&1 | grep 'keelson test up'";
    // The user may be unable to enter the directories that the binaries are in.
    machine.sh("install -d -o nobody /run/trial; cp $(command -v keelson) $(command -v kubectl) /run/trial");
    let as_nobody = "setpriv --reuid nobody --regid nogroup --clear-groups \
        env --chdir /run/trial HOME=/run/trial TMPDIR=/run/trial PATH=/run/trial:/usr/bin:/bin bash -euc";
    let without_network = ["unshare", "--net", "sh", "-c", "ip link set lo up && exec \"$@\"", "-"];
    let command: Vec<&str> = without_network
        .into_iter()
        .chain(as_nobody.split_whitespace())
        .chain([script.as_str()])
        .collect();
    let output = machine.run(&command);
    assert!(output.contains("kube-system"), "{output}");
}

/// A block runs on the first machine, unless its first line names the second. Each comment that begins with `# →` must
/// be in the block's output.
fn tutorial() {
    let lab = Lab::new();
    let (first, second) = (lab.add("one"), lab.add("two"));
    let blocks = shell_blocks(include_str!("../../../docs/getting-started/tutorial.md"));
    let (mut join, mut count) = (String::new(), 0);
    for block in blocks {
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
