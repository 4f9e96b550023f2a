//! `keelson backup`, `keelson up --restore`, and scheduled snapshots.
//!
//! A backup is a manifest and a snapshot of the datastore, encrypted as one stream. Backups, snapshots and restored
//! folders get their names only when they are complete.

mod encryption;
mod manifest;
mod passphrase;
mod restore;
mod schedule;
mod snapshot;

pub use manifest::input_file;
pub use restore::restore;
pub use schedule::{Schedule, last_failure, newest_snapshot};

use crate::commands::NameArgs;
use crate::state::State;
use crate::state::layout::Layout;
use keelson_print::println;
use keelson_stdx::failure::{Context, Failure, Result};
use manifest::Manifest;
use std::fs::File;
use std::io::{self, BufReader, Read, Seek};
use std::path::{Path, PathBuf};

#[derive(clap::Args)]
pub struct BackupArgs {
    #[command(flatten)]
    name: NameArgs,
    /// The backup; an earlier backup of this name is replaced
    file: PathBuf,
    /// Read FILE and verify it, instead of writing it
    #[arg(long)]
    check: bool,
    /// Save this local snapshot instead of the running datastore
    #[arg(long, value_name = "FILE", conflicts_with = "check")]
    snapshot: Option<PathBuf>,
    /// File whose first line is the passphrase (default: ask at the terminal)
    #[arg(long, value_name = "FILE")]
    passphrase_file: Option<PathBuf>,
}

/// Writes or checks a backup.
pub fn run(args: &BackupArgs) -> Result<()> {
    if !args.check {
        return create(&Layout::new(&args.name.name)?, args);
    }
    let (
        Manifest {
            version,
            created,
            state,
            ..
        },
        mut rest,
    ) = decrypt(&args.file, args.passphrase_file.as_deref())?;
    let size = snapshot::verify(&mut rest)?;
    println!(
        "{} is complete: made on {} at {created} by Keelson {version}, with a snapshot of {} KiB",
        args.file.display(),
        state.node_name,
        size >> 10
    );
    Ok(())
}

fn create(layout: &Layout, args: &BackupArgs) -> Result<()> {
    crate::host::preflight::root()?;
    let state = State::load(layout)?.ok_or_else(|| Failure::new(format!("there is no cluster {:?}", layout.name)))?;
    if !state.is_master() {
        return Err(Failure::new("a worker has no datastore: run this on a master"));
    }
    let writing = || format!("write {}", args.file.display());
    let path = std::path::absolute(&args.file).context(writing)?;
    if let Ok(old) = path.symlink_metadata()
        && !(old.is_file() && (old.len() == 0 || is_backup(&path)?))
    {
        return Err(Failure::new(format!(
            "{} exists and is not a backup: choose another name",
            path.display()
        )));
    }
    let passphrase = passphrase::read(args.passphrase_file.as_deref(), true)?;
    let mut snapshot = match &args.snapshot {
        Some(path) => open(path)?,
        None => take_snapshot(layout, &state)?,
    };
    snapshot.rewind().context(|| "read the snapshot")?;
    let size = snapshot::verify(&mut snapshot)?;
    let manifest = Manifest::collect(layout, state)?;
    let mut write = || {
        let mut output = tempfile::NamedTempFile::new_in(path.parent().unwrap_or(&path))?;
        snapshot.rewind()?;
        encryption::encrypt(&passphrase, &mut manifest.as_slice().chain(&snapshot), &mut output)?;
        output.as_file().sync_all()?;
        output.persist(&path)?;
        sync_parent(&path)
    };
    write().context(writing)?;
    println!(
        "wrote {}: keys, settings and a snapshot of {} KiB, but no volumes or images",
        path.display(),
        size >> 10
    );
    Ok(())
}

/// The file has no name and lies beside the datastore, because it is not encrypted.
fn take_snapshot(layout: &Layout, state: &State) -> Result<File> {
    if crate::host::lock::holder(layout)?.is_none() {
        return Err(Failure::new(format!(
            "cluster {:?} is down: start it, or pass --snapshot",
            layout.name
        )));
    }
    let file = tempfile::tempfile_in(&layout.data).context(|| "create a temporary file")?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let current = runtime.context(|| "start a runtime")?.block_on(snapshot::save(
        &crate::commands::status::etcd_access(layout, state),
        &file,
    ))?;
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

/// The manifest of a backup, and a reader of its snapshot.
fn decrypt(path: &Path, passphrase_file: Option<&Path>) -> Result<(Manifest, impl Read)> {
    let file = open(path)?;
    let plain = encryption::Decryptor::new(&passphrase::read(passphrase_file, false)?, file);
    let mut plain = BufReader::new(plain.context(|| format!("read {}", path.display()))?);
    Ok((Manifest::read(&mut plain)?, plain))
}

fn sync_parent(path: &Path) -> io::Result<()> {
    File::open(path.parent().unwrap_or(path))?.sync_all()
}
