//! `keelson backup`, `keelson up --restore`, and scheduled snapshots.
//!
//! A backup is a manifest and a snapshot of the datastore, encrypted as one stream. Backups, snapshots and restored
//! folders get their names only when they are complete.

mod bucket;
mod encryption;
mod manifest;
mod passphrase;
mod restore;
pub mod s3;
mod schedule;
mod snapshot;
mod source;

pub use encryption::stretch;
pub use manifest::input_file;
pub use restore::{create_store, restore};
pub use schedule::{Schedule, last_failure, newest_snapshot};

use crate::commands::NameArgs;
use crate::host::api;
use crate::state::State;
use crate::state::layout::Layout;
use keelson_print::println;
use keelson_stdx::failure::{Context, Failure, Result};
use manifest::Manifest;
use source::{Source, remote_settings};
use std::fs::File;
use std::io::{self, Read, Seek};
use std::path::{Path, PathBuf};

#[derive(clap::Args)]
pub struct BackupArgs {
    #[command(flatten)]
    name: NameArgs,
    /// The backup; an earlier backup of this name is replaced. --check also takes s3:NAME and s3:latest
    #[arg(required_unless_present_any = ["s3", "list"])]
    file: Option<PathBuf>,
    /// Send a backup to the S3 bucket of the settings
    #[arg(long, conflicts_with_all = ["file", "check"])]
    s3: bool,
    /// List the backups in that bucket
    #[arg(long, conflicts_with_all = ["file", "check", "s3", "snapshot"])]
    list: bool,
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
    let layout = Layout::new(&args.name.name)?;
    match &args.file {
        Some(file) if args.check => check(&layout, file, args),
        Some(file) if file.to_string_lossy().starts_with("s3:") => {
            Err(Failure::new("`keelson backup --s3` sends a backup to S3, and names it"))
        }
        Some(file) => create(&layout, file, args),
        None if args.list => api::block_on(list(&layout)),
        None => {
            let mut state = master(&layout)?;
            crate::host::proxies::put_in_force(&state);
            state.master.backup_passphrase_file = args.passphrase_file.clone().or(state.master.backup_passphrase_file);
            let snapshot = args
                .snapshot
                .as_deref()
                .map_or_else(|| take_snapshot(&layout, &state), open)?;
            let url = api::block_on(async {
                s3::save(
                    &layout,
                    &state,
                    api::local_client(&layout, &state).ok().as_ref(),
                    snapshot,
                    false,
                )
                .await
            })?;
            println!("wrote {url}: keys, settings and a snapshot, but no volumes or images");
            Ok(())
        }
    }
}

async fn list(layout: &Layout) -> Result<()> {
    let state = remote_settings(layout, None)?;
    let (bucket, _) = s3::open(&state, api::local_client(layout, &state).ok().as_ref()).await?;
    for (name, bytes) in s3::list(&bucket).await? {
        println!("{}  {} KiB", bucket.url(&name), bytes >> 10);
    }
    Ok(())
}

fn check(layout: &Layout, file: &Path, args: &BackupArgs) -> Result<()> {
    let source = Source::open(layout, file, args.passphrase_file.as_deref(), None)?;
    let (
        Manifest {
            version,
            created,
            state,
            ..
        },
        mut rest,
    ) = source.decrypt()?;
    let size = snapshot::verify(&mut rest)?;
    println!(
        "{} is complete: made on {} at {created} by Keelson {version}, with a snapshot of {} KiB",
        file.display(),
        state.node_name,
        size >> 10
    );
    Ok(())
}

fn master(layout: &Layout) -> Result<State> {
    crate::host::preflight::root()?;
    let state = State::load(layout)?.ok_or_else(|| Failure::new(format!("there is no cluster {:?}", layout.name)))?;
    if !state.is_master() {
        return Err(Failure::new("a worker has no datastore: run this on a master"));
    }
    Ok(state)
}

/// Writes the backup of a snapshot, and returns that one's size.
fn write(layout: &Layout, state: &State, mut snapshot: &File, passphrase: &[u8], output: &mut File) -> Result<u64> {
    snapshot.rewind().context(|| "read the snapshot")?;
    let size = snapshot::verify(&mut snapshot)?;
    let manifest = Manifest::collect(layout, state.clone())?;
    let written = snapshot
        .rewind()
        .and_then(|()| encryption::encrypt(passphrase, &mut manifest.as_slice().chain(snapshot), output));
    written.map(|()| size).context(|| "write the backup")
}

fn create(layout: &Layout, file: &Path, args: &BackupArgs) -> Result<()> {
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
    let passphrase = passphrase::read(args.passphrase_file.as_deref(), true)?;
    let snapshot = args
        .snapshot
        .as_deref()
        .map_or_else(|| take_snapshot(layout, &state), open)?;
    let mut output = tempfile::NamedTempFile::new_in(path.parent().unwrap_or(&path)).context(writing)?;
    let size = write(layout, &state, &snapshot, &passphrase, output.as_file_mut())?;
    output
        .as_file()
        .sync_all()
        .and_then(|()| Ok(output.persist(&path)?))
        .and_then(|_| sync_parent(&path))
        .context(writing)?;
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

fn sync_parent(path: &Path) -> io::Result<()> {
    File::open(path.parent().unwrap_or(path))?.sync_all()
}
