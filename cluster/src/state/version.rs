//! The rules for which versions may follow each other, and which may run side by side.

use super::Role;
use super::layout::Layout;
use keelson_stdx::atomic::write_private;
use keelson_stdx::failure::{Context, Failure, Result};
use std::{fmt, io};

/// How many minor versions a worker may be behind a control-plane node.
const WORKER_LAG_MAX: u64 = 3;
/// The file in the data directory that names the version that last became ready there.
const FILE: &str = "version";

/// What `up`, `status` and `version` say about an unoptimized binary.
pub const UNOPTIMIZED: &str = "This is an unoptimized build, for trying Keelson. For real use, run ./cluster/up.sh without --quick, or install a release.";

/// A version of Keelson: major, minor and patch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Version(u32, u32, u32);

impl std::str::FromStr for Version {
    type Err = Failure;

    fn from_str(text: &str) -> Result<Self> {
        let mut numbers = text.trim().split(['.', '-', '+']).map(str::parse);
        match [(); 3].map(|()| numbers.next()) {
            [Some(Ok(major)), Some(Ok(minor)), Some(Ok(patch))] => Ok(Version(major, minor, patch)),
            _ => Err(Failure::new(format!("{text:?} is not a version"))),
        }
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}.{}", self.0, self.1, self.2)
    }
}

impl Version {
    /// Returns whether this is 0 to `max` minor versions after `older`. A new major version counts as one.
    fn follows(self, older: Version, max: u64) -> bool {
        match self.0.checked_sub(older.0) {
            Some(0) => self.1.checked_sub(older.1).is_some_and(|steps| u64::from(steps) <= max),
            Some(1) => u64::from(self.1) < max,
            _ => false,
        }
    }
}

/// Returns the version of this binary.
pub fn own() -> Result<Version> {
    env!("CARGO_PKG_VERSION").parse()
}

/// Returns whether this binary was compiled with optimization.
pub fn is_optimized() -> bool {
    env!("KEELSON_OPTIMIZED") == "true"
}

/// Fails unless version `program` may open the data that version `data` has written: that of every earlier release.
pub fn check_data(data: Version, program: Version) -> Result<()> {
    if (program.0, program.1) >= (data.0, data.1) {
        return Ok(());
    }
    Err(Failure::new(format!(
        "Keelson {program} cannot use the data of {data}: install the same minor version or a later one"
    )))
}

/// Fails unless a process of version `running` may hand over to version `new`.
///
/// The step is at most one minor version, because the process talks to its successor and to the other machines meanwhile.
pub fn check_handover(running: Version, new: Version) -> Result<()> {
    check_data(running, new)?;
    if new.follows(running, 1) {
        return Ok(());
    }
    Err(Failure::new(format!(
        "a running Keelson {running} cannot hand over to {new}: upgrade to the next minor version first"
    )))
}

/// Fails unless a machine of `role` may change to `new` while the node `name` runs `other`.
pub fn check_skew((role, new): (Role, Version), name: &str, (other_role, other): (Role, Version)) -> Result<()> {
    let allowed = match (role, other_role) {
        (Role::Worker, Role::Worker) => true,
        (Role::Worker, Role::Master) => new <= other,
        (Role::Master, Role::Master) => new <= other || new.follows(other, 1),
        (Role::Master, Role::Worker) => new <= other || new.follows(other, WORKER_LAG_MAX),
    };
    if allowed {
        return Ok(());
    }
    Err(Failure::new(format!(
        "node {name:?} runs Keelson {other}: upgrade it before this machine goes to {new}"
    )))
}

/// Fails unless this binary may open the machine's data.
pub fn check_start(layout: &Layout) -> Result<()> {
    let checked = recorded(layout)?.map_or(Ok(()), |data| check_data(data, own()?));
    checked.context(|| layout.data.join(FILE).display().to_string())
}

/// Records that the machine's data now belongs to this version.
pub fn record(layout: &Layout) -> Result<()> {
    if recorded(layout)? == Some(own()?) {
        return Ok(());
    }
    write(layout)
}

fn write(layout: &Layout) -> Result<()> {
    write_private(&layout.data.join(FILE), format!("{}\n", own()?).as_bytes())
}

/// Returns the version that last became ready on this machine, if one has.
pub fn recorded(layout: &Layout) -> Result<Option<Version>> {
    let path = layout.data.join(FILE);
    let reading = || format!("read {}", path.display());
    match std::fs::read_to_string(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        text => text
            .context(reading)
            .and_then(|text| text.parse().map(Some).context(reading))
            .map_err(|_| {
                Failure::new(format!(
                    "{0} is damaged: if this program is not older than the one that ran last, run `rm {0}`",
                    path.display()
                ))
            }),
    }
}

/// Replaces the file if it is damaged. The caller has compared the versions itself.
pub fn replace_if_damaged(layout: &Layout) -> Result<()> {
    if recorded(layout).is_ok() {
        Ok(())
    } else {
        write(layout)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use Role::{Master, Worker};

    #[test]
    fn data_opens_in_every_later_version() {
        let opens = |program: &str| check_data(Version(1, 5, 2), program.parse().unwrap()).is_ok();
        assert_eq!(["1.5.0", "1.5.2", "1.6.0-rc.1", "1.7.0", "2.1.0"].map(opens), [true; 5]);
        assert_eq!(["1.4.9", "0.5.2", "0.9.0"].map(opens), [false; 3]);
    }

    #[test]
    fn a_running_process_moves_forward_by_one_minor_version() {
        let hands_over = |new: &str| check_handover(Version(1, 5, 2), new.parse().unwrap()).is_ok();
        assert_eq!(["1.5.0", "1.5.2", "1.6.0-rc.1", "2.0.3"].map(hands_over), [true; 4]);
        assert_eq!(["1.4.9", "1.7.0", "2.1.0", "0.5.2"].map(hands_over), [false; 4]);
    }

    #[test]
    fn masters_go_first_and_leave_nobody_behind() {
        for (role, other_role, other, allowed) in [
            (Worker, Master, "1.5.1", true),
            (Worker, Master, "1.5.0", false),
            (Worker, Worker, "1.0.0", true),
            (Master, Master, "1.4.0", true),
            (Master, Master, "1.3.0", false),
            (Master, Worker, "1.2.0", true),
            (Master, Worker, "1.1.9", false),
        ] {
            let verdict = check_skew((role, Version(1, 5, 1)), "n", (other_role, other.parse().unwrap()));
            assert_eq!(verdict.is_ok(), allowed, "{role:?} beside {other_role:?} {other}");
        }
    }
}
