//! The members of a cluster for a program that embeds the store and manages them itself.
//!
//! Changes are made on the leader only, and etcd's strict checks do not apply: the embedder decides what is safe from a
//! [`View`], and a change is refused if the members are no longer those of that view.

use crate::core::Core;
use crate::identity::{Beginning, Identity};
use crate::slow::WatchedStore;
use crate::{Answer, Error, status};
use keelson_mvcc::Command;
use keelson_proto::command::MemberRemoved;
use keelson_raft::{CAUGHT_UP_ENTRIES, Member, Node};
use std::path::Path;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tonic::Status;

/// A handle from [`crate::Server::membership`]. It does not keep the member alive.
#[derive(Clone)]
pub struct Membership {
    pub(crate) core: Weak<Core>,
    pub(crate) node: Weak<Node<WatchedStore>>,
    pub(crate) peers: Weak<crate::peer::Members>,
}

/// The cluster as one member sees it.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct View {
    pub cluster_id: u64,
    /// The member whose view this is.
    pub member_id: u64,
    pub leader: Option<u64>,
    /// Sorted by id.
    pub members: Vec<MemberState>,
    /// Ids that were removed and can never be added again.
    pub removed: Vec<u64>,
    /// The log index of this membership.
    index: u64,
}

/// One member in a [`View`].
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct MemberState {
    pub id: u64,
    pub name: String,
    pub peer_urls: Vec<String>,
    pub votes: bool,
    /// It answered the last greeting, which may be a few seconds old.
    pub reachable: bool,
    /// On the leader: the time since it answered a heartbeat of this leader, if it ever has.
    pub silent_for: Option<Duration>,
    /// On the leader: it has nearly all of the log.
    pub caught_up: bool,
}

/// One change of the members.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Change {
    /// Adds a learner whose folder was made by [`prepare_join`].
    AddLearner { id: u64, name: String, peer_url: String },
    /// Tells where a member is now.
    SetPeerUrl { id: u64, peer_url: String },
    /// Makes these the voters and all others learners, in one joint change. The leader must be among them.
    SetVoters(Vec<u64>),
    /// Removes a member for good.
    Remove(u64),
    /// Hands leadership to another voter.
    MoveLeader(u64),
}

impl Membership {
    fn parts(&self) -> Result<(Arc<Core>, Arc<Node<WatchedStore>>), Status> {
        self.core.upgrade().zip(self.node.upgrade()).ok_or_else(status::stopped)
    }

    /// What this member has applied. It asks nobody, so it works without a quorum.
    pub fn view(&self) -> Result<View, Status> {
        let (core, node) = self.parts()?;
        let (members, meta) = (node.members(), core.store.cluster());
        let progress = node.progress().unwrap_or_default();
        let enough = node.committed_index().saturating_sub(CAUGHT_UP_ENTRIES);
        let states = members.members.iter().map(|(id, m)| MemberState {
            id: *id,
            name: meta.attributes.get(id).map_or(&m.member.name, |a| &a.name).clone(),
            peer_urls: m.member.peer_urls.clone(),
            votes: m.votes,
            reachable: *id == core.member_id || core.cluster.contacts.in_touch(*id).is_some(),
            silent_for: progress.get(id).and_then(|p| p.since_contact),
            caught_up: progress.get(id).is_some_and(|p| p.matched > enough),
        });
        Ok(View {
            cluster_id: core.cluster_id,
            member_id: core.member_id,
            leader: node.leader(),
            members: states.collect(),
            removed: meta.removed.iter().copied().collect(),
            index: members.index,
        })
    }

    /// Makes this member also call others at these peer URLs, by their ids. It needs no quorum, so members that have all
    /// moved can elect a leader, which then records their addresses. Each call replaces the one before.
    pub fn also_call_at(&self, urls: std::collections::BTreeMap<u64, String>) {
        if let Some(peers) = self.peers.upgrade() {
            peers.set_hints(urls);
        }
    }

    /// Makes a change that was decided on `seen`. Returns when it is applied here.
    pub fn change<'a>(&'a self, seen: &'a View, change: Change) -> Answer<'a, ()> {
        Box::pin(async move {
            let (core, node) = self.parts()?;
            let _one = core.cluster.changing.lock().await;
            core.log.read_index().await.map_err(|e| status::raft(&e))?;
            let members = node.members();
            if members.index != seen.index || members.joint {
                return Err(Status::aborted("the members have changed meanwhile"));
            }
            let member = |name, peer_url| Member {
                name,
                peer_urls: vec![peer_url],
                ..Member::default()
            };
            let made = match change {
                Change::AddLearner { id, name, peer_url } => {
                    core.log.add_member(id, member(name, peer_url), true).await
                }
                Change::SetPeerUrl { id, peer_url } => {
                    let known = members.members.get(&id).ok_or_else(status::member_not_found)?;
                    core.log
                        .update_member(id, member(known.member.name.clone(), peer_url))
                        .await
                }
                Change::SetVoters(voters) => node.set_voters(&voters).await,
                Change::MoveLeader(to) => return core.cluster.move_leader(to).await,
                Change::Remove(member_id) => {
                    core.log.remove_member(member_id).await.map_err(|e| status::raft(&e))?;
                    let removed = Command::MemberRemoved(MemberRemoved { member_id });
                    let (_, answer) = core.log.propose(removed.encode()).await.map_err(|e| status::raft(&e))?;
                    return answer.map(drop).map_err(status::refused);
                }
            };
            made.map_err(|e| status::raft(&e))
        })
    }
}

/// The ids of the cluster and of the member whose data is in this folder; `None` if it is nobody's.
pub fn ids_of(data_dir: &Path) -> Result<Option<(u64, u64)>, Error> {
    Ok(Identity::load(data_dir)?.map(|i| (i.cluster_id, i.member_id)))
}

/// Makes the folder of a new member that waits for the leader of this cluster to call it. Returns the member's id.
pub fn prepare_join(data_dir: &Path, cluster_id: u64) -> Result<u64, Error> {
    if Identity::load(data_dir)?.is_some() {
        return Err(Error::Start(format!(
            "{} belongs to a member already",
            data_dir.display()
        )));
    }
    keelson_raft::make_dir(data_dir).map_err(|e| Error::Start(format!("create {}: {e}", data_dir.display())))?;
    let identity = Identity {
        member_id: rand::random::<u64>() | 1,
        cluster_id,
        beginning: Beginning::Join,
        has_run: false,
    };
    identity.store(data_dir)?;
    Ok(identity.member_id)
}
