//! Generates the table of versions, and the enum `Gate` with its table.

#[path = "src/facts.rs"]
mod facts;

use facts::{Fact, SUPPORTED, StatusLine};
use std::error::Error;
use std::path::PathBuf;

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo:rerun-if-changed=build.rs");
    let directory = PathBuf::from(std::env::var("OUT_DIR")?);
    std::fs::write(directory.join("releases.rs"), releases()?)?;
    std::fs::write(directory.join("gates.rs"), gates()?)?;
    Ok(())
}

fn releases() -> Result<String, String> {
    let mut rows = Vec::new();
    for minor in SUPPORTED.first..=SUPPORTED.last {
        let release = include_str!("facts/releases.txt")
            .lines()
            .find(|release| release.starts_with(&format!("1.{minor}.")))
            .ok_or_else(|| format!("there are no facts of 1.{minor}: run upstream/follow"))?;
        rows.push(format!("v{release}+keelson.{}", env!("CARGO_PKG_VERSION")));
    }
    Ok(format!("&{rows:?}"))
}

fn support(line: Option<&StatusLine>) -> Result<String, String> {
    let Some(StatusLine { name, status, reason }) = line else {
        return Ok("OffUpstream".into());
    };
    if let Some(minor) = status.strip_prefix("built-from-1.") {
        return Ok(format!("Built {{ from_minor: {minor} }}"));
    }
    Ok(match *status {
        "built" => "Built { from_minor: 0 }".into(),
        "always" => "Always".into(),
        "partial" => format!("Partial({reason:?})"),
        "no-effect" => format!("NoEffect({reason:?})"),
        "missing" => format!("Missing({reason:?})"),
        other => return Err(format!("status/gates.txt: {name} has the unknown status {other:?}")),
    })
}

fn state(history: &[Fact], minor: u8) -> String {
    let Some(fact) = history.iter().rfind(|fact| fact.minors.first <= minor) else {
        return "None".into();
    };
    let needs: Vec<String> = fact.list("needs").iter().map(|name| format!("Gate::{name}")).collect();
    format!(
        "Some(UpstreamState {{ is_on: {}, is_locked: {}, is_removed: {}, stage: {:?}, needs: &[{}] }})",
        fact.is("on"),
        fact.is("locked"),
        !fact.minors.contains(minor),
        fact.value("stage").unwrap_or_default(),
        needs.join(", "),
    )
}

fn gates() -> Result<String, String> {
    let facts = facts::parse(include_str!("facts/gates.txt"))?;
    let statuses = facts::parse_status(include_str!("status/gates.txt"));
    let mut variants = Vec::new();
    let mut rows = Vec::new();
    for history in facts.chunk_by(|a, b| a.name == b.name) {
        let name = history[0].name;
        let support = support(statuses.iter().find(|line| line.name == name))?;
        let minors = SUPPORTED.first..=SUPPORTED.last;
        let states: Vec<String> = minors.map(|minor| state(history, minor)).collect();
        variants.push(name);
        rows.push(format!(
            "Row {{ gate: Gate::{name}, name: {name:?}, support: Support::{support}, states: &[{}] }}",
            states.join(", ")
        ));
    }
    Ok(format!(
        "/// A feature gate of any supported version, under upstream's name.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Gate {{ {} }}
        pub(crate) const GATE_COUNT: usize = {};
        static ROWS: [Row; GATE_COUNT] = [{}];",
        variants.join(",\n"),
        rows.len(),
        rows.join(",\n"),
    ))
}
