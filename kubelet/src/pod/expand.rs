//! `$(NAME)` in environment values, commands and arguments (upstream: third_party/forked/golang/expansion).

use crate::limits::{Budget, Exceeded};
use std::cell::RefCell;
use std::collections::BTreeSet;

/// Replaces `$(NAME)` by what `get` knows; an unknown reference stays as written, `$$` is a dollar. The result is
/// measured and taken from `budget` before it is built.
pub fn expand<'a>(text: &str, get: impl Fn(&str) -> Option<&'a str>, budget: &mut Budget) -> Result<String, Exceeded> {
    let mut bytes = 0usize;
    pieces(text, &get, |piece| bytes = bytes.saturating_add(piece.len()));
    budget.spend_word(bytes)?;
    let mut out = String::with_capacity(bytes);
    pieces(text, &get, |piece| out.push_str(piece));
    Ok(out)
}

/// As [`expand`], but an unknown or empty variable is an error: a subPath without it would show more of the volume.
pub fn expand_strictly<'a>(
    text: &str,
    get: impl Fn(&str) -> Option<&'a str>,
    budget: &mut Budget,
) -> Result<String, String> {
    let missing = RefCell::new(BTreeSet::new());
    let get = |name: &str| {
        let value = get(name).filter(|value| !value.is_empty());
        if value.is_none() {
            missing.borrow_mut().insert(name.to_owned());
        }
        value
    };
    let expanded = expand(text, get, budget)?;
    match Vec::from_iter(missing.into_inner()).as_slice() {
        [] => Ok(expanded),
        names => Err(format!("missing value for {}", names.join(", "))),
    }
}

/// Expands a command or its arguments.
pub fn expand_all<'a>(
    words: Option<&[String]>,
    get: impl Fn(&str) -> Option<&'a str>,
    budget: &mut Budget,
) -> Result<Vec<String>, Exceeded> {
    words
        .unwrap_or_default()
        .iter()
        .map(|word| expand(word, &get, budget))
        .collect()
}

/// Hands the pieces of the expansion to `put`, in order.
fn pieces<'a>(text: &str, get: &impl Fn(&str) -> Option<&'a str>, mut put: impl FnMut(&str)) {
    // No reference begins behind the last parenthesis. Without this each `$(` there would search to the end.
    let unclosed = text.len() - text.rfind(')').map_or(0, |at| at + 1);
    let mut rest = text;
    while let Some((before, after)) = rest.split_once('$') {
        put(before);
        let reference = after.strip_prefix('(').filter(|inner| inner.len() > unclosed);
        if let Some((name, tail)) = reference.and_then(|inner| inner.split_once(')')) {
            match get(name) {
                Some(value) => put(value),
                None => ["$(", name, ")"].into_iter().for_each(&mut put),
            }
            rest = tail;
        } else {
            put("$");
            rest = after.strip_prefix('$').unwrap_or(after);
        }
    }
    put(rest);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cases() {
        let get = |n: &str| match n {
            "A" => Some("one"),
            "EMPTY" => Some(""),
            _ => None,
        };
        for (text, want) in [
            ("$(A)", "one"),
            ("x$(A)y$(A)", "xoneyone"),
            ("$$(A)", "$(A)"),
            ("$$$(A)", "$one"),
            ("$(NO)", "$(NO)"),
            ("$(A", "$(A"),
            ("$A$", "$A$"),
            ("$(EMPTY)", ""),
            ("$(A)$($$", "one$($"),
            ("$()", "$()"),
            ("", ""),
        ] {
            let budget = &mut Budget::for_container(&Default::default());
            assert_eq!(expand(text, get, budget).as_deref(), Ok(want), "{text}");
        }
    }
}
