//! Which images the key of a login is for.
use crate::images::reference::DOCKER_HUB;

/// The host and path of a key, which may be the URL of a registry's API. Of two keys the greater is more specific.
pub fn split(key: &str) -> (&str, &str) {
    let bare = key.trim_start_matches("https://").trim_start_matches("http://");
    let (host, path) = bare.split_once('/').unwrap_or((bare, ""));
    let host = if DOCKER_HUB.contains(&host) {
        DOCKER_HUB[0]
    } else {
        host
    };
    match path.split_once('/').unwrap_or((path, "")) {
        ("v1" | "v2", rest) => (host, rest),
        _ => (host, path),
    }
}

/// Whether the host of `key` matches that of `repository`, and its path is a prefix.
pub fn matches(key: &str, repository: &str) -> bool {
    let ((pattern, prefix), (host, path)) = (split(key), repository.split_once('/').unwrap_or_default());
    host_fits(pattern, host) && format!("{path}/").starts_with(prefix)
}

/// Each part of a host's name is a pattern of its own: `*.dkr.ecr.*.amazonaws.com`, `reg*.example.com`.
fn host_fits(pattern: &str, host: &str) -> bool {
    let (pattern, pattern_port) = pattern.split_once(':').unwrap_or((pattern, ""));
    let (host, port) = host.split_once(':').unwrap_or((host, ""));
    let (patterns, parts): (Vec<_>, Vec<_>) = (pattern.split('.').collect(), host.split('.').collect());
    let fit = |(p, part): (&&str, &&str)| glob(p.as_bytes(), part.as_bytes());
    pattern_port == port && patterns.len() == parts.len() && patterns.iter().zip(&parts).all(fit)
}

/// `*` is any text, `?` any character.
fn glob(pattern: &[u8], text: &[u8]) -> bool {
    let (mut p, mut t) = (0, 0);
    // The last star, and how far its text reaches: at a mismatch it takes one more.
    let mut star: Option<(usize, usize)> = None;
    while let Some(c) = text.get(t) {
        match pattern.get(p) {
            Some(b'*') => {
                star = Some((p, t));
                p += 1;
            }
            Some(own) if *own == b'?' || own == c => (p, t) = (p + 1, t + 1),
            _ => {
                let Some((at, end)) = star else { return false };
                star = Some((at, end + 1));
                (p, t) = (at + 1, end + 1);
            }
        }
    }
    pattern.iter().skip(p).all(|c| *c == b'*')
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fits(key: &str, image: &str) -> bool {
        matches(
            key,
            &crate::images::reference::Reference::parse(image).unwrap().repository,
        )
    }

    #[test]
    fn which_login_fits() {
        for (registry, image) in [
            ("https://index.docker.io/v1/", "busybox"),
            ("https://index.docker.io/v1/", "docker.io/org/private:1"),
            ("docker.io", "index.docker.io/org/private:1"),
            ("ghcr.io", "ghcr.io/a/b:1"),
            ("ghcr.io/a", "ghcr.io/a/b:1"),
            ("https://ghcr.io/v2/", "ghcr.io/a/b:1"),
            ("*.azurecr.io", "x.azurecr.io/a"),
            ("*.dkr.ecr.*.amazonaws.com", "123.dkr.ecr.eu-west-1.amazonaws.com/a"),
            ("reg*.example.com", "registry.example.com/a"),
            ("localhost:5000", "localhost:5000/a"),
            ("*.io", "busybox"),
            ("docker.io/library", "busybox"),
            ("a*b*c.io", "abxbbc.io/x"),
        ] {
            assert!(fits(registry, image), "{registry} {image}");
        }
        for (registry, image) in [
            ("ghcr.io/other", "ghcr.io/a/b"),
            ("ghcr.io", "busybox"),
            ("ghcr.io/a/", "ghcr.io/ab/c"),
            ("a*b*c.io", "abxbb.io/x"),
            ("*.azurecr.io", "a.b.azurecr.io/x"),
            ("localhost:5000", "localhost:5001/a"),
            ("localhost", "localhost:5000/a"),
        ] {
            assert!(!fits(registry, image), "{registry} {image}");
        }
    }
}
