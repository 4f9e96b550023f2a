//! Levels, versions, and the namespace labels that choose them.

use std::fmt;
use std::str::FromStr;

/// The prefix of the namespace labels and of the audit annotations.
pub const LABEL_PREFIX: &str = "pod-security.kubernetes.io/";

/// The levels, from the most permissive to the strictest.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Level {
    #[default]
    Privileged,
    Baseline,
    Restricted,
}

impl Level {
    /// The level as a label's value.
    pub fn name(self) -> &'static str {
        match self {
            Level::Privileged => "privileged",
            Level::Baseline => "baseline",
            Level::Restricted => "restricted",
        }
    }
}

impl FromStr for Level {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let mut all = [Level::Privileged, Level::Baseline, Level::Restricted].into_iter();
        all.find(|level| level.name() == text)
            .ok_or("must be one of privileged, baseline, restricted")
    }
}

/// The version of Kubernetes whose definition of a level applies.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Version {
    #[default]
    Latest,
    /// `v1.<minor>`
    Minor(u64),
}

impl FromStr for Version {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let minor = text.strip_prefix("v1.").and_then(|minor| minor.parse().ok());
        let version = minor.map_or(Version::Latest, Version::Minor);
        // The comparison also rejects a sign and leading zeros.
        (version.to_string() == text)
            .then_some(version)
            .ok_or(r#"must be "latest" or "v1.x""#)
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Version::Latest => f.write_str("latest"),
            Version::Minor(minor) => write!(f, "v1.{minor}"),
        }
    }
}

/// A level in a version, such as `baseline:v1.30`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Standard {
    pub level: Level,
    pub version: Version,
}

impl fmt::Display for Standard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.level.name(), self.version)
    }
}

/// The standard of each mode.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Policy {
    pub enforce: Standard,
    pub audit: Standard,
    pub warn: Standard,
}

/// A label whose value is no level or no version.
#[derive(Debug, PartialEq, Eq)]
pub struct BadLabel {
    pub key: &'static str,
    pub value: String,
    pub why: &'static str,
}

impl Policy {
    /// The labels for level and version of each mode, in the order of [`Policy::modes`].
    pub const LABELS: [[&'static str; 2]; 3] = [
        [
            "pod-security.kubernetes.io/enforce",
            "pod-security.kubernetes.io/enforce-version",
        ],
        [
            "pod-security.kubernetes.io/audit",
            "pod-security.kubernetes.io/audit-version",
        ],
        [
            "pod-security.kubernetes.io/warn",
            "pod-security.kubernetes.io/warn-version",
        ],
    ];

    /// The name and the standard of each mode.
    pub fn modes(&self) -> [(&'static str, Standard); 3] {
        [("enforce", self.enforce), ("audit", self.audit), ("warn", self.warn)]
    }

    /// This policy, overridden by the labels that are set. A bad level fails closed for `enforce` and open otherwise.
    pub fn with_labels<'a>(mut self, label: &dyn Fn(&str) -> Option<&'a str>) -> (Policy, Vec<BadLabel>) {
        let mut bad = Vec::new();
        let mut report = |key, value: &str, why| {
            bad.push(BadLabel {
                key,
                value: value.to_owned(),
                why,
            })
        };
        let modes = [
            (&mut self.enforce, Level::Restricted),
            (&mut self.audit, Level::Privileged),
            (&mut self.warn, Level::Privileged),
        ];
        for ((standard, fallback), [level, version]) in modes.into_iter().zip(Self::LABELS) {
            if let Some(text) = label(level) {
                standard.level = text.parse().map_err(|why| report(level, text, why)).unwrap_or(fallback);
            }
            if let Some(text) = label(version) {
                standard.version = text
                    .parse()
                    .map_err(|why| report(version, text, why))
                    .unwrap_or_default();
            }
        }
        (self, bad)
    }

    /// The policy of a namespace. Without a `warn` label, it warns about what its `enforce` label forbids.
    pub fn of_namespace<'a>(defaults: Policy, label: &dyn Fn(&str) -> Option<&'a str>) -> (Policy, Vec<BadLabel>) {
        let (mut policy, bad) = defaults.with_labels(label);
        let [[enforce, _], _, [warn, warn_version]] = Self::LABELS;
        let enforced = label(enforce).and_then(|text| text.parse::<Level>().ok());
        if label(warn).is_none() && enforced > Some(policy.warn.level) {
            policy.warn.level = policy.enforce.level;
            if label(warn_version).is_none() {
                policy.warn.version = policy.enforce.version;
            }
        }
        (policy, bad)
    }

    /// Whether both policies have the same effect. The version of `privileged` has none.
    pub fn is_equivalent(&self, other: &Policy) -> bool {
        let mut pairs = self.modes().into_iter().zip(other.modes());
        pairs.all(|((_, a), (_, b))| a == b || a.level.max(b.level) == Level::Privileged)
    }
}
