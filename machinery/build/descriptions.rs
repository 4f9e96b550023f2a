//! The descriptions of types and fields. The facts have none, so they are read from the text of two crates.

use crate::facts::SUPPORTED;
use crate::openapi;
use std::collections::BTreeMap;
use std::path::Path;

/// The descriptions, by the [`key`] of a type or a field.
pub struct Descriptions {
    /// Those of `k8s-openapi`, for each supported version.
    by_version: Vec<BTreeMap<String, String>>,
    /// Those of `k8s-pb`, which also has lists and the options of requests.
    fallback: BTreeMap<String, String>,
}

/// Returns a name without case and punctuation, in which the three sources differ.
fn key(name: &str) -> String {
    let kept = name
        .chars()
        .filter(|character| character.is_alphanumeric() || *character == '/');
    kept.collect::<String>().to_lowercase()
}

impl Descriptions {
    /// Reads the crates in the given directories. `packages` are names such as `api.core.v1`.
    pub fn read<'a>(
        k8s_openapi: &Path,
        k8s_pb: &Path,
        packages: impl Iterator<Item = &'a str>,
    ) -> Result<Self, String> {
        let mut by_version = Vec::new();
        for minor in SUPPORTED.first..=SUPPORTED.last {
            let mut texts = BTreeMap::new();
            for definition in openapi::read(&k8s_openapi.join(format!("src/v1_{minor}")))?.into_values() {
                let name = definition.name.trim_start_matches("io.k8s.");
                texts.insert(key(name), definition.doc);
                for (field, text) in definition.properties.into_iter().filter(|(_, text)| !text.is_empty()) {
                    texts.insert(key(&format!("{name}/{field}")), text);
                }
            }
            by_version.push(texts);
        }
        let mut fallback = BTreeMap::new();
        for package in packages {
            let module = format!("src/{}/mod.rs", package.replace('.', "/").replace('-', "_"));
            // It lacks the packages of later versions.
            if let Ok(source) = std::fs::read_to_string(k8s_pb.join(module)) {
                read_doc_comments(package, &source, &mut fallback);
            }
        }
        Ok(Descriptions { by_version, fallback })
    }

    /// Returns the description of `api.core.v1.Pod` or `api.core.v1.Pod/spec` in a version. It may be empty.
    pub fn get(&self, name: &str, minor: u8) -> &str {
        let key = key(name);
        let own = self.by_version[usize::from(minor - SUPPORTED.first)].get(&key);
        own.or(self.fallback.get(&key)).map_or("", String::as_str)
    }
}

fn read_doc_comments(package: &str, source: &str, texts: &mut BTreeMap<String, String>) {
    let mut comment = Vec::new();
    let mut type_name = String::new();
    for line in source.lines().map(str::trim) {
        if let Some(text) = line.strip_prefix("///") {
            comment.push(text);
        } else if let Some(name) = line.strip_prefix("pub struct ") {
            type_name = format!("{package}.{name}");
            texts.insert(key(&type_name), prose(&std::mem::take(&mut comment)));
        } else if let Some((field, _)) = line.strip_prefix("pub ").and_then(|rest| rest.split_once(':')) {
            let name = format!("{type_name}/{}", field.trim_start_matches("r#"));
            texts.insert(key(&name), prose(&std::mem::take(&mut comment)));
        }
    }
}

/// A doc comment as upstream's OpenAPI shows it: marks and notes to maintainers dropped, lines joined.
fn prose(lines: &[&str]) -> String {
    let mut out = String::new();
    for line in lines {
        let line = line.trim();
        if line.starts_with('+') || line.starts_with("TODO") {
            continue;
        }
        if line == "---" {
            break;
        }
        if line.is_empty() {
            if !out.is_empty() && !out.ends_with("\n\n") {
                out.push_str("\n\n");
            }
            continue;
        }
        if !out.is_empty() && !out.ends_with('\n') {
            out.push(' ');
        }
        // prost marks links for rustdoc.
        for (i, part) in line.split("<http").enumerate() {
            match part.split_once('>').filter(|_| i > 0) {
                Some((link, rest)) => out.extend(["http", link, rest]),
                None => out.push_str(part),
            }
        }
    }
    out.trim_end().to_owned()
}
