//! Prints what tenants have written, so that none of it acts on the terminal.

use keelson_print::{eprintln, println};
use serde_json::Value;

/// A wider cell does not widen its column.
const COLUMN_CHARS_MAX: usize = 60;

/// With escapes for control characters, and for those that reorder a line.
pub fn plain(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for c in text.chars() {
        match (c.is_control() && c != '\t') || matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}') {
            true => out.extend(c.escape_default()),
            false => out.push(c),
        }
    }
    out
}

pub fn line(text: &str) {
    println!("{}", plain(text));
}

pub fn warning(text: &str) {
    eprintln!("Warning: {}", plain(text));
}

/// Aligns the columns, and leaves out those that are empty in every row.
pub fn table(head: &[&str], rows: impl Iterator<Item = Vec<String>>) {
    let rows = Vec::from_iter(std::iter::once(head.iter().map(|name| name.to_uppercase()).collect()).chain(rows));
    let filled = (0..head.len()).filter(|at| rows[1..].iter().any(|row: &Vec<String>| !row[*at].is_empty()));
    let widths = Vec::from_iter(filled.map(|at| {
        (
            at,
            rows.iter()
                .map(|row| row[at].chars().count())
                .max()
                .unwrap_or(0)
                .min(COLUMN_CHARS_MAX),
        )
    }));
    for row in &rows {
        line(String::from_iter(widths.iter().map(|(at, width)| format!("{:width$}  ", row[*at]))).trim_end());
    }
}

/// Items in the columns that `kubectl get -A` has for their resource.
pub fn items<'a>(plural: &str, items: impl Iterator<Item = &'a Value>) {
    if let Some(resource) = keelson_insight::RESOURCES
        .iter()
        .find(|resource| resource.name.plural == plural)
    {
        let head = Vec::from_iter(std::iter::once("namespace").chain(resource.columns.iter().map(|(name, _)| *name)));
        table(
            &head,
            items.map(|item| {
                [
                    vec![keelson_machinery::meta::namespace(item).into()],
                    resource.cells(item),
                ]
                .concat()
            }),
        );
    }
}
