//! The user namespace in which an ordinary user is root, and has further IDs for the users of containers.

use super::process::{enter_namespace, in_new_namespaces};
use keelson_stdx::failure::{Context, Failure, Result};
use nix::sched::CloneFlags;
use nix::unistd::{User, getegid, geteuid};
use std::process::{Child, Command, Stdio};

/// The fewest subordinate IDs. Images use the IDs up to 65535.
const IDS_MIN: u32 = 65_535;
/// The first ID that `useradd` gives away.
const FIRST_USUAL_ID: u64 = 100_000;
const ID_FILES: [&str; 2] = ["/etc/subuid", "/etc/subgid"];

/// A range of subordinate IDs.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct IdRange {
    first: u32,
    count: u32,
}

/// Returns the owner and range of each line of `/etc/subuid` or `/etc/subgid`.
fn ranges(table: &str) -> impl Iterator<Item = (&str, IdRange)> {
    table.lines().filter_map(|line| {
        let mut fields = line.trim().split(':');
        let owner = fields.next()?;
        let first = fields.next()?.parse().ok()?;
        let count = fields.next()?.parse().ok()?;
        Some((owner, IdRange { first, count }))
    })
}

/// Returns the user's first range that is large enough. A range that is added later must not change the owners of files.
fn first_range(table: &str, user_names: [&str; 2]) -> Option<IdRange> {
    let found = ranges(table).find(|(owner, range)| user_names.contains(owner) && range.count >= IDS_MIN);
    found.map(|(_, range)| range)
}

/// Returns this user's subordinate user IDs and group IDs.
pub fn subordinate_ids() -> Result<[IdRange; 2]> {
    let number = geteuid().to_string();
    let name = User::from_uid(geteuid())
        .ok()
        .flatten()
        .map_or(number.clone(), |user| user.name);
    let tables = ID_FILES.map(|path| std::fs::read_to_string(path).unwrap_or_default());
    if let [Some(users), Some(groups)] = tables.each_ref().map(|table| first_range(table, [&name, &number])) {
        return Ok([users, groups]);
    }
    let first_free = tables
        .iter()
        .flat_map(|table| ranges(table))
        .map(|(_, range)| u64::from(range.first) + u64::from(range.count))
        .fold(FIRST_USUAL_ID, u64::max);
    let free = format!("{first_free}-{}", first_free + u64::from(IDS_MIN));
    Err(Failure::new(format!(
        "{name} has no 65,536 IDs in /etc/subuid and /etc/subgid: usermod --add-subuids {free} --add-subgids {free} {name}"
    )))
}

/// Starts a process in a new user namespace. It ends when it is waited for.
fn spawn_holder() -> Result<Child> {
    let mut command = Command::new("cat");
    in_new_namespaces(&mut command, CloneFlags::CLONE_NEWUSER)
        .stdin(Stdio::piped())
        .spawn()
        .map_err(|error| {
            Failure::new(format!(
                "user namespaces cannot be created ({error}): outside a container, check the sysctls \
             user.max_user_namespaces and kernel.unprivileged_userns_clone"
            ))
        })
}

/// Fails unless this user may create a user namespace and have capabilities in it.
pub fn check_allowed() -> Result<()> {
    let has_text = |path, text| std::fs::read_to_string(path).is_ok_and(|found| found.trim() == text);
    if has_text("/proc/sys/kernel/apparmor_restrict_unprivileged_userns", "1")
        && has_text("/proc/self/attr/current", "unconfined")
    {
        return Err(Failure::new(
            "AppArmor restricts user namespaces: give this binary a profile with the rule `userns`, or run \
             sysctl kernel.apparmor_restrict_unprivileged_userns=0",
        ));
    }
    spawn_holder()?.wait().map(drop).context(|| "wait for cat")
}

/// Makes this process root of a new user namespace. It must have a single thread.
pub fn enter_new() -> Result<()> {
    let [users, groups] = subordinate_ids()?;
    // Only a process outside the namespace can map its IDs, so another one creates it.
    let mut holder = spawn_holder()?;
    for (binary, own_id, range) in [
        ("newuidmap", geteuid().as_raw(), users),
        ("newgidmap", getegid().as_raw(), groups),
    ] {
        let arguments = [holder.id(), 0, own_id, 1, 1, range.first, range.count];
        keelson_process::output(Command::new(binary).args(arguments.map(|number| number.to_string())))?;
    }
    enter_namespace(&format!("/proc/{}/ns/user", holder.id()))?;
    holder.wait().map(drop).context(|| "wait for cat")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_large_range_is_found_by_name_or_number() {
        let table = "# note\nother:100000:65536\nme:200000:100\nme:x\n1000:300000:65536\r\nme:400000:999999";
        let first = |names| first_range(table, names).map(|range| range.first);
        assert_eq!(first(["me", "1000"]), Some(300_000));
        assert_eq!(first(["me", "1001"]), Some(400_000));
        assert_eq!(first(["m", "100"]), None);
    }
}
