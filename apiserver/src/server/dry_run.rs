//! Finds out whether a server could start, while another one still runs.

use super::{compose, failed, start};
use crate::options::Options;
use keelson_storage::memory::Memory;
use std::fs::File;
use std::sync::Arc;
use tokio_util::sync::CancellationToken;

/// Assembles a server on an empty store in memory, and discards it.
///
/// This is the code of a real start, so it reads the same files, apart from the certificates of the port. It blocks,
/// and must not be called from an asynchronous task.
pub fn dry_run(mut options: Options) -> start::Result<()> {
    if let Some(log) = &mut options.audit.log {
        // The running server writes and rotates that file, so it is only opened. Opening a pipe could block.
        let path = std::mem::replace(&mut log.path, "-".into());
        if path.is_file() || path.is_dir() {
            let opened = File::options().append(true).open(&path);
            opened.map_err(|error| failed(format!("open the audit log {}", path.display()))(&error))?;
        }
    }
    // Every task of the server ends with this runtime.
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|error| failed("start a runtime")(&error))?;
    let storage = Arc::new(Memory::default());
    let outcome = runtime
        .block_on(compose(&options, storage, &CancellationToken::new()))
        .map(drop);
    runtime.shutdown_background();
    outcome
}
