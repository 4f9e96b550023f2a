//! Removes this machine from its cluster, and the cluster from this machine. It can be run again after a failure at any
//! point.

pub mod drain;

use super::down;
use crate::host::api::{self, NODES};
use crate::host::data_directory;
use crate::state::State;
use crate::state::data::{delete, volumes};
use crate::state::layout::Layout;
use keelson_client::{Client, untyped};
use keelson_machinery::tree::items;
use keelson_print::eprintln;
use keelson_stdx::atomic::write_private;
use keelson_stdx::failure::{Failure, Result};
use serde_json::{Value, json};
use std::path::PathBuf;
use std::time::Duration;

/// Returns the path of the file that marks a leave in progress. While it exists, the cluster's process does not react
/// to the deletion of its Node.
pub fn marker(layout: &Layout) -> PathBuf {
    layout.run.join("leaving")
}

/// How the node's pods are moved away before it leaves.
#[derive(Clone, Copy)]
pub enum Drain {
    /// They are evicted, within this time.
    Within(Duration),
    /// They are not evicted, and the machine leaves even if the cluster cannot be reached.
    Skip,
}

/// Removes this machine from its cluster and deletes the cluster's data on it. Returns the node's name.
pub fn run(layout: &Layout, drain: Drain, volumes: &delete::VolumesFlag) -> Result<String> {
    let _lock = crate::host::lock::command(layout, "leave")?;
    let state = State::load_or_copy(layout).map_or_else(|| data_directory::existing(layout), Ok)?;
    if state.is_master() && !crate::state::control_plane::has_others(layout, &state)? {
        return Err(Failure::new(
            "this machine is the cluster's only master: `keelson down --purge` deletes the cluster",
        ));
    }
    let asked = volumes.asked(layout)?;
    match api::block_on(unregister(layout, &state, drain)) {
        Ok(()) => {}
        Err(_) if layout.removed_marker().exists() => {}
        Err(error) if matches!(drain, Drain::Skip) => eprintln!(
            "keelson: {error}; run `kubectl delete node {}` on a master",
            state.node_name
        ),
        Err(error) => return Err(Failure::new(format!("{error} (--force leaves anyway)"))),
    }
    down::stop(layout, Some(&state), down::Pace::Graceful)?;
    down::purge(layout, Some(&state), asked)?;
    Ok(state.node_name)
}

async fn unregister(layout: &Layout, state: &State, drain: Drain) -> Result<()> {
    let client = api::local_client(layout, state)?;
    if let Drain::Within(timeout) = drain {
        drain::drain(&client, &state.node_name, timeout).await?;
    }
    for directory in volumes::paths(layout)? {
        delete_volume(&client, &directory.file_name().unwrap_or_default().to_string_lossy()).await?;
    }
    write_private(&marker(layout), b"")?;
    let deleted = if state.is_master() {
        crate::operations::membership::leave::run(layout, state).await
    } else {
        untyped::delete(&client, &format!("{NODES}/{}", state.node_name))
            .await
            .map(drop)
    };
    if deleted.is_err() {
        delete::scratch(&marker(layout))?;
    }
    deleted
}

/// Deletes a PersistentVolume and removes Keelson's finalizer. A bound volume is deleted only with its claim, and by
/// then no provisioner is left to do that.
async fn delete_volume(client: &Client, name: &str) -> Result<()> {
    let path = format!("/api/v1/persistentvolumes/{name}");
    untyped::delete(client, &path).await?;
    let volume = untyped::get(client, &path).await?;
    let others: Vec<&Value> = items(&volume["metadata"]["finalizers"])
        .iter()
        .filter(|f| *f != "keelson.io/local-volume")
        .collect();
    untyped::patch(client, &path, &json!({"metadata": {"finalizers": others}})).await
}
