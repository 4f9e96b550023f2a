//! Reads the files in `facts/` and `status/`. The build script includes this module too.

/// The minor versions of Kubernetes that Keelson speaks. The facts may reach further.
pub const SUPPORTED: Minors = Minors { first: 35, last: 37 };

/// A range of minor versions, written `1.35-1.36`, or `1.36+` if it has no end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Minors {
    pub first: u8,
    pub last: u8,
}

impl Minors {
    /// Parses a range.
    pub fn parse(text: &str) -> Option<Minors> {
        let text = text.strip_prefix("1.")?;
        let (first, last) = match text.split_once("-1.") {
            Some((first, last)) => (first, last.parse().ok()?),
            None => (text.strip_suffix('+')?, u8::MAX),
        };
        let first = first.parse().ok()?;
        Some(Minors { first, last })
    }

    /// Returns whether a minor version is in the range.
    pub fn contains(self, minor: u8) -> bool {
        (self.first..=self.last).contains(&minor)
    }
}

/// One line of a file in `facts/`: what some versions say about one named thing.
#[derive(Clone, Copy, Debug)]
pub struct Fact<'a> {
    pub minors: Minors,
    pub name: &'a str,
    attributes: &'a str,
}

impl<'a> Fact<'a> {
    /// Returns whether it has an attribute without a value, such as `locked`.
    pub fn is(&self, attribute: &str) -> bool {
        self.attributes.split(' ').any(|word| word == attribute)
    }

    /// Returns the value of an attribute, such as `beta` of `stage=beta`.
    pub fn value(&self, attribute: &str) -> Option<&'a str> {
        let mut words = self.attributes.split(' ');
        words.find_map(|word| word.strip_prefix(attribute)?.strip_prefix('='))
    }

    /// Returns the comma-separated values of an attribute.
    pub fn list(&self, attribute: &str) -> Vec<&'a str> {
        self.value(attribute).iter().flat_map(|all| all.split(',')).collect()
    }
}

fn lines(text: &str) -> impl Iterator<Item = &str> {
    text.lines().filter(|line| !line.is_empty() && !line.starts_with('#'))
}

fn split_word(text: &str) -> (&str, &str) {
    let (word, rest) = text.split_once(' ').unwrap_or((text, ""));
    (word, rest.trim_start())
}

/// Returns the facts of the supported versions. Those of one name follow each other, the oldest first.
pub fn parse(text: &str) -> Result<Vec<Fact<'_>>, String> {
    let mut facts = Vec::new();
    for line in lines(text) {
        let (range, rest) = split_word(line);
        let (name, attributes) = split_word(rest);
        let minors = Minors::parse(range).ok_or_else(|| format!("{line:?} does not start with its versions"))?;
        if minors.first <= SUPPORTED.last {
            facts.push(Fact {
                minors,
                name,
                attributes,
            });
        }
    }
    Ok(facts)
}

/// One line of a file in `status/`: what Keelson has of one named thing.
#[derive(Clone, Copy, Debug)]
pub struct StatusLine<'a> {
    pub name: &'a str,
    pub status: &'a str,
    pub reason: &'a str,
}

/// Returns the lines of a file in `status/`.
pub fn parse_status(text: &str) -> Vec<StatusLine<'_>> {
    let parse_line = |line| {
        let (name, rest) = split_word(line);
        let (status, reason) = split_word(rest);
        StatusLine { name, status, reason }
    };
    lines(text).map(parse_line).collect()
}
