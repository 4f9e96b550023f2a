//! A leader whose own disk hangs answers what its followers have synced, and keeps that out of its state's files.

use super::network::{Cluster, wait};
use crate::{Node, Start};
use keelson_mvcc::{Command, MemoryDisk, StateMachine, Store};
use keelson_proto::etcdserverpb as pb;
use keelson_wal::Disk;
use parking_lot::{Condvar, Mutex};
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::sync::Arc;
use std::time::Duration;

/// A sync that hangs ends after this long, so that a failed test ends too.
const HANG_MAX: Duration = Duration::from_secs(20);

#[derive(Clone, Copy, Default, PartialEq)]
enum Health {
    #[default]
    Working,
    Hanging,
    Failing,
}

/// A disk whose syncs the test can hold up.
#[derive(Default)]
struct HeldDisk {
    health: Mutex<Health>,
    changed: Condvar,
}

impl HeldDisk {
    fn set(&self, health: Health) {
        *self.health.lock() = health;
        self.changed.notify_all();
    }
}

impl Disk for HeldDisk {
    fn write_at(&self, file: &File, bytes: &[u8], offset: u64) -> io::Result<()> {
        file.write_all_at(bytes, offset)
    }

    fn sync(&self, _: &File) -> io::Result<()> {
        let mut health = self.health.lock();
        self.changed
            .wait_while_for(&mut health, |health| *health == Health::Hanging, HANG_MAX);
        match *health {
            Health::Working => Ok(()),
            Health::Hanging | Health::Failing => Err(io::Error::other("the disk is gone")),
        }
    }
}

/// Three members, of which the first leads, and has answered ten puts that its disk lacks.
struct Group {
    nodes: Vec<(Node<Store>, Arc<HeldDisk>)>,
    last_index: u64,
    _cluster: Cluster,
}

async fn group_with_hanging_leader() -> Group {
    let mut cluster = Cluster::of(3);
    // No follower may take a busy machine for a lost leader.
    cluster.timers.election = Duration::from_secs(2);
    let mut nodes = Vec::new();
    for id in [3, 2, 1] {
        let disk = Arc::new(HeldDisk::default());
        let mut options = cluster.options(id, &cluster.dir(id));
        options.disk = Some(disk.clone());
        let members = (1..=3).map(|id| (id, super::network::member(id))).collect();
        let store = Store::open_in_memory(&MemoryDisk::default()).unwrap();
        let node = Node::start(options, Start::Form(members), store, cluster.wire(id));
        let node = node.await.unwrap();
        cluster.links.attach(id, node.peer_handler());
        nodes.push((node, disk));
    }
    let leads = |node: &Node<Store>| node.watch_leader().borrow().is_leader;
    wait("nobody leads", || nodes.iter().any(|(node, _)| leads(node))).await;
    nodes.sort_by_key(|(node, _)| !leads(node));
    let (leader, disk) = &nodes[0];
    let put = || {
        let request = pb::PutRequest {
            key: "key".into(),
            ..Default::default()
        };
        leader.propose(Command::Put(request).encode())
    };
    put().await.unwrap().1.unwrap();
    disk.set(Health::Hanging);
    let mut last_index = 0;
    for _ in 0..10 {
        (last_index, _) = put().await.unwrap();
    }
    assert_eq!(leader.machine().revision(), 12);
    leader.machine().flush().unwrap();
    assert!(leader.machine().durable_index().unwrap() <= last_index - 10);
    Group {
        nodes,
        last_index,
        _cluster: cluster,
    }
}

#[tokio::test]
async fn the_state_follows_when_the_disk_works_again() {
    let group = group_with_hanging_leader().await;
    let (leader, disk) = &group.nodes[0];
    disk.set(Health::Working);
    wait("the queue is not written", || {
        leader.machine().queued_writes().is_none()
    })
    .await;
    leader.machine().flush().unwrap();
    assert_eq!(leader.machine().durable_index().unwrap(), group.last_index);
}

#[tokio::test]
async fn the_state_stays_behind_a_log_that_fails_and_the_others_have_the_writes() {
    let group = group_with_hanging_leader().await;
    let (leader, disk) = &group.nodes[0];
    disk.set(Health::Failing);
    leader.failed().await;
    assert!(leader.shutdown().await.is_err());
    leader.machine().flush().unwrap();
    assert!(leader.machine().durable_index().unwrap() <= group.last_index - 10);
    for (follower, _) in &group.nodes[1..] {
        wait("a follower lacks the writes", || follower.machine().revision() == 12).await;
    }
}
