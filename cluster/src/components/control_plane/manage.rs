//! Manages the datastore's membership while the datastore runs. Each control-plane node keeps its entry in the roster,
//! and the leader makes the members match the roster.

use super::{member, plan, withdraw};
use crate::components::{Context, Master};
use crate::operations::membership::{peers, reconnect, roster};
use crate::state::control_plane::{Entry, Record};
use k8s_openapi::api::core::v1::ConfigMap;
use keelson_client::{Informer, ListParams};
use keelson_kvstore::Server;
use keelson_kvstore::membership::{Change, MemberState, View};
use keelson_stdx::failure::{Context as _, Failure, Result};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

const ROUND: Duration = Duration::from_secs(1);
const SILENCE_CHECK: Duration = Duration::from_millis(250);
/// A member that has missed heartbeats for this long counts as lost.
const SILENT_AFTER: Duration = Duration::from_secs(2);

/// Manages the membership during one run of the datastore.
pub struct Manager<'a> {
    pub ctx: &'a Context,
    pub master: &'a Master,
    pub server: &'a Server,
    /// This node's record. It is `None` until another node requests to join.
    pub record: watch::Sender<Option<Record>>,
}

impl Manager<'_> {
    /// Runs until the datastore must stop.
    pub async fn run(&self, stop: CancellationToken) -> Result<()> {
        tokio::select! {
            () = self.follow_roster(stop) => Ok(()),
            ended = self.withdraw_silent() => ended,
            ended = self.watch_for_recovery() => ended,
        }
    }

    fn view(&self) -> Result<View> {
        self.server.membership().view().context(|| "read the members")
    }

    /// Waits until there are other control-plane nodes.
    async fn several(&self) -> Record {
        let mut record = self.record.subscribe();
        loop {
            let now = record.borrow_and_update().clone();
            if let Some(now) = now.filter(|r| !r.others(&self.ctx.state).is_empty()) {
                return now;
            }
            drop(record.changed().await);
        }
    }

    async fn follow_roster(&self, stop: CancellationToken) {
        let named = ListParams::fields(format!("metadata.name={}", roster::NAME));
        let informer = Informer::new(roster::api(&self.master.admin), named);
        let (notify, mut changed) = watch::channel(());
        informer.on_event(move |_| notify.send_replace(()));
        let roster = informer.run(stop);
        roster.wait_synced().await;
        loop {
            changed.mark_unchanged();
            let config_map = roster.store().list().into_iter().next();
            let pause = self.round(config_map.as_deref()).await.unwrap_or_else(|error| {
                tracing::warn!(%error, "manage the datastore's members");
                Some(ROUND)
            });
            tokio::select! {
                Ok(()) = changed.changed() => {}
                () = sleep(pause.unwrap_or_default()), if pause.is_some() => {}
                else => return,
            }
        }
    }

    /// Takes one step, and returns the time until the next. `None` means at the next change of the roster.
    async fn round(&self, config_map: Option<&ConfigMap>) -> Result<Option<Duration>> {
        let Context {
            layout, state, keys, ..
        } = self.ctx;
        let admin = &self.master.admin;
        let known = self.record.borrow().clone();
        let mut record = match known {
            Some(record) => record,
            None if config_map.is_none() => return Ok(None),
            None => self.open_peer_port().await?,
        };
        let entries = config_map.map_or(Ok(Vec::new()), |config_map| roster::entries(keys, config_map))?;
        let view = self.view()?;
        let alone = view.members.iter().map(|m| m.id).eq([view.member_id]);
        // The only control-plane node outlives the deletion of its Node.
        if alone || record.node_uid.is_empty() {
            record.node_uid = roster::node_uid(admin, &state.node_name).await?.unwrap_or_default();
        }
        let (entries, outdated): (Vec<_>, Vec<_>) = entries
            .into_iter()
            .partition(|e| e.cluster_id == view.cluster_id && !view.removed.contains(&e.member_id));
        // A member that is down cannot write its entry again, and it may be the one that is recovered.
        record.masters.retain(|old| {
            view.members.iter().any(|m| m.id == old.member_id) && entries.iter().all(|e| e.member_id != old.member_id)
        });
        record.masters.extend(entries.iter().cloned());
        if self.record.borrow().as_ref() != Some(&record) {
            record.save(layout)?;
            self.record.send_replace(Some(record.clone()));
        }
        let own = record.entry(state, view.cluster_id, view.member_id);
        if !entries.contains(&own) {
            roster::label_node(admin, &own.node, &self.ctx.state.cluster).await?;
            roster::set(admin, keys, &own).await?;
            return Ok(Some(ROUND));
        }
        if view.leader != Some(view.member_id) {
            return Ok(Some(ROUND));
        }
        for entry in outdated {
            if view.members.iter().all(|m| m.name != entry.node) {
                withdraw::endpoint(&self.server.kv(), &entry).await?;
                withdraw::leases(admin, &entry).await?;
            }
            roster::remove(admin, entry.member_id).await?;
        }
        // What is left without a proof is forged, or of a member that has gone under an earlier release.
        for id in config_map.map(roster::listed_ids).unwrap_or_default() {
            if entries.iter().all(|entry| entry.member_id != id) && view.members.iter().all(|member| member.id != id) {
                roster::remove(admin, id).await?;
            }
        }
        if let Some(change) = self.next_change(&view, &record.masters).await? {
            if matches!(change, Change::AddLearner { .. }) {
                self.master.elections.begin().await;
            }
            tracing::info!(?change, "changing the datastore's members");
            let members = self.server.membership();
            members.change(&view, change).await.context(|| "change the members")?;
            return Ok(Some(ROUND / 20));
        }
        if alone && entries.len() == 1 {
            self.master.elections.end();
            return Ok(None);
        }
        Ok(Some(ROUND))
    }

    async fn open_peer_port(&self) -> Result<Record> {
        let record = Record::new(&self.ctx.state)?;
        let peers = member::peers(self.ctx, Some(&record))?;
        record.save(&self.ctx.layout)?;
        self.server
            .listen_for_peers(&peers)
            .await
            .context(|| "open the port for other masters")?;
        self.record.send_replace(Some(record.clone()));
        Ok(record)
    }

    /// Returns whether a member is at the new address in its entry. Somebody may have written an old entry again.
    async fn has_moved(&self, member: &MemberState, view: &View, entry: &Entry) -> bool {
        // The leader has compared its own entry with its own address.
        member.id == view.member_id
            || peers::query_all(vec![entry.clone()], &self.ctx.keys)
                .await
                .iter()
                .any(|(_, response)| response.as_ref().is_ok_and(|peer| peer.cluster_id == view.cluster_id))
    }

    async fn next_change(&self, view: &View, entries: &[Entry]) -> Result<Option<Change>> {
        let admin = &self.master.admin;
        let mut going = BTreeSet::new();
        let mut newcomer = None;
        for entry in entries {
            let id = entry.member_id;
            let peer_url = entry.peer_url();
            let has_node = roster::node_uid(admin, &entry.node).await?.as_ref() == Some(&entry.node_uid);
            match view.members.iter().find(|m| m.id == id) {
                Some(m) if !m.peer_urls.contains(&peer_url) && self.has_moved(m, view, entry).await => {
                    return Ok(Some(Change::SetPeerUrl { id, peer_url }));
                }
                Some(_) if has_node => {}
                Some(_) => {
                    going.insert(id);
                }
                None if has_node => {
                    newcomer = Some(Change::AddLearner {
                        id,
                        name: entry.node.clone(),
                        peer_url,
                    })
                }
                None => roster::remove(admin, id).await?,
            }
        }
        let planned = |m: &MemberState| plan::Member {
            id: m.id,
            votes: m.votes,
            ready: m.reachable && m.caught_up && m.silent_for.is_some_and(|s| s < SILENT_AFTER),
            going: going.contains(&m.id),
        };
        let members: Vec<_> = view.members.iter().map(planned).collect();
        Ok(plan::next(view.member_id, &members).or(newcomer))
    }

    /// Removes lost control-plane nodes from Service `kubernetes`. Their leases would expire too late, because every
    /// election of the datastore renews them.
    async fn withdraw_silent(&self) -> Result<()> {
        let mut followed = Instant::now();
        let mut withdrawn = BTreeSet::new();
        loop {
            sleep(SILENCE_CHECK).await;
            let record = self.several().await;
            let view = self.view()?;
            if view.leader != Some(view.member_id) {
                followed = Instant::now();
                withdrawn.clear();
                continue;
            }
            // A member that has never responded to this leader was probably silent during the election too.
            let never = followed.elapsed() + SILENT_AFTER / 2;
            let silent = view
                .members
                .iter()
                .filter(|m| m.silent_for.unwrap_or(never) >= SILENT_AFTER);
            let silent: BTreeSet<u64> = silent.map(|m| m.id).filter(|id| *id != view.member_id).collect();
            withdrawn.retain(|id| silent.contains(id));
            for lost in &record.masters {
                if !silent.contains(&lost.member_id) || withdrawn.contains(&lost.member_id) {
                    continue;
                }
                match withdraw::endpoint(&self.server.kv(), lost).await {
                    Ok(()) => {
                        withdrawn.insert(lost.member_id);
                    }
                    Err(error) => tracing::warn!(%error, "withdraw a silent master"),
                }
            }
        }
    }

    /// Fails when `keelson recover` has run here, or on a control-plane node that is out of contact. It also passes the
    /// addresses from `keelson reconnect` to the datastore.
    async fn watch_for_recovery(&self) -> Result<()> {
        loop {
            sleep(ROUND).await;
            let mut record = self.several().await;
            let view = self.view()?;
            if crate::state::control_plane::is_changing(&self.ctx.layout).unwrap_or(false) {
                return Err(Failure::new("stopped for `keelson recover`"));
            }
            let mut absent = reconnect::others(&self.ctx.layout, &record, &self.ctx.state);
            let moved = absent.iter().filter(|master| !record.masters.contains(master));
            let urls = moved.map(|master| (master.member_id, master.peer_url()));
            self.server.membership().also_call_at(urls.collect());
            absent.retain(|e| !view.members.iter().any(|m| m.id == e.member_id && m.reachable));
            let responses = peers::query_all(absent, &self.ctx.keys).await;
            if member::follow_recovery(self.ctx, &mut record, &responses, view.cluster_id)? {
                return Err(Failure::new(
                    "the cluster was recovered without this master, which joins it again",
                ));
            }
        }
    }
}
