//! What is wrong with a text of JSON, with the words of Go's encoding/json.
use serde_json::Value;

/// Nothing at all is fine: the text is absent then.
pub fn check(text: &[u8]) -> Result<(), String> {
    match serde_json::from_slice::<Value>(text) {
        _ if text.is_empty() => Ok(()),
        Ok(_) => Ok(()),
        Err(wrong) => Err(explain(text, &wrong)),
    }
}

/// Go's message for the syntax error `wrong` in `text`. An exceeded bound keeps its own message.
pub fn explain(text: &[u8], wrong: &serde_json::Error) -> String {
    let lines = text.split_inclusive(|b| *b == b'\n');
    let before: usize = lines.take(wrong.line().saturating_sub(1)).map(<[u8]>::len).sum();
    let at = (before + wrong.column()).saturating_sub(1);
    let Some(found) = text.get(at).filter(|_| !wrong.is_eof()) else {
        return "unexpected end of JSON input".into();
    };
    let (said, read) = (wrong.to_string(), &text[..at]);
    let in_literal = ["true", "false", "null"].iter().find_map(|word| {
        let matched = (1..word.len()).find(|n| read.ends_with(&word.as_bytes()[..*n]))?;
        Some(format!("in literal {word} (expecting '{}')", &word[matched..=matched]))
    });
    let (key, value) = (
        "looking for beginning of object key string",
        "looking for beginning of value",
    );
    let places = [
        ("expected value", value),
        ("key must be a string", key),
        ("trailing comma", if *found == b'}' { key } else { value }),
        ("expected ident", in_literal.as_deref().unwrap_or(value)),
        ("expected `:`", "after object key"),
        ("expected `,` or `}`", "after object key:value pair"),
        ("expected `,` or `]`", "after array element"),
        ("trailing characters", "after top-level value"),
        ("invalid escape", "in string escape code"),
        ("control character", "in string literal"),
        ("invalid number", "in numeric literal"),
    ];
    match places.iter().find(|(ours, _)| said.starts_with(ours)) {
        Some((_, place)) => format!("invalid character {:?} {place}", char::from(*found)),
        None => said,
    }
}

#[cfg(test)]
mod tests {
    use super::check;

    #[test]
    fn complaints_are_those_of_go() {
        let wrong = |text: &str| check(text.as_bytes()).unwrap_err();
        assert!(check(b"{}").is_ok() && check(b"").is_ok());
        assert_eq!(wrong("a"), "invalid character 'a' looking for beginning of value");
        assert_eq!(wrong("{"), "unexpected end of JSON input");
        assert_eq!(wrong("{} x"), "invalid character 'x' after top-level value");
        assert_eq!(
            wrong("{\n1"),
            "invalid character '1' looking for beginning of object key string"
        );
    }
}
