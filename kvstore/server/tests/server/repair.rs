//! A member alone repairs what it has a copy of, and serves the rest of what it has none of.

use crate::common::files::{self, Harm};
use crate::common::ours;
use crate::common::requests::{compaction, everything, get, put, txn};
use crate::damage_reports::{KEYS, filled, filled_without_copy, wait_for_scrub, wait_until};
use crate::damaged_files::fill;
use keelson_kvstore::{Server, archive};
use keelson_proto::etcdserverpb as pb;
use std::fs;
use std::path::Path;

async fn start(directory: &Path) -> Server {
    Server::start(ours::options(directory)).await.unwrap()
}

async fn hash_of_everything(server: &Server) -> u32 {
    let mut maintenance = pb::maintenance_client::MaintenanceClient::new(ours::connect(server).await);
    maintenance
        .hash_kv(pb::HashKvRequest::default())
        .await
        .unwrap()
        .get_ref()
        .hash
}

async fn save_snapshot(server: &Server, directory: &Path) {
    let mut maintenance = pb::maintenance_client::MaintenanceClient::new(ours::connect(server).await);
    let mut pieces = maintenance.snapshot(pb::SnapshotRequest {}).await.unwrap().into_inner();
    let mut bytes = Vec::new();
    while let Some(piece) = pieces.message().await.unwrap() {
        bytes.extend(piece.blob);
    }
    fs::create_dir_all(directory.join("snapshots")).unwrap();
    fs::write(directory.join("snapshots/saved.db"), bytes).unwrap();
}

/// Waits for the repair, stops the member, and checks its files.
async fn assert_heals(server: Server, directory: &Path) -> u32 {
    wait_for_scrub(&server).await;
    wait_until(async || !server.kv().is_repairing()).await;
    let hash = hash_of_everything(&server).await;
    server.shutdown().await;
    assert_eq!(archive::verify(directory, None).unwrap().problems, [""; 0]);
    assert_eq!(archive::hash_of_folder(directory, 0).unwrap().hash, hash);
    hash
}

#[tokio::test]
async fn damage_in_entries_that_the_tables_hold_is_set_aside() {
    let original = filled().await;
    let hash = archive::hash_of_folder(original.path(), 0).unwrap().hash;
    // The longer damage takes the headers of several frames.
    for length in [2, 4096] {
        let copy = files::copy(original.path());
        files::spoil_value(copy.path(), "wal", 30, length);
        assert_eq!(assert_heals(start(copy.path()).await, copy.path()).await, hash);
        assert!(files::has_files_set_aside(copy.path()));
    }
}

#[tokio::test]
async fn a_snapshot_and_the_log_repair_every_file_of_the_state_and_keep_the_later_writes() {
    let (directory, server) = ours::start_with(|options| options.snapshot_count = 25).await;
    server
        .kv()
        .lease_grant(pb::LeaseGrantRequest { id: 7, ttl: 600 })
        .await
        .unwrap();
    fill(&server, 0..30).await;
    save_snapshot(&server, directory.path()).await;
    fill(&server, 30..40).await;
    let hash = hash_of_everything(&server).await;
    server.shutdown().await;
    assert!(archive::check(directory.path()).unwrap().purged.is_some());

    let paths = files::list(directory.path())
        .into_iter()
        .filter(|path| path.starts_with("state"));
    for harm in [Harm::Delete, Harm::FlipMiddleByte, Harm::FlipFirstByte] {
        let cases = paths.clone().map(async |path| {
            let copy = files::copy(directory.path());
            harm.apply(&copy.path().join(&path));
            let server = start(copy.path()).await;
            assert_eq!(server.kv().lease_keep_alive(7).await.unwrap().ttl, 600);
            assert_eq!(
                assert_heals(server, copy.path()).await,
                hash,
                "{} {harm:?}",
                path.display()
            );
        });
        futures::future::join_all(cases).await;
    }
}

#[tokio::test]
async fn a_snapshot_of_another_history_repairs_nothing() {
    let directory = filled_without_copy().await;
    let (_other_directory, other) = ours::start().await;
    for number in 0..KEYS {
        other
            .kv()
            .put(put(&format!("key-{number}"), files::value(number + 1)))
            .await
            .unwrap();
    }
    save_snapshot(&other, directory.path()).await;
    other.shutdown().await;

    files::spoil_value(directory.path(), "sst", 50, 2);
    let server = start(directory.path()).await;
    wait_until(async || {
        server
            .kv()
            .repair_obstacle()
            .is_some_and(|text| text.contains("\"key-50\""))
    })
    .await;
    assert!(server.kv().range(get("key-50")).await.is_err());
    server.shutdown().await;
}

#[tokio::test]
async fn writes_go_on_without_a_copy_and_a_compaction_ends_the_damage() {
    let directory = filled_without_copy().await;
    files::spoil_value(directory.path(), "sst", 50, 2);
    let server = start(directory.path()).await;
    let kv = server.kv();

    // These depend on the value, and are refused before they are logged.
    assert!(
        kv.put(pb::PutRequest {
            ignore_value: true,
            ..put("key-50", "")
        })
        .await
        .is_err()
    );
    let by_value = pb::Compare {
        key: "key-50".into(),
        target: pb::compare::CompareTarget::Value.into(),
        ..Default::default()
    };
    assert!(
        kv.txn(txn(
            vec![by_value],
            vec![],
            vec![pb::request_op::Request::RequestPut(put("a", "b"))]
        ))
        .await
        .is_err()
    );
    // This takes effect, and only its response fails.
    let deletion = pb::DeleteRangeRequest {
        key: "key-4".into(),
        range_end: "key-7".into(),
        prev_kv: true,
    };
    assert!(kv.delete_range(deletion).await.is_err());
    let rest = kv.range(everything()).await.unwrap();
    assert_eq!(rest.count, 67);
    wait_until(async || kv.repair_obstacle().is_some()).await;
    let killed = files::copy(directory.path());
    server.shutdown().await;

    let server = start(killed.path()).await;
    assert_eq!(server.kv().range(everything()).await.unwrap().kvs, rest.kvs);
    server
        .kv()
        .compact(pb::CompactionRequest {
            physical: false,
            ..compaction(rest.header.unwrap().revision)
        })
        .await
        .unwrap();
    assert_heals(server, killed.path()).await;
    assert!(files::has_files_set_aside(killed.path()));
}

#[tokio::test]
async fn writes_go_on_when_rocksdb_meets_damage_while_it_merges_tables() {
    let directory = filled().await;
    let mut options = ours::options(directory.path());
    options.snapshot_count = 5;
    let server = Server::start(options).await.unwrap();
    wait_for_scrub(&server).await;
    // No request reads the tables of the index, and the next scrub is a day away.
    let values = files::largest(directory.path(), ".sst");
    let tables = files::list(directory.path())
        .into_iter()
        .map(|path| directory.path().join(path));
    for table in tables.filter(|path| path.extension().is_some_and(|end| end == "sst") && *path != values) {
        Harm::FlipFirstByte.apply(&table);
    }
    wait_until(async || {
        fill(&server, 0..6).await;
        server
            .kv()
            .metrics()
            .await
            .unwrap()
            .contains("keelson_datastore_repairs_total 1\n")
    })
    .await;
    assert_heals(server, directory.path()).await;
}

#[tokio::test]
async fn accepting_the_loss_of_a_damaged_entry_ends_the_damage() {
    let directory = filled().await;
    Harm::Delete.apply(&directory.path().join("state"));
    files::spoil_value(directory.path(), "wal", 30, 2);
    assert!(
        archive::check(directory.path())
            .unwrap_err()
            .to_string()
            .contains("--accept-log-loss")
    );
    archive::accept_log_loss(directory.path(), None).await.unwrap().unwrap();
    let server = start(directory.path()).await;
    assert_eq!(server.kv().range(everything()).await.unwrap().count, 30);
    assert_heals(server, directory.path()).await;
}

#[tokio::test]
async fn a_log_that_has_its_first_entry_repairs_a_table() {
    let directory = filled().await;
    let hash = archive::hash_of_folder(directory.path(), 0).unwrap().hash;
    files::spoil_value(directory.path(), "sst", 50, 2);
    assert_eq!(
        assert_heals(start(directory.path()).await, directory.path()).await,
        hash
    );
}

#[tokio::test]
async fn a_repair_during_the_start_is_counted() {
    let original = filled().await;
    for (lost, repairs) in [
        (None, 0),
        (Some("state"), 1),
        (Some("state/CURRENT"), 1),
        (Some("log-end"), 1),
    ] {
        let copy = files::copy(original.path());
        if let Some(name) = lost {
            Harm::Delete.apply(&copy.path().join(name));
        }
        let server = start(copy.path()).await;
        let metrics = server.kv().metrics().await.unwrap();
        assert!(
            metrics.contains(&format!("keelson_datastore_repairs_total {repairs}\n")),
            "{lost:?}"
        );
        server.shutdown().await;
    }
}

#[tokio::test]
async fn after_an_accepted_loss_only_the_snapshots_before_it_repair() {
    for is_snapshot_before_loss in [true, false] {
        let directory = filled_without_copy().await;
        let server = start(directory.path()).await;
        if is_snapshot_before_loss {
            save_snapshot(&server, directory.path()).await;
        }
        fill(&server, KEYS..KEYS + 10).await;
        if !is_snapshot_before_loss {
            save_snapshot(&server, directory.path()).await;
        }
        let killed = files::copy(directory.path());
        server.shutdown().await;
        files::spoil_value(killed.path(), "wal", KEYS + 5, 2);
        files::spoil_value(killed.path(), "sst", 50, 2);

        let new = killed.path().join("new");
        let recovered = archive::recover(&ours::options(killed.path()), new.clone(), 77, 1000).await;
        assert_eq!(
            [recovered.is_ok(), new.exists()],
            [is_snapshot_before_loss; 2],
            "{recovered:?}"
        );
        if is_snapshot_before_loss {
            let server = start(&new).await;
            let values = server.kv().range(everything()).await.unwrap().kvs;
            assert_eq!(values.len() as u64, KEYS + 5);
            server.shutdown().await;
        }
    }
}
