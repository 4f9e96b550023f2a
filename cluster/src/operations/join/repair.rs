//! Repairs a machine that has joined the cluster before.
//!
//! It replaces what is lost, in place: certificates, the Node, and a control-plane node's keys and datastore member. It
//! deletes nothing, and ends containers only if the node gets other pod ranges.

use super::discovery::{self, VerifiedCluster};
use super::{checks, enroll};
use crate::host::api::{self, NODES};
use crate::host::control;
use crate::operations::membership::join::Shared;
use crate::operations::up::{self, plan};
use crate::operations::{down, membership, node_credentials};
use crate::state::config::Config;
use crate::state::data::{self, survey};
use crate::state::layout::Layout;
use crate::state::pki::Pki;
use crate::state::token::{self, Token};
use crate::state::{State, control_plane};
use keelson_client::config::Source;
use keelson_client::untyped;
use keelson_pki::Certificate;
use keelson_print::println;
use keelson_stdx::atomic::write_private;
use keelson_stdx::failure::{Context, Failure, Result};
use serde_json::Value;

/// Returns whether the cluster at `address` has replaced the CA that this machine has. Its API server then still sends
/// a chain that leads to that CA.
async fn has_replaced_own_ca(layout: &Layout, address: &str) -> bool {
    let mut config = keelson_client::Config::new("");
    config.ca = Some(Source::File(Pki::of(layout).ca()));
    let Ok(client) = api::client_of(address, &config) else {
        return false;
    };
    let response = tokio::time::timeout(discovery::TIMEOUT, untyped::get(&client, discovery::CLUSTER_INFO)).await;
    matches!(response, Ok(Ok(_)))
}

/// Returns whether a worker's kubelet has a serving certificate that none of the cluster's CAs has signed.
fn serves_with_replaced_ca(layout: &Layout, state: &State, ca_pem: &[u8]) -> bool {
    let authorities = Certificate::all_from_pem(ca_pem).unwrap_or_default();
    let serving = Certificate::read(&node_credentials::serving(layout, state).path());
    !state.is_master() && serving.is_ok_and(|leaf| !authorities.iter().any(|signer| leaf.is_signed_by(signer)))
}

/// Fails if the machine's CA belongs to another cluster. A CA that cannot be read proves nothing.
pub async fn check_cluster(layout: &Layout, state: Option<&State>, address: &str, token: &Token) -> Result<()> {
    let ca = Pki::of(layout).ca();
    let pin = Certificate::read(&ca)
        .map_err(Failure::new)
        .and_then(|_| token::pin(&std::fs::read(&ca).unwrap_or_default()));
    let is_alone = state.is_some_and(State::is_master) && !control_plane::has_record(layout);
    if pin.map_or(!is_alone, |pin| pin == token.pin) {
        return Ok(());
    }
    // A rotation can leave out a worker, but no control-plane node.
    if token.key.is_none() && has_replaced_own_ca(layout, address).await {
        return Ok(());
    }
    let command = if state.is_some_and(|state| state.joined.is_some()) {
        "leave"
    } else {
        "down --purge"
    };
    Err(Failure::new(format!(
        "this machine is part of another cluster {0:?}: remove that with `keelson {command} --name {0}`, or pass another --name",
        layout.name
    )))
}

/// Repairs the machine, and returns its state when the node is Ready.
pub(super) fn run(layout: &Layout, known: &State, address: &str, token: &Token, config: &Config) -> Result<State> {
    api::block_on(check_cluster(layout, Some(known), address, token))?;
    let is_ready = control::ask(layout).ok().flatten().is_some_and(|report| report.ready);
    let is_whole = State::load(layout).is_ok_and(|state| state.is_some()) && survey::check_files(layout, known).is_ok();
    if known.is_master() && token.key.is_none() {
        return Err(Failure::new(
            "this machine is a master of that cluster: run the line on another machine, or mend this one with the line of \
             another master's `keelson token create --master`",
        ));
    }
    if !known.is_master() && token.key.is_some() {
        return Err(Failure::new(
            "this machine is a worker of that cluster: run `keelson leave` before it joins as a master",
        ));
    }
    let cluster = api::block_on(discovery::discover(address, token))?;
    if known.is_master()
        && cluster
            .peers
            .iter()
            .any(|ip| keelson_process::machine::has_address(*ip))
    {
        return Err(Failure::new(
            "this machine is a master of that cluster: run the line on another machine",
        ));
    }
    checks::settings(&config.settings, &cluster.settings)?;
    let mut state = with_master_flags(layout, known, config)?;
    config.settings.apply_to_machine(&mut state)?;
    state.follow_addresses();
    crate::operations::options::kubelet::options(layout, &state)?;
    let node = api::block_on(untyped::get(&cluster.client, &format!("{NODES}/{}", state.node_name)))?;
    // A control-plane node finds the others through its own record.
    if !state.is_master() || node.is_null() {
        state.joined = Some(address.to_owned());
    }
    if !node.is_null() && !is_own(&node, known, &state) {
        return Err(checks::name_is_taken(&state.node_name));
    }
    let has_all_keys = || {
        crate::state::pki::SHARED_FILES
            .iter()
            .all(|name| Pki::of(layout).check_shared(name).is_ok())
    };
    let works = is_ready
        && is_whole
        && !node.is_null()
        && (!state.is_master() || has_all_keys())
        && !serves_with_replaced_ca(layout, &state, &cluster.ca);
    if works && state == *known {
        return Ok(state);
    }

    down::stop_process(layout)?;
    layout.create()?;
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build();
    let repair = Repair {
        layout,
        address,
        token,
        cluster: &cluster,
    };
    let repaired = runtime
        .context(|| "start the runtime")?
        .block_on(repair.run(&mut state, node.is_null()));
    if let Err(error) = repaired {
        return Err(Failure::new(format!(
            "{error}. The cluster's process is stopped: join again, or run `keelson up`"
        )));
    }
    if state.node_cidrs != known.node_cidrs {
        down::stop(layout, Some(known), down::Pace::Graceful)?;
    }
    if State::load(layout).is_err() {
        data::keep_damaged(&layout.state_file())?;
    }
    crate::state::version::replace_if_damaged(layout)?;
    state.save(layout)?;
    up::resume(layout, &state).map(|()| state)
}

/// Returns the state with the given control-plane settings. The stored token is kept, because the given one serves only
/// the repair.
fn with_master_flags(layout: &Layout, known: &State, config: &Config) -> Result<State> {
    let wanted = plan::complete(known.clone(), config, false)?;
    let mut state = State {
        snapshots: wanted.snapshots,
        quota_bytes: wanted.quota_bytes,
        apiserver_args: wanted.apiserver_args,
        master: wanted.master,
        ..known.clone()
    };
    if config.settings.kubeconfig.is_some() {
        state.kubeconfig = wanted.kubeconfig;
    }
    if state != *known {
        state.origins = wanted.origins;
        plan::settings(layout, &state)?;
    }
    Ok(state)
}

/// Returns whether the Node is this machine's. One with other pod ranges and another address belongs to a machine that
/// has taken the name.
fn is_own(node: &Value, known: &State, state: &State) -> bool {
    node["spec"]["podCIDRs"] == serde_json::json!(known.node_cidrs) || checks::has_address(node, state)
}

struct Repair<'a> {
    layout: &'a Layout,
    address: &'a str,
    token: &'a Token,
    cluster: &'a VerifiedCluster,
}

impl Repair<'_> {
    async fn run(&self, state: &mut State, lacks_node: bool) -> Result<()> {
        let Repair {
            layout, address, token, ..
        } = *self;
        // The connections of the first discovery have ended with its runtime.
        let client = discovery::discover(address, token).await?.client;
        let shared = match &token.key {
            Some(key) => Some(Shared::fetch(&client, &token.id, key).await?),
            None => None,
        };
        let node = match &shared {
            Some(shared) => membership::repair::keys(layout, state, address, shared)?,
            None => self.credentials(state, lacks_node).await?,
        };
        if shared.is_some() {
            membership::repair::check_others(layout, address).await?;
        }
        if lacks_node {
            println!("  registering node {:?} at {}", state.node_name, state.node_ip());
            enroll::create_node(&node, layout, state).await?;
        }
        if serves_with_replaced_ca(layout, state, &self.cluster.ca) {
            enroll::serving_certificate(&node, layout, state).await?;
        }
        state.node_cidrs = enroll::pod_ranges(&node, state).await?;
        match &shared {
            Some(shared) => membership::repair::member(layout, state, address, shared).await,
            None => Ok(()),
        }
    }

    /// Returns a worker's client. It uses the existing certificate if the cluster accepts that, and otherwise a new
    /// one.
    async fn credentials(&self, state: &State, lacks_node: bool) -> Result<keelson_client::Client> {
        let Repair {
            layout,
            address,
            token,
            cluster,
        } = *self;
        write_private(&Pki::of(layout).ca(), &cluster.ca)?;
        if let (false, Ok(own)) = (lacks_node, node_credentials::direct_client(layout, address))
            && untyped::get(&own, &format!("{NODES}/{}", state.node_name))
                .await
                .is_ok()
        {
            return Ok(own);
        }
        println!("  requesting a new certificate for node {:?}", state.node_name);
        enroll::authenticate(layout, state, address, &cluster.ca, token).await
    }
}
