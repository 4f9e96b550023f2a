//! Names of images, by the grammar of the OCI distribution specification and with Docker's defaults.

/// The registry of names without one, and its older name.
pub const DOCKER_HUB: [&str; 2] = ["docker.io", "index.docker.io"];
const INVALID: &str = "invalid reference format";
const PATH_BYTES_MAX: usize = 255;
const TAG_BYTES_MAX: usize = 128;

/// A valid name.
#[derive(Debug)]
pub struct Reference {
    /// Registry and path in full, as in `docker.io/library/busybox`. Logins are matched against it.
    pub repository: String,
    /// The name as it was written, with `:latest` if it has neither tag nor digest.
    pub tagged: String,
}

impl Reference {
    /// An error has Docker's wording.
    pub fn parse(image: &str) -> Result<Reference, String> {
        if image.len() == 64 && is_lower_hex(image) {
            return Err(format!(
                "invalid repository name ({image}), cannot specify 64-byte hexadecimal strings"
            ));
        }
        let is_registry =
            |first: &str| first == "localhost" || first.contains(['.', ':']) || first.to_lowercase() != first;
        let (registry, rest) = match image.split_once('/') {
            Some((first, rest)) if DOCKER_HUB.contains(&first) => (DOCKER_HUB[0], rest),
            Some((first, rest)) if is_registry(first) => (first, rest),
            _ => (DOCKER_HUB[0], image),
        };
        let library = if registry == DOCKER_HUB[0] && !rest.contains('/') {
            "library/"
        } else {
            ""
        };
        let rest = format!("{library}{rest}");
        let (before_tag, _) = cut(&rest, ':');
        if before_tag.to_lowercase() != before_tag {
            return Err(format!("{INVALID}: repository name ({before_tag}) must be lowercase"));
        }
        let (name, digest) = cut(&rest, '@');
        let (path, tag) = cut(name, ':');
        if !((is_host(registry) || is_component(registry))
            && path.split('/').all(is_component)
            && tag.is_none_or(is_tag))
        {
            return Err(INVALID.into());
        }
        if path.len() > PATH_BYTES_MAX {
            return Err(format!(
                "repository name must not be more than {PATH_BYTES_MAX} characters"
            ));
        }
        digest.map_or(Ok(()), check_digest)?;
        Ok(Reference {
            repository: format!("{registry}/{path}"),
            tagged: format!("{image}{}", tag.or(digest).map_or(":latest", |_| "")),
        })
    }
}

fn cut(text: &str, at: char) -> (&str, Option<&str>) {
    text.split_once(at)
        .map_or((text, None), |(before, after)| (before, Some(after)))
}

/// Whether `text` is not empty and has only such characters.
fn consists_of(text: &str, allowed: fn(char) -> bool) -> bool {
    !text.is_empty() && text.chars().all(allowed)
}

fn is_lower_hex(text: &str) -> bool {
    consists_of(text, |c| matches!(c, '0'..='9' | 'a'..='f'))
}

fn is_host(text: &str) -> bool {
    let with_port = text
        .rsplit_once(':')
        .filter(|(_, port)| consists_of(port, |c| c.is_ascii_digit()));
    let host = with_port.map_or(text, |(host, _)| host);
    let is_label =
        |label: &str| consists_of(label, |c| c.is_ascii_alphanumeric() || c == '-') && label.trim_matches('-') == label;
    match host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
        Some(address) => consists_of(address, |c| c.is_ascii_hexdigit() || c == ':'),
        None => host.split('.').all(is_label),
    }
}

fn is_component(text: &str) -> bool {
    let is_plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
    let is_separator = |between: &str| matches!(between, "." | "_" | "__") || between.chars().all(|c| c == '-');
    text.starts_with(is_plain) && text.ends_with(is_plain) && text.split(is_plain).all(is_separator)
}

fn is_tag(tag: &str) -> bool {
    consists_of(tag, |c| c.is_ascii_alphanumeric() || "_.-".contains(c))
        && !tag.starts_with(['.', '-'])
        && tag.len() <= TAG_BYTES_MAX
}

fn check_digest(digest: &str) -> Result<(), &'static str> {
    let (algorithm, hex) = digest.split_once(':').ok_or(INVALID)?;
    match (algorithm, hex.len()) {
        _ if hex.len() < 32 || !consists_of(hex, |c| c.is_ascii_hexdigit()) => Err(INVALID),
        ("sha256", 64) | ("sha384", 96) | ("sha512", 128) => {
            is_lower_hex(hex).then_some(()).ok_or("invalid checksum digest format")
        }
        ("sha256" | "sha384" | "sha512", _) => Err("invalid checksum digest length"),
        _ => Err("unsupported digest algorithm"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names() {
        let hex = "ab".repeat(32);
        for (image, repository, added) in [
            ("busybox", "docker.io/library/busybox", ":latest"),
            ("index.docker.io/a:V_1.0-x", "docker.io/library/a", ""),
            ("a__b/c--d.e", "docker.io/a__b/c--d.e", ":latest"),
            ("localhost:5000/a", "localhost:5000/a", ":latest"),
            ("[::1]:5000/a:1", "[::1]:5000/a", ""),
            ("Host/a:1", "Host/a", ""),
            (&format!("r.example/a@sha256:{hex}"), "r.example/a", ""),
            (&format!("r.example/a:1@sha256:{hex}"), "r.example/a", ""),
            (&format!("sha256:{hex}"), "docker.io/library/sha256", ""),
        ] {
            let parsed = Reference::parse(image).unwrap();
            assert_eq!(
                (&*parsed.repository, parsed.tagged),
                (repository, format!("{image}{added}"))
            );
        }
        for image in [
            "",
            "a:",
            ":1",
            "a:1:2",
            "a b",
            "a//b",
            "/a",
            "a..b",
            "a:-1",
            "http://r/a",
            "a@sha256:ab",
            "ä",
        ] {
            assert_eq!(Reference::parse(image).unwrap_err(), INVALID, "{image}");
        }
        for (image, why) in [
            ("Bad/NAME:1", "(NAME) must be lowercase"),
            ("Foo", "(library/Foo) must be lowercase"),
            (&hex, "hexadecimal strings"),
            (&"x".repeat(256), "255 characters"),
            (&format!("a@sha512:{hex}"), "digest length"),
            (&format!("a@md5:{hex}"), "algorithm"),
        ] {
            assert!(Reference::parse(image).unwrap_err().ends_with(why), "{image}");
        }
    }
}
