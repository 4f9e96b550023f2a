//! Normalises paths, so that the proxy and the backend agree on which resource a request names.

use percent_encoding::percent_decode_str;
use std::borrow::Cow;

/// A certificate authority fetches these paths over HTTP before the host has a certificate.
pub const ACME_CHALLENGES: &str = "/.well-known/acme-challenge/";

/// Decodes unreserved characters, merges slashes and resolves dot segments (RFC 3986, section 6.2.2). Returns `None`
/// for a relative path, a broken escape, a NUL, or a path that leaves the root.
pub fn normalise(path: &str) -> Option<Cow<'_, str>> {
    if !path.starts_with('/') {
        return None;
    }
    if !path.contains('%') && !path.contains("//") && !path.contains("/.") {
        return Some(path.into());
    }
    let mut pieces = path.split('%');
    let mut decoded = pieces.next()?.to_owned();
    for piece in pieces {
        let (digits, rest) = piece.split_at_checked(2)?;
        let mut byte = [0];
        hex::decode_to_slice(digits, &mut byte).ok()?;
        match byte {
            [0] => return None,
            [byte] if byte.is_ascii_alphanumeric() || b"-._~".contains(&byte) => decoded.push(byte.into()),
            _ => decoded.extend(["%", &digits.to_ascii_uppercase()]),
        }
        decoded.push_str(rest);
    }
    resolve(decoded.split('/')).map(Cow::Owned)
}

/// The path of a rule in the form in which requests are compared with it.
pub fn of_rule(path: &str) -> String {
    const ESCAPED: &percent_encoding::AsciiSet = &percent_encoding::CONTROLS.add(b' ');
    let encoded = percent_encoding::utf8_percent_encode(path, ESCAPED).to_string();
    normalise(&encoded).map(Cow::into_owned).unwrap_or(encoded)
}

/// Whether backends disagree on what a normalised path means.
pub fn is_ambiguous(path: &str) -> bool {
    path.contains(['%', '\\', ';']) || !path.is_ascii()
}

/// The path as a backend reads it that decodes everything, splits at backslashes and drops `;parameters`.
pub fn lenient(path: &str) -> Option<String> {
    let decoded = percent_decode_str(path).decode_utf8_lossy();
    let segments = decoded
        .split(['/', '\\'])
        .map(|segment| segment.split(';').next().unwrap_or_default());
    resolve(segments).map(|path| of_rule(&path))
}

/// Whether some backend finds one of the `segments` in a path.
pub fn has_segment(path: &str, segments: &[&str]) -> bool {
    percent_decode_str(path)
        .decode_utf8_lossy()
        .split(['/', '\\', ';'])
        .any(|segment| segments.contains(&segment))
}

fn resolve<'a>(segments: impl Iterator<Item = &'a str>) -> Option<String> {
    let mut path = String::new();
    let mut is_folder = true;
    for segment in segments {
        is_folder = matches!(segment, "" | "." | "..");
        if segment == ".." {
            path.truncate(path.rfind('/')?);
        } else if !is_folder {
            path.extend(["/", segment]);
        }
    }
    if is_folder {
        path.push('/');
    }
    Some(path)
}

#[cfg(test)]
mod tests {
    #[test]
    fn paths_are_normalised_or_refused() {
        for (path, expected) in [
            ("/", Some("/")),
            ("//a///b/", Some("/a/b/")),
            ("/a/./b/../c", Some("/a/c")),
            ("/a/%2e%2E", Some("/")),
            ("/%61%2fb%2561", Some("/a%2Fb%2561")),
            ("/.well-known", Some("/.well-known")),
            ("/..", None),
            ("/%", None),
            ("/%aé", None),
            ("/%00", None),
            ("*", None),
        ] {
            assert_eq!(super::normalise(path).as_deref(), expected, "{path}");
        }
    }
}
