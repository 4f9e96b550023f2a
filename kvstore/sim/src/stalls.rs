//! Disks that stall, and what that must do to the leadership.

use crate::client;
use crate::cluster::Cluster;
use crate::executor::WORLD;
use crate::rng::Rng;
use keelson_raft::runtime;
use std::rc::Rc;
use std::time::Duration;

/// This is three times as long as a leader may stay with a stalled disk.
const LONG_STALL: Duration = Duration::from_millis(1500);

/// Stalls the disks of some members, each for its own time.
pub fn stall_several(cluster: &Rc<Cluster>) {
    let mut rng = Rng::new(cluster.executor.random());
    for id in cluster.ready() {
        let Some(disk) = cluster.disk(id).filter(|_| rng.chance(1, 3)) else {
            continue;
        };
        let stall = Duration::from_millis(rng.between(100, 1200));
        cluster
            .executor
            .note(format!("the disk of member {id} stalls for {stall:?}"));
        disk.set_stall(stall);
        cluster.executor.spawn(WORLD, async move {
            runtime::sleep(stall).await;
            disk.end_stall(stall);
        });
    }
}

/// Checks that a healthy group keeps its leader while all disks stall, and replaces it when only the leader's does.
pub async fn check_leadership(cluster: &Rc<Cluster>) {
    let Some(leader) = cluster.leader() else { return };
    let voters = cluster.node(leader).map(|node| node.voters()).unwrap_or_default();
    if voters.len() < 3 || voters.iter().any(|id| cluster.may_fail(*id) || !cluster.is_up(*id)) {
        return;
    }
    // The promise does not cover a stall during a change of voters.
    let members = cluster.node(leader).map(|node| node.members()).unwrap_or_default();
    if members.joint
        || members
            .members
            .values()
            .any(|view| view.member.wants_vote && !view.votes)
    {
        return;
    }
    let disks: Vec<_> = voters.iter().filter_map(|id| Some((*id, cluster.disk(*id)?))).collect();
    for all_stall in [true, false] {
        cluster.executor.note(format!(
            "the disk of the leader {leader} stalls; the others' too: {all_stall}"
        ));
        for (id, disk) in &disks {
            disk.set_stall(if all_stall || *id == leader {
                Duration::MAX
            } else {
                Duration::ZERO
            });
        }
        let writer = cluster.clone();
        cluster.executor.spawn(WORLD, async move {
            client::write(&writer, leader, &format!("stalled-{all_stall}")).await;
        });
        runtime::sleep(LONG_STALL).await;
        let present = cluster.leader();
        if present.is_none() || (present == Some(leader)) != all_stall {
            cluster.executor.fail(format!(
                "the disk of {leader} has stalled (all: {all_stall}), and the leader is {present:?}"
            ));
        }
    }
}
