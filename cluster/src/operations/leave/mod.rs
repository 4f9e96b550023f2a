//! `keelson leave`: takes this machine out of its cluster, and the cluster off this machine. It can be run again after
//! a failure at any point.

pub mod drain;

use super::down;
use crate::commands::NameArgs;
use crate::components::local_volumes;
use crate::host::api::{self, NODES};
use crate::state::State;
use crate::state::data::{delete, survey};
use crate::state::layout::Layout;
use keelson_client::{Client, untyped};
use keelson_machinery::tree::items;
use keelson_print::{eprintln, println};
use keelson_stdx::atomic::write_private;
use keelson_stdx::duration;
use keelson_stdx::failure::{Failure, Result};
use serde_json::{Value, json};
use std::path::PathBuf;
use std::time::Duration;

#[derive(clap::Args)]
pub struct LeaveArgs {
    #[command(flatten)]
    name: NameArgs,
    /// How long to wait for the pods to be evicted
    #[arg(long, default_value = "5m", value_parser = duration::parse)]
    timeout: Duration,
    /// Do not drain the node, and leave even if the cluster cannot be reached
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    volumes: delete::VolumesFlag,
}

/// While this file exists, the machine's process leaves its removal to this command.
pub fn marker(layout: &Layout) -> PathBuf {
    layout.run.join("leaving")
}

pub fn run(args: &LeaveArgs) -> Result<()> {
    let layout = Layout::new(&args.name.name)?;
    let _lock = crate::host::lock::command(&layout, "leave")?;
    let state = State::load_or_copy(&layout).map_or_else(|| survey::existing(&layout), Ok)?;
    if state.is_master() && !crate::operations::membership::has_others(&layout, &state)? {
        return Err(Failure::new(
            "this machine is the cluster's only master: `keelson down --purge` deletes the cluster",
        ));
    }
    let asked = args.volumes.asked(&layout)?;
    match api::block_on(unregister(&layout, &state, args)) {
        Ok(()) => {}
        Err(_) if layout.removed_marker().exists() => {}
        Err(error) if args.force => eprintln!(
            "keelson: {error}; run `kubectl delete node {}` on a master",
            state.node_name
        ),
        Err(error) => return Err(Failure::new(format!("{error} (--force leaves anyway)"))),
    }
    down::stop(&layout, Some(&state), down::Pace::Graceful)?;
    down::purge(&layout, Some(&state), asked)?;
    println!("node {:?} has left the cluster", state.node_name);
    Ok(())
}

async fn unregister(layout: &Layout, state: &State, args: &LeaveArgs) -> Result<()> {
    let client = api::local_client(layout, state)?;
    if !args.force {
        drain::drain(&client, &state.node_name, args.timeout).await?;
    }
    for directory in local_volumes::paths(layout)? {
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

/// A bound PersistentVolume goes with its claim. By then no provisioner is left to remove its finalizer.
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
