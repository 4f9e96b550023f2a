//! The datastore of k3s or kubeadm, as `keelson import` reads it.

use crate::operations::import::report::ImportReport;
use crate::operations::import::{IMPORTED, source};
use crate::seeds::Target;
use bytes::Bytes;
use keelson_bolt::{Tree, Writer};
use keelson_kinds::{Kind, stored};
use keelson_proto::mvccpb::KeyValue;
use keelson_stdx::failure::Result;
use std::collections::BTreeMap;
use std::path::Path;

/// The values of an input's first byte. After any other, the rest is a list of rows that goes directly to the report.
const WHOLE_FILE: u8 = 0;
const ROWS_OF_KINE: u8 = 1;
/// What stands between two rows. A row is a key, a space and a value. Without the space, it deletes the key.
const SEPARATOR: u8 = 0xfe;
const NODES: &str = "/registry/minions/";

/// A byte that says what follows: a whole file of SQLite or bbolt, or rows.
///
/// Exactly the live rows of kine's log are read, in the order of their last change. Every object keeps its key and
/// bytes, except a Node: that stays readable, and gets the annotation with which its machine may join.
pub fn imported_data(input: &[u8]) {
    let Some((form, rest)) = input.split_first() else {
        return;
    };
    match *form {
        WHOLE_FILE => {
            let directory = tempfile::tempdir().unwrap();
            let file = directory.path().join("state.db");
            std::fs::write(&file, rest).unwrap();
            check_report(read(&file).unwrap_or_default());
        }
        ROWS_OF_KINE => {
            let directory = tempfile::tempdir().unwrap();
            let file = directory.path().join("state.db");
            write_kine(&file, rest);
            assert_eq!(read(&file).unwrap(), live_records(rest));
        }
        _ => check_report(live_records(rest)),
    }
}

fn read(file: &Path) -> Result<Vec<KeyValue>> {
    source::read(file, |records| records.map(|row| Ok(row?.1)).collect())
}

fn check_report(records: Vec<KeyValue>) {
    let mut report = ImportReport::default();
    for record in records {
        let Ok(Some(kept)) = report.take(record.clone()) else {
            continue;
        };
        assert!(kept.key == record.key && kept.key.starts_with(b"/registry/"));
        if kept.value != record.value {
            assert!(kept.key.starts_with(NODES.as_bytes()));
            let node = stored::decode(kind("nodes"), &kept.value, 1).unwrap();
            assert_eq!(node["metadata"]["annotations"][IMPORTED], "");
        }
    }
    report.finish();
}

fn kind(plural: &str) -> &'static Kind {
    let kinds = keelson_kinds::built_in();
    kinds.iter().find(|kind| kind.plural == plural).unwrap()
}

/// Returns the revision, key and value of each row.
fn rows(text: &[u8]) -> impl Iterator<Item = (i64, &[u8], Option<&[u8]>)> {
    (1..).zip(text.split(|byte| *byte == SEPARATOR)).map(|(revision, row)| {
        let mut parts = row.splitn(2, |byte| *byte == b' ');
        (revision, parts.next().unwrap(), parts.next())
    })
}

fn live_records(text: &[u8]) -> Vec<KeyValue> {
    let last: BTreeMap<_, _> = rows(text).map(|(revision, key, _)| (key, revision)).collect();
    let live = rows(text).filter(|(revision, key, _)| last[key] == *revision);
    live.filter_map(|(revision, key, value)| {
        Some(KeyValue {
            key: Bytes::copy_from_slice(key),
            value: Bytes::copy_from_slice(value?),
            create_revision: revision,
            mod_revision: revision,
            version: 1,
            lease: 0,
        })
    })
    .collect()
}

fn write_kine(file: &Path, text: &[u8]) {
    let database = rusqlite::Connection::open(file).unwrap();
    // Small pages keep the file short, which makes it a better seed.
    let schema = "PRAGMA page_size = 512; PRAGMA journal_mode = OFF; PRAGMA synchronous = OFF; BEGIN;
        CREATE TABLE kine (id INTEGER PRIMARY KEY, name, created, deleted, create_revision, lease, value);
        CREATE INDEX names ON kine (name, id)";
    database.execute_batch(schema).unwrap();
    let mut insert = database
        .prepare("INSERT INTO kine VALUES (?, ?, 1, ?, 0, NULL, ?)")
        .unwrap();
    for (revision, key, value) in rows(text) {
        insert.execute((revision, key, value.is_none(), value)).unwrap();
    }
    database.execute_batch("COMMIT").unwrap();
}

/// Returns a file of etcd with one short key.
fn etcd_file(path: &Path) -> Vec<u8> {
    let mut writer = Writer::create(std::fs::File::create_new(path).unwrap()).unwrap();
    let mut tree = Tree::new();
    let revision = [&2_u64.to_be_bytes()[..], b"_", &[0; 8]].concat();
    let record = b"\x0a\x13/registry/minions/a\x10\x02\x18\x02\x20\x01\x2a\x0f{\"metadata\":{}}";
    tree.put(&mut writer, &revision, record).unwrap();
    let keys = tree.finish(&mut writer).unwrap();
    writer.finish([("key".into(), keys)].into()).unwrap();
    std::fs::read(path).unwrap()
}

pub(crate) fn target() -> Target {
    let lines: Vec<&str> = include_str!("../seeds/imported_rows.txt").lines().collect();
    let mut seeds = Vec::new();
    for line in &lines {
        seeds.push([&[2], line.as_bytes()].concat());
        // k3s stores the built-in kinds as protobuf.
        if let Some((key, text)) = line.split_once(' ')
            && let Ok(object) = serde_json::from_str::<serde_json::Value>(text)
            && let Some(kind) = keelson_kinds::built_in()
                .iter()
                .find(|kind| object["kind"] == *kind.kind)
        {
            seeds.push([&[2], key.as_bytes(), b" ", &stored::to_bytes(kind, object).unwrap()].concat());
        }
    }
    let log = [
        lines[0],
        "/registry/a 1",
        "/registry/b 2",
        "/registry/a",
        "/registry/b 3",
    ];
    let log = log.map(str::as_bytes).join(&SEPARATOR);
    let directory = tempfile::tempdir().unwrap();
    let kine = directory.path().join("state.db");
    write_kine(&kine, &log);
    seeds.push([vec![WHOLE_FILE], std::fs::read(kine).unwrap()].concat());
    seeds.push([vec![WHOLE_FILE], etcd_file(&directory.path().join("db"))].concat());
    seeds.push([vec![ROWS_OF_KINE], log].concat());
    ("imported_data", imported_data, seeds)
}
