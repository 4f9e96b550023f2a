//! Members of a group whose logs have lost their ends.

use crate::common::files::{self, Harm};
use crate::common::requests::everything;
use crate::fixture::{Cluster, as_is, eventually};
use keelson_kvstore::archive::{self, END_MARK_FILE};
use keelson_proto::etcdserverpb as pb;
use std::path::PathBuf;

const KEYS: i64 = 40;

async fn fill(cluster: &Cluster) {
    let leader = cluster.leader().await;
    for number in 0..KEYS {
        cluster.members[leader]
            .put(&format!("key-{number}"), &"v".repeat(100))
            .await;
    }
}

fn data_directory(cluster: &Cluster, position: usize) -> PathBuf {
    cluster.root.path().join(&cluster.members[position].place.name)
}

/// Damages the log of a stopped member. The stop has flushed the state, which is undone as if it had been a kill.
fn cut_log(cluster: &Cluster, position: usize, harm: Harm) {
    let directory = data_directory(cluster, position);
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
    tokio::join!(
        start_cut_member_before_whole_one(None),
        start_cut_member_before_whole_one(Some(Harm::Empty))
    );
}

async fn start_cut_member_before_whole_one(harm_to_end_mark: Option<Harm>) {
    let [behind, cut, whole] = [0, 1, 2];
    let mut cluster = Cluster::start(3, as_is).await;
    cluster.members[behind].stop().await;
    fill(&cluster).await;
    cluster.members[cut].stop().await;
    cluster.members[whole].stop().await;
    cut_log(&cluster, cut, Harm::ZeroSecondHalf);
    if let Some(harm) = harm_to_end_mark {
        harm.apply(&data_directory(&cluster, cut).join(END_MARK_FILE));
    }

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

#[tokio::test]
async fn a_member_without_its_end_mark_never_trusts_its_log() {
    let mut cluster = Cluster::start(3, as_is).await;
    fill(&cluster).await;
    for position in 0..3 {
        cluster.members[position].stop().await;
        Harm::Delete.apply(&data_directory(&cluster, position).join(END_MARK_FILE));
    }
    for harm in Harm::ALL {
        let copy = files::copy(&data_directory(&cluster, 0));
        harm.apply(&files::largest(copy.path(), ".wal"));
        match archive::check(copy.path()) {
            Ok(report) => assert!(report.recovering, "{harm:?}"),
            Err(error) => assert!(
                error.to_string().contains("remove it from its group"),
                "{harm:?}: {error}"
            ),
        }
    }
    cluster.restart_together(&[0, 1, 2]).await;
    assert_heals(cluster).await;
}

#[tokio::test]
async fn a_member_that_has_kept_only_its_identity_does_not_start() {
    let mut cluster = Cluster::start(3, as_is).await;
    fill(&cluster).await;
    cluster.members[0].stop().await;
    let directory = data_directory(&cluster, 0);
    for name in ["log", END_MARK_FILE, "state"] {
        Harm::Delete.apply(&directory.join(name));
    }
    let refusal = crate::common::ours::refusal(crate::common::ours::options(&directory)).await;
    assert!(refusal.contains("remove this member from its group"), "{refusal}");
    cluster.stop().await;
}
