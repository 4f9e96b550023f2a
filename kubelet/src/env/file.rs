//! Variables from a file that another container has written (KEP-3721; upstream: pkg/kubelet/util/env).
//!
//! The format is a small part of the shell's: `NAME='value'`, where the value may hold anything but the quote, newlines
//! too; blank lines and lines that begin with `#` say nothing.

/// The value of `key`; `None` when the file does not name it. What a shell would read otherwise is an error.
pub fn value(text: &str, key: &str) -> Result<Option<String>, String> {
    let mut rest = text;
    while !rest.is_empty() {
        let line_number = || text[..text.len() - rest.len()].matches('\n').count() + 1;
        let wrong = |why: &str| {
            Err(format!(
                "invalid environment variable format at line {}: {why}",
                line_number()
            ))
        };
        let (line, after) = rest.split_once('\n').unwrap_or((rest, ""));
        let line = line.strip_suffix('\r').unwrap_or(line).trim_start_matches([' ', '\t']);
        if line.is_empty() || line.starts_with('#') {
            rest = after;
            continue;
        }
        let Some((name, said)) = line.split_once('=') else {
            return wrong("missing '='");
        };
        if name.trim_end_matches([' ', '\t']).is_empty() {
            return wrong("empty variable name");
        }
        if name.ends_with([' ', '\t']) {
            return wrong("whitespace before '=' is not allowed");
        }
        if said.starts_with([' ', '\t']) {
            // To a shell the value is empty, and what follows is a command.
            if name == key {
                return Ok(None);
            }
            rest = after;
            continue;
        }
        if !said.starts_with('\'') {
            return wrong("value must be enclosed in single quotes");
        }
        // The value may go on over this line's end.
        let opened = rest.find('=').and_then(|at| rest.get(at + 2..)).unwrap_or_default();
        let Some((value, behind)) = opened.split_once('\'') else {
            return wrong("unclosed single quote");
        };
        let (tail, after) = behind.split_once('\n').unwrap_or((behind, ""));
        let tail = tail.trim_matches([' ', '\t', '\r']);
        if !tail.is_empty() && !tail.starts_with('#') {
            return wrong("unexpected content after closing quote");
        }
        if name == key {
            return Ok(Some(value.to_owned()).filter(|v| !v.is_empty()));
        }
        rest = after;
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values() {
        let text = "# a comment\n\n  A='one' # why\nB='two\nlines'\nC= 'x'\nD=''\nE='$A'";
        for (key, want) in [
            ("A", Some("one")),
            ("B", Some("two\nlines")),
            ("C", None),
            ("D", None),
            ("E", Some("$A")),
            ("F", None),
        ] {
            assert_eq!(value(text, key).unwrap().as_deref(), want, "{key}");
        }
    }

    #[test]
    fn what_a_shell_would_read_otherwise() {
        for (text, why) in [
            ("A", "line 1: missing '='"),
            ("\nA ='x'", "line 2: whitespace before '='"),
            ("='x'", "empty variable name"),
            ("A=x", "single quotes"),
            ("A='x", "unclosed single quote"),
            ("A='x'y", "unexpected content"),
            ("A=\"x'y'\"", "single quotes"),
        ] {
            let error = value(text, "Z").unwrap_err();
            assert!(error.contains(why), "{text}: {error}");
        }
    }
}
