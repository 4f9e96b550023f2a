//! Every operation that meets damage fails and reports it, and the scrub finds what no operation meets.

use crate::common::files::{self, Harm};
use crate::common::ours;
use crate::common::requests::{compaction, create, everything, get, put, txn, watcher};
use crate::damaged_files::fill;
use crate::plain;
use futures::{StreamExt, TryStreamExt, future::join_all, stream};
use keelson_kvstore::{Server, Tuning, archive};
use keelson_proto::etcdserverpb as pb;
use std::path::Path;
use std::time::Duration;
use tempfile::TempDir;
use tonic::Status;

pub const KEYS: u64 = 100;
const NOT_SCRUBBED: &str = "keelson_datastore_last_scrub_timestamp_seconds 0\n";

#[derive(Clone, Copy, Debug)]
enum Operation {
    Get,
    Range,
    RangeStream,
    Transaction,
    Watch,
    Compaction,
    Defragmentation,
    Snapshot,
    Hash,
    HashKv,
}

impl Operation {
    const ALL: [Self; 10] = [
        Self::Get,
        Self::Range,
        Self::RangeStream,
        Self::Transaction,
        Self::Watch,
        Self::Compaction,
        Self::Defragmentation,
        Self::Snapshot,
        Self::Hash,
        Self::HashKv,
    ];

    async fn run(self, server: &Server) -> Result<(), Status> {
        let channel = ours::connect(server).await;
        let mut kv = pb::kv_client::KvClient::new(channel.clone());
        let mut maintenance = pb::maintenance_client::MaintenanceClient::new(channel.clone());
        match self {
            Self::Get => kv.range(get(&format!("key-{}", KEYS / 2 + 2))).await.map(drop),
            Self::Range => kv.range(everything()).await.map(drop),
            Self::RangeStream => kv
                .range_stream(everything())
                .await?
                .into_inner()
                .try_collect::<Vec<_>>()
                .await
                .map(drop),
            Self::Transaction => {
                let read = pb::request_op::Request::RequestRange(everything());
                kv.txn(txn(vec![], vec![read], vec![])).await.map(drop)
            }
            Self::Watch => {
                let request = create(pb::WatchCreateRequest {
                    start_revision: 1,
                    ..watcher("a", "z")
                });
                let requests = stream::iter([request]).chain(stream::pending());
                let mut responses = pb::watch_client::WatchClient::new(channel)
                    .watch(requests)
                    .await?
                    .into_inner();
                let mut events = 0;
                while events < KEYS {
                    events += responses.message().await?.unwrap().events.len() as u64;
                }
                Ok(())
            }
            Self::Compaction => {
                let request = pb::CompactionRequest {
                    physical: true,
                    ..compaction(KEYS.cast_signed())
                };
                kv.compact(request).await.map(drop)
            }
            Self::Defragmentation => maintenance.defragment(pb::DefragmentRequest {}).await.map(drop),
            Self::Snapshot => {
                let responses = maintenance.snapshot(pb::SnapshotRequest {}).await?.into_inner();
                responses.try_collect::<Vec<_>>().await.map(drop)
            }
            Self::Hash => maintenance.hash(pb::HashRequest {}).await.map(drop),
            Self::HashKv => maintenance.hash_kv(pb::HashKvRequest::default()).await.map(drop),
        }
    }
}

/// Returns the directory of a stopped member, whose values are in one table and in the log.
pub async fn filled() -> TempDir {
    let (directory, server) = ours::start().await;
    fill(&server, 0..KEYS).await;
    server.shutdown().await;
    directory
}

/// Returns a directory like that of [`filled`], whose log is purged. So the table has the only copy of the values.
pub async fn filled_without_copy() -> TempDir {
    let directory = filled().await;
    wait_until(async || {
        let mut options = ours::options(directory.path());
        options.snapshot_count = 1;
        let server = Server::start(options).await.unwrap();
        let grant = pb::LeaseGrantRequest { id: 0, ttl: 600 };
        server.kv().lease_grant(grant).await.unwrap();
        server.shutdown().await;
        archive::check(directory.path()).unwrap().purged > Some(KEYS)
    })
    .await;
    directory
}

pub async fn wait_until(condition: impl AsyncFn() -> bool) {
    let waiting = async {
        while !condition().await {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    };
    tokio::time::timeout(plain::BOUND, waiting).await.unwrap();
}

pub async fn wait_for_scrub(server: &Server) {
    wait_until(async || !server.kv().metrics().await.unwrap().contains(NOT_SCRUBBED)).await;
}

/// Starts a member without a value cache, whose reads would meet no damage, and whose filling could meet it first.
async fn start_without_value_cache(directory: &Path) -> Server {
    let mut tuning = Tuning::default();
    tuning.value_cache_bytes = Some(0);
    Server::start_with_tuning(ours::options(directory), tuning)
        .await
        .unwrap()
}

/// Checks that every place reports damage, or that none does.
async fn assert_reports(server: &Server, is_damaged: bool, case: &str) {
    let readiness = plain::get(&ours::url(server), "/readyz").await;
    let errors = server.kv().status().await.unwrap().errors.concat();
    let reports = [
        server.kv().damage().is_some(),
        readiness.body.contains("[-]data_corruption"),
        server
            .kv()
            .metrics()
            .await
            .unwrap()
            .contains("keelson_datastore_damaged 1\n"),
        errors.contains("damaged"),
    ];
    assert_eq!(reports, [is_damaged; 4], "{case}: {:?}", server.kv().damage());
    assert!(
        !(readiness.body + &errors).contains('/'),
        "{case}: a client learns a path"
    );
}

#[tokio::test]
async fn every_operation_that_meets_damage_fails_and_reports_it() {
    let original = filled_without_copy().await;
    let cases = Operation::ALL.map(async |operation| {
        let case = format!("{operation:?}");
        let copy = files::copy(original.path());
        let server = start_without_value_cache(copy.path()).await;
        wait_for_scrub(&server).await;
        assert_reports(&server, false, &case).await;

        Harm::FlipMiddleByte.apply(&files::largest(copy.path(), ".sst"));
        let result = tokio::time::timeout(plain::BOUND, operation.run(&server))
            .await
            .expect(&case);
        assert!(result.is_err(), "{case}");
        assert_reports(&server, true, &case).await;
        server.kv().put(put("other", "value")).await.expect(&case);
        assert_eq!(server.kv().range(get("key-0")).await.expect(&case).count, 1);
        server.shutdown().await;
    });
    join_all(cases).await;
}

#[tokio::test]
async fn the_value_cache_serves_whole_values_while_their_table_is_damaged() {
    let directory = filled_without_copy().await;
    let server = Server::start(ours::options(directory.path())).await.unwrap();
    let all_cached = format!("keelson_datastore_value_cache_records {KEYS}\n");
    wait_until(async || server.kv().metrics().await.unwrap().contains(&all_cached)).await;
    let before = server.kv().range(everything()).await.unwrap().kvs;
    Harm::FlipMiddleByte.apply(&files::largest(directory.path(), ".sst"));
    assert_eq!(server.kv().range(everything()).await.unwrap().kvs, before);
    assert!(Operation::Hash.run(&server).await.is_err());
    assert_reports(&server, true, "after a hash").await;
    server.shutdown().await;
}

#[tokio::test]
async fn what_the_scrub_finds_is_repaired_unless_values_are_lost() {
    let with_whole_log = filled().await;
    let without_copy = filled_without_copy().await;
    let mut started = Vec::new();
    for file in [".sst", "MANIFEST", "CURRENT", ".wal", "identity.json"] {
        let original = if file == ".sst" { &without_copy } else { &with_whole_log };
        for harm in [Harm::Delete, Harm::CutInHalf, Harm::ZeroSecondHalf] {
            let copy = files::copy(original.path());
            let server = start_without_value_cache(copy.path()).await;
            server.kv().range(get("key-0")).await.unwrap();
            // The scrub's task is on this test's thread, and its delay begins only when the start has returned.
            harm.apply(&files::largest(copy.path(), file));
            started.push((
                format!("{file} {harm:?}"),
                // A deleted table is still open.
                file != ".sst" || harm == Harm::Delete,
                copy,
                server,
            ));
        }
    }
    for (case, is_repaired, copy, server) in started {
        wait_for_scrub(&server).await;
        let metrics = server.kv().metrics().await.unwrap();
        assert!(
            metrics.contains("keelson_datastore_scrubs_with_damage_total 1\n"),
            "{case}"
        );
        wait_until(async || !server.kv().is_repairing() || server.kv().repair_obstacle().is_some()).await;
        assert_reports(&server, !is_repaired, &case).await;
        server.shutdown().await;
        if is_repaired {
            let server = Server::start(ours::options(copy.path())).await.expect(&case);
            assert_eq!(
                server.kv().range(everything()).await.unwrap().kvs.len() as u64,
                KEYS,
                "{case}"
            );
            server.shutdown().await;
        }
    }
}
