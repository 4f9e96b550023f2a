//! The process's limit of open files.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Containers inherit the limit, and some programs allocate memory for each descriptor that they may open.
const RAISED_FILES_MAX: u64 = 1 << 20;

/// The number of files that the process may open.
pub(crate) fn open_files() -> u64 {
    getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX)
}

/// Raises the soft limit of open files toward the hard one, as Go programs do. Returns the limit now in force.
pub fn raise_open_files() -> u64 {
    let maximum = getrlimit(Resource::Nofile).maximum;
    let wanted = maximum.unwrap_or(u64::MAX).min(RAISED_FILES_MAX);
    let current = Some(wanted);
    if open_files() < wanted
        && let Err(error) = setrlimit(Resource::Nofile, Rlimit { current, maximum })
    {
        tracing::warn!(%error, "raise the limit of open files");
    }
    open_files()
}
