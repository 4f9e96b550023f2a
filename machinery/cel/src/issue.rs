//! What is wrong with an expression, and where.
use std::fmt;

/// Issues that are listed; of further ones only the number is.
const LISTED_MAX: usize = 100;
/// Characters of the longest line that is shown under its issue.
const SHOWN_LINE_MAX: usize = 16_384;

#[derive(Clone, Debug, PartialEq)]
pub struct Issue {
    /// In bytes; `None` is about the expression as a whole.
    pub at: Option<usize>,
    pub message: String,
}

/// All issues of one expression. `Display` shows them as upstream does, each with its line and a mark under the place.
#[derive(Clone, Debug, PartialEq)]
pub struct Issues {
    text: String,
    found: Vec<Issue>,
}

impl Issues {
    pub(crate) fn new(text: &str, found: Vec<Issue>) -> Self {
        let (text, mut found) = (text.to_owned(), found);
        // In the order of the text; one without a place comes first.
        let count = found.len();
        found.truncate(LISTED_MAX);
        found.sort_by_key(|i| i.at);
        let hidden = count.saturating_sub(LISTED_MAX);
        if hidden > 0 {
            found.push(Issue {
                at: None,
                message: format!("{hidden} more errors were truncated"),
            });
        }
        Issues { text, found }
    }

    pub fn iter(&self) -> impl Iterator<Item = &Issue> {
        self.found.iter()
    }

    /// The line from 1, the column from 0 in characters, and the line's text.
    fn place(&self, at: usize) -> (usize, usize, &str) {
        let before = self.text.get(..at).unwrap_or(&self.text);
        let start = before.rfind('\n').map_or(0, |i| i + 1);
        let line = before.matches('\n').count() + 1;
        let column = before.get(start..).unwrap_or_default().chars().count();
        let rest = self.text.get(start..).unwrap_or_default();
        (line, column, rest.split('\n').next().unwrap_or_default())
    }

    fn show(&self, issue: &Issue, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some(at) = issue.at else {
            if issue.message.ends_with("truncated") {
                return f.write_str(&issue.message);
            }
            return write!(f, "ERROR: <input>:-1:0: {}", issue.message);
        };
        // For the Go library, an empty expression has no first column, and no line to show.
        if self.text.is_empty() {
            return write!(f, "ERROR: <input>:1:0: {}", issue.message);
        }
        let (line, column, text) = self.place(at);
        write!(f, "ERROR: <input>:{line}:{}: {}", column + 1, issue.message)?;
        if text.chars().count() > SHOWN_LINE_MAX {
            return Ok(());
        }
        let text = text.replace('\t', " ");
        write!(f, "\n | {text}\n | ")?;
        let mut chars = text.chars();
        for c in chars.by_ref().take(column) {
            f.write_str(if c.is_ascii() { "." } else { "\u{ff0e}" })?;
        }
        let is_wide = chars.next().is_some_and(|c| !c.is_ascii());
        f.write_str(if is_wide { "\u{ff3e}" } else { "^" })
    }
}

impl fmt::Display for Issues {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (i, issue) in self.found.iter().enumerate() {
            if i > 0 {
                f.write_str("\n")?;
            }
            self.show(issue, f)?;
        }
        Ok(())
    }
}

impl std::error::Error for Issues {}
