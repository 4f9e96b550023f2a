//! Checks the data directory against the machine before a start, and changes nothing.

use super::containerd;
use crate::state::State;
use crate::state::data::survey::trace;
use crate::state::layout::Layout;
use keelson_stdx::failure::{Failure, Result};

/// Loads the machine's state. Returns `None` if there is no cluster of this name here.
pub fn load_state(layout: &Layout) -> Result<Option<State>> {
    if let Some(state) = State::load(layout)? {
        return Ok(Some(state));
    }
    let file = layout.state_file();
    if let Some(trace) = trace(layout) {
        return Err(Failure::new(format!(
            "{} is missing, but {} belongs to a cluster: {}",
            file.display(),
            trace.display(),
            State::remedy(layout)
        )));
    }
    if !containerd::shims(layout).is_empty() {
        return Err(Failure::new(format!(
            "{} is missing, but the cluster's containers run: mount its disk again, or end them with `keelson down`",
            file.display()
        )));
    }
    crate::state::data::place::check_is_mounted(layout).map(|()| None)
}

/// Loads the state of a cluster that must exist.
pub fn existing(layout: &Layout) -> Result<State> {
    crate::host::preflight::root()?;
    load_state(layout)?.ok_or_else(|| {
        Failure::new(format!(
            "there is no cluster {0:?} on this machine: `keelson up --name {0}` creates it",
            layout.name
        ))
    })
}

/// Fails unless a first start or a join may write into the directory.
pub fn check_new(layout: &Layout) -> Result<()> {
    crate::state::data::place::check_is_mounted(layout)?;
    match crate::state::data::mounts::missing(layout).first() {
        Some(point) => Err(Failure::new(format!(
            "/etc/fstab names a disk for {0}, which is not mounted: run `mount {0}`, or remove that line",
            point.display()
        ))),
        None => crate::host::preflight::disk(&layout.data),
    }
}
