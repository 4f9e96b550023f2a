//! `keelson backup`: writes, sends, lists and checks backups.

use super::NameArgs;
use crate::host::api;
use crate::operations::backup::{check, create, list, send_to_s3};
use crate::state::data::volumes;
use crate::state::layout::Layout;
use keelson_print::println;
use keelson_stdx::failure::{Context, Failure, Result};
use std::path::PathBuf;

#[derive(clap::Args)]
pub struct BackupArgs {
    #[command(flatten)]
    name: NameArgs,
    /// Backup file. An earlier backup with this name is replaced. With --check, it can also be s3:NAME or s3:latest
    #[arg(required_unless_present_any = ["s3", "list"])]
    file: Option<PathBuf>,
    /// Upload a backup to the S3 bucket that the settings name
    #[arg(long, conflicts_with_all = ["file", "check"])]
    s3: bool,
    /// List the backups in the S3 bucket
    #[arg(long, conflicts_with_all = ["file", "check", "s3", "snapshot"])]
    list: bool,
    /// Include this machine's volumes of the default StorageClass. Files in use are copied as they are
    #[arg(long, conflicts_with_all = ["check", "s3", "list"])]
    volumes: bool,
    /// Verify FILE instead of writing it
    #[arg(long)]
    check: bool,
    /// Back up this local snapshot instead of the running datastore
    #[arg(long, value_name = "FILE", conflicts_with = "check")]
    snapshot: Option<PathBuf>,
    /// File whose first line is the passphrase (default: prompt at the terminal)
    #[arg(long, value_name = "FILE")]
    passphrase_file: Option<PathBuf>,
}

/// Writes or checks a backup.
pub fn run(args: &BackupArgs) -> Result<()> {
    let layout = Layout::new(&args.name.name)?;
    let snapshot = args.snapshot.as_deref();
    let passphrase_file = args.passphrase_file.as_deref();
    match &args.file {
        Some(file) if args.check => {
            let (manifest, size) = check(&layout, file, passphrase_file)?;
            println!(
                "{} is complete: made on {} at {} by Keelson {}, with a snapshot of {} KiB{}",
                file.display(),
                manifest.state.node_name,
                manifest.created,
                manifest.version,
                size >> 10,
                manifest
                    .volumes
                    .map(|saved| format!(" and {}", describe_volumes(saved.count)))
                    .unwrap_or_default()
            );
            Ok(())
        }
        Some(file) if file.to_string_lossy().starts_with("s3:") => {
            Err(Failure::new("`keelson backup --s3` sends a backup to S3, and names it"))
        }
        Some(file) => {
            crate::host::local_nodes::check_reaches_machine(file)?;
            let mut names = Vec::new();
            let mut rest = "but no volumes or images".to_owned();
            if args.volumes {
                crate::host::preflight::root()?;
                names = volumes::names(&layout.volumes()).context(|| "list the local volumes")?;
                rest = format!(
                    "and {} of this machine; files in use were copied as they are",
                    describe_volumes(names.len())
                );
            }
            let (path, size) = create(&layout, file, snapshot, &names, passphrase_file)?;
            println!(
                "wrote {}: keys, settings and a snapshot of {} KiB, {rest}",
                path.display(),
                size >> 10
            );
            Ok(())
        }
        None if args.list => {
            for (url, size) in api::block_on(list(&layout))? {
                println!("{url}  {} KiB", size >> 10);
            }
            Ok(())
        }
        None => {
            let url = send_to_s3(&layout, snapshot, passphrase_file)?;
            println!("wrote {url}: keys, settings and a snapshot, but no volumes or images");
            Ok(())
        }
    }
}

fn describe_volumes(count: usize) -> String {
    format!("{count} local volume{}", if count == 1 { "" } else { "s" })
}
