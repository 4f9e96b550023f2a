//! `keelson leave`: takes this machine out of its cluster, and the cluster off this machine. It can be run again after
//! a failure at any point.

use super::api::{self, NODES, items};
use crate::cli::NameArgs;
use crate::fail::{Context, Failure, Result};
use crate::layout::{Layout, write_private};
use crate::state::State;
use crate::{down, local_volumes};
use keelson_client::Client;
use keelson_print::{eprintln, println};
use serde_json::{Value, json};
use std::path::PathBuf;
use std::time::Duration;

#[derive(clap::Args)]
pub struct LeaveArgs {
    #[command(flatten)]
    name: NameArgs,
    /// How long to wait for the pods to be evicted
    #[arg(long, default_value = "5m", value_parser = crate::component::flags::duration)]
    timeout: Duration,
    /// Do not drain the node, and leave even if the cluster cannot be reached
    #[arg(long)]
    force: bool,
    /// Delete this machine's local volumes with their data
    #[arg(long)]
    delete_volumes: bool,
}

/// While this file exists, the machine's process leaves its removal to this command.
pub fn marker(layout: &Layout) -> PathBuf {
    layout.run.join("leaving")
}

pub fn run(args: &LeaveArgs) -> Result<()> {
    let layout = Layout::new(&args.name.name)?;
    let state = api::state(&layout)?;
    if state.is_master() && !crate::masters::has_others(&layout, &state)? {
        return Err(Failure::new(
            "this machine is the cluster's only master: `keelson down --purge` deletes the cluster",
        ));
    }
    if !args.delete_volumes && !local_volumes::paths(&layout)?.is_empty() {
        return Err(Failure::new(format!(
            "this machine holds local volumes in {}: copy what you need, then pass --delete-volumes",
            layout.volumes().display()
        )));
    }
    match api::block_on(unregister(&layout, &state, args)) {
        Ok(()) => {}
        Err(error) if args.force => eprintln!(
            "keelson: {error}; run `kubectl delete node {}` on a master",
            state.node_name
        ),
        Err(error) => return Err(Failure::new(format!("{error} (--force leaves anyway)"))),
    }
    down::remove(&layout, Some(&state), true)?;
    crate::systemd::disable(&layout.name);
    println!("node {:?} has left the cluster", state.node_name);
    Ok(())
}

async fn unregister(layout: &Layout, state: &State, args: &LeaveArgs) -> Result<()> {
    let client = api::local_client(layout, state)?;
    if !args.force {
        super::drain::drain(&client, &state.node_name, args.timeout).await?;
    }
    for directory in local_volumes::paths(layout)? {
        delete_volume(&client, &directory.file_name().unwrap_or_default().to_string_lossy()).await?;
    }
    write_private(&marker(layout), b"")?;
    let deleted = if state.is_master() {
        crate::masters::leave::run(layout, state).await
    } else {
        api::delete(&client, &format!("{NODES}/{}", state.node_name))
            .await
            .map(drop)
    };
    if deleted.is_err() {
        std::fs::remove_file(marker(layout)).context(|| "cancel the removal")?;
    }
    deleted
}

/// A bound PersistentVolume goes with its claim. By then no provisioner is left to remove its finalizer.
async fn delete_volume(client: &Client, name: &str) -> Result<()> {
    let path = format!("/api/v1/persistentvolumes/{name}");
    api::delete(client, &path).await?;
    let volume = api::get(client, &path).await?;
    let others: Vec<&Value> = items(&volume["metadata"]["finalizers"])
        .iter()
        .filter(|f| *f != "keelson.io/local-volume")
        .collect();
    api::patch(client, &path, &json!({"metadata": {"finalizers": others}})).await
}
