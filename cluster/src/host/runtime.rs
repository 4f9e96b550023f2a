//! Tells which container runtime a machine has: the cluster's own containerd, or an external one that the setting
//! `container-runtime-endpoint` names.

use crate::state::State;
use crate::state::config::Config;
use crate::state::layout::Layout;
use keelson_stdx::failure::{Failure, Result};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};

/// Returns the socket of the runtime.
pub fn socket(layout: &Layout, state: &State) -> PathBuf {
    state
        .external_runtime()
        .map_or_else(|| layout.containerd_socket(), Path::to_owned)
}

/// Like [`socket`], by the cluster's state file.
pub fn stored_socket(layout: &Layout) -> PathBuf {
    socket(layout, &State::load_or_copy(layout).unwrap_or_default())
}

/// Returns whether the state file or the settings of a command name an external runtime.
pub fn is_external(layout: &Layout, config: Option<&Config>) -> bool {
    config.is_some_and(|config| matches!(config.settings.container_runtime_endpoint, Some(Some(_))))
        || stored_socket(layout) != layout.containerd_socket()
}

/// Fails unless an external runtime accepts connections at `socket`.
pub fn check_external(socket: &Path) -> Result<()> {
    UnixStream::connect(socket).map(drop).map_err(|error| {
        Failure::new(format!(
            "no container runtime listens at {} ({error}): start its service",
            socket.display()
        ))
    })
}
