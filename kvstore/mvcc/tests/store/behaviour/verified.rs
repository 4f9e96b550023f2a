//! A store that nobody has open is checked as a whole.
use super::*;
use keelson_mvcc::verify;

/// Checks the store after `damage` was done to its column families.
fn problems(damage: impl FnOnce(&rocksdb::DB)) -> Vec<String> {
    let f = Fixture::new();
    f.apply(grant(5, 60)).unwrap();
    let request = then(vec![put_op("a", 5), put_op("b", 0)]);
    f.txn(request).unwrap();
    f.put("a", "1");
    f.delete("b");
    assert_eq!(f.compact(2), None);
    f.store.flush().unwrap();
    let Fixture { store, dir } = f;
    drop(store);
    let families = ["default", "meta", "key", "data"];
    let db = rocksdb::DB::open_cf(&rocksdb::Options::default(), dir.path(), families).unwrap();
    damage(&db);
    db.flush_cf(db.cf_handle("key").unwrap()).unwrap();
    db.flush_cf(db.cf_handle("data").unwrap()).unwrap();
    drop(db);
    let found = verify(&common::options(dir.path())).unwrap();
    assert_eq!((found.revision, found.compacted, found.trimmed), (4, 2, -1));
    assert_eq!((found.applied.index, found.leases), (5, 1));
    if found.problems.is_empty() {
        assert_eq!((found.versions, found.live_keys), (4, 1));
    }
    found.problems
}

/// The row of a column family that has this number.
fn row(db: &rocksdb::DB, cf: &str, n: usize) -> (Box<[u8]>, Box<[u8]>) {
    let cf = db.cf_handle(cf).unwrap();
    let mut rows = db.iterator_cf(cf, rocksdb::IteratorMode::Start);
    rows.nth(n).unwrap().unwrap()
}

#[test]
fn damage_is_named() {
    assert_eq!(problems(|_| {}), [""; 0]);
    let lost = problems(|db| {
        let (key, _) = row(db, "data", 0);
        db.delete_cf(db.cf_handle("data").unwrap(), key).unwrap();
    });
    assert_eq!(lost, ["`data` has 3 rows and `key` has 4"]);
    let swapped = problems(|db| {
        let (first, (second, _)) = (row(db, "data", 0), row(db, "data", 2));
        db.put_cf(db.cf_handle("data").unwrap(), second, first.1).unwrap();
    });
    assert_eq!(swapped, ["revision 3.0: its record is of another revision"]);
    let strange = problems(|db| {
        let (key, record) = row(db, "data", 3);
        let data = db.cf_handle("data").unwrap();
        db.put_cf(data, b"strange", &record).unwrap();
        let mut later = key.to_vec();
        later[7] = 9;
        db.put_cf(data, later, record).unwrap();
    });
    let expected = [
        "revision 9.0: it is above the store's revision",
        "revision 9.0: its record is of another revision",
        "revision 9.0: its key's rows in `key` do not name it",
        "`data` has a row strange that is no revision",
        "`data` has 6 rows and `key` has 4",
    ];
    assert_eq!(strange, expected);
}

#[test]
fn a_lost_lease_matters_only_to_the_latest_version() {
    let with_lost_lease = |n| {
        problems(|db| {
            let (key, record) = row(db, "data", n);
            let mut kv: keelson_proto::mvccpb::KeyValue = prost::Message::decode(&*record).unwrap();
            kv.lease = 6;
            db.put_cf(db.cf_handle("data").unwrap(), key, prost::Message::encode_to_vec(&kv))
                .unwrap();
        })
    };
    assert_eq!(with_lost_lease(0), [""; 0]);
    assert_eq!(
        with_lost_lease(2),
        ["revision 3.0: its key hangs on a lease that is not there"]
    );
}

#[test]
fn problems_beyond_twenty_are_counted() {
    let found = problems(|db| {
        for n in 0..25 {
            db.put_cf(db.cf_handle("data").unwrap(), format!("strange{n}"), b"")
                .unwrap();
        }
    });
    assert_eq!(found[20..], ["and 6 more"]);
}
