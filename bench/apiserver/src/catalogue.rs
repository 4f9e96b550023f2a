//! The workloads by name, and what the API server is to reach in them.

use crate::client::{JSON, PROTOBUF};
use crate::report::Goal::{self, AtMost, Cpu, Rate};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Load {
    Create,
    /// As `Create`, with 100 validating policies that match.
    CreateUnderPolicies,
    Get(&'static str),
    Update,
    /// As `Update`, of pods whose fields nobody owns.
    UpdateUnowned,
    Patch,
    Lease,
    /// A kubelet renews its Lease while many clients list.
    Heartbeat,
    List(&'static str),
    Watch,
    /// The memory of the watch cache of all pods, as they are and when nobody owns their fields.
    Cache,
    ListCustom,
    WatchCustom,
    /// What many CustomResourceDefinitions cost.
    Definitions,
}

impl Load {
    /// Whether it needs the objects of the custom kind.
    pub fn is_custom(self) -> bool {
        matches!(self, Load::ListCustom | Load::WatchCustom)
    }

    /// Whether a second round finds what the first found.
    pub fn is_repeatable(self) -> bool {
        !matches!(self, Load::Cache | Load::Definitions)
    }
}

pub struct Workload {
    pub name: &'static str,
    pub load: Load,
    /// Requests under way.
    pub outstanding: usize,
    /// Part of `--quick`.
    pub quick: bool,
    pub goals: &'static [Goal],
}

const fn of(name: &'static str, load: Load, outstanding: usize, quick: bool, goals: &'static [Goal]) -> Workload {
    Workload {
        name,
        load,
        outstanding,
        quick,
        goals,
    }
}

pub const ALL: &[Workload] = &[
    of("get-json", Load::Get(JSON), 1, true, &[Rate(4.0), Cpu(5.0)]),
    of("get-protobuf", Load::Get(PROTOBUF), 1, true, &[Rate(4.0), Cpu(5.0)]),
    of("get-json-x100", Load::Get(JSON), 100, false, &[]),
    of("get-protobuf-x100", Load::Get(PROTOBUF), 100, false, &[]),
    of("create-pod", Load::Create, 1, true, &[Rate(7.0)]),
    of("create-pod-x100", Load::Create, 100, false, &[Rate(4.0)]),
    of("create-pod-policies", Load::CreateUnderPolicies, 1, false, &[]),
    of("create-pod-policies-x100", Load::CreateUnderPolicies, 100, false, &[]),
    of("update-pod", Load::Update, 1, true, &[Rate(5.5)]),
    of("update-pod-x100", Load::Update, 100, false, &[]),
    of("update-unowned-pod", Load::UpdateUnowned, 1, true, &[]),
    of("patch-pod", Load::Patch, 1, true, &[Rate(7.0), Cpu(8.3)]),
    of("patch-pod-x100", Load::Patch, 100, false, &[Rate(5.0)]),
    of("renew-lease", Load::Lease, 1, true, &[Rate(6.0)]),
    of("renew-lease-x100", Load::Lease, 100, false, &[Rate(5.0)]),
    of("list-json", Load::List(JSON), 1, true, &[Rate(9.0)]),
    of("list-protobuf", Load::List(PROTOBUF), 1, true, &[Rate(15.0)]),
    of(
        "list-json-x10",
        Load::List(JSON),
        10,
        true,
        &[AtMost("memory growth", 20.0)],
    ),
    of("list-json-x100", Load::List(JSON), 100, false, &[]),
    of("list-protobuf-x100", Load::List(PROTOBUF), 100, false, &[]),
    of(
        "heartbeat-x200",
        Load::Heartbeat,
        200,
        false,
        &[AtMost(crate::heartbeat::P99, 50.0)],
    ),
    of("watch-x100", Load::Watch, 100, true, &[]),
    of("list-custom", Load::ListCustom, 1, false, &[Rate(8.0)]),
    of("watch-custom-x100", Load::WatchCustom, 100, false, &[]),
    of(
        "watch-cache",
        Load::Cache,
        1,
        false,
        &[AtMost("with managedFields over without", 1.3)],
    ),
    of(
        "definitions-500",
        Load::Definitions,
        1,
        false,
        &[AtMost("memory growth", 100.0), AtMost("longer start", 1.0)],
    ),
];
