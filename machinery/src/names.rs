//! What names, label keys, ports and the like must look like, with upstream's wording
//! (upstream: apimachinery/pkg/util/validation, pkg/api/validate/content). Each check returns what is wrong.

/// Bytes of a DNS label, of a label's value, and of the name in a label's key.
pub const DNS_LABEL_LENGTH_MAX: usize = 63;
/// Bytes of a DNS subdomain.
pub const DNS_SUBDOMAIN_LENGTH_MAX: usize = 253;

const DNS_LABEL: &str = "a lowercase RFC 1123 label must consist of lower case alphanumeric characters or '-', and must start and end with an alphanumeric character (e.g. 'my-name',  or '123-abc', regex used for validation is '[a-z0-9]([-a-z0-9]*[a-z0-9])?')";
const DNS_1035_LABEL: &str = "a DNS-1035 label must consist of lower case alphanumeric characters or '-', start with an alphabetic character, and end with an alphanumeric character (e.g. 'my-name',  or 'abc-123', regex used for validation is '[a-z]([-a-z0-9]*[a-z0-9])?')";
const SUBDOMAIN: &str = "a lowercase RFC 1123 subdomain must consist of lower case alphanumeric characters, '-' or '.', and must start and end with an alphanumeric character (e.g. 'example.com', regex used for validation is '[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*')";
const KEY: &str = "must consist of alphanumeric characters, '-', '_' or '.', and must start and end with an alphanumeric character (e.g. 'MyName',  or 'my.name',  or '123-abc', regex used for validation is '([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9]')";
const LABEL_VALUE: &str = "a valid label must be an empty string or consist of alphanumeric characters, '-', '_' or '.', and must start and end with an alphanumeric character (e.g. 'MyValue',  or 'my_value',  or '12345', regex used for validation is '(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?')";
const CONFIG_KEY: &str = "a valid config key must consist of alphanumeric characters, '-', '_' or '.' (e.g. 'key.name',  or 'KEY_NAME',  or 'key-name', regex used for validation is '[-._a-zA-Z0-9]+')";
const ENV_NAME: &str =
    "a valid environment variable name must consist only of printable ASCII characters other than '='";
const WILDCARD: &str = "a wildcard DNS-1123 subdomain must start with '*.', followed by a valid DNS subdomain, which must consist of lower case alphanumeric characters, '-' or '.' and end with an alphanumeric character (e.g. '*.example.com', regex used for validation is '\\*\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*')";

const SUBDOMAIN_UNDERSCORE: &str = "a lowercase RFC 1123 subdomain must consist of lower case alphanumeric characters, '_', '-' or '.', and must start and end with an alphanumeric character (e.g. 'example.com', regex used for validation is '_?[a-z0-9]([-_a-z0-9]*[a-z0-9])?(\\._?[a-z0-9]([-_a-z0-9]*[a-z0-9])?)*')";
const HTTP_HEADER: &str = "a valid HTTP header must consist of alphanumeric characters or '-' (e.g. 'X-Header-Name', regex used for validation is '[-A-Za-z0-9]+')";
const PERCENT: &str = "a valid percent string must be a numeric string followed by an ending '%' (e.g. '1%',  or '93%', regex used for validation is '[0-9]+%')";

fn lower_alnum(b: u8) -> bool {
    b.is_ascii_lowercase() || b.is_ascii_digit()
}

fn is_label(s: &str) -> bool {
    let b = s.as_bytes();
    matches!((b.first(), b.last()), (Some(&f), Some(&l)) if lower_alnum(f) && lower_alnum(l))
        && b.iter().all(|&c| lower_alnum(c) || c == b'-')
}

/// The message for a text that is too long.
pub fn max_length(limit: usize) -> String {
    format!("must be no more than {limit} characters")
}

fn max_bytes(limit: usize) -> String {
    format!("must be no more than {limit} bytes")
}

/// One part of a DNS name (RFC 1123), in lower case.
pub fn dns_label(s: &str) -> Vec<String> {
    let mut e = Vec::new();
    if s.len() > DNS_LABEL_LENGTH_MAX {
        e.push(max_length(DNS_LABEL_LENGTH_MAX));
    }
    if !is_label(s) {
        if s.len() <= DNS_SUBDOMAIN_LENGTH_MAX && is_subdomain(s) {
            e.push("must not contain dots".into());
        } else {
            e.push(DNS_LABEL.into());
        }
    }
    e
}

/// The older form of a label, which begins with a letter.
pub fn dns_1035_label(s: &str) -> Vec<String> {
    let mut e = Vec::from_iter((s.len() > DNS_LABEL_LENGTH_MAX).then(|| max_length(DNS_LABEL_LENGTH_MAX)));
    if !is_label(s) || !s.starts_with(|c: char| c.is_ascii_lowercase()) {
        e.push(DNS_1035_LABEL.into());
    }
    e
}

fn is_subdomain(s: &str) -> bool {
    s.split('.').all(is_label)
}

/// DNS labels, separated by dots.
pub fn dns_subdomain(s: &str) -> Vec<String> {
    let mut e = Vec::new();
    if s.len() > DNS_SUBDOMAIN_LENGTH_MAX {
        e.push(max_length(DNS_SUBDOMAIN_LENGTH_MAX));
    }
    if !is_subdomain(s) {
        e.push(SUBDOMAIN.into());
    }
    e
}

/// As resolvers search for it: `_tcp.example.com`.
pub fn dns_subdomain_with_underscore(s: &str) -> Vec<String> {
    let mut e = Vec::new();
    if s.len() > DNS_SUBDOMAIN_LENGTH_MAX {
        e.push(max_length(DNS_SUBDOMAIN_LENGTH_MAX));
    }
    let is_label = |l: &str| is_label(&l.strip_prefix('_').unwrap_or(l).replace('_', "-"));
    if !s.split('.').all(is_label) {
        e.push(SUBDOMAIN_UNDERSCORE.into());
    }
    e
}

/// `*.example.com`
pub fn wildcard_dns(s: &str) -> Vec<String> {
    let mut e = Vec::new();
    if s.len() > DNS_SUBDOMAIN_LENGTH_MAX {
        e.push(max_length(DNS_SUBDOMAIN_LENGTH_MAX));
    }
    if !s.strip_prefix("*.").is_some_and(is_subdomain) {
        e.push(WILDCARD.into());
    }
    e
}

/// The name of a header.
pub fn http_header(s: &str) -> Vec<String> {
    if !s.is_empty() && s.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'-') {
        Vec::new()
    } else {
        vec![HTTP_HEADER.into()]
    }
}

/// `25%`, as a number.
pub fn percent(s: &str) -> Result<i64, &'static str> {
    let number = s
        .strip_suffix('%')
        .filter(|n| !n.is_empty() && n.bytes().all(|b| b.is_ascii_digit()));
    number.map(|n| n.parse().unwrap_or(i64::MAX)).ok_or(PERCENT)
}

/// A name that can stand in a URL's path. `prefix`: more will be appended.
pub fn path_segment(s: &str, prefix: bool) -> Vec<String> {
    if !prefix && (s == "." || s == "..") {
        return vec![format!("may not be '{s}'")];
    }
    ['/', '%']
        .iter()
        .filter(|c| s.contains(**c))
        .map(|c| format!("may not contain '{c}'"))
        .collect()
}

fn is_key_name(s: &str) -> bool {
    let b = s.as_bytes();
    matches!((b.first(), b.last()), (Some(f), Some(l)) if f.is_ascii_alphanumeric() && l.is_ascii_alphanumeric())
        && b.iter()
            .all(|c| c.is_ascii_alphanumeric() || matches!(c, b'-' | b'_' | b'.'))
}

/// A label or annotation key, a finalizer, a resource name: `[prefix/]name`.
pub fn qualified_name(s: &str) -> Vec<String> {
    let mut e = Vec::new();
    let mut parts = s.split('/');
    let (first, second, third) = (parts.next().unwrap_or_default(), parts.next(), parts.next());
    if third.is_some() {
        return vec![format!(
            "a valid label key {KEY} with an optional DNS subdomain prefix and '/' (e.g. 'example.com/MyName')"
        )];
    }
    let name = match second {
        None => first,
        Some(name) => {
            if first.is_empty() {
                e.push("prefix part must be non-empty".into());
            } else {
                // Upstream counts bytes in keys, and characters elsewhere.
                let complaints = dns_subdomain(first).into_iter();
                e.extend(complaints.map(|m| format!("prefix part {}", m.replace("3 characters", "3 bytes"))));
            }
            name
        }
    };
    if name.is_empty() {
        e.push("name part must be non-empty".into());
    } else if name.len() > DNS_LABEL_LENGTH_MAX {
        e.push(format!("name part {}", max_bytes(DNS_LABEL_LENGTH_MAX)));
    }
    if !is_key_name(name) {
        e.push(format!("name part {KEY}"));
    }
    e
}

/// The value of a label.
pub fn label_value(s: &str) -> Vec<String> {
    let mut e = Vec::new();
    if s.len() > DNS_LABEL_LENGTH_MAX {
        e.push(max_bytes(DNS_LABEL_LENGTH_MAX));
    }
    if !s.is_empty() && !is_key_name(s) {
        e.push(LABEL_VALUE.into());
    }
    e
}

/// A key of a ConfigMap or a Secret.
pub fn config_key(s: &str) -> Vec<String> {
    let mut e = Vec::new();
    if s.len() > DNS_SUBDOMAIN_LENGTH_MAX {
        e.push(max_length(DNS_SUBDOMAIN_LENGTH_MAX));
    }
    if s.is_empty()
        || !s
            .bytes()
            .all(|c| c.is_ascii_alphanumeric() || matches!(c, b'-' | b'_' | b'.'))
    {
        e.push(CONFIG_KEY.into());
    }
    match s {
        "." => e.push("must not be '.'".into()),
        ".." => e.push("must not be '..'".into()),
        s if s.starts_with("..") => e.push("must not start with '..'".into()),
        _ => {}
    }
    e
}

/// The name of an environment variable.
pub fn env_name(s: &str) -> Vec<String> {
    if s.is_empty() {
        return vec!["environment variable name must be non-empty".into()];
    }
    if s.bytes().any(|c| !(b' '..=b'~').contains(&c) || c == b'=') {
        return vec![ENV_NAME.into()];
    }
    Vec::new()
}

/// Names of container ports (RFC 6335, lower case).
pub fn port_name(s: &str) -> Vec<String> {
    let mut e = Vec::new();
    if s.len() > 15 {
        e.push(max_length(15));
    }
    if s.is_empty() || !s.bytes().all(|c| lower_alnum(c) || c == b'-') {
        e.push("must contain only alpha-numeric characters (a-z, 0-9), and hyphens (-)".into());
    }
    if !s.bytes().any(|c| c.is_ascii_lowercase()) {
        e.push("must contain at least one letter (a-z)".into());
    }
    if s.contains("--") {
        e.push("must not contain consecutive hyphens".into());
    }
    if s.starts_with('-') || s.ends_with('-') {
        e.push("must not begin or end with a hyphen".into());
    }
    e
}

/// A TCP or UDP port.
pub fn port_number(n: i64) -> Vec<String> {
    if (1..=65535).contains(&n) {
        Vec::new()
    } else {
        vec!["must be between 1 and 65535, inclusive".into()]
    }
}

/// Whether this is a DNS subdomain whose labels are short enough for a resolver.
pub fn is_host_name(text: &str) -> bool {
    text.len() <= DNS_SUBDOMAIN_LENGTH_MAX && text.split('.').all(|label| dns_label(label).is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn labels_and_subdomains() {
        assert!(dns_label("my-name").is_empty());
        assert_eq!(dns_label("my.name"), ["must not contain dots"]);
        assert_eq!(dns_label("My_Name"), [DNS_LABEL]);
        assert!(dns_1035_label("a1").is_empty());
        let why = "a DNS-1035 label must consist of lower case alphanumeric characters or '-', start with an alphabetic character, and end with an alphanumeric character (e.g. 'my-name',  or 'abc-123', regex used for validation is '[a-z]([-a-z0-9]*[a-z0-9])?')";
        assert_eq!(dns_1035_label("1a"), [why]);
        assert!(dns_subdomain("a.b-c.d").is_empty());
        assert_eq!(dns_subdomain("a..b"), [SUBDOMAIN]);
        assert_eq!(dns_subdomain(""), [SUBDOMAIN]);
        assert_eq!(dns_label(&"a".repeat(64)), ["must be no more than 63 characters"]);
        assert!(dns_subdomain_with_underscore("_tcp.a_b.c").is_empty());
        assert_eq!(dns_subdomain_with_underscore("a_.c"), [SUBDOMAIN_UNDERSCORE]);
    }

    #[test]
    fn qualified_names() {
        assert!(qualified_name("app.kubernetes.io/name").is_empty());
        assert!(qualified_name("Name").is_empty());
        assert_eq!(qualified_name("/x"), ["prefix part must be non-empty"]);
        assert_eq!(qualified_name("a/").len(), 2);
        assert!(qualified_name("a/b/c")[0].starts_with("a valid label key must consist"));
        assert!(label_value("").is_empty());
        assert_eq!(label_value("-x"), [LABEL_VALUE]);
    }

    #[test]
    fn keys_env_and_ports() {
        assert!(config_key("a_b.c").is_empty());
        assert_eq!(config_key(".."), ["must not be '..'"]);
        assert_eq!(config_key("a/b"), [CONFIG_KEY]);
        assert!(env_name("1 weird.name").is_empty());
        assert_eq!(env_name("a=b"), [ENV_NAME]);
        assert!(port_name("http-alt").is_empty());
        assert_eq!(port_name("80"), ["must contain at least one letter (a-z)"]);
        assert_eq!(port_number(0), ["must be between 1 and 65535, inclusive"]);
    }
}
