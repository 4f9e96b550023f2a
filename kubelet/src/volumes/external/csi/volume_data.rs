//! `vol_data.json` beside a volume's mounts. The kubelet never reads it, but drivers and their tools do.
use super::{PLUGIN_DIR, digest};
use crate::volumes::external::plugin::Job;
use crate::volumes::external::record::Record;
use crate::volumes::make_dir;
use crate::{Error, Result};
use keelson_stdx::atomic;
use serde_json::{Value, json};
use std::path::{Path, PathBuf};

/// The name of the file.
pub const FILE: &str = "vol_data.json";

/// The directory that has the file of a block volume in its `data`.
pub fn block_dir(root: &Path, record: &Record) -> PathBuf {
    root.join(PLUGIN_DIR).join("volumeDevices").join(&record.name)
}

/// Describes the volume that is staged at `path`.
pub fn write_staged(record: &Record, path: &Path) -> Result<()> {
    write(
        &path.with_file_name(FILE),
        &json!({"driverName": record.driver, "volumeHandle": record.handle}),
    )
}

/// Describes the volume that a pod gets.
pub fn write_published(job: &Job<'_>) -> Result<()> {
    let (record, node) = (&job.record, &job.agent.options.node_name);
    let mut data = json!({
        "attachmentID": format!("csi-{}", digest(&[&record.handle, &record.driver, node])),
        "driverName": record.driver,
        "nodeName": node,
        "specVolID": record.name,
        "volumeHandle": record.handle,
    });
    if record.block {
        return write(&block_dir(job.root(), record).join("data").join(FILE), &data);
    }
    data["volumeLifecycleMode"] = if record.claim.is_some() {
        "Persistent"
    } else {
        "Ephemeral"
    }
    .into();
    write(&job.target().with_file_name(FILE), &data)
}

fn write(file: &Path, data: &Value) -> Result<()> {
    let text = format!("{data}\n");
    if std::fs::read_to_string(file).is_ok_and(|old| old == text) {
        return Ok(());
    }
    file.parent().map_or(Ok(()), |dir| make_dir(dir, 0o750))?;
    atomic::write_unsynced(file, text.as_bytes(), atomic::PUBLIC)
        .map_err(Error::io(format!("write {}", file.display())))
}
