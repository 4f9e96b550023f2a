//! Semantic versions (upstream: apiserver, pkg/cel/library/semverlib.go over blang/semver).
use super::Row;
use super::quantities::order;
use crate::value::{Error, Evaluated, Value};
use keelson_machinery::go_text::quote;
use std::cmp::Ordering;
use std::sync::Arc;

pub(super) const ROWS: &[Row] = &[
    (
        "semver",
        "string_to_semver",
        "(string) | (string, bool) -> Semver",
        |a| parse(a).map(|v| Value::Semver(Arc::new(v))),
    ),
    (
        "isSemver",
        "is_semver_string",
        "(string) | (string, bool) -> bool",
        |a| Ok(Value::Bool(parse(a).is_ok())),
    ),
    ("isGreaterThan", "", ".(Semver, Semver) -> bool", |a| {
        both(a, |o| Value::Bool(o.is_gt()))
    }),
    ("isLessThan", "", ".(Semver, Semver) -> bool", |a| {
        both(a, |o| Value::Bool(o.is_lt()))
    }),
    ("compareTo", "", ".(Semver, Semver) -> int", |a| {
        both(a, |o| Value::Int(order(o)))
    }),
    ("major", "", ".(Semver) -> int", |a| part(a, |v| v.numbers[0])),
    ("minor", "", ".(Semver) -> int", |a| part(a, |v| v.numbers[1])),
    ("patch", "", ".(Semver) -> int", |a| part(a, |v| v.numbers[2])),
];

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Version {
    numbers: [u64; 3],
    before: Vec<Part>,
    build: String,
}

/// A part of what stands behind a dash; numbers come before words.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Part {
    Number(u64),
    Word(String),
}

impl Version {
    pub(crate) fn parse(text: &str) -> Result<Version, Error> {
        read(text)
    }

    /// Which comes first; what is behind a plus does not count.
    pub fn precedence(&self, other: &Version) -> Ordering {
        // A version with something behind a dash comes before the one without.
        let rank = |v: &Version| v.before.is_empty();
        let numbers = self.numbers.cmp(&other.numbers);
        numbers
            .then_with(|| rank(self).cmp(&rank(other)))
            .then_with(|| self.before.cmp(&other.before))
    }
}

impl std::fmt::Display for Version {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let [major, minor, patch] = self.numbers;
        write!(f, "{major}.{minor}.{patch}")?;
        for (i, part) in self.before.iter().enumerate() {
            f.write_str(if i == 0 { "-" } else { "." })?;
            match part {
                Part::Number(number) => write!(f, "{number}")?,
                Part::Word(word) => f.write_str(word)?,
            }
        }
        match self.build.as_str() {
            "" => Ok(()),
            build => write!(f, "+{build}"),
        }
    }
}

fn parse(args: &[Value]) -> Result<Version, Error> {
    match args {
        [text] => read(text.as_str()?),
        [text, Value::Bool(false)] => read(text.as_str()?),
        [text, Value::Bool(true)] => read(&normal(text.as_str()?)?),
        _ => Err(Error::NO_OVERLOAD),
    }
}

/// `v1.02` as `1.2.0`.
fn normal(text: &str) -> Result<String, Error> {
    let text = text.strip_prefix('v').unwrap_or(text);
    let mut parts: Vec<String> = text.splitn(3, '.').map(str::to_owned).collect();
    for part in parts.iter_mut().filter(|p| p.len() > 1) {
        let rest = part.trim_start_matches('0');
        let zero = if rest.starts_with(|c: char| c.is_ascii_digit()) {
            ""
        } else {
            "0"
        };
        *part = format!("{zero}{rest}");
    }
    if parts.len() < 3 && parts.last().is_some_and(|p| p.contains(['+', '-'])) {
        return Err(Error::new("short version cannot contain PreRelease/Build meta data"));
    }
    parts.resize(3, "0".into());
    Ok(parts.join("."))
}

fn read(text: &str) -> Result<Version, Error> {
    let fail = |why: String| Err(Error::new(why));
    if text.is_empty() {
        return fail("Version string empty".into());
    }
    let parts: Vec<&str> = text.splitn(3, '.').collect();
    let [major, minor, rest] = parts.as_slice() else {
        return fail("No Major.Minor.Patch elements found".into());
    };
    let (rest, build) = rest.split_once('+').map_or((*rest, None), |(r, b)| (r, Some(b)));
    let (patch, before) = rest.split_once('-').map_or((rest, None), |(p, b)| (p, Some(b)));
    let mut numbers = [0; 3];
    for (i, (name, digits)) in [("Major", *major), ("Minor", *minor), ("Patch", patch)]
        .into_iter()
        .enumerate()
    {
        if !digits.bytes().all(|b| b.is_ascii_digit()) {
            let name = name.to_lowercase();
            return fail(format!("Invalid character(s) found in {name} number {}", quote(digits)));
        }
        if digits.len() > 1 && digits.starts_with('0') {
            return fail(format!(
                "{name} number must not contain leading zeroes {}",
                quote(digits)
            ));
        }
        let number = digits.parse();
        numbers[i] =
            number.map_err(|_| Error::new(format!("strconv.ParseUint: parsing {}: invalid syntax", quote(digits))))?;
    }
    let is_word = |part: &str| part.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'-');
    let mut version = Version {
        numbers,
        before: Vec::new(),
        build: build.unwrap_or_default().to_owned(),
    };
    for part in before.into_iter().flat_map(|b| b.split('.')) {
        let is_number = part.bytes().all(|b| b.is_ascii_digit());
        version.before.push(match part {
            "" => return fail("Prerelease is empty".into()),
            _ if is_number && part.len() > 1 && part.starts_with('0') => {
                return fail(format!(
                    "Numeric PreRelease version must not contain leading zeroes {}",
                    quote(part)
                ));
            }
            _ if is_number => Part::Number(part.parse().unwrap_or(u64::MAX)),
            _ if is_word(part) => Part::Word(part.into()),
            _ => return fail(format!("Invalid character(s) found in prerelease {}", quote(part))),
        });
    }
    for part in build.into_iter().flat_map(|b| b.split('.')) {
        if part.is_empty() {
            return fail("Build meta data is empty".into());
        }
        if !is_word(part) {
            return fail(format!("Invalid character(s) found in build meta data {}", quote(part)));
        }
    }
    Ok(version)
}

fn both<'a>(args: &[Value<'a>], get: fn(Ordering) -> Value<'a>) -> Evaluated<'a> {
    match args {
        [Value::Semver(a), Value::Semver(b)] => Ok(get(a.precedence(b))),
        _ => Err(Error::NO_OVERLOAD),
    }
}
fn part<'a>(args: &[Value<'a>], get: fn(&Version) -> u64) -> Evaluated<'a> {
    match args {
        [Value::Semver(version)] => Ok(Value::Int(get(version) as i64)),
        _ => Err(Error::NO_OVERLOAD),
    }
}
