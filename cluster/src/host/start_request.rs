//! The file in which a command passes the settings to the process that it starts or restarts. A service's command line
//! cannot carry them.

use crate::state::State;
use crate::state::data::delete;
use crate::state::layout::Layout;
use keelson_stdx::atomic::write_private;
use keelson_stdx::failure::{Context, Result};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

#[derive(Serialize, Deserialize)]
struct Request {
    state: State,
    environment: BTreeMap<String, String>,
}

fn path(layout: &Layout) -> PathBuf {
    layout.run.join("request.json")
}

/// Requests that the next process runs with `state`, and with this process's log level.
pub fn write(layout: &Layout, state: &State) -> Result<()> {
    let names = ["KEELSON_LOG"].into_iter();
    let request = Request {
        state: state.clone(),
        environment: names
            .filter_map(|name| Some((name.into(), std::env::var(name).ok()?)))
            .collect(),
    };
    layout.create_run()?;
    write_private(
        &path(layout),
        &serde_json::to_vec(&request).context(|| "encode the settings")?,
    )
}

/// Removes a request that no process has taken.
pub fn withdraw(layout: &Layout) -> Result<()> {
    delete::scratch(&path(layout))
}

/// Takes the request, if there is one, and sets its variables. Call it before any thread starts.
pub fn take(layout: &Layout) -> Result<Option<State>> {
    let Ok(bytes) = std::fs::read(path(layout)) else {
        return Ok(None);
    };
    withdraw(layout)?;
    let request: Request = serde_json::from_slice(&bytes).context(|| format!("parse {}", path(layout).display()))?;
    for (name, value) in request.environment {
        // SAFETY: there is no other thread yet.
        unsafe { std::env::set_var(name, value) };
    }
    Ok(Some(request.state))
}

/// Waits until a restarting process has taken the request, for at most [`PROCESS_TIMEOUT`].
pub fn wait_until_taken(layout: &Layout) {
    let began = std::time::Instant::now();
    while path(layout).exists() && began.elapsed() < PROCESS_TIMEOUT {
        std::thread::sleep(std::time::Duration::from_millis(10));
    }
}

/// How long a start may take until the node must be Ready.
pub const READY_TIMEOUT: Duration = Duration::from_secs(120);

/// How long the cluster's process may take to end.
pub const PROCESS_TIMEOUT: Duration = Duration::from_secs(30);
