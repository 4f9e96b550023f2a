//! Keeps the imported images on all nodes of a local cluster.

use super::record::Record;
use super::{all_nodes, in_parallel, run, subcommand};
use crate::host::local_nodes::{LocalCluster, Node, helper};
use keelson_print::println;
use keelson_stdx::failure::{Context, Result};
use std::fs::File;
use std::os::fd::AsRawFd;
use std::path::Path;

/// Imports an archive on every node, and returns the names of its images.
pub fn import(cluster: &LocalCluster, path: &Path) -> Result<Vec<String>> {
    all_nodes(cluster)?;
    let archive = open_rereadable(cluster, path).context(|| format!("read {}", path.display()))?;
    let _lock = cluster.lock()?;
    let mut record = Record::load(cluster)?;
    let outputs = in_parallel(&all_nodes(cluster)?, |node| import_on(cluster, node, &archive))?;
    let lines = outputs.iter().take(1).flat_map(|output| output.lines());
    let names: Vec<String> = lines
        .filter_map(|line| line.split(' ').next_back())
        .map(str::to_owned)
        .collect();
    record.images.extend(names.clone());
    record.save(cluster)?;
    Ok(names)
}

/// Opens the archive. What comes from a pipe is copied to a file without a name, because each node reads it.
fn open_rereadable(cluster: &LocalCluster, path: &Path) -> std::io::Result<File> {
    let mut input: Box<dyn std::io::Read> = match path.to_str() {
        Some("-" | "/dev/stdin") => Box::new(std::io::stdin()),
        _ if path.is_file() => return File::open(path),
        _ => Box::new(File::open(path)?),
    };
    let mut copy = tempfile::tempfile_in(&cluster.directory)?;
    std::io::copy(&mut input, &mut copy)?;
    Ok(copy)
}

fn import_on(cluster: &LocalCluster, node: Node, archive: &File) -> Result<String> {
    // A duplicate of the descriptor would share its position.
    let input = File::open(format!("/proc/self/fd/{}", archive.as_raw_fd())).context(|| "open the archive")?;
    helper::output(subcommand(cluster, node, "images", &["import", "-"])?.stdin(input))
}

/// Removes an image from every node that has it.
pub fn remove(cluster: &LocalCluster, image: &str) -> Result<()> {
    let _lock = cluster.lock()?;
    let mut record = Record::load(cluster)?;
    let mut holders = Vec::new();
    for node in all_nodes(cluster)? {
        if run(cluster, node, "ctr", &["images", "list", "--quiet"])?
            .lines()
            .any(|name| name == image)
        {
            holders.push(node);
        }
    }
    if record.images.remove(image) {
        record.save(cluster)?;
    } else if holders.is_empty() {
        // This node then reports that there is no such image.
        holders.push(Node::CONTROL_PLANE);
    }
    in_parallel(&holders, |node| run(cluster, node, "images", &["remove", "--", image])).map(drop)
}

/// Copies the imported images from the control-plane node to a new one. An image that is gone there is only reported.
pub fn copy_to(cluster: &LocalCluster, node: Node) -> Result<()> {
    for image in Record::load(cluster)?.images {
        let archive = tempfile::tempfile_in(&cluster.directory).context(|| "create a file for an image")?;
        let mut export = subcommand(cluster, Node::CONTROL_PLANE, "ctr", &["images", "export", "-", &image])?;
        export.stdout(archive.try_clone().context(|| "create a file for an image")?);
        if let Err(error) = helper::output(&mut export).and_then(|_| import_on(cluster, node, &archive)) {
            println!("  warning: {node} lacks {image}, so import it again: {error}");
        }
    }
    Ok(())
}
