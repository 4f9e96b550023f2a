//! Joins this machine to a cluster.
//!
//! A join checks what it can before it writes anything, and undoes its own writes when it fails or is interrupted. A
//! join that is killed may leave a Node behind, which the next attempt reports. On a machine that has joined before, it
//! runs a [`repair`].

pub mod access;
pub mod checks;
pub mod discovery;
pub mod enroll;
pub mod preset;
pub mod repair;
pub mod tokens;

use super::down;
use super::membership::join::{self, Shared};
use super::up::{self, plan};
use crate::host::{api, data_directory, handover, lock, preflight};
use crate::state::config::Config;
use crate::state::data::{self, delete, survey};
use crate::state::layout::Layout;
use crate::state::token::Token;
use crate::state::{Role, State};
use discovery::VerifiedCluster;
use keelson_client::{Client, untyped};
use keelson_print::{eprintln, println};
use keelson_stdx::failure::{Context, Failure, Result};
use std::time::Duration;

/// How often a join is tried. A control-plane node may restart while many machines join.
const ATTEMPTS: usize = 3;
const RETRY: Duration = Duration::from_secs(2);

/// What a join does once the machine has its credentials.
#[derive(Clone, Copy)]
pub enum Then {
    Start {
        without_systemd: bool,
    },
    /// Return without starting the node, because the caller is the cluster's process.
    Return,
}

/// Returns the address of the control-plane node to join through, and the text of the token.
fn server_and_token(config: &Config) -> Result<(String, String)> {
    let server = config.settings.server.clone();
    server
        .zip(
            config
                .settings
                .token
                .clone()
                .flatten()
                .map(|token| token.expose().to_owned()),
        )
        .ok_or_else(|| Failure::new("a join needs `server` and `token`, or the line of `keelson token create`"))
}

/// Joins or repairs this machine without waiting for the control plane, and returns when its node is Ready.
pub fn now(layout: &Layout, config: &Config) -> Result<()> {
    let began = std::time::Instant::now();
    let (address, text) = server_and_token(config)?;
    let token = api::block_on(preset::resolve(&address, &text, config.role))?;
    let _lock = lock::command(layout, "join")?;
    let then = Then::Start { without_systemd: false };
    let state = match State::load_or_copy(layout) {
        Some(state) => repair::run(layout, &state, &address, &token, config)?,
        None => api::block_on(async { prepare(layout, &address, &token, config, then).await?.finish().await })?,
    };
    report(layout, &state, began);
    Ok(())
}

/// Joins a new machine as soon as the control plane responds, however long that takes.
pub fn when_ready(layout: &Layout, config: &Config, then: Then) -> Result<()> {
    preflight::machine(crate::host::runtime::is_external(layout, Some(config)))?;
    data_directory::load_state(layout)?;
    let began = std::time::Instant::now();
    let (address, text) = server_and_token(config)?;
    api::block_on(async {
        for attempt in 1.. {
            let token = tokio::select! {
            token = preset::wait_for_master(&address, &text, config.role) => token?,
            signal = handover::signalled() => return signal.and(Err(Failure::new("interrupted"))),
            };
            let _lock = lock::command(layout, "join")?;
            if layout.state_file().exists() {
                println!("another command has joined this machine meanwhile");
                break;
            }
            match prepare(layout, &address, &token, config, then).await?.finish().await {
                Ok(state) if matches!(then, Then::Start { .. }) => report(layout, &state, began),
                Ok(_) => {}
                Err(error) if attempt == ATTEMPTS || error.is_permanent() => return Err(error),
                Err(error) => {
                    println!("  {error}; trying again");
                    tokio::time::sleep(RETRY).await;
                    continue;
                }
            }
            break;
        }
        Ok(())
    })
}

fn report(layout: &Layout, state: &State, began: std::time::Instant) {
    println!(
        "node {:?} has joined: {} after {:.1} s",
        state.node_name,
        state.outcome(),
        began.elapsed().as_secs_f64()
    );
    up::merge_kubeconfigs(layout, state, true);
}

/// Fails unless the data directory, which has no state file, can be used for a new node. Volumes and other files are
/// kept.
async fn check_data_directory(layout: &Layout, address: &str, token: &Token) -> Result<()> {
    if lock::holder(layout)?.is_some() || !crate::host::containerd::shims(layout).is_empty() {
        let file = layout.state_file();
        return Err(Failure::new(format!(
            "{} is missing or damaged: run `keelson down`, then join",
            file.display()
        )));
    }
    if !data::entries(&layout.store()).is_empty() {
        return Err(Failure::new(format!(
            "{} holds a datastore, but {} is missing or damaged: put that back, or move the datastore away",
            layout.store().display(),
            layout.state_file().display()
        )));
    }
    if survey::has_run(layout) {
        repair::check_cluster(layout, None, address, token).await?;
    }
    data_directory::check_new(layout)
}

/// Runs the checks that need no write, and returns the attempt that does the rest.
async fn prepare<'a>(
    layout: &'a Layout,
    address: &'a str,
    token: &'a Token,
    config: &Config,
    then: Then,
) -> Result<Attempt<'a>> {
    preflight::machine(crate::host::runtime::is_external(layout, Some(config)))?;
    if config.settings.role.is_some_and(|role| role != token.role()) {
        return Err(Failure::new(
            "`role` does not fit the token: that of `keelson token create --master` is for masters, and no other",
        ));
    }
    check_data_directory(layout, address, token).await?;
    let cluster = discovery::discover(address, token).await?;
    let shared = match &token.key {
        Some(key) => Some(Shared::fetch(&cluster.client, &token.id, key).await?),
        None => None,
    };
    let role = if shared.is_some() { Role::Master } else { Role::Worker };
    checks::version(env!("CARGO_PKG_VERSION"), &cluster.version, role)?;
    let mut state = match &shared {
        Some(shared) => join::state(shared, cluster.settings.clone(), &config.settings, &cluster.peers)?,
        None => State::for_machine(cluster.settings.clone(), role, &config.settings, &cluster.peers)?,
    };
    state.joined = Some(address.to_owned());
    checks::settings(&config.settings, &cluster.settings)?;
    let state = plan::complete(state, config, false)?;
    plan::settings(layout, &state)?;
    let has_node = checks::node(&cluster.client, &state, survey::has_run(layout)).await?;

    Ok(Attempt {
        layout,
        address,
        token,
        cluster,
        then,
        state,
        shared,
        has_node,
        registered: None,
    })
}

/// The part of a join that writes.
struct Attempt<'a> {
    layout: &'a Layout,
    address: &'a str,
    token: &'a Token,
    cluster: VerifiedCluster,
    then: Then,
    state: State,
    /// The keys and settings that control-plane nodes share. A worker has none.
    shared: Option<Shared>,
    /// Whether the Node exists already, from an earlier installation on this machine.
    has_node: bool,
    /// The node's client, once this attempt has created the Node.
    registered: Option<Client>,
}

impl Attempt<'_> {
    async fn finish(mut self) -> Result<State> {
        let created = delete::Attempt::begin(self.layout);
        let outcome = tokio::select! {
            outcome = self.run() => outcome,
            signal = handover::signalled() => signal.and(Err(Failure::new("interrupted").permanent())),
        };
        if outcome.is_err()
            && let Err(error) = self.undo(created).await
        {
            eprintln!("keelson: undo the join: {error}");
        }
        outcome.map(|()| self.state)
    }

    async fn run(&mut self) -> Result<()> {
        let address = self.address;
        let cluster = &self.cluster;
        let token = self.token;
        let layout = self.layout;
        let state = &mut self.state;
        layout.create()?;
        println!("  registering node {:?} at {}", state.node_name, state.node_ip());
        let node = enroll::authenticate(layout, state, address, &cluster.ca, token).await?;
        if !self.has_node {
            enroll::create_node(&node, layout, state).await?;
            self.registered = Some(node.clone());
        }
        enroll::open_kubelet(&node, layout, state).await?;
        state.node_cidrs = enroll::pod_ranges(&node, state).await?;
        if let Some(shared) = &self.shared {
            println!("  joining the masters");
            join::prepare(layout, state, address, shared).await?;
        }
        data::keep_damaged(&layout.state_file())?;
        state.save(layout)?;
        let Then::Start { without_systemd } = self.then else {
            return Ok(());
        };
        let layout = layout.clone();
        let state = state.clone();
        tokio::task::spawn_blocking(move || {
            up::start(
                &layout,
                &state,
                up::Launch {
                    without_systemd,
                    release: None,
                },
            )
        })
        .await
        .context(|| "start the node")?
    }

    async fn undo(&self, created: delete::Attempt) -> Result<()> {
        let layout = self.layout.clone();
        let state = self.state.clone();
        let then = self.then;
        // Stopping the pods starts a runtime of its own.
        let removal = tokio::task::spawn_blocking(move || {
            if matches!(then, Then::Start { .. }) {
                down::stop(&layout, Some(&state), down::Pace::Now)?;
                crate::host::systemd::remove(&layout.name)?;
            }
            created.undo()
        });
        let removed = removal.await.context(|| "remove the node")?;
        if let Some(node) = &self.registered {
            untyped::delete(node, &format!("{}/{}", api::NODES, self.state.node_name)).await?;
        }
        removed
    }
}
