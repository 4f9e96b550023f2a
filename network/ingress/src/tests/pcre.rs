//! Generated patterns with look-around and atomic groups, beside PCRE. nginx and `grep -P` use the same library.

use crate::routing::pattern::Pattern;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{Rng, SeedableRng};

const LETTERS: [&str; 3] = ["a", "b", "/"];

fn pick(random: &mut StdRng, choices: &[&'static str]) -> &'static str {
    choices.choose(random).unwrap()
}

/// A pattern that consumes at least one byte, so that it may be repeated.
fn sequence(random: &mut StdRng, depth: u32) -> String {
    let mut parts = Vec::from_iter((0..random.random_range(0..3)).map(|_| part(random, depth)));
    let byte = pick(random, &["a", "b", "/", ".", "[^/]", r"\w"]);
    parts.insert(random.random_range(0..=parts.len()), byte.into());
    parts.concat()
}

fn part(random: &mut StdRng, depth: u32) -> String {
    let repeat = pick(random, &["", "", "*", "+", "?", "*?", "+?", "{2}", "{0,2}"]);
    match random.random_range(0..if depth == 0 { 4 } else { 9 }) {
        0 | 1 => format!("{}{repeat}", pick(random, &["a", "b", ".", "[ab]"])),
        2 => pick(random, &["$", "^", r"\b", "a"]).into(),
        // PCRE wants a fixed length here.
        3 => {
            let opening = pick(random, &["(?<=", "(?<!"]);
            format!("{opening}{})", pick(random, &["a", "ab", "/|b.", "^a", "a(?!b)"]))
        }
        kind => {
            let branches = Vec::from_iter((0..random.random_range(1..3)).map(|_| sequence(random, depth - 1)));
            match kind {
                4 | 5 => format!("{}{})", pick(random, &["(?=", "(?!"]), branches.join("|")),
                _ => format!("{}{}){repeat}", pick(random, &["(", "(?:", "(?>"]), branches.join("|")),
            }
        }
    }
}

#[test]
fn patterns_match_what_pcre_matches() {
    let mut texts = vec![String::new()];
    for index in 0..121 {
        texts.extend(LETTERS.map(|letter| texts[index].clone() + letter));
    }
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, texts.join("\n") + "\n").unwrap();
    let seed = std::env::var("PROPTEST_RNG_SEED").map_or(1, |seed| seed.parse().unwrap());
    let (mut random, mut compared, mut wrong) = (StdRng::seed_from_u64(seed), 0, Vec::new());
    while compared < 300 {
        let source = format!("^{}{}", sequence(&mut random, 2), pick(&mut random, &["", "$"]));
        let pattern = match Pattern::compile(&source, 1 << 20).expect(&source) {
            Ok(pattern) if pattern.looks_around() => pattern,
            Err(why) if !why.contains("look-arounds") => panic!("{source}: {why}"),
            _ => continue,
        };
        let mut grep = std::process::Command::new("grep");
        // PCRE's shortcuts have had faults of their own.
        grep.args(["-P", &format!("(*NO_AUTO_POSSESS)(*NO_START_OPT)(*NO_JIT){source}")]);
        let pcre = grep.arg(file.path()).env("LC_ALL", "C").output().unwrap();
        assert_eq!(String::from_utf8_lossy(&pcre.stderr), "", "{source}");
        let ours = texts.iter().filter(|text| pattern.is_match(text).unwrap());
        if !ours.eq(String::from_utf8_lossy(&pcre.stdout).lines()) {
            wrong.push(source);
        }
        compared += 1;
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}
