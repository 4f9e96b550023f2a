//! Which kubeconfigs get a master's credentials: its own two, root's, and that of the user who ran `sudo keelson up`.
//!
//! The last two are a convenience. What is wrong with them is reported, and stops nothing.

use super::Entry;
use crate::state::config::{self, parsers};
use crate::state::layout::Layout;
use crate::state::pki::{Pki, SUPER_ADMIN};
use crate::state::{State, UserKubeconfig};
use keelson_stdx::failure::{Context, Failure, Result};
use nix::unistd::{Uid, User};
use std::path::{Path, PathBuf};

fn sudo_user() -> Option<User> {
    let uid = std::env::var("SUDO_UID").ok()?.parse().ok().filter(|uid| *uid != 0)?;
    User::from_uid(Uid::from_raw(uid))
        .ok()?
        .filter(|user| user.dir.is_dir() && user.dir != Path::new("/"))
}

/// Notes in `state` where the context goes. A service, which has no caller, keeps what an earlier start chose.
pub fn choose(state: &mut State, flag: Option<&Path>, is_service: bool) -> Result<()> {
    let is_named = flag.is_some() || std::env::var_os("KUBECONFIG").is_some_and(|named| !named.is_empty());
    if is_service && !is_named && (state.kubeconfig.is_some() || state.user_kubeconfig.is_some()) {
        return Ok(());
    }
    let path = std::path::absolute(flag.map_or_else(super::default_path, Path::to_owned));
    let path = path.context(|| "find the kubeconfig")?;
    if let Some(user) = sudo_user() {
        let (uid, gid, is_users) = (user.uid.as_raw(), user.gid.as_raw(), path.starts_with(&user.dir));
        if is_users {
            state.user_kubeconfig = Some(UserKubeconfig { path, uid, gid });
            return Ok(());
        }
        if !is_named {
            let path = user.dir.join(".kube/config");
            state.user_kubeconfig = Some(UserKubeconfig { path, uid, gid });
        }
    }
    state.kubeconfig = Some(path);
    Ok(())
}

/// Runs `edit` on a thread that has only the user's rights, so that no link in the home leads root elsewhere.
fn as_user(target: &UserKubeconfig, edit: &(dyn Fn(&Path) -> Result<()> + Sync)) -> Result<()> {
    use rustix::thread::{Gid, Uid, set_thread_groups, set_thread_res_gid, set_thread_res_uid};
    let (uid, gid) = (Uid::from_raw(target.uid), Gid::from_raw(target.gid));
    let work = || {
        let changed = set_thread_groups(&[]).and_then(|()| set_thread_res_gid(gid, gid, gid));
        changed
            .and_then(|()| set_thread_res_uid(uid, uid, uid))
            .context(|| "act as the user")?;
        edit(&target.path)
    };
    let outcome = std::thread::scope(|scope| scope.spawn(work).join());
    // The kernel took this from the whole process, whose files in /proc it reads and writes.
    let _ = rustix::process::set_dumpable_behavior(rustix::process::DumpableBehavior::Dumpable);
    outcome.unwrap_or_else(|_| Err(Failure::new("the edit of the kubeconfig panicked")))
}

fn edit_all(state: &State, edit: &(dyn Fn(&Path) -> Result<()> + Sync)) -> Vec<Failure> {
    let of_root = state.kubeconfig.as_deref().map(edit);
    let of_user = state.user_kubeconfig.as_ref().map(|target| as_user(target, edit));
    of_root.into_iter().chain(of_user).filter_map(Result::err).collect()
}

fn with_entry<T>(layout: &Layout, state: &State, pair: &str, work: impl FnOnce(&Entry<'_>) -> T) -> Result<T> {
    let read = |path: &Path| std::fs::read(path).context(|| format!("read {}", path.display()));
    let (keys, server) = (Pki::of(layout), state.server());
    Ok(work(&Entry {
        name: &layout.name,
        server: &server,
        ca: &read(&keys.ca())?,
        cert: &read(&keys.pair(pair).cert)?,
        key: &read(&keys.pair(pair).key)?,
    }))
}

/// Writes the two kubeconfigs in a master's data folder.
pub fn write_own(layout: &Layout, state: &State) -> Result<()> {
    let own = [
        (SUPER_ADMIN, layout.super_admin_kubeconfig()),
        ("admin", layout.admin_kubeconfig()),
    ];
    own.iter()
        .try_for_each(|(pair, path)| with_entry(layout, state, pair, |entry| super::write(path, entry))?)
}

/// The group of `write-kubeconfig-group`.
pub fn group(state: &State) -> Result<Option<u32>> {
    let find = |name: &String| {
        name.parse()
            .ok()
            .or_else(|| Some(nix::unistd::Group::from_name(name).ok()??.gid.as_raw()))
            .ok_or_else(|| Failure::new(format!("--write-kubeconfig-group: there is no group {name:?}")))
    };
    state.master.write_kubeconfig_group.as_ref().map(find).transpose()
}

/// Where the copy for other users is, unless `write-kubeconfig` names a file.
pub fn usual_copy(layout: &Layout) -> PathBuf {
    Path::new(config::FOLDER).join(format!("{}.yaml", layout.name))
}

fn copy(layout: &Layout, state: &State) -> Option<PathBuf> {
    let has_readers = state.master.write_kubeconfig_mode.is_some() || state.master.write_kubeconfig_group.is_some();
    state
        .master
        .write_kubeconfig
        .clone()
        .or_else(|| has_readers.then(|| usual_copy(layout)))
}

fn write_copy(layout: &Layout, state: &State, entry: &Entry<'_>) -> Result<()> {
    // One that is no longer wanted must not stay readable.
    let is_ours = |path: &PathBuf| super::parse(path).is_ok_and(|old| old["users"][0]["name"] == layout.name);
    let Some(path) = copy(layout, state).or(Some(usual_copy(layout)).filter(is_ours)) else {
        return Ok(());
    };
    let (mode, group) = (
        state
            .master
            .write_kubeconfig_mode
            .as_deref()
            .and_then(|mode| parsers::parse_mode(mode).ok()),
        group(state)?,
    );
    let writing = || format!("write {}", path.display());
    path.parent().map_or(Ok(()), std::fs::create_dir_all).context(writing)?;
    super::merge(&path, entry, false)?;
    let mode = std::os::unix::fs::PermissionsExt::from_mode(mode.unwrap_or(keelson_stdx::atomic::PRIVATE));
    std::os::unix::fs::chown(&path, None, group)
        .and_then(|()| std::fs::set_permissions(&path, mode))
        .context(writing)
}

/// Adds or renews the context. It becomes the current one with `select`, or where there is none. Returns warnings.
pub fn merge(layout: &Layout, state: &State, select: bool) -> Vec<String> {
    update(layout, state, &|path, entry| super::merge(path, entry, select))
}

/// Renews the context where it is. Returns warnings.
pub fn renew(layout: &Layout, state: &State) -> Vec<String> {
    update(layout, state, &super::renew)
}

fn update(layout: &Layout, state: &State, edit: &(dyn Fn(&Path, &Entry<'_>) -> Result<()> + Sync)) -> Vec<String> {
    if !state.is_master() {
        return Vec::new();
    }
    let failures = with_entry(layout, state, "admin", |entry| {
        let mut failures = edit_all(state, &|path| edit(path, entry));
        failures.extend(write_copy(layout, state, entry).err());
        failures
    });
    let own = layout.admin_kubeconfig();
    let warn = |error: Failure| {
        format!(
            "warning: {error}; root can use `kubectl --kubeconfig {}`",
            own.display()
        )
    };
    failures
        .unwrap_or_else(|error| vec![error])
        .into_iter()
        .map(warn)
        .collect()
}

/// Takes the context out again. Returns what went wrong.
pub fn remove(layout: &Layout, state: &State) -> Vec<Failure> {
    let mut failures = edit_all(state, &|path| super::remove(path, &layout.name));
    failures.extend(copy(layout, state).and_then(|path| super::remove(&path, &layout.name).err()));
    failures
}
