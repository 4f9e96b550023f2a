//! The minor version of Kubernetes that a cluster or a component speaks.

use crate::facts::SUPPORTED;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::str::FromStr;

const GIT_VERSIONS: &[&str] = include!(concat!(env!("OUT_DIR"), "/releases.rs"));

/// A supported minor version of Kubernetes, written `1.37`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct KubernetesVersion(u8);

/// The error for a text that names no supported version.
#[derive(Debug, thiserror::Error)]
#[error("this Keelson does not speak Kubernetes {:?}: use a version from 1.{} to 1.{}", .0, SUPPORTED.first, SUPPORTED.last)]
pub struct UnknownVersion(String);

impl KubernetesVersion {
    pub const V1_35: Self = Self(35);
    pub const V1_36: Self = Self(36);
    pub const V1_37: Self = Self(37);
    pub const OLDEST: Self = Self(SUPPORTED.first);
    pub const NEWEST: Self = Self(SUPPORTED.last);
    /// The version of a standalone component. Nothing records its last version, and a new binary must not change its API.
    pub const DEFAULT: Self = Self::V1_35;

    /// Returns all supported versions, the oldest first.
    pub fn all() -> impl Iterator<Item = Self> {
        (SUPPORTED.first..=SUPPORTED.last).map(Self)
    }

    /// Returns the supported version that is closest to a minor version.
    pub fn nearest(minor: u8) -> Self {
        Self(minor.clamp(SUPPORTED.first, SUPPORTED.last))
    }

    /// Returns 37 for 1.37.
    pub const fn minor(self) -> u8 {
        self.0
    }

    pub(crate) const fn index(self) -> usize {
        (self.0 - SUPPORTED.first) as usize
    }

    /// Returns the text of `/version`, such as `v1.37.3+keelson.0.3.0`.
    pub const fn git_version(self) -> &'static str {
        GIT_VERSIONS[self.index()]
    }

    /// Returns the upstream release whose facts this version has, such as `v1.37.3`.
    pub fn release(self) -> &'static str {
        self.git_version().split('+').next().unwrap_or_default()
    }
}

impl fmt::Display for KubernetesVersion {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "1.{}", self.0)
    }
}

impl FromStr for KubernetesVersion {
    type Err = UnknownVersion;

    /// Also accepts `v1.37` and `1.37.3`. Patch releases have the same API.
    fn from_str(text: &str) -> Result<Self, UnknownVersion> {
        let numbers = text.strip_prefix('v').unwrap_or(text).split('.');
        let numbers: Result<Vec<u8>, _> = numbers.map(str::parse).collect();
        match numbers.as_deref() {
            Ok(&[1, minor] | &[1, minor, _]) if SUPPORTED.contains(minor) => Ok(Self(minor)),
            _ => Err(UnknownVersion(text.to_owned())),
        }
    }
}

impl TryFrom<String> for KubernetesVersion {
    type Error = UnknownVersion;

    fn try_from(text: String) -> Result<Self, UnknownVersion> {
        text.parse()
    }
}

impl From<KubernetesVersion> for String {
    fn from(version: KubernetesVersion) -> String {
        version.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_version_is_read_as_people_write_it() {
        for version in KubernetesVersion::all() {
            for text in [version.to_string(), format!("v{version}"), version.release().into()] {
                assert_eq!(text.parse::<KubernetesVersion>().unwrap(), version);
            }
        }
        for text in [
            "", "1", "37", "2.37", "1.34", "1.99", "1.37.", "1.37.0.0", "1.293", "latest",
        ] {
            assert!(text.parse::<KubernetesVersion>().is_err(), "{text}");
        }
    }
}
