//! Starts this node's member of the datastore, after the join or recovery that its record calls for.

use super::manage::Manager;
use super::tls;
use crate::components::datastore::NAME;
use crate::components::{Context, Exit, Master};
use crate::operations::membership::peers::{self, PeerStatus};
use crate::operations::membership::{reconnect, roster};
use crate::state::control_plane::{Entry, Pending, Record};
use crate::state::data::delete;
use crate::state::data::store::{self, before_recovery, ids};
use keelson_kvstore::membership::prepare_join;
use keelson_kvstore::{Ended, Error, ListenAddr, Options, Peers, Server, archive};
use keelson_stdx::failure::{Context as _, Failure, Result};
use std::net::SocketAddr;
use std::time::Duration;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

/// How much a recovery raises the revision. It is more than the lost members can have been ahead.
const REVISION_BUMP: u64 = 1_000_000_000;
const ENROL_TIMEOUT: Duration = Duration::from_secs(20);

/// Returns the options for calling other members and, if there is a record, for being called.
pub fn peers(ctx: &Context, record: Option<&Record>) -> Result<Peers> {
    let mut peers = Peers {
        client_tls: Some(tls::client(ctx)?),
        ..Peers::default()
    };
    if let Some(Record { peer_port, .. }) = record {
        peers.server_tls = Some(tls::server(ctx)?);
        peers.listeners = vec![ListenAddr::Tcp(SocketAddr::new(ctx.state.any_ip(), *peer_port))];
        peers.advertise_urls = vec![format!("https://{}", SocketAddr::new(ctx.state.node_ip(), *peer_port))];
    }
    Ok(peers)
}

/// Starts the member. It queries the other control-plane nodes first whether the cluster was recovered without it.
pub async fn start(ctx: &Context, master: &Master, mut options: Options) -> Result<Server> {
    let record = Record::load(&ctx.layout)?;
    options.peers = peers(ctx, record.as_ref())?;
    let supervisor = &ctx.supervisor;
    match record {
        Some(record) => settle(ctx, record, &options).await?,
        None if ctx.state.joined.is_some() && ids(&options.data_dir)?.is_none() => return Err(lost(ctx)),
        None => {}
    }
    // The directory may have changed since the process started, so it is checked again after a failure of the
    // datastore.
    if master.members.borrow().is_some() {
        let layout = ctx.layout.clone();
        let checked = tokio::task::spawn_blocking(move || store::check(&layout)).await;
        supervisor.local_step(NAME, checked.context(|| "check the datastore")?)?;
    }
    let tuning = crate::operations::options::datastore::tuning(&ctx.state)?;
    let server = match Server::start_with_tuning(options, tuning).await {
        Err(Error::Removed(_)) => return Err(removed(ctx)),
        started => supervisor.local_step(NAME, started.map_err(|error| cannot_start(&ctx.layout, &error)))?,
    };
    master.members.send_replace(Some(server.membership()));
    if server.membership().view().is_ok_and(|view| view.members.len() > 1) {
        master.elections.begin().await;
    }
    Ok(server)
}

/// Manages the membership until `stop`, or until the member must stop.
pub async fn attend(ctx: &Context, master: &Master, server: &Server, stop: &CancellationToken) -> Result<()> {
    let record = watch::Sender::new(Record::load(&ctx.layout)?);
    let manager = Manager {
        ctx,
        master,
        server,
        record,
    };
    tokio::select! {
        biased;
        () = stop.cancelled() => Ok(()),
        ended = server.ended() => Err(match ended {
            Ended::Removed => removed(ctx),
            Ended::Failed(why) => Failure::new(why),
        }),
        ended = manager.run(stop.clone()) => ended,
    }
}

/// The failures of a start that lie in the machine and not in the data, each with its remedy. A restore would not help.
const MACHINE_FAILURES: [(&str, &str); 5] = [
    ("No space left", "free some space on that disk"),
    ("Address already in use", "end the program that has the port"),
    (
        "listen on ",
        "check that this machine has the address, and may use the port",
    ),
    ("Too many open files", "raise the limit of open files"),
    ("Cannot allocate memory", "free some memory"),
];

fn cannot_start(layout: &crate::state::layout::Layout, error: &Error) -> Failure {
    let text = error.to_string();
    match MACHINE_FAILURES.iter().find(|(sign, _)| text.contains(sign)) {
        Some((_, remedy)) => Failure::new(format!("{text}: {remedy}")),
        None => store::damaged(layout, text),
    }
}

/// Stops this machine, unless `keelson leave` is doing so.
fn removed(ctx: &Context) -> Failure {
    if !crate::operations::leave::marker(&ctx.layout).exists() {
        ctx.exit.send_replace(Some(Exit::Removed));
    }
    Failure::new("this master was removed from the cluster")
}

/// Returns the error for a lost datastore. An empty directory would become a second, empty cluster with the same keys.
fn lost(ctx: &Context) -> Failure {
    store::damaged(&ctx.layout, "it has no identity.json")
}

async fn settle(ctx: &Context, mut record: Record, options: &Options) -> Result<()> {
    let own = match record.pending {
        Some(Pending::Join { cluster_id } | Pending::Recover { cluster_id }) => cluster_id,
        None => ids(&options.data_dir)?.ok_or_else(|| lost(ctx))?.0,
    };
    let responses = peers::query_all(reconnect::others(&ctx.layout, &record, &ctx.state), &ctx.keys).await;
    follow_recovery(ctx, &mut record, &responses, own)?;
    match record.pending.take() {
        None => return Ok(()),
        Some(Pending::Recover { cluster_id }) => recover(options, cluster_id).await?,
        Some(Pending::Join { cluster_id }) => {
            let is_member = |response: &Result<PeerStatus>| response.as_ref().is_ok_and(|a| a.cluster_id == cluster_id);
            let members: Vec<_> = responses.iter().filter(|(_, response)| is_member(response)).collect();
            // The member is chosen at random, so that the next attempt may find one whose API server is up.
            let via = rand::seq::IndexedRandom::choose(&members[..], &mut rand::rng());
            let (via, _) = via.ok_or_else(|| Failure::new("none of the masters to join answers"))?;
            let enrolled = tokio::time::timeout(ENROL_TIMEOUT, enrol(ctx, &record, via, cluster_id)).await;
            enrolled.context(|| format!("join through {}", via.api))??;
        }
    }
    record.save(&ctx.layout)
}

/// If a response shows a recovery, records that this node must join the new cluster, and returns true.
pub fn follow_recovery(
    ctx: &Context,
    record: &mut Record,
    responses: &[(Entry, Result<PeerStatus>)],
    own: u64,
) -> Result<bool> {
    let Some((witness, cluster_id)) = peers::successor(responses, own) else {
        return Ok(false);
    };
    tracing::warn!(witness = witness.node, "the cluster was recovered without this master");
    record.pending = Some(Pending::Join { cluster_id });
    record.save(&ctx.layout).map(|()| true)
}

async fn enrol(ctx: &Context, record: &Record, via: &Entry, cluster_id: u64) -> Result<()> {
    let admin = crate::host::api::admin_at(&via.api.to_string(), &ctx.keys)?;
    if roster::node_uid(&admin, &ctx.state.node_name).await?.as_ref() != Some(&record.node_uid) {
        return Err(Failure::new(
            "the cluster has no Node of this master: run the line of `keelson token create --master` here",
        ));
    }
    let store = ctx.layout.store();
    match ids(&store)? {
        Some((id, _)) if id == cluster_id => {}
        // Without an identity, this is what an interrupted move has left, if anything.
        old => store::set_aside(&store, &before_recovery(&store, old.map_or(cluster_id, |(id, _)| id)))?,
    }
    let member_id = match ids(&store)? {
        Some((_, member_id)) => member_id,
        None => prepare_join(&store, cluster_id).context(|| "prepare the datastore")?,
    };
    let own = record.entry(&ctx.state, cluster_id, member_id);
    for mut earlier in roster::read(&admin, &ctx.keys).await? {
        // This is the member that this machine has lost. The leader removes a member whose Node it does not find.
        if earlier.node == own.node && earlier.member_id != member_id && !earlier.node_uid.is_empty() {
            earlier.node_uid.clear();
            roster::set(&admin, &ctx.keys, &earlier).await?;
        }
    }
    roster::label_node(&admin, &own.node, &ctx.state.cluster).await?;
    roster::set(&admin, &ctx.keys, &own).await
}

async fn recover(options: &Options, cluster_id: u64) -> Result<()> {
    let store = &options.data_dir;
    let new = store::neighbour(&options.data_dir, "recovered");
    let old = match ids(store)? {
        Some((id, _)) if id == cluster_id => return Ok(()),
        Some((old, _)) => {
            delete::scratch(&new)?;
            let recovered = archive::recover(options, new.clone(), cluster_id, REVISION_BUMP).await;
            recovered.context(|| "recover the datastore").map(|_| old)?
        }
        // The last attempt was interrupted while it moved the files.
        None if ids(&new)?.is_some() => cluster_id,
        None => return Err(Failure::new(format!("{} holds no data to recover", store.display()))),
    };
    store::replace(store, &new, &before_recovery(store, old))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io;

    #[test]
    fn only_a_failure_of_the_data_suggests_a_restore() {
        use rustix::io::Errno;
        let directory = tempfile::tempdir().unwrap();
        let layout = crate::state::layout::Layout::at(directory.path());
        for (step, errno, is_damage) in [
            ("open the store", Errno::IO, true),
            ("open the store", Errno::NOSPC, false),
            ("open the store", Errno::MFILE, false),
            ("start the log", Errno::NOMEM, false),
            ("listen on 192.0.2.1:2380", Errno::ADDRINUSE, false),
            ("listen on 192.0.2.1:2380", Errno::ADDRNOTAVAIL, false),
        ] {
            let error = Error::Start(format!("{step}: {}", io::Error::from(errno)));
            let message = cannot_start(&layout, &error).to_string();
            assert_eq!(message.contains("--restore"), is_damage, "{message}");
        }
    }
}
