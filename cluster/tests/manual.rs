//! Checks the manual against the repository: its links, its index and its table of limits.
#![allow(clippy::unwrap_used)]

mod workspace;

use regex::Regex;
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

#[test]
fn the_manual_names_every_bound() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let manual = std::fs::read_to_string(root.join("docs/reference/limits.md")).unwrap();
    let (metadata, mut count) = (metadata(), 0);
    for package in metadata["packages"].as_array().unwrap() {
        let folder = Path::new(package["manifest_path"].as_str().unwrap()).with_file_name("src");
        for file in ["limits.rs", "common/limits.rs"] {
            let source = std::fs::read_to_string(folder.join(file)).unwrap_or_default();
            let constants = source
                .lines()
                .filter_map(|line| line.strip_prefix("pub const ")?.split(':').next());
            for name in constants.filter(|name| name.ends_with("_MAX")) {
                assert!(manual.contains(&format!("`{name}`")), "{name} of {}", package["name"]);
                count += 1;
            }
        }
    }
    assert!(count > 40, "only {count} bounds were found");
}
