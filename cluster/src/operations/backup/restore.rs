//! Prepares the data directory for `keelson up --restore`. The start that follows is an ordinary one.

use super::manifest::Manifest;
use crate::host::{control, data_directory, preflight};
use crate::operations::down;
use crate::state::config::{Config, Settings};
use crate::state::data::delete::{self, Attempt};
use crate::state::data::{self, store, survey};
use crate::state::layout::{Layout, private_dir};
use crate::state::pki::{Pki, SHARED_FILES};
use crate::state::{Role, State, version};
use keelson_kvstore::archive;
use keelson_print::println;
use keelson_stdx::failure::{Context, Failure, Result};
use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};

/// The least amount by which a restore raises the revision. Clients may have seen later revisions than the snapshot's.
/// They must list again, and never see a revision twice.
pub(super) const REVISION_BUMP_MIN: u64 = 1_000_000_000;

/// Restores a backup or a snapshot, and keeps what it replaces.
///
/// On a machine without this cluster, it restores the whole backup. On a machine that has the cluster, it restores what
/// is damaged. A snapshot can be restored only on a control-plane node that is down.
pub fn restore(layout: &Layout, file: &Path, passphrase_file: Option<&Path>, config: &Config) -> Result<()> {
    preflight::machine(crate::host::runtime::is_external(layout, Some(config)))?;
    let source = super::Source::open(layout, file, passphrase_file, Some(config))?;
    let settings = &config.settings;
    let name = &layout.name;
    let is_ready = control::ask(layout).ok().flatten().is_some_and(|report| report.ready);
    let known = State::load_or_copy(layout);
    if !super::is_backup(source.path())? {
        let state = known.ok_or_else(|| {
            Failure::new(format!(
                "{} is not a file of `keelson backup`; a snapshot alone lacks the cluster's keys",
                file.display()
            ))
        })?;
        if is_ready && survey::check_files(layout, &state).is_ok() {
            return Err(Failure::new(format!(
                "cluster {name:?} is up: run `keelson down` before a restore"
            )));
        }
        return from_snapshot(layout, source.path(), &state);
    }
    let keys = Pki::of(layout);
    let has_cluster = known.is_some() || survey::has_run(layout) || !data::entries(&layout.store()).is_empty();
    let is_whole = |state: &State| {
        State::load(layout).is_ok_and(|found| found.is_some())
            && survey::check_files(layout, state).is_ok()
            && SHARED_FILES.iter().all(|name| keys.check_shared(name).is_ok())
    };
    let exists = || {
        Failure::new(format!(
            "cluster {name:?} exists on this machine: restore on an empty one, or remove it and its volumes with `keelson down --purge`"
        ))
    };
    if known
        .as_ref()
        .is_some_and(|state| !state.is_master() || (is_ready && is_whole(state)))
    {
        return Err(exists());
    }
    if !has_cluster {
        data_directory::check_new(layout)?;
    }
    let (manifest, mut rest) = source.decrypt()?;
    version::check_data(manifest.version.parse()?, version::own()?)?;
    if !has_cluster {
        return on_empty_machine(layout, &manifest, &mut rest, settings);
    }
    let intact: Vec<_> = SHARED_FILES
        .into_iter()
        .filter(|name| keys.check_shared(name).is_ok())
        .collect();
    let is_same = |name: &&str| fs::read(layout.pki().join(name)).ok() == manifest.file(&format!("pki/{name}"));
    if !intact.is_empty() && !intact.iter().any(is_same) {
        return Err(Failure::new(format!(
            "{} is of another cluster than {name:?} on this machine",
            file.display()
        )));
    }
    down::stop_process(layout)?;
    let has_store = store::verify(layout).is_ok();
    if has_store && known.as_ref().is_some_and(is_whole) {
        return Err(exists());
    }
    let state = known.map_or_else(|| lost_state(layout, &manifest), Ok)?;
    if !has_store {
        check_is_alone(layout, &state)?;
        replace_store(layout, &state, &mut manifest.snapshot(&mut rest))?;
        restore_volumes(layout, &state, &manifest, &mut rest)?;
    }
    let is_damaged = |name: &str| {
        (SHARED_FILES.contains(&name) && !intact.contains(&name))
            || (name == "keyring.json" && crate::state::pki::keyring::Keyring::load(layout).is_err())
    };
    manifest.write_files(&layout.data, |name| name.strip_prefix("pki/").is_some_and(is_damaged))?;
    if State::load(layout).is_err() {
        data::keep_damaged(&layout.state_file())?;
    }
    version::replace_if_damaged(layout)?;
    state.save(layout)?;
    println!("  restored what was damaged from the backup of {}", manifest.created);
    Ok(())
}

/// Returns the state in the backup, if this machine has made the backup.
fn lost_state(layout: &Layout, manifest: &Manifest) -> Result<State> {
    let own = keelson_pki::Certificate::read(&Pki::of(layout).pair("kubelet").cert).ok();
    if own.is_none_or(|own| own.hosts().contains(&manifest.state.node_name)) {
        return Ok(manifest.state.clone());
    }
    Err(Failure::new(format!(
        "the backup has the settings of master {:?}: use one that this machine has made",
        manifest.state.node_name
    )))
}

/// Restores a whole backup. The state file is written last: nothing starts without it, so an interrupted restore can be
/// repeated.
fn on_empty_machine(layout: &Layout, manifest: &Manifest, rest: &mut dyn Read, settings: &Settings) -> Result<()> {
    let state = new_state(layout, manifest, settings)?;
    let attempt = Attempt::begin(layout);
    let restored = private_dir(Path::new(crate::state::layout::DATA_ROOT))
        .and_then(|()| private_dir(&layout.data))
        .and_then(|()| stage_store(layout, &state, &mut manifest.snapshot(rest)))
        .and_then(|new| match restore_volumes(layout, &state, manifest, rest) {
            Ok(()) => Ok(new),
            Err(error) => delete::scratch(&new).and(Err(error)),
        })
        .and_then(|new| manifest.write_files(&layout.data, |_| true).map(|()| new))
        .and_then(|new| store::replace(&layout.store(), &new, &aside(layout)))
        .and_then(|()| state.save(layout));
    if restored.is_err() {
        return attempt.undo().and(restored);
    }
    println!(
        "  restored the backup of {}; this machine is node {:?}",
        manifest.created, state.node_name
    );
    Ok(())
}

/// Adds the backup's local volumes that this machine lacks.
fn restore_volumes(layout: &Layout, state: &State, manifest: &Manifest, archive: &mut dyn Read) -> Result<()> {
    let Some(saved) = &manifest.volumes else {
        return Ok(());
    };
    data::place::link_folders(layout, state)?;
    let added = super::volumes::restore(layout, archive)?;
    println!(
        "  local volumes: {added} restored, {} here already and left unchanged",
        saved.count.saturating_sub(added)
    );
    Ok(())
}

/// Returns the state in which this machine replaces the one that made the backup, with its Node, pod ranges and API
/// port.
fn new_state(layout: &Layout, manifest: &Manifest, settings: &Settings) -> Result<State> {
    let saved = &manifest.state;
    let machine = Settings {
        node_name: Some(saved.node_name.clone()),
        api_port: settings.api_port.filter(|port| *port != 0).or(Some(saved.api_port)),
        ..settings.clone()
    };
    let mut state = State::for_machine(saved.cluster.clone(), Role::Master, &machine, &saved.node_ips)?;
    // A machine without a route uses its addresses in the pod ranges.
    let links = state.link_ips().into_iter().zip(saved.link_ips());
    for (ip, (first_node, this_node)) in state.node_ips.iter_mut().zip(links) {
        if *ip == first_node {
            *ip = this_node;
        }
    }
    state.node_cidrs.clone_from(&saved.node_cidrs);
    state.snapshots = saved.snapshots;
    state.quota_bytes = saved.quota_bytes;
    state.apiserver_args = manifest.apiserver_args(&layout.data);
    // The other settings are not restored. They name addresses and files of the old machine, and a trial restore must
    // not write to its bucket.
    state.token.clone_from(&saved.token);
    state.master.agent_token.clone_from(&saved.master.agent_token);
    state
        .master
        .service_node_port_range
        .clone_from(&saved.master.service_node_port_range);
    state.with_settings(settings)
}

fn check_is_alone(layout: &Layout, state: &State) -> Result<()> {
    if state.joined.is_none() && !crate::state::control_plane::has_record(layout) {
        return Ok(());
    }
    Err(Failure::new(
        "only a cluster's single master restores its datastore in place. One of several is refilled by the line of `keelson \
         token create --master`; to take all back, make a backup with `keelson backup --snapshot`, and restore that on an \
         empty machine",
    ))
}

fn from_snapshot(layout: &Layout, file: &Path, state: &State) -> Result<()> {
    crate::state::snapshots::verify(&mut super::open(file)?)?;
    check_is_alone(layout, state)?;
    down::stop_process(layout)?;
    replace_store(layout, state, &mut super::open(file)?)
}

fn aside(layout: &Layout) -> PathBuf {
    store::neighbour(&layout.store(), &format!("before-restore-{}", data::timestamp()))
}

fn replace_store(layout: &Layout, state: &State, snapshot: &mut dyn Read) -> Result<()> {
    let aside = aside(layout);
    store::replace(&layout.store(), &stage_store(layout, state, snapshot)?, &aside)?;
    // The restored Secrets may be encrypted with an older key, or not at all.
    let marker = crate::state::pki::keyring::rewritten_marker(layout);
    if marker.exists() {
        keelson_stdx::atomic::write_private(&marker, b"")?;
    }
    println!("  restored the datastore");
    if aside.exists() {
        println!("  the previous one is in {}", aside.display());
    }
    Ok(())
}

/// Creates a datastore on the same disk as the machine's own, and returns its directory.
fn stage_store(layout: &Layout, state: &State, snapshot: &mut dyn Read) -> Result<PathBuf> {
    let new = store::neighbour(&layout.store(), "restoring");
    let file = layout.data.join("snapshot.part");
    delete::scratch(&new)?;
    let unpacked = File::create(&file).and_then(|mut to| io::copy(snapshot, &mut to));
    let created = unpacked
        .context(|| "unpack the snapshot")
        .and_then(|_| create_store(&file, true, &new, state));
    delete::scratch(&file)?;
    created
        .or_else(|error| delete::scratch(&new).and(Err(error)))
        .map(|()| new)
}

/// Creates the datastore of a single control-plane node in `directory`.
pub fn create_store(snapshot: &Path, has_checksum: bool, directory: &Path, state: &State) -> Result<()> {
    let now = jiff::Timestamp::now();
    let wanted = archive::Restore {
        file: snapshot.to_owned(),
        skip_hash_check: !has_checksum,
        name: state.node_name.clone(),
        data_dir: directory.to_owned(),
        initial_cluster: [(state.node_name.clone(), Vec::new())].into(),
        // The token gives the datastore a new id, so that the former members cannot mistake it for theirs.
        token: now.as_nanosecond().to_string(),
        // The time makes a second restore of the same file get ahead of the first.
        bump_revision: REVISION_BUMP_MIN.max(now.as_millisecond().unsigned_abs()),
        ..Default::default()
    };
    archive::restore(&wanted).map(drop).context(|| "restore the datastore")
}
