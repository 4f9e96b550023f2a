//! One line of a CRI log: `<RFC 3339 time> <stdout|stderr> <F|P> <content>`. cri-dockerd writes JSON instead.
use std::borrow::Cow;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Line<'a> {
    pub time: &'a str,
    pub stderr: bool,
    /// The runtime cut a long line: the rest follows.
    pub partial: bool,
    pub content: Cow<'a, [u8]>,
}

/// `raw` without its newline; `None` for what is no such line.
pub fn parse(raw: &[u8]) -> Option<Line<'_>> {
    if raw.starts_with(b"{") {
        return parse_docker(raw);
    }
    let mut parts = raw.splitn(4, |b| *b == b' ');
    let time = std::str::from_utf8(parts.next()?).ok()?;
    let stderr = match parts.next()? {
        b"stdout" => false,
        b"stderr" => true,
        _ => return None,
    };
    // Tags may be several, with colons between.
    let partial = parts.next()?.split(|b| *b == b':').any(|t| t == b"P");
    Some(Line {
        time,
        stderr,
        partial,
        content: parts.next().unwrap_or_default().into(),
    })
}

fn parse_docker(raw: &[u8]) -> Option<Line<'_>> {
    #[derive(serde::Deserialize)]
    struct Entry<'a> {
        #[serde(default)]
        log: String,
        stream: &'a str,
        time: &'a str,
    }
    let entry: Entry = serde_json::from_slice(raw).ok()?;
    let mut content = entry.log.into_bytes();
    Some(Line {
        time: entry.time,
        stderr: entry.stream == "stderr",
        partial: content.pop_if(|last| *last == b'\n').is_none(),
        content: content.into(),
    })
}

/// A time as clients get it: with nine digits behind the point, whatever the runtime wrote, so that columns stay columns.
pub fn nine_digits(time: &str) -> String {
    let (date, rest) = time.split_at(time.find('T').unwrap_or(0));
    let (clock, zone) = rest.split_at(rest.find(['Z', '+', '-']).unwrap_or(rest.len()));
    let (seconds, fraction) = clock.split_once('.').unwrap_or((clock, ""));
    format!("{date}{seconds}.{fraction:0<9.9}{zone}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_of_one_width() {
        for (time, want) in [
            ("2024-01-02T03:04:05.6Z", "2024-01-02T03:04:05.600000000Z"),
            ("2024-01-02T03:04:05Z", "2024-01-02T03:04:05.000000000Z"),
            (
                "2024-01-02T03:04:05.123456789+02:00",
                "2024-01-02T03:04:05.123456789+02:00",
            ),
            ("2024-01-02T03:04:05.12-05:00", "2024-01-02T03:04:05.120000000-05:00"),
        ] {
            assert_eq!(nine_digits(time), want);
        }
    }

    #[test]
    fn lines() {
        let l = parse(b"2024-01-02T03:04:05.6Z stderr P a b ").unwrap();
        assert_eq!((l.stderr, l.partial, &*l.content), (true, true, &b"a b "[..]));
        assert_eq!(parse(b"2024-01-02T03:04:05.6Z stdout F ").unwrap().content.len(), 0);
        for (log, tag) in [(r"a \u003c\n", "F"), ("a <", "P")] {
            let docker = format!(r#"{{"log":"{log}","stream":"stderr","time":"2024-01-02T03:04:05.6Z"}}"#);
            let cri = format!("2024-01-02T03:04:05.6Z stderr {tag} a <");
            assert_eq!(parse(docker.as_bytes()).unwrap(), parse(cri.as_bytes()).unwrap());
        }
        assert!(parse(b"hello world x y").is_none());
        assert!(parse(b"").is_none());
    }
}
