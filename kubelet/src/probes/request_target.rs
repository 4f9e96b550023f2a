//! The `path` of an `httpGet` as it is sent. Kubernetes reads it as a URL, and replaces its scheme and host.
use percent_encoding::{AsciiSet, CONTROLS, percent_decode_str, percent_encode};

/// What cannot stand in a request line.
const IN_QUERY: &AsciiSet = &CONTROLS.add(b' ').add(b'"').add(b'#').add(b'<').add(b'>');
/// A path without these is sent as it was written.
const UNESCAPED: &AsciiSet = &IN_QUERY
    .add(b'?')
    .add(b'\\')
    .add(b'^')
    .add(b'`')
    .add(b'{')
    .add(b'|')
    .add(b'}');
/// What Go escapes in any other path.
const IN_PATH: &AsciiSet = &UNESCAPED
    .add(b'%')
    .add(b'!')
    .add(b'\'')
    .add(b'(')
    .add(b')')
    .add(b'*')
    .add(b'[')
    .add(b']');

/// The path and the query. A text that is no URL is a path, all of it.
pub fn from_path(text: &str) -> String {
    let target = from_url(text).unwrap_or_else(|| percent_encode(text.as_bytes(), IN_PATH).to_string());
    if target.starts_with('/') {
        target
    } else {
        format!("/{target}")
    }
}

fn from_url(text: &str) -> Option<String> {
    let url = text
        .split('#')
        .next()
        .filter(|url| !url.contains(|c: char| c.is_ascii_control()))?;
    let (mut path, query) = url.split_at(url.find('?').unwrap_or(url.len()));
    if !path.starts_with("///")
        && let Some((scheme, rest)) = path.split_once("//")
        && (scheme.is_empty() || (scheme.ends_with(':') && !scheme.contains('/')))
    {
        path = rest.find('/').map_or("", |at| &rest[at..]);
    }
    let is_escape = |rest: &str| rest.bytes().take(2).filter(u8::is_ascii_hexdigit).count() == 2;
    if !path.split('%').skip(1).all(is_escape) {
        return None;
    }
    let query = percent_encode(query.as_bytes(), IN_QUERY);
    Some(match percent_encode(path.as_bytes(), UNESCAPED).to_string() == path {
        true => format!("{path}{query}"),
        false => format!(
            "{}{query}",
            percent_encode(&Vec::from_iter(percent_decode_str(path)), IN_PATH)
        ),
    })
}

#[cfg(test)]
mod tests {
    #[test]
    fn paths_are_read_as_urls() {
        for (path, sent) in [
            ("", "/"),
            ("health", "/health"),
            ("?a=b", "/?a=b"),
            ("/a?", "/a?"),
            ("/a?b=%zz#c", "/a?b=%zz"),
            ("/my app/health", "/my%20app/health"),
            ("/ä", "/%C3%A4"),
            ("/a%2Fb(1)", "/a%2Fb(1)"),
            ("/a%2Fb (1)", "/a/b%20%281%29"),
            ("/100%?a", "/100%25%3Fa"),
            ("/a\n", "/a%0A"),
            ("/a/../b//c", "/a/../b//c"),
            ("//host/a", "/a"),
            ("///a", "///a"),
            ("http://localhost:8080/health?a", "/health?a"),
            ("https://localhost", "/"),
            ("/to/http://x/y", "/to/http://x/y"),
        ] {
            assert_eq!(super::from_path(path), sent, "{path}");
            assert!(sent.parse::<http::uri::PathAndQuery>().is_ok(), "{sent}");
        }
    }
}
