//! Reads `series.txt`, whose head describes its form.

use super::series::Series;
use std::sync::LazyLock;

/// The series of one kind.
pub struct Section {
    pub plural: &'static str,
    /// A projection with all that they read.
    pub fields: &'static str,
    rows: Vec<Row>,
}

/// One family, or a part of one.
pub struct Row {
    pub name: &'static str,
    /// The list or map that has a series for each item. Without one, the object has one.
    pub each: Option<&'static str>,
    pub value: &'static str,
    pub labels: Vec<(&'static str, &'static str)>,
}

pub static SECTIONS: LazyLock<Vec<Section>> = LazyLock::new(|| {
    include_str!("series.txt")
        .split("\n\n")
        .skip(1)
        .filter_map(section)
        .collect()
});

fn section(text: &'static str) -> Option<Section> {
    let mut lines = text.lines();
    let head = lines.next()?;
    let (plural, fields) = head
        .split_once(' ')
        .unwrap_or((head, keelson_machinery::codec::WITHOUT_MANAGED_FIELDS));
    Some(Section {
        plural,
        fields,
        rows: lines
            .chain(["created metadata.creationTimestamp?"])
            .filter_map(row)
            .collect(),
    })
}

fn row(line: &'static str) -> Option<Row> {
    let mut words = line.split_whitespace().peekable();
    Some(Row {
        name: words.next()?,
        each: words
            .next_if(|word| word.ends_with(':'))
            .map(|word| word.trim_end_matches(':')),
        value: words.next()?,
        labels: words.filter_map(|word| word.split_once('=')).collect(),
    })
}

impl Section {
    pub fn write(&self, series: &mut Series<'_>) {
        self.rows.iter().for_each(|row| series.write(row));
        series.write_irregular();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use keelson_machinery::schema::{self, TypeId};

    /// The type at a path; `None` below the table's types.
    fn follow(from: Option<TypeId>, path: &str) -> Option<TypeId> {
        let mut names = path.split('.').filter(|name| name.starts_with(char::is_alphabetic));
        names.try_fold(from?, |id, name| {
            schema::get(id)
                .field(name)
                .unwrap_or_else(|| panic!("{path}"))
                .message()
        })
    }

    #[test]
    fn every_path_names_a_field() {
        assert!(SECTIONS.len() > 15);
        for section in &*SECTIONS {
            let root = crate::view::built_in(section.plural).unwrap().type_id();
            for row in &section.rows {
                let item = follow(root, row.each.unwrap_or(""));
                for text in row.labels.iter().map(|(_, text)| *text).chain([row.value]) {
                    follow(item, text.split(['?', '=', '(', '#', '|']).next().unwrap());
                }
            }
        }
    }
}
