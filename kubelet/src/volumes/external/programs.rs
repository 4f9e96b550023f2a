//! Runs the machine's `mount`, `blkid` and `mkfs`, which know the options and signatures of every filesystem.
use super::plugin::Job;
use crate::volumes::{blocking, make_dir};
use crate::{Error, Result};
use std::io::Read;
use std::path::Path;
use std::process::{Output, Stdio};
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(120);
/// A large disk takes long to format.
const FORMAT_TIMEOUT: Duration = Duration::from_secs(3600);
/// The exit code of `blkid` for a device without any signature, and also for one that it cannot read.
const BLKID_NOTHING: i32 = 2;

async fn run(program: &str, arguments: &[&str], timeout: Duration) -> Result<Output> {
    let output = tokio::process::Command::new(program)
        .args(arguments)
        .stdin(Stdio::null())
        .kill_on_drop(true)
        .output();
    let output = tokio::time::timeout(timeout, output).await;
    output
        .unwrap_or_else(|elapsed| Err(elapsed.into()))
        .map_err(Error::io(format!("run {program}")))
}

fn succeeded(program: &str, output: &Output) -> Result<()> {
    if output.status.success() {
        return Ok(());
    }
    let message = String::from_utf8_lossy(&output.stderr);
    Err(Error::Config(format!(
        "{program} failed: {}: {}",
        output.status,
        message.trim()
    )))
}

/// The volume's mount options, with `ro` if it is read-only.
pub fn options(job: &Job<'_>) -> Vec<String> {
    let mut options = job.source.mount_options();
    options.extend(job.record.read_only.then(|| "ro".to_owned()));
    options
}

/// Mounts `source` on the directory `target`, which is created if necessary.
pub async fn mount(fs_type: &str, source: &str, target: &Path, options: &[String]) -> Result<()> {
    make_dir(target, 0o750)?;
    let (target, options) = (target.to_string_lossy(), options.join(","));
    let mut arguments = vec!["-t", fs_type, "--source", source, "--target", &target];
    if !options.is_empty() {
        arguments.extend(["-o", &options]);
    }
    succeeded("mount", &run("mount", &arguments, TIMEOUT).await?)
}

/// Creates a filesystem on a device that has neither a filesystem nor a partition table nor any other signature.
pub async fn format_if_blank(device: &str, fs_type: &str, read_only: bool) -> Result<()> {
    blocking("read", device.into(), |path| {
        std::fs::File::open(path)?.read_exact(&mut [0; 512])
    })
    .await?;
    let probe = run("blkid", &["-p", "--", device], TIMEOUT).await?;
    if probe.status.code() != Some(BLKID_NOTHING) || !probe.stderr.is_empty() {
        return succeeded("blkid", &probe);
    }
    if read_only {
        return Err(Error::Config(format!(
            "cannot mount unformatted disk {device} as we are manipulating it in read-only mode"
        )));
    }
    let arguments: &[&str] = match fs_type {
        "ext3" | "ext4" => &["-F", "-m0", "--", device],
        _ if fs_type.bytes().all(|b| b.is_ascii_alphanumeric()) => &["--", device],
        _ => return Err(Error::Config(format!("{fs_type:?} is not a filesystem type"))),
    };
    let program = format!("mkfs.{fs_type}");
    succeeded(&program, &run(&program, arguments, FORMAT_TIMEOUT).await?)
}

/// Grows a mounted filesystem to the size of its device.
pub async fn grow_filesystem(device: &str, mount_point: &Path) -> Result<()> {
    let probe = run("blkid", &["-p", "-s", "TYPE", "-o", "value", "--", device], TIMEOUT).await?;
    succeeded("blkid", &probe)?;
    let mount_point = mount_point.to_string_lossy();
    let (program, arguments) = match String::from_utf8_lossy(&probe.stdout).trim() {
        "ext3" | "ext4" => ("resize2fs", vec!["--", device]),
        "xfs" => ("xfs_growfs", vec!["-d", &mount_point]),
        "btrfs" => ("btrfs", vec!["filesystem", "resize", "max", &mount_point]),
        other => {
            return Err(Error::Config(format!(
                "{device} has the filesystem {other:?}; only ext3, ext4, xfs and btrfs can grow"
            )));
        }
    };
    succeeded(program, &run(program, &arguments, FORMAT_TIMEOUT).await?)
}
