//! Checks the manual against the repository: its links, its index and its table of limits.
#![allow(clippy::unwrap_used)]

mod workspace;

use regex::Regex;
use std::collections::BTreeSet;
use std::path::Path;
use workspace::{files, metadata, root};

#[test]
fn the_manual_leads_to_what_exists() {
    let link = Regex::new(r"\]\(([\w./-]*)(?:#([\w-]+))?\)").unwrap();
    let source = Regex::new(r"`(\w+/(?:[\w-]+/)*src/[\w/]+\.rs)`").unwrap();
    let anchor = |heading: &str| {
        heading
            .to_lowercase()
            .replace(' ', "-")
            .replace(|c: char| !c.is_alphanumeric() && !"-_".contains(c), "")
    };
    let mut wrong = Vec::new();
    for (name, text) in files(&root(), "md") {
        let page = root().join(&name);
        for found in link.captures_iter(&text) {
            let target = if found[1].is_empty() {
                page.clone()
            } else {
                page.parent().unwrap().join(&found[1])
            };
            let has = |wanted: regex::Match| {
                let text = std::fs::read_to_string(&target).unwrap();
                text.lines()
                    .filter_map(|line| line.strip_prefix('#')?.split_once(' '))
                    .any(|(_, heading)| anchor(heading) == wanted.as_str())
            };
            if !target.exists() || !found.get(2).is_none_or(has) {
                wrong.push(format!("{name}: {}", &found[0]));
            }
        }
        let gone = source
            .captures_iter(&text)
            .filter(|found| !root().join(&found[1]).exists() && !page.with_file_name(&found[1]).exists());
        wrong.extend(gone.map(|found| format!("{name}: {}", &found[0])));
        if let Some(file) = name
            .strip_prefix("docs/")
            .filter(|file| !file.starts_with("decisions/") && *file != "README.md")
        {
            assert!(
                include_str!("../../docs/README.md").contains(&format!("({file})")),
                "docs/README.md lacks {file}"
            );
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

/// The constants that the rows of `limits.md` name in their HTML comments, which a reader does not see.
fn documented_limits() -> BTreeSet<&'static str> {
    include_str!("../../docs/reference/limits.md")
        .lines()
        .filter(|line| line.starts_with('|'))
        .filter_map(|row| row.split_once("<!--")?.1.split_once("-->"))
        .flat_map(|(names, _)| names.split_whitespace())
        .collect()
}

#[test]
fn every_limit_has_a_row_in_the_manual() {
    let documented = documented_limits();
    let metadata = metadata();
    let mut count = 0;
    for package in metadata["packages"].as_array().unwrap() {
        let directory = Path::new(package["manifest_path"].as_str().unwrap()).with_file_name("src");
        for file in ["limits.rs", "common/limits.rs"] {
            let source = std::fs::read_to_string(directory.join(file)).unwrap_or_default();
            let constants = source
                .lines()
                .filter_map(|line| line.strip_prefix("pub const ")?.split(':').next());
            for name in constants.filter(|name| name.ends_with("_MAX")) {
                assert!(
                    documented.contains(name),
                    "docs/reference/limits.md has no row with <!-- {name} -->, a limit of {}",
                    package["name"]
                );
                count += 1;
            }
        }
    }
    assert!(count > 40, "only {count} limits were found");
}

#[test]
fn each_test_that_the_security_model_names_exists() {
    let sources = files(&root(), "rs");
    let comment = Regex::new(r"<!-- test (.+?) -->").unwrap();
    let page = include_str!("../../docs/guides/security.md");
    let names: Vec<&str> = comment
        .captures_iter(page)
        .map(|found| found.extract::<1>().1[0])
        .collect();
    assert!(names.len() > 20);
    for name in names {
        let forms = [format!("fn {name}("), format!("\"{name}\"")];
        let has_test = |(_, text): &(String, String)| forms.iter().any(|form| text.contains(form));
        assert!(sources.iter().any(has_test), "there is no test {name:?}");
    }
}
