//! Members of a group whose logs have lost their ends.

use crate::common::files::{self, Harm};
use crate::common::requests::everything;
use crate::fixture::{Cluster, as_is, eventually};
use keelson_proto::etcdserverpb as pb;

const KEYS: i64 = 40;

async fn fill(cluster: &Cluster) {
    let leader = cluster.leader().await;
    for number in 0..KEYS {
        cluster.members[leader]
            .put(&format!("key-{number}"), &"v".repeat(100))
            .await;
    }
}

/// Damages the log of a stopped member. The stop has flushed the state, which is undone as if it had been a kill.
fn cut_log(cluster: &Cluster, position: usize, harm: Harm) {
    let directory = cluster.root.path().join(&cluster.members[position].place.name);
    Harm::Delete.apply(&directory.join("state"));
    harm.apply(&files::largest(&directory, ".wal"));
}

async fn assert_heals(cluster: Cluster) {
    let mut hashes = Vec::new();
    for member in &cluster.members {
        eventually("the member has recovered", async || {
            member.status().await.errors.is_empty().then_some(())
        })
        .await;
        assert_eq!(member.kv().range(everything()).await.unwrap().get_ref().count, KEYS);
        hashes.push(
            member
                .maintenance()
                .hash_kv(pb::HashKvRequest::default())
                .await
                .unwrap()
                .get_ref()
                .hash,
        );
    }
    assert_eq!(hashes, [hashes[0]; 3]);
    cluster.stop().await;
}

#[tokio::test]
async fn a_cut_member_and_one_that_is_behind_wait_for_the_whole_one() {
    let [behind, cut, whole] = [0, 1, 2];
    let mut cluster = Cluster::start(3, as_is).await;
    cluster.members[behind].stop().await;
    fill(&cluster).await;
    cluster.members[cut].stop().await;
    cluster.members[whole].stop().await;
    cut_log(&cluster, cut, Harm::ZeroSecondHalf);

    // A start waits five seconds for a leader. The second start shows that the recovery is not forgotten.
    for restarted in [&[behind, cut][..], &[cut]] {
        cluster.members[cut].stop().await;
        cluster.restart_together(restarted).await;
        let status = cluster.members[cut].status().await;
        assert_eq!(status.leader, 0);
        assert!(status.errors.concat().contains("recovering"), "{status:?}");
    }
    cluster.restart(whole).await;
    assert_heals(cluster).await;
}

#[tokio::test]
async fn two_cut_members_recover_from_the_third() {
    let mut cluster = Cluster::start(3, as_is).await;
    fill(&cluster).await;
    let whole = cluster.leader().await;
    let cut = [(whole + 1) % 3, (whole + 2) % 3];
    for position in [cut[0], cut[1], whole] {
        cluster.members[position].stop().await;
    }
    cut_log(&cluster, cut[0], Harm::CutInHalf);
    cut_log(&cluster, cut[1], Harm::Delete);
    cluster.restart_together(&[0, 1, 2]).await;
    assert_heals(cluster).await;
}
