//! How much of the log is kept, and what becomes of a member that needs more.

use crate::common::requests::range;
use crate::fixture::*;
use crate::logged;

fn few(options: &mut keelson_kvstore::Options) {
    options.snapshot_count = 50;
    options.catchup_entries = 50;
}

#[tokio::test]
async fn a_small_snapshot_count_cuts_the_log_and_one_that_was_away_gets_a_snapshot() {
    logged::listen();
    let mut cluster = Cluster::start(3, few).await;
    let leader = cluster.leader().await;
    let away = cluster.follower().await;
    let away_id = cluster.members[away].id().await;
    cluster.members[away].stop().await;
    for n in 0..300 {
        let key = format!("k{n}");
        cluster.members[leader].put(&key, "v").await;
    }
    assert_eq!(logged::lines_about(away_id, "installed a snapshot").len(), 0);
    cluster.restart(away).await;
    eventually("the member has everything", || async {
        let read = cluster.members[away].kv().range(range("k", "l")).await.ok()?;
        (read.into_inner().count == 300).then_some(())
    })
    .await;
    eventually("the member has logged its snapshot", || async {
        logged::lines_about(away_id, "installed a snapshot").pop()
    })
    .await;
    cluster.stop().await;
}
