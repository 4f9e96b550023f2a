//! A folder that etcdutl has restored is taken in at the first start, also when that start is cut short.

use super::{serve, serve_with};
use crate::common::etcd::{Etcd, connect, etcdctl, restore_with_etcdutl, text};
use crate::common::free;
use crate::common::ours::refusal;
use keelson_bolt::Error;
use keelson_bolt::etcd::{FileSink, RevKey, Versions, write};
use keelson_kvstore::Options;
use keelson_kvstore::archive::{is_of_etcd, verify};
use keelson_proto::mvccpb::KeyValue;
use prost::Message;
use std::path::{Path, PathBuf};

/// Puts of one key.
struct Puts(std::ops::RangeInclusive<i64>);

impl Versions for Puts {
    type Error = Error;
    fn next(&mut self) -> Result<Option<(RevKey, bytes::Bytes)>, Error> {
        Ok(self.0.next().map(|main| {
            let kv = KeyValue {
                key: "k".into(),
                value: main.to_string().into(),
                create_revision: 2,
                mod_revision: main,
                version: main - 1,
                lease: 0,
            };
            let rev = RevKey {
                main,
                ..RevKey::default()
            };
            (rev, kv.encode_to_vec().into())
        }))
    }
}

/// What etcdutl makes of a file with one key.
fn restored_folder(dir: &Path, extra: &[&str]) -> PathBuf {
    let file = dir.join("snapshot.db");
    let mut sink = FileSink::create(std::fs::File::create(&file).unwrap()).unwrap();
    write(&mut sink, &Default::default(), &mut Puts(2..=9)).unwrap();
    sink.finish().unwrap();
    let data_dir = dir.join("data");
    restore_with_etcdutl(&file, &data_dir, &[&["--skip-hash-check"], extra].concat());
    data_dir
}

fn copy(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        let target = to.join(entry.file_name());
        if entry.file_type().unwrap().is_dir() {
            copy(&entry.path(), &target);
        } else {
            std::fs::copy(entry.path(), target).unwrap();
        }
    }
}

/// The folder has the data, and nothing of etcd's any more.
#[track_caller]
fn check(url: &str, data_dir: &Path, value: &str) {
    assert_eq!(etcdctl(url, &["get", "k", "--print-value-only"]), format!("{value}\n"));
    assert!(!data_dir.join("member").exists() && !data_dir.join("TAKING-IN").exists());
    assert!(!is_of_etcd(data_dir, None));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs etcdctl")]
async fn a_start_that_was_cut_short_is_finished_by_the_next() {
    let dir = tempfile::tempdir().unwrap();
    let data_dir = restored_folder(dir.path(), &[]);
    let etcds = dir.path().join("copy");
    copy(&data_dir.join("member"), &etcds);

    // Cut short while the new form was made: some of it is there.
    std::fs::write(data_dir.join("TAKING-IN"), "").unwrap();
    std::fs::create_dir(data_dir.join("state")).unwrap();
    std::fs::write(data_dir.join("state/CURRENT"), "MANIFEST-000001\n").unwrap();
    let (server, url) = serve(&data_dir).await;
    connect(&url).await;
    check(&url, &data_dir, "9");
    etcdctl(&url, &["put", "k", "later"]);
    server.shutdown().await;

    // Cut short before the old form was gone: it is not taken in again.
    copy(&etcds, &data_dir.join("member"));
    std::fs::write(data_dir.join("TAKING-IN"), "").unwrap();
    let (server, url) = serve(&data_dir).await;
    connect(&url).await;
    check(&url, &data_dir, "later");
    server.shutdown().await;
    let found = verify(&data_dir, None).unwrap();
    assert!(found.problems.is_empty(), "{:?}", found.problems);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs etcdctl")]
async fn a_log_in_a_folder_of_its_own_is_found_there() {
    let dir = tempfile::tempdir().unwrap();
    let wal_dir = dir.path().join("wal");
    let data_dir = restored_folder(dir.path(), &["--wal-dir", text(&wal_dir)]);
    let refused = refusal(Options::new("default", &data_dir)).await;
    assert!(refused.contains("name its folder with --wal-dir"), "{refused}");
    for _ in 0..2 {
        let (server, url) = serve_with(&data_dir, Some(&wal_dir)).await;
        connect(&url).await;
        check(&url, &data_dir, "9");
        server.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs etcd")]
async fn a_folder_that_an_etcd_has_run_on_is_refused_and_left_as_it_is() {
    let dir = tempfile::tempdir().unwrap();
    let peer_url = free::url();
    let cluster = format!("--initial-cluster=default={peer_url}");
    let own = format!("--initial-advertise-peer-urls={peer_url}");
    let data_dir = restored_folder(dir.path(), &[&cluster, &own]);
    let etcd = Etcd::start(&data_dir, &peer_url);
    connect(&etcd.url).await;
    let refused = refusal(Options::new("default", &data_dir)).await;
    assert!(refused.contains("is in use"), "{refused}");
    drop(etcd);
    let refused = refusal(Options::new("default", &data_dir)).await;
    assert!(refused.contains("etcdctl snapshot save"), "{refused}");
    let names = std::fs::read_dir(&data_dir).unwrap().map(|e| e.unwrap().file_name());
    assert_eq!(names.collect::<Vec<_>>(), ["member"]);
}
