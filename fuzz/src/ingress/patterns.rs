//! The ingress's own search for regular expressions, compared with the `regex` crate.

use crate::seeds::Target;
use keelson_ingress::isolated::Pattern;

/// The size to which a pattern may compile. It is below the ingress's largest, which takes long to fill.
const PROGRAM_BYTES_MAX: usize = 64 << 10;

/// A pattern, a line feed and a text.
///
/// An empty look-ahead before a pattern changes neither whether it matches nor its groups, although another engine then
/// searches. A pattern matches if and only if it does as a look-ahead, and as an atomic group.
pub fn ingress_pattern(input: &[u8]) {
    let input = String::from_utf8_lossy(input);
    let (source, text) = input.split_once('\n').unwrap_or((&input, ""));
    // The translation refuses the flag `u` before it compiles a pattern.
    if source.contains('(') && source.contains('?') && source.contains('u') {
        return;
    }
    let compile = |source: &str| Pattern::compile(source, PROGRAM_BYTES_MAX)?.ok();
    let Some(pattern) = compile(source) else {
        return;
    };
    let Some(is_match) = pattern.is_match(text) else {
        return;
    };
    let groups = |pattern: &Pattern| {
        let groups = pattern.groups(text)?;
        Some(std::array::from_fn::<_, 10, _>(|number| groups.get(text, number)))
    };
    assert_eq!(groups(&pattern).is_some(), is_match);
    // One variant is enough for an input, because compiling takes most of the time.
    let (variant, keeps_groups) = match text.len() % 3 {
        0 => (format!("(?=){source}"), true),
        1 => (format!("(?>{source})"), true),
        _ => (format!("(?={source})"), false),
    };
    if let Some(other) = compile(&variant)
        && let Some(other_is_match) = other.is_match(text)
    {
        assert_eq!(other_is_match, is_match, "{variant}");
        if keeps_groups {
            assert_eq!(groups(&other), groups(&pattern), "{variant}");
        }
    }
}

pub(crate) fn target() -> Target {
    let seeds = [
        "(?i)^(?:/api(/|$)(.*))\n/API/v1",
        "^/(?!admin|metrics)([^/]+)/(\\d{1,3})\\b\n/shop/12",
        "(?<=/v[0-9])/(?P<name>\\w+?)(?<!x)$\n/v1/pods",
        "(?>a+|b)*[[:alpha:]\\]](c)?\naabac",
        "(?x) a [^]b] | (b|) {2,} # c\nabb",
    ];
    ("ingress_pattern", ingress_pattern, seeds.map(Vec::from).into())
}
