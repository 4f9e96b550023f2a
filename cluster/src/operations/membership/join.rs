//! The steps of a join that only a control-plane node needs.

pub use super::keys::Shared;
use super::{peers, roster};
use crate::state::config::Settings;
use crate::state::control_plane::{Pending, Record};
use crate::state::layout::Layout;
use crate::state::{ClusterSettings, Role, State};
use keelson_stdx::failure::{Context, Failure, Result};
use std::net::IpAddr;
use std::time::Duration;

/// How long a single control-plane node may take to open its peer port.
const OPEN_TIMEOUT: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(50);

/// Returns the state of a new control-plane node, whose API server must agree with the others. Nothing is written.
pub fn state(shared: &Shared, cluster: ClusterSettings, settings: &Settings, peers: &[IpAddr]) -> Result<State> {
    shared.check_files()?;
    let api_port = shared.api_port;
    if settings.api_port.is_some_and(|port| port != 0 && port != api_port) {
        return Err(Failure::new(format!(
            "--api-port: all masters must use the same port, which is {api_port}"
        )));
    }
    let mut state = State::for_machine(
        cluster,
        Role::Master,
        &Settings {
            api_port: Some(api_port),
            ..settings.clone()
        },
        peers,
    )?;
    state.apiserver_args.clone_from(&shared.apiserver_args);
    Ok(state)
}

/// Installs the keys, checks that the other control-plane nodes are reachable, and records the join, which the first
/// start completes. The machine's Node must exist.
pub async fn prepare(layout: &Layout, state: &State, server: &str, shared: &Shared) -> Result<()> {
    shared.install(layout)?;
    crate::state::pki::prepare(layout, state)?;
    let keys = crate::state::pki::Pki::of(layout);
    let admin = crate::host::api::admin_at(server, &keys)?;
    let mut record = Record::new(state)?;
    let listed = async {
        let uid = roster::node_uid(&admin, &state.node_name).await?;
        record.node_uid = uid.ok_or_else(|| Failure::new("this machine's Node was deleted meanwhile"))?;
        roster::create(&admin).await?;
        while record.others(state).is_empty() {
            tokio::time::sleep(POLL).await;
            record.masters = roster::read(&admin, &keys).await?;
        }
        Ok::<(), Failure>(())
    };
    let listed = tokio::time::timeout(OPEN_TIMEOUT, listed).await;
    listed.context(|| "wait for the master to open its peer port (see `keelson logs` there)")??;
    for (master, response) in peers::query_all(record.others(state), &keys).await {
        let node = master.node;
        let peer = master.peer;
        let response = response.map_err(|error| {
            Failure::new(format!(
                "master {node} does not answer at {peer} ({error}): allow TCP port {} between the masters, or run \
                 `kubectl delete node {node}` if it is lost",
                peer.port()
            ))
        })?;
        record.pending = Some(Pending::Join {
            cluster_id: response.cluster_id,
        });
    }
    record.save(layout)
}
