//! What is wrong with JSON within an object, with the words of Go's encoding/json.
use serde_json::Value;

/// Nothing at all is fine: the text is absent then.
pub fn check(text: &[u8]) -> Result<(), String> {
    match serde_json::from_slice::<Value>(text) {
        _ if text.is_empty() => Ok(()),
        Ok(_) => Ok(()),
        Err(wrong) => Err(explain(text, &wrong)),
    }
}

pub fn explain(text: &[u8], wrong: &serde_json::Error) -> String {
    let lines = text.split_inclusive(|b| *b == b'\n');
    let before: usize = lines.take(wrong.line().saturating_sub(1)).map(<[u8]>::len).sum();
    let at = text.get(before + wrong.column().saturating_sub(1));
    let Some(found) = at.filter(|_| !wrong.is_eof()) else {
        return "unexpected end of JSON input".into();
    };
    let said = wrong.to_string();
    let place = [
        ("key must be a string", "looking for beginning of object key string"),
        ("expected `:`", "after object key"),
        ("expected `,` or `}`", "after object key:value pair"),
        ("expected `,` or `]`", "after array element"),
        ("trailing characters", "after top-level value"),
    ];
    let place = place.iter().find(|(ours, _)| said.starts_with(ours));
    let place = place.map_or("looking for beginning of value", |(_, go)| *go);
    format!("invalid character {:?} {place}", char::from(*found))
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
