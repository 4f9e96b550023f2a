//! `keelson up --restore`. It prepares the data folder; the start that follows is an ordinary one.

use super::manifest::Manifest;
use crate::cli::UpArgs;
use crate::fail::{Context, Failure, Result};
use crate::layout::{Layout, private_dir};
use crate::preflight;
use crate::state::{Role, State};
use crate::upgrade::version;
use keelson_kvstore::archive;
use keelson_print::println;
use rustix::fs::{CWD, RenameFlags, renameat_with};
use std::fs::{self, File};
use std::io::{self, Read};
use std::path::Path;

/// Clients may have seen later revisions than the snapshot's. They must be told to list again, and never see a
/// revision twice.
const REVISION_BUMP_MIN: u64 = 1_000_000_000;

/// Restores a backup on a machine without this cluster, or a snapshot on a master that is down.
pub fn restore(layout: &Layout, file: &Path, args: &UpArgs) -> Result<()> {
    preflight::root()?;
    preflight::programs()?;
    preflight::disk(&layout.data)?;
    match (super::is_backup(file)?, State::load(layout)?) {
        (true, None) => from_backup(layout, file, args),
        (false, Some(state)) => from_snapshot(layout, file, &state),
        (true, Some(_)) => Err(Failure::new(format!(
            "cluster {:?} exists on this machine: restore on an empty one, or remove it and its volumes with `keelson down --purge`",
            layout.name
        ))),
        (false, None) => Err(Failure::new(format!(
            "{} is not a file of `keelson backup`; a snapshot alone lacks the cluster's keys",
            file.display()
        ))),
    }
}

fn remove(folder: &Path) -> Result<()> {
    keelson_kubelet::remove_tree(folder).context(|| format!("remove {}", folder.display()))
}

fn from_backup(layout: &Layout, file: &Path, args: &UpArgs) -> Result<()> {
    let (manifest, mut snapshot) = super::decrypt(file, args.passphrase_file.as_deref())?;
    version::check_data(manifest.version.parse()?, version::own()?)?;
    let state = new_state(layout, &manifest, args)?;

    // No cluster can have this name. What an interrupted restore has left is removed first.
    let staging = Layout {
        data: layout.data.with_extension("restoring"),
        ..layout.clone()
    };
    let all_clusters = layout.data.with_file_name("");
    private_dir(&all_clusters)?;
    let lock = super::open(&all_clusters)?;
    lock.try_lock().context(|| "make sure that no other restore runs")?;
    remove(&staging.data)?;
    let restored = fill(&staging, &manifest, &state, &mut snapshot).and_then(|()| {
        let renamed = fs::rename(&staging.data, &layout.data).and_then(|()| lock.sync_all());
        renamed.context(|| format!("create {}", layout.data.display()))
    });
    restored.and(remove(&staging.data))?;
    println!(
        "  restored the backup of {}; this machine is node {:?}",
        manifest.created, state.node_name
    );
    Ok(())
}

/// The machine takes the place of the master that made the backup: its Node, pod ranges and API port.
fn new_state(layout: &Layout, manifest: &Manifest, args: &UpArgs) -> Result<State> {
    let (saved, mut flags) = (&manifest.state, args.machine.clone());
    flags.node_name = Some(saved.node_name.clone());
    if flags.api_port == 0 {
        flags.api_port = saved.api_port;
    }
    let mut state = State::for_machine(saved.cluster.clone(), Role::Master, &flags, &saved.node_ips)?;
    // A machine without a route uses its addresses in the pod ranges.
    let links = state.link_ips().into_iter().zip(saved.link_ips());
    for (ip, (first_node, this_node)) in state.node_ips.iter_mut().zip(links) {
        if *ip == first_node {
            *ip = this_node;
        }
    }
    state.node_cidrs.clone_from(&saved.node_cidrs);
    state.snapshots = saved.snapshots;
    state.apiserver_args = manifest.apiserver_args(&layout.data);
    state.with_flags(&args.cluster, &args.machine)
}

fn fill(staging: &Layout, manifest: &Manifest, state: &State, snapshot: &mut dyn Read) -> Result<()> {
    private_dir(&staging.data)?;
    let path = staging.data.join("snapshot.db");
    File::create(&path)
        .and_then(|mut file| io::copy(snapshot, &mut file))
        .context(|| "unpack the snapshot")?;
    create_store(&path, &staging.store(), state)?;
    fs::remove_file(&path).context(|| "remove the unpacked snapshot")?;
    manifest.write_files(&staging.data)?;
    state.save(staging)
}

fn from_snapshot(layout: &Layout, file: &Path, state: &State) -> Result<()> {
    super::snapshot::verify(&mut super::open(file)?)?;
    if state.joined.is_some() || layout.data.join("masters.json").exists() {
        return Err(Failure::new(
            "only a cluster's single master restores a snapshot: make a backup of it with `keelson backup --snapshot`, and restore that on an empty machine",
        ));
    }
    layout.create()?;
    let _lock = crate::up::hold(layout).context(|| "run `keelson down` before a restore")?;
    let (store, aside) = (
        layout.store(),
        layout.data.join(format!("store.before-restore-{}", super::timestamp())),
    );
    let new = store.with_extension("restoring");
    remove(&new)?;
    create_store(file, &new, state).or_else(|error| remove(&new).and(Err(error)))?;
    // The folders are exchanged, because a start that found none would create an empty cluster.
    private_dir(&store)?;
    fs::rename(&new, &aside)
        .and_then(|()| Ok(renameat_with(CWD, &aside, CWD, &store, RenameFlags::EXCHANGE)?))
        .and_then(|()| super::sync_parent(&store))
        .context(|| format!("replace {}", store.display()))?;
    println!(
        "  restored the snapshot; the previous datastore is in {}",
        aside.display()
    );
    Ok(())
}

fn create_store(snapshot: &Path, folder: &Path, state: &State) -> Result<()> {
    let now = jiff::Timestamp::now();
    let wanted = archive::Restore {
        file: snapshot.to_owned(),
        name: state.node_name.clone(),
        data_dir: folder.to_owned(),
        initial_cluster: [(state.node_name.clone(), Vec::new())].into(),
        // It gives the datastore a new id, so the former masters cannot take it for theirs.
        token: now.as_nanosecond().to_string(),
        // With the time in it, a second restore of the same file gets ahead of the first.
        bump_revision: REVISION_BUMP_MIN.max(now.as_millisecond().unsigned_abs()),
        ..Default::default()
    };
    archive::restore(&wanted).map(drop).context(|| "restore the datastore")
}
