//! `keelson logs`.

use super::NameArgs;
use crate::host::local_nodes::{LocalCluster, Node};
use crate::state::layout::Layout;
use keelson_stdx::failure::{Context, Failure, Result};
use std::fs::{self, File};
use std::io::{self, Read, Seek, Write};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::Duration;

const POLL: Duration = Duration::from_millis(200);

#[derive(clap::Args)]
pub struct LogsArgs {
    #[command(flatten)]
    name: NameArgs,
    /// Keep printing new lines as they are written
    #[arg(short, long)]
    follow: bool,
    /// Print only this many of the latest lines
    #[arg(long, visible_alias = "lines", value_name = "COUNT")]
    tail: Option<usize>,
    /// Short for --tail if the value is a number, and for --namespace otherwise
    #[arg(short = 'n', value_name = "COUNT|NAMESPACE")]
    count_or_namespace: Option<String>,
    #[command(flatten)]
    pods: super::insight::logs::PodLogsArgs,
    /// Print containerd's log instead of Keelson's
    #[arg(long)]
    containerd: bool,
}

impl LogsArgs {
    fn tail(&self) -> Option<usize> {
        self.tail.or_else(|| self.count_or_namespace.as_ref()?.parse().ok())
    }
}

/// Prints the logs of pods if any are selected, and else the process's log with the part that was rotated last.
pub fn run(args: &LogsArgs) -> Result<()> {
    let namespace = args
        .count_or_namespace
        .as_deref()
        .filter(|text| text.parse::<usize>().is_err());
    match (args.pods.selects_pods(namespace)?, args.containerd) {
        (true, true) => return Err(Failure::new("--containerd takes no object, selector or namespace")),
        (true, false) if args.name.name != "keelson" => {
            return Err(Failure::new("for the logs of pods, name the cluster with --context"));
        }
        (true, false) => return crate::host::api::block_on(args.pods.run(namespace, args.tail(), args.follow)),
        (false, _) => {}
    }
    let layout = match LocalCluster::find(&args.name.name) {
        Some(cluster) => cluster.layout(Node::CONTROL_PLANE)?,
        None => crate::host::preflight::root().and_then(|()| Layout::new(&args.name.name))?,
    };
    if args.containerd && crate::host::runtime::is_external(&layout, None) {
        return Err(Failure::new(
            "this machine has an external runtime: read its log with `journalctl -u containerd` or `journalctl -u crio`",
        ));
    }
    let path = if args.containerd {
        layout.containerd_log()
    } else {
        layout.log_file()
    };
    let file = File::open(&path).map_err(|error| {
        Failure::new(format!(
            "cluster {:?} has no log ({}: {error}): `keelson up` starts it",
            layout.name,
            path.display()
        ))
    })?;
    match print(args, &path, file) {
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
        printed => printed.context(|| format!("print {}", path.display())),
    }
}

fn print(args: &LogsArgs, path: &Path, mut file: File) -> io::Result<()> {
    let (mut text, mut out) = (
        fs::read(path.with_added_extension("1")).unwrap_or_default(),
        io::stdout().lock(),
    );
    file.read_to_end(&mut text)?;
    let lines: Vec<_> = text.split_inclusive(|byte| *byte == b'\n').collect();
    let skipped = args.tail().map_or(0, |count| lines.len().saturating_sub(count));
    out.write_all(&lines[skipped..].concat()).and_then(|()| out.flush())?;
    if !args.follow {
        return Ok(());
    }
    loop {
        std::thread::sleep(POLL);
        let named = fs::metadata(path).ok();
        io::copy(&mut file, &mut out).and_then(|_| out.flush())?;
        let (open, at) = (file.metadata()?, file.stream_position()?);
        // Ours is rotated by renaming, and containerd's by truncation.
        if named.is_some_and(|named| named.ino() != open.ino() || open.len() < at) {
            file = File::open(path)?;
        }
    }
}
