//! Members of a group repair each other, even if all of them are damaged.

use crate::common::files::{self, Harm};
use crate::fixture::{Cluster, as_is, compaction, eventually, get, put};
use keelson_kvstore::{Options, archive};
use keelson_proto::etcdserverpb as pb;
use std::path::PathBuf;

const KEYS: u64 = 90;
const ALL: [usize; 3] = [0, 1, 2];

fn directory(cluster: &Cluster, position: usize) -> PathBuf {
    cluster.root.path().join(&cluster.members[position].place.name)
}

/// Makes a member purge the beginning of its log, so that only the other members have copies of its state.
fn purge_early(options: &mut Options) {
    options.snapshot_count = 25;
    options.catchup_entries = 1;
}

/// Returns a stopped group, all of whose members hold all values.
async fn filled(tune: fn(&mut Options)) -> Cluster {
    let mut cluster = Cluster::start(3, tune).await;
    let leader = cluster.leader().await;
    for number in 0..KEYS {
        cluster.members[leader]
            .kv()
            .put(put(&format!("key-{number}"), files::value(number)))
            .await
            .unwrap();
    }
    for member in &cluster.members {
        member.get("key-0").await;
    }
    for offset in 1..=3 {
        cluster.members[(leader + offset) % 3].stop().await;
    }
    cluster
}

async fn assert_heals(mut cluster: Cluster, damaged: &[usize]) {
    for &position in damaged {
        let member = &cluster.members[position];
        let kv = member.server.as_ref().unwrap().kv();
        eventually("the member is repaired", async || {
            let is_repaired = !kv
                .metrics()
                .await
                .unwrap()
                .contains("keelson_datastore_repairs_total 0");
            (is_repaired && member.status().await.errors.is_empty()).then_some(())
        })
        .await;
        for number in 0..KEYS {
            assert_eq!(
                member.get(&format!("key-{number}")).await.kvs[0].value,
                files::value(number)
            );
        }
    }
    futures::future::join_all(cluster.members.iter_mut().map(|member| member.stop())).await;
    let hashes = ALL.map(|position| {
        let directory = directory(&cluster, position);
        assert_eq!(archive::verify(&directory, None).unwrap().problems, [""; 0]);
        assert_eq!(files::has_files_set_aside(&directory), damaged.contains(&position));
        archive::hash_of_folder(&directory, 0).unwrap()
    });
    assert_eq!(hashes, [hashes[0]; 3]);
}

#[tokio::test]
async fn three_members_with_damaged_logs_repair_each_other() {
    let mut cluster = filled(as_is).await;
    for (position, length) in [(0, 2), (1, 2), (2, 4096)] {
        // The stop has flushed the state, which is undone as if it had been a kill.
        Harm::Delete.apply(&directory(&cluster, position).join("state"));
        files::spoil_value(&directory(&cluster, position), "wal", 10 + 30 * position as u64, length);
    }
    cluster.restart_together(&ALL).await;
    assert_heals(cluster, &ALL).await;
}

#[tokio::test]
async fn three_members_with_damaged_tables_repair_each_other_while_writes_need_the_values() {
    let mut cluster = filled(purge_early).await;
    for position in ALL {
        assert!(archive::check(&directory(&cluster, position)).unwrap().purged.is_some());
        files::spoil_value(&directory(&cluster, position), "sst", 10 + 30 * position as u64, 2);
    }
    cluster.restart_together(&ALL).await;
    cluster.leader().await;
    let mut kv = cluster.members[0].kv();
    for key in ["key-40", "key-70"] {
        kv.put(pb::PutRequest {
            ignore_value: true,
            ..put(key, "")
        })
        .await
        .unwrap();
    }
    kv.compact(compaction(KEYS.cast_signed())).await.unwrap();
    assert_heals(cluster, &ALL).await;
}

#[tokio::test]
async fn a_state_that_does_not_open_comes_from_the_only_other_member_that_runs() {
    let mut cluster = filled(purge_early).await;
    Harm::FlipMiddleByte.apply(&files::largest(&directory(&cluster, 0), "MANIFEST"));
    assert!(archive::check(&directory(&cluster, 0)).unwrap().needs_repair);
    // The two can elect a leader only if the damaged one has kept its log and its vote.
    cluster.restart_together(&[0, 1]).await;
    assert_heals(cluster, &[0]).await;
}

#[tokio::test]
async fn a_leader_fetches_the_damaged_entries_that_it_must_send() {
    let mut cluster = Cluster::start(3, as_is).await;
    let leader = cluster.leader().await;
    let absent = (leader + 1) % 3;
    cluster.members[absent].stop().await;
    let embedded = cluster.members[leader].server.as_ref().unwrap().kv();
    eventually("the first scrub is over", async || {
        (!embedded.metrics().await.unwrap().contains("scrub_timestamp_seconds 0")).then_some(())
    })
    .await;
    for number in 0..KEYS {
        embedded
            .put(put(&format!("key-{number}"), files::value(number)))
            .await
            .unwrap();
    }
    // These push the earlier entries out of the log's memory.
    for _ in 0..5 {
        embedded.put(put("large", vec![1; 1 << 20])).await.unwrap();
    }
    files::spoil_value(&directory(&cluster, leader), "wal", 10, 4096);
    cluster.restart(absent).await;
    eventually("the member has caught up", async || {
        cluster.members[absent].kv().range(get("key-0")).await.ok()
    })
    .await;
    assert_heals(cluster, &[leader]).await;
}
