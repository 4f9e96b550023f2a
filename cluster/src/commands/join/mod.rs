//! `keelson join`, and the commands around it: `token`, `leave` and `convert`.
//!
//! A join checks what it can before it writes anything, and undoes its own writes when it fails or is interrupted. One
//! that is killed may leave a Node, which the next attempt names. On a machine that has joined before, it [`mend`]s.

pub mod access;
pub mod api;
mod checks;
pub mod convert;
mod discovery;
mod drain;
mod enroll;
pub mod leave;
mod mend;
mod token;
pub mod tokens;

use crate::commands::{NameArgs, down, up};
use crate::host::{lock, preflight};
use crate::masters::join::Shared;
use crate::state::data::{self, delete, survey};
use crate::state::layout::Layout;
use crate::state::{MachineFlags, Role, State};
use crate::{components, masters};
use discovery::Found;
use keelson_client::Client;
use keelson_print::{eprintln, println};
use keelson_stdx::failure::{Context, Failure, Result};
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
    let _lock = lock::command(&layout, "join")?;
    let state = match State::load_or_copy(&layout) {
        Some(state) => mend::run(&layout, &state, args, &token)?,
        None => api::block_on(join(&layout, args, &token))?,
    };
    println!(
        "node {:?} has joined: Ready after {:.1} s",
        state.node_name,
        began.elapsed().as_secs_f64()
    );
    let warnings = crate::host::kubeconfig::targets::merge(&layout, &state, true);
    warnings.iter().for_each(|warning| println!("  {warning}"));
    Ok(())
}

/// Fails unless the folder, which has no state file, may become that of a new node. Volumes and other files stay.
fn check_folder(layout: &Layout, token: &Token) -> Result<()> {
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
        mend::check_cluster(layout, None, token)?;
    }
    survey::check_new(layout)
}

async fn join(layout: &Layout, args: &JoinArgs, token: &Token) -> Result<State> {
    preflight::machine()?;
    check_folder(layout, token)?;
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
    crate::components::kubelet_options::options(layout, &state)?;
    if state.is_master() {
        crate::host::kubeconfig::targets::choose(&mut state, None, false)?;
    }
    let has_node = checks::node(&found.client, &state, survey::has_run(layout)).await?;

    let created = delete::Attempt::begin(layout);
    let mut attempt = Attempt {
        layout,
        state,
        shared,
        has_node,
        registered: None,
    };
    let outcome = tokio::select! {
        outcome = attempt.run(&args.address, &found, token) => outcome,
        signal = components::signalled() => signal.and(Err(Failure::new("interrupted"))),
    };
    if outcome.is_err()
        && let Err(error) = attempt.undo(created).await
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
    /// Whether the Node is there from an earlier life of this machine.
    has_node: bool,
    /// The node's client, once this attempt has created the Node.
    registered: Option<Client>,
}

impl Attempt<'_> {
    async fn run(&mut self, address: &str, found: &Found, token: &Token) -> Result<()> {
        let (layout, state) = (self.layout, &mut self.state);
        layout.create()?;
        println!("  registering node {:?} at {}", state.node_name, state.node_ip());
        let node = enroll::authenticate(layout, state, address, &found.ca, token).await?;
        if !self.has_node {
            enroll::create_node(&node, state).await?;
            self.registered = Some(node.clone());
        }
        enroll::serving_certificate(&node, layout, state).await?;
        state.node_cidrs = enroll::pod_ranges(&node, state).await?;
        if let Some(shared) = &self.shared {
            println!("  joining the masters");
            masters::join::prepare(layout, state, address, shared).await?;
        }
        data::keep_damaged(&layout.state_file())?;
        state.save(layout)?;
        let (layout, state) = (layout.clone(), state.clone());
        tokio::task::spawn_blocking(move || up::resume(&layout, &state))
            .await
            .context(|| "start the node")?
    }

    async fn undo(&self, created: delete::Attempt) -> Result<()> {
        let (layout, state) = (self.layout.clone(), self.state.clone());
        // Stopping the pods starts a runtime of its own.
        let removal = tokio::task::spawn_blocking(move || {
            down::stop(&layout, Some(&state), down::Pace::Now)?;
            crate::host::systemd::remove(&layout.name)?;
            created.undo()
        });
        let removed = removal.await.context(|| "remove the node")?;
        if let Some(node) = &self.registered {
            api::delete(node, &format!("{}/{}", api::NODES, self.state.node_name)).await?;
        }
        removed
    }
}
