//! Writes, checks and restores backups, and takes the scheduled snapshots.
//!
//! A backup is a manifest, a snapshot of the datastore and optionally local volumes, encrypted as one stream.
//! Backups, snapshots and restored
//! directories get their names only when they are complete.

mod bucket;
mod encryption;
mod log_loss;
mod manifest;
mod passphrase;
mod restore;
pub mod s3;
pub mod schedule;
mod snapshot;
mod source;
mod volumes;

pub use log_loss::accept_log_loss;
pub use manifest::input_file;
pub use restore::{create_store, restore};
pub use schedule::{has_failed, last_failure, last_pruning_failure, last_upload_failure};

use crate::host::api;
use crate::state::layout::Layout;
use crate::state::{State, snapshots};
use keelson_stdx::failure::{Context, Failure, Result};
use manifest::Manifest;
use rustix::fs::{AtFlags, CWD, Mode, OFlags};
use source::{Source, remote_settings};
use std::fs::File;
use std::io::{self, Read, Seek};
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};

/// Sends a backup to the bucket of the settings, and returns its URL. Without `snapshot`, a new one is taken.
pub fn send_to_s3(layout: &Layout, snapshot: Option<&Path>, passphrase_file: Option<&Path>) -> Result<String> {
    let mut state = master(layout)?;
    crate::host::proxies::put_in_force(&state);
    if let Some(file) = passphrase_file {
        state.master.backup_passphrase_file = Some(file.to_owned());
    }
    let snapshot = snapshot.map_or_else(|| take_snapshot(layout, &state), open)?;
    api::block_on(async {
        let admin = api::local_client(layout, &state).ok();
        Ok(s3::save(layout, &state, admin.as_ref(), snapshot, false).await?.url)
    })
}

/// Returns the URL and the size in bytes of each backup in the bucket of the settings.
pub async fn list(layout: &Layout) -> Result<Vec<(String, u64)>> {
    let state = remote_settings(layout, None)?;
    let (bucket, _) = s3::open(&state, api::local_client(layout, &state).ok().as_ref()).await?;
    let backups = s3::list(&bucket).await?;
    Ok(backups
        .into_iter()
        .map(|(name, size)| (bucket.url(&name), size))
        .collect())
}

/// Reads a whole backup and verifies it. Returns its manifest and the size of its snapshot in bytes.
pub fn check(layout: &Layout, file: &Path, passphrase_file: Option<&Path>) -> Result<(Manifest, u64)> {
    let source = Source::open(layout, file, passphrase_file, None)?;
    let (manifest, mut rest) = source.decrypt()?;
    let size = snapshots::verify(&mut manifest.snapshot(&mut rest))?;
    io::copy(&mut rest, &mut io::sink()).context(|| "read the volumes")?;
    Ok((manifest, size))
}

fn master(layout: &Layout) -> Result<State> {
    crate::host::preflight::root()?;
    let state = State::load(layout)?.ok_or_else(|| Failure::new(format!("there is no cluster {:?}", layout.name)))?;
    if !state.is_master() {
        return Err(Failure::new("a worker has no datastore: run this on a master"));
    }
    Ok(state)
}

/// Writes a backup that contains `snapshot`, and returns the snapshot's size.
fn write(
    layout: &Layout,
    state: &State,
    mut snapshot: &File,
    volume_names: &[String],
    passphrase: &[u8],
    output: &mut File,
) -> Result<u64> {
    snapshot.rewind().context(|| "read the snapshot")?;
    let size = snapshots::verify(&mut snapshot)?;
    let saved_volumes = (!volume_names.is_empty()).then_some(volumes::SavedVolumes {
        count: volume_names.len(),
        snapshot_bytes: size,
    });
    let manifest = Manifest::collect(layout, state.clone(), saved_volumes)?;
    snapshot.rewind().context(|| "read the snapshot")?;
    volumes::archive(layout, volume_names, |archive| {
        encryption::encrypt(
            passphrase,
            &mut manifest.as_slice().chain(snapshot).chain(archive),
            output,
        )
        .context(|| "write the backup")
    })?;
    Ok(size)
}

/// Writes a backup to `file`, and returns its absolute path and the size of its snapshot in bytes. Without `snapshot`,
/// a new one is taken.
pub fn create(
    layout: &Layout,
    file: &Path,
    snapshot: Option<&Path>,
    volume_names: &[String],
    passphrase_file: Option<&Path>,
) -> Result<(PathBuf, u64)> {
    let state = master(layout)?;
    let writing = || format!("write {}", file.display());
    let path = std::path::absolute(file).context(writing)?;
    if let Ok(old) = path.symlink_metadata()
        && !(old.is_file() && (old.len() == 0 || is_backup(&path)?))
    {
        return Err(Failure::new(format!(
            "{} exists and is not a backup: choose another name",
            path.display()
        )));
    }
    let passphrase = passphrase::read(passphrase_file, true)?;
    let snapshot = snapshot.map_or_else(|| take_snapshot(layout, &state), open)?;
    let directory = path.parent().unwrap_or(&path);
    let fill = |output: &mut File| {
        let size = write(layout, &state, &snapshot, volume_names, &passphrase, output)?;
        output.sync_all().map(|()| size).context(writing)
    };
    // An interrupted backup leaves nothing behind, if the file system can create a file without a name.
    let (size, temporary) = match rustix::fs::open(
        directory,
        OFlags::TMPFILE | OFlags::WRONLY | OFlags::CLOEXEC,
        Mode::from(0o600),
    )
    .map(File::from)
    {
        Ok(mut unnamed) => {
            let size = fill(&mut unnamed)?;
            let source = format!("/proc/self/fd/{}", unnamed.as_raw_fd());
            let link = |name: &Path| Ok(rustix::fs::linkat(CWD, &source, CWD, name, AtFlags::SYMLINK_FOLLOW)?);
            (
                size,
                tempfile::Builder::new()
                    .make_in(directory, link)
                    .context(writing)?
                    .into_temp_path(),
            )
        }
        Err(_) => {
            let mut named = tempfile::NamedTempFile::new_in(directory).context(writing)?;
            (fill(named.as_file_mut())?, named.into_temp_path())
        }
    };
    temporary.persist(&path).context(writing)?;
    sync_parent(&path).context(writing)?;
    Ok((path, size))
}

/// Takes a snapshot into a file. The file has no name and is beside the datastore, because it is not encrypted.
fn take_snapshot(layout: &Layout, state: &State) -> Result<File> {
    if crate::host::lock::holder(layout)?.is_none() {
        return Err(Failure::new(format!(
            "cluster {:?} is down: start it, or pass --snapshot",
            layout.name
        )));
    }
    let file = tempfile::tempfile_in(&layout.data).context(|| "create a temporary file")?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let current = runtime
        .context(|| "start a runtime")?
        .block_on(snapshot::save(&crate::host::control::etcd_access(layout, state), &file))?;
    if !current {
        keelson_print::eprintln!(
            "warning: this master is a learner or reaches no majority, so the backup may lack the latest changes"
        );
    }
    Ok(file)
}

fn open(path: &Path) -> Result<File> {
    File::open(path).context(|| format!("open {}", path.display()))
}

fn is_backup(path: &Path) -> Result<bool> {
    encryption::is_encrypted(&mut open(path)?).context(|| format!("read {}", path.display()))
}

fn sync_parent(path: &Path) -> io::Result<()> {
    File::open(path.parent().unwrap_or(path))?.sync_all()
}
