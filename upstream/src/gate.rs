//! The table of feature gates: what upstream says of each in each version, and what Keelson has of it.

use crate::KubernetesVersion;

include!(concat!(env!("OUT_DIR"), "/gates.rs"));

/// What Keelson has of a gate. The texts are reasons for users.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Support {
    /// The code follows the gate. Before `from_minor` it cannot be on, because its API is not served.
    Built { from_minor: u8 },
    /// The behaviour is there, and cannot be switched.
    Always,
    /// As `Always`, but a part is missing.
    Partial(&'static str),
    /// It selects between internals that Keelson does not have.
    NoEffect(&'static str),
    /// It is on upstream in some version, and off here.
    Missing(&'static str),
    /// It is off by default in every supported version, and is not built.
    OffUpstream,
}

/// What upstream says of a gate in one version. A removed gate keeps its last state.
pub(crate) struct UpstreamState {
    pub is_on: bool,
    pub is_locked: bool,
    pub is_removed: bool,
    pub stage: &'static str,
    /// The gates without which this one cannot be on.
    pub needs: &'static [Gate],
}

struct Row {
    gate: Gate,
    name: &'static str,
    support: Support,
    /// The state in each supported version. It is `None` before the gate was introduced.
    states: &'static [Option<UpstreamState>],
}

impl Gate {
    /// Returns all gates, ordered by name.
    pub fn all() -> impl Iterator<Item = Gate> {
        ROWS.iter().map(|row| row.gate)
    }

    /// Finds a gate by its name.
    pub fn from_name(name: &str) -> Option<Gate> {
        Gate::all().find(|gate| gate.name() == name)
    }

    /// Returns the name that `--feature-gates` takes.
    pub fn name(self) -> &'static str {
        ROWS[self as usize].name
    }

    /// Returns what Keelson has of it.
    pub fn support(self) -> Support {
        ROWS[self as usize].support
    }

    /// Returns whether upstream enables it by default.
    pub fn is_on_upstream(self, version: KubernetesVersion) -> bool {
        self.upstream(version).is_some_and(|state| state.is_on)
    }

    pub(crate) fn upstream(self, version: KubernetesVersion) -> Option<&'static UpstreamState> {
        ROWS[self as usize].states[version.index()].as_ref()
    }
}
