//! The files that a Corefile can name, and `import`. They are keys of ConfigMaps, never files of the node.

use super::syntax::{self, Directive, Problem};
use std::collections::BTreeMap;

const IMPORT_DEPTH_MAX: usize = 12;
/// Bounds what imports can multiply: bytes of all words, files and file names that are visited.
const EXPANDED_BYTES_MAX: usize = 8 << 20;

/// Texts by their path below `/etc/coredns`, where CoreDNS' pods mount them.
pub type Files = BTreeMap<String, String>;

/// The key in [`Files`] of a path in a Corefile.
pub fn key(path: &str) -> &str {
    path.trim_start_matches("/etc/coredns/").trim_start_matches("./")
}

/// `directive` names a file that is not there.
pub fn missing(directive: &Directive, path: &str) -> Problem {
    directive.problem(format!(
        "there is no file {path:?}; add it as a key of the ConfigMap coredns (/etc/coredns/KEY) \
         or coredns-custom (/etc/coredns/custom/KEY)"
    ))
}

/// The server blocks of the Corefile, with all imports replaced.
pub fn expand(files: &Files) -> Result<Vec<Directive>, Problem> {
    let top = syntax::parse("Corefile", files.get("Corefile").map_or("", String::as_str))?;
    Importer {
        files,
        snippets: BTreeMap::new(),
        bytes: 0,
    }
    .expand(top, 0)
}

fn glob_matches(pattern: &str, name: &str) -> bool {
    let Some((prefix, suffix)) = pattern.split_once('*') else {
        return pattern == name;
    };
    let middle = name.strip_prefix(prefix).and_then(|rest| rest.strip_suffix(suffix));
    middle.is_some_and(|middle| !middle.contains('/'))
}

struct Importer<'a> {
    files: &'a Files,
    snippets: BTreeMap<String, Vec<Directive>>,
    bytes: usize,
}

impl Importer<'_> {
    fn expand(&mut self, lines: Vec<Directive>, depth: usize) -> Result<Vec<Directive>, Problem> {
        let mut expanded = Vec::new();
        for mut line in lines {
            self.bytes +=
                size_of::<Directive>() + line.words.iter().map(|w| w.len() + size_of::<String>()).sum::<usize>();
            if depth > IMPORT_DEPTH_MAX || self.bytes > EXPANDED_BYTES_MAX {
                return Err(line.problem("the configuration grows too large; remove imports that import each other"));
            }
            line.block = line
                .block
                .take()
                .map(|block| self.expand(block, depth + 1))
                .transpose()?;
            if let Some(name) = line.name().strip_prefix('(').and_then(|n| n.strip_suffix(')')) {
                self.snippets.insert(name.to_owned(), line.children().to_vec());
            } else if line.name() == "import" {
                let imported = self.import(&line)?;
                expanded.extend(self.expand(imported, depth + 1)?);
            } else {
                expanded.push(line);
            }
        }
        Ok(expanded)
    }

    fn import(&mut self, line: &Directive) -> Result<Vec<Directive>, Problem> {
        let pattern = match line.args()[..] {
            [pattern] if line.block.is_none() && pattern.matches('*').count() <= 1 => key(pattern),
            _ => return Err(line.unsupported("import FILE, with at most one *")),
        };
        if let Some(snippet) = self.snippets.get(pattern) {
            return Ok(snippet.clone());
        }
        if !pattern.contains('*') && !self.files.contains_key(pattern) {
            return Err(missing(line, pattern));
        }
        let mut imported = Vec::new();
        for (name, text) in self.files {
            self.bytes += name.len();
            if glob_matches(pattern, name) {
                self.bytes += text.len();
                imported.extend(syntax::parse(name, text)?);
            }
        }
        Ok(imported)
    }
}
