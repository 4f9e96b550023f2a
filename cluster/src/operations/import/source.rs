//! Reads the datastore of another cluster: a snapshot or database of etcd, or the SQLite file of kine.

use bytes::Bytes;
use keelson_bolt::Reader;
use keelson_bolt::etcd::{Keys, RevKey, decode_record};
use keelson_proto::mvccpb::KeyValue;
use keelson_stdx::failure::{Context, Failure, Result};
use rusqlite::{Connection, OpenFlags};
use std::collections::HashMap;
use std::io::Read;
use std::path::Path;

/// The query for the live keys. kine keeps a log: the last row of a name is its state, and a row's id is its revision.
const LIVE_ROWS: &str = "SELECT id, CAST(name AS BLOB), CASE WHEN created THEN id ELSE create_revision END, IFNULL(lease, 0), \
    CAST(IFNULL(value, '') AS BLOB) FROM kine WHERE id IN (SELECT MAX(id) FROM kine GROUP BY name) AND NOT deleted ORDER BY id";

/// The keys that exist, in the order of their last change.
pub type Records<'a> = &'a mut dyn Iterator<Item = Result<(RevKey, KeyValue)>>;

/// Passes the records of the file to `work`.
pub fn read<T>(path: &Path, work: impl FnOnce(Records<'_>) -> Result<T>) -> Result<T> {
    let reading = || format!("read {}", path.display());
    let mut magic = Vec::new();
    std::fs::File::open(path)
        .and_then(|file| file.take(16).read_to_end(&mut magic))
        .context(reading)?;
    if magic.starts_with(b"PK") {
        return Err(Failure::new(format!(
            "{} is compressed: unzip it first",
            path.display()
        )));
    }
    if magic == b"SQLite format 3\0" {
        let database = Connection::open_with_flags(path, OpenFlags::SQLITE_OPEN_READ_ONLY).context(reading)?;
        let mut query = database
            .prepare(LIVE_ROWS)
            .context(|| format!("read {} as the state.db of k3s", path.display()))?;
        return work(
            &mut query
                .query_map([], from_row)
                .context(reading)?
                .map(|row| row.context(reading)),
        );
    }
    let reader = Reader::open(path).context(|| {
        format!(
            "{} is neither a snapshot of etcd nor the state.db of k3s",
            path.display()
        )
    })?;
    keelson_bolt::snapshot::check_sum(path).context(reading)?;
    let keys = reader.check().and_then(|()| Keys::of(&reader)).context(reading)?;
    let versions = || {
        keys.iter().map(|row| {
            row.and_then(|(at, bytes)| Ok((at, decode_record(at, bytes)?)))
                .context(reading)
        })
    };
    let last: HashMap<Vec<u8>, RevKey> = versions()
        .map(|row| row.map(|(at, record)| (record.key.to_vec(), at)))
        .collect::<Result<_>>()?;
    work(
        &mut versions()
            .filter(|row| !matches!(row, Ok((at, record)) if at.tombstone || last.get(&record.key[..]) != Some(at))),
    )
}

fn from_row(row: &rusqlite::Row<'_>) -> rusqlite::Result<(RevKey, KeyValue)> {
    let main = row.get(0)?;
    let bytes = |column| row.get::<_, Vec<u8>>(column).map(Bytes::from);
    let record = KeyValue {
        key: bytes(1)?,
        create_revision: row.get(2)?,
        mod_revision: main,
        version: 1,
        lease: row.get(3)?,
        value: bytes(4)?,
    };
    Ok((
        RevKey {
            main,
            ..RevKey::default()
        },
        record,
    ))
}
