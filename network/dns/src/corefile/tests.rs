//! Messages for broken Corefiles, and seeded properties of the parser.
#![allow(clippy::unwrap_used)]

use super::*;
use rand::prelude::*;

fn compile(text: &str) -> Result<Config, Problem> {
    let files = [
        ("Corefile", text),
        ("NodeHosts", ""),
        ("custom/bad.override", "log\nwhoami"),
    ];
    Config::compile(&files.map(|(name, text)| (name.to_owned(), text.to_owned())).into())
}

#[test]
fn a_problem_names_its_line_and_what_to_do() {
    let cases = [
        ("", "Corefile:1: there is no server block"),
        ("\n. {\n log\n", "Corefile:2: this block is not closed; add a }"),
        (". {\n}\n}", "Corefile:3: this } closes no block"),
        (". {\n}\nlog", "Corefile:3: this line is outside"),
        (". {\n log \"a\n}", "Corefile:2: a quotation is not closed"),
        (
            ". {\n etcd\n}",
            "Corefile:2: \"etcd\" is not supported; remove it or write: cache,",
        ),
        (".:5353 {\n}", "Corefile:1: only plain DNS on port 53"),
        ("a,\nb {\n}\nB.:53 {\n}", "Corefile:4: the zone b. is defined twice"),
        (". {\n cache\n cache\n}", "Corefile:3: cache can be used only once"),
        (". {\n cache 30s\n}", "Corefile:2: replace \"30s\" with a number"),
        (
            ". {\n forward . tls://192.0.2.1\n}",
            "Corefile:2: replace \"tls://192.0.2.1\" with IP",
        ),
        (
            ". {\n kubernetes a {\n pods verified\n }\n}",
            "Corefile:3: \"pods verified\" is not supported",
        ),
        (". {\n hosts /srv/hosts\n}", "Corefile:2: there is no file"),
        (
            ". {\n rewrite name regex ( a\n}",
            "Corefile:2: correct the regular expression",
        ),
        (". {\n import custom/*.override\n}", "custom/bad.override:2: \"whoami\""),
        ("(s) {\n any\n}\n. {\n import s\n}", "Corefile:2: \"any\""),
        ("import Corefile", "Corefile:1: the configuration grows too large"),
    ];
    for (text, expected) in cases {
        let message = compile(text).err().unwrap().to_string();
        assert!(message.starts_with(expected), "{text:?}: {message}");
    }
}

/// Appends random lines to `text`, in a random layout, and returns what they mean.
fn generate(rng: &mut StdRng, text: &mut String, depth: usize) -> Vec<Directive> {
    const WORDS: [(&str, &str); 7] = [
        ("a", "a"),
        (".:53", ".:53"),
        ("{1}.ü", "{1}.ü"),
        (r#""{""#, "{"),
        (r#""x # y""#, "x # y"),
        (r#""\"\.""#, r#""\."#),
        (r#""""#, ""),
    ];
    const ENDS: [&str; 4] = ["\n", "\r\n", "# } \"\n", "\n\n\t"];
    let mut lines = Vec::new();
    for _ in 0..rng.random_range(0..4) {
        let mut line = Directive {
            file: "f".into(),
            line: text.split('\n').count(),
            words: Vec::new(),
            block: None,
        };
        for _ in 0..rng.random_range(1..4) {
            let (written, meant) = WORDS.choose(rng).unwrap();
            text.extend([*written, [" ", "\t", "  "].choose(rng).unwrap()]);
            line.words.push((*meant).to_owned());
        }
        if depth < 3 && rng.random() {
            text.extend(["{", ENDS.choose(rng).unwrap()]);
            line.block = Some(generate(rng, text, depth + 1));
            text.push('}');
        }
        text.push_str(ENDS.choose(rng).unwrap());
        lines.push(line);
    }
    lines
}

#[test]
fn layout_does_not_change_the_meaning() {
    for seed in 0..1000 {
        let mut text = if seed % 2 == 0 { "\u{feff}" } else { "" }.to_owned();
        let meant = generate(&mut StdRng::seed_from_u64(seed), &mut text, 0);
        assert_eq!(syntax::parse("f", &text), Ok(meant), "seed {seed}: {text}");
    }
}

#[test]
fn a_damaged_corefile_compiles_or_names_one_of_its_lines() {
    let good: Vec<&str> = include_str!("../tests/all.Corefile")
        .split_inclusive([' ', '\n'])
        .filter(|w| *w != " ")
        .collect();
    let odd = [
        "",
        "\"",
        "é ",
        "99999999999999999999 ",
        "::/0 ",
        "{{ ",
        "import * ",
        "* ",
        ".. ",
        "\\",
    ];
    let mut compiled = 0;
    for seed in 0..500 {
        let (mut rng, mut words) = (StdRng::seed_from_u64(seed), good.clone());
        for source in [&good[..], &odd[..]].into_iter().skip(rng.random_range(0..2)) {
            words[rng.random_range(0..good.len())] = source.choose(&mut rng).unwrap();
        }
        let text = words.concat();
        match compile(&text) {
            Ok(_) => compiled += 1,
            Err(problem) => assert!(
                (1..=text.lines().count()).contains(&problem.line),
                "seed {seed}: {problem}"
            ),
        }
    }
    assert!((10..490).contains(&compiled), "{compiled}");
}
