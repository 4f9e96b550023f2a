//! Keeps the imported images on all nodes of a local cluster.

use super::record::Record;
use super::{in_parallel, run, running_nodes, subcommand};
use crate::host::local_nodes::{LocalCluster, Node, helper};
use keelson_print::println;
use keelson_stdx::failure::{Context, Result};
use std::fs::File;
use std::os::fd::AsRawFd;
use std::path::Path;

/// A file of a node that has missed an import.
const OUTDATED_MARKER: &str = "/.images-are-outdated";

/// Imports an archive on every node, and returns the names of its images.
pub fn import(cluster: &LocalCluster, path: &Path) -> Result<Vec<String>> {
    super::require_up(cluster)?;
    let archive = open_rereadable(cluster, path).context(|| format!("read {}", path.display()))?;
    let _lock = cluster.lock()?;
    let mut record = Record::load(cluster)?;
    let outputs = in_parallel(&running_nodes(cluster)?, |node| import_on(cluster, node, &archive))?;
    let lines = outputs.iter().take(1).flat_map(|output| output.lines());
    let names: Vec<String> = lines
        .filter_map(|line| line.split(' ').next_back())
        .map(str::to_owned)
        .collect();
    record.images.extend(names.clone());
    record.save(cluster)?;
    for node in cluster.nodes().into_iter().filter(|node| !cluster.is_on(*node)) {
        mark_outdated(cluster, node)?;
    }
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
    for node in running_nodes(cluster)? {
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

/// Notes that a node lacks some imported images, until [`catch_up`].
pub fn mark_outdated(cluster: &LocalCluster, node: Node) -> Result<()> {
    keelson_stdx::atomic::write_private(&cluster.path_in(node, OUTDATED_MARKER), b"")
}

/// Copies the imported images from the control-plane node to an outdated one. An image that is gone is only reported.
pub fn catch_up(cluster: &LocalCluster, node: Node) -> Result<()> {
    let marker = cluster.path_in(node, OUTDATED_MARKER);
    if !marker.exists() {
        return Ok(());
    }
    for image in Record::load(cluster)?.images {
        let archive = tempfile::tempfile_in(&cluster.directory).context(|| "create a file for an image")?;
        let mut export = subcommand(cluster, Node::CONTROL_PLANE, "ctr", &["images", "export", "-", &image])?;
        export.stdout(archive.try_clone().context(|| "create a file for an image")?);
        if let Err(error) = helper::output(&mut export).and_then(|_| import_on(cluster, node, &archive)) {
            println!("  warning: {node} lacks {image}, so import it again: {error}");
        }
    }
    crate::state::data::delete::scratch(&marker)
}
