//! `keelson join`, and the commands around it: `token`, `leave` and `convert`.
//!
//! A join checks what it can before it writes anything, and undoes its writes when it fails or is interrupted. One that
//! is killed may leave a Node, which the next attempt names.

pub mod access;
pub mod api;
mod checks;
pub mod convert;
mod discovery;
mod drain;
mod enroll;
pub mod leave;
mod token;
pub mod tokens;

use crate::cli::NameArgs;
use crate::component::kubelet;
use crate::fail::{Context, Failure, Result};
use crate::layout::Layout;
use crate::masters::{self, join::Shared};
use crate::pki::Pki;
use crate::state::{MachineFlags, Role, State};
use crate::{components, down, preflight, up};
use discovery::Found;
use keelson_client::Client;
use keelson_print::{eprintln, println};
use token::Token;

#[derive(clap::Args)]
pub struct JoinArgs {
    /// The API server of a master
    #[arg(value_name = "HOST:PORT")]
    address: String,
    /// From `keelson token create`
    token: String,
    #[command(flatten)]
    name: NameArgs,
    #[command(flatten)]
    machine: MachineFlags,
}

/// Returns when this machine is a Ready node.
pub fn run(args: &JoinArgs) -> Result<()> {
    let began = std::time::Instant::now();
    let (layout, token) = (Layout::new(&args.name.name)?, Token::parse(&args.token)?);
    preflight::root()?;
    let state = match State::load(&layout)? {
        Some(state) => join_again(&layout, state, args, &token)?,
        None => api::block_on(join(&layout, args, &token))?,
    };
    println!(
        "node {:?} has joined: Ready after {:.1} s",
        state.node_name,
        began.elapsed().as_secs_f64()
    );
    crate::systemd::print_hint(&layout.name);
    Ok(())
}

/// Restarts a machine that has joined this cluster before, with the master's present address.
fn join_again(layout: &Layout, mut state: State, args: &JoinArgs, token: &Token) -> Result<State> {
    let ca = std::fs::read(Pki::of(layout).ca()).context(|| "read this machine's CA")?;
    let is_same = token::pin(&ca)? == token.pin;
    if is_same && state.is_master() {
        return Err(Failure::new(
            "this machine is a master of that cluster: run the line on another machine",
        ));
    }
    if is_same && token.key.is_some() {
        return Err(Failure::new(
            "this machine is a worker of that cluster: run `keelson leave` before it joins as a master",
        ));
    }
    if !is_same {
        let command = if state.joined.is_some() {
            "leave"
        } else {
            "down --purge"
        };
        return Err(Failure::new(format!(
            "this machine is part of another cluster {0:?}: remove that with `keelson {command} --name {0}`, or pass another --name",
            layout.name
        )));
    }
    api::block_on(discovery::discover(&args.address, token))?;
    let before = state.clone();
    args.machine.apply(&mut state)?;
    kubelet::embedded::options(layout, &state)?;
    state.joined = Some(args.address.clone());
    if state != before || !crate::control::ask(layout)?.is_some_and(|report| report.ready) {
        down::stop_process(layout)?;
        state.save(layout)?;
        up::resume(layout, &state)?;
    }
    Ok(state)
}

async fn join(layout: &Layout, args: &JoinArgs, token: &Token) -> Result<State> {
    preflight::programs()?;
    preflight::kernel()?;
    preflight::disk(&layout.data)?;
    let found = discovery::discover(&args.address, token).await?;
    let shared = match &token.key {
        Some(key) => Some(Shared::fetch(&found.client, &token.id, key).await?),
        None => None,
    };
    let role = if shared.is_some() { Role::Master } else { Role::Worker };
    checks::version(env!("CARGO_PKG_VERSION"), &found.version, role)?;
    let mut state = match &shared {
        Some(shared) => masters::join::state(shared, found.facts.clone(), &args.machine, &found.peers)?,
        None => State::for_machine(found.facts.clone(), role, &args.machine, &found.peers)?,
    };
    state.joined = Some(args.address.clone());
    kubelet::embedded::options(layout, &state)?;
    checks::node(&found.client, &state).await?;

    layout.create()?;
    let lock = up::hold(layout)?;
    let mut attempt = Attempt {
        layout,
        state,
        shared,
        registered: None,
    };
    let outcome = tokio::select! {
        outcome = attempt.run(&args.address, &found, token, lock) => outcome,
        signal = components::signalled() => signal.and(Err(Failure::new("interrupted"))),
    };
    if outcome.is_err()
        && let Err(error) = attempt.undo().await
    {
        eprintln!("keelson: undo the join: {error}");
    }
    outcome.map(|()| attempt.state)
}

/// The part of a join that writes.
struct Attempt<'a> {
    layout: &'a Layout,
    state: State,
    /// `None` for a worker.
    shared: Option<Shared>,
    /// The node's client, once this attempt has created the Node.
    registered: Option<Client>,
}

impl Attempt<'_> {
    async fn run(&mut self, address: &str, found: &Found, token: &Token, lock: std::fs::File) -> Result<()> {
        let (layout, state) = (self.layout, &mut self.state);
        println!("  registering node {:?} at {}", state.node_name, state.node_ip());
        let node = enroll::authenticate(layout, state, address, &found.ca, token).await?;
        enroll::create_node(&node, state).await?;
        self.registered = Some(node.clone());
        enroll::serving_certificate(&node, layout, state).await?;
        state.node_cidrs = enroll::pod_ranges(&node, state).await?;
        if let Some(shared) = &self.shared {
            println!("  joining the masters");
            masters::join::prepare(layout, state, address, shared).await?;
        }
        state.save(layout)?;
        drop(lock);
        let (layout, state) = (layout.clone(), state.clone());
        tokio::task::spawn_blocking(move || up::resume(&layout, &state))
            .await
            .context(|| "start the node")?
    }

    async fn undo(&self) -> Result<()> {
        let layout = self.layout.clone();
        // The teardown starts a runtime of its own.
        let removal = tokio::task::spawn_blocking(move || down::remove(&layout, State::load(&layout)?.as_ref(), true));
        let removed = removal.await.context(|| "remove the node")?;
        if let Some(node) = &self.registered {
            api::delete(node, &format!("{}/{}", api::NODES, self.state.node_name)).await?;
        }
        removed
    }
}
