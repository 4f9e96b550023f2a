//! The directories of the default StorageClass's volumes.

use crate::state::layout::Layout;
use keelson_stdx::failure::{Context, Result};
use std::path::{Path, PathBuf};
use std::{fs, io};

/// Returns the names of the volumes in `directory`.
pub fn names(directory: &Path) -> io::Result<Vec<String>> {
    if !directory.try_exists()? {
        return Ok(Vec::new());
    }
    let entries = fs::read_dir(directory)?.collect::<io::Result<Vec<_>>>()?;
    let names = entries.iter().filter_map(|entry| entry.file_name().into_string().ok());
    // k3s may share the directory. The names of its volumes continue with `_NAMESPACE_CLAIM`.
    Ok(names
        .filter(|name| name.starts_with("pvc-") && !name.contains('_'))
        .collect())
}

/// Returns the directories of this machine's volumes.
pub fn paths(layout: &Layout) -> Result<Vec<PathBuf>> {
    let directory = layout.volumes();
    let names = names(&directory).context(|| "list the local volumes")?;
    Ok(names.iter().map(|name| directory.join(name)).collect())
}
