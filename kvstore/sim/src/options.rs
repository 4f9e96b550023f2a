//! What one simulation is told.

use std::path::PathBuf;

/// A bug that is put in on purpose, to see whether it is found. Each is in what the simulator gives to the members, and
/// none in the members themselves.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Bug {
    #[default]
    None,
    /// The disk says that a sync is done when nothing is.
    AckBeforeSync,
    /// The disk forgets votes.
    VoteNotDurable,
    /// Reads do not ask whether the member is still up to date.
    ReadWithoutQuorum,
    /// A transaction's guards are judged on an older state than it is applied to.
    GuardsJudgedEarly,
    /// Whoever keeps the leases' time is not told of an installed state.
    InstallForgetsLeases,
    /// A member takes the lost end of its log for a crash, and votes.
    RecoveringMemberVotes,
    /// The end mark reaches the disk before the entries that it names.
    MarkBeforeSync,
    /// A member that restarts during its recovery takes its log for whole.
    RestartForgetsRecovering,
    /// A member that has lost its state drops its vote and its log too.
    RepairForgetsVote,
    /// A leader does not notice that its disk has stalled.
    StalledLeaderStays,
    /// Queued batches are written to the state at once, whether or not the log has synced their entries.
    StateAheadOfLog,
}

#[derive(Clone, Debug)]
pub struct Options {
    pub seed: u64,
    /// Members at the start: 1, 3 or 5.
    pub members: u64,
    /// Requests of all clients together.
    pub steps: u64,
    pub bug: Bug,
    /// Entries are handed to a simulated thread, as on more than two cores.
    pub applies_apart: bool,
    /// Of a thousand votes, how many the voter does not survive: it dies before it can answer, and is back at once.
    pub voters_die_permille: u64,
    /// Whether logs and states are damaged, and disks stall.
    pub damages_files: bool,
    /// Keep every line of the trace, not the last ones only.
    pub keep_trace: bool,
    /// Where the members' folders are made; removed at the end.
    pub root: PathBuf,
}

impl Options {
    pub fn new(seed: u64) -> Self {
        let memory = PathBuf::from("/dev/shm");
        Options {
            seed,
            members: [3, 3, 3, 5, 1].get(seed as usize % 5).copied().unwrap_or(3),
            steps: 300,
            bug: Bug::None,
            applies_apart: seed % 4 >= 2,
            voters_die_permille: 0,
            damages_files: seed % 3 != 1,
            keep_trace: false,
            root: if memory.is_dir() { memory } else { std::env::temp_dir() },
        }
    }
}
