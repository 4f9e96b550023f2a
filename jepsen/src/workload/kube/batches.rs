//! A client of Keelson's batched watches. It shares no code with the server, and does not use a patch's checksum.
use super::api::{Access, Api, Lines};
use super::client::Client;
use super::informer::RETRY;
use super::object::seen;
use crate::history::{Kind, Seen};
use bytes::Buf;
use prost::Message;
use prost::encoding::{decode_key, decode_varint};
use rand::Rng;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::Duration;

const MEDIA_TYPE: &str = "application/vnd.keelson.watch-batches.v1";
const HEADER_BYTES: usize = 13;
const COMPRESSED: u8 = 0x80;
const PART: u8 = 0;
const LISTED: u8 = 2;
const ERROR: u8 = 3;

#[derive(Message)]
struct Batch {
    #[prost(message, repeated, tag = "1")]
    records: Vec<Record>,
}

#[derive(Message)]
struct Record {
    #[prost(string, tag = "1")]
    key: String,
    #[prost(int64, tag = "2")]
    revision: i64,
    #[prost(bytes = "vec", optional, tag = "3")]
    whole: Option<Vec<u8>>,
    #[prost(bytes = "vec", optional, tag = "4")]
    patch: Option<Vec<u8>>,
}

fn patched(old: &[u8], mut patch: &[u8]) -> Option<Vec<u8>> {
    let (mut new, mut from) = (Vec::new(), old);
    loop {
        match (decode_key(&mut patch).ok()?.0, decode_varint(&mut patch).ok()? as usize) {
            (1, offset) => from = old.get(offset..)?,
            (2, len) => new.extend(from.get(..len)?),
            (3, len) => new.extend(patch.split_off(..len)?),
            _ => return Some(new),
        }
    }
}

/// The client's copy of the objects: the revision and the text of each.
#[derive(Default)]
struct Mirror {
    objects: BTreeMap<String, (i64, Vec<u8>)>,
    /// `None` before the end of the first list.
    revision: Option<i64>,
}

impl Mirror {
    /// What does not fit leaves an empty text, so that the object is missing from the record.
    fn apply(&mut self, record: Record) {
        let (_, old) = self.objects.remove(&record.key).unwrap_or_default();
        let text = record
            .whole
            .or_else(|| Some(patched(&old, &record.patch?).unwrap_or_default()));
        self.objects
            .extend(text.map(|text| (record.key, (record.revision, text))));
    }

    fn items(&self) -> Vec<Seen> {
        let read = |(revision, text): &(i64, Vec<u8>)| {
            let mut object: Value = serde_json::from_slice(text).ok()?;
            object
                .get_mut("metadata")?
                .as_object_mut()?
                .insert("resourceVersion".into(), revision.to_string().into());
            seen(&object)
        };
        self.objects.values().filter_map(read).collect()
    }

    /// Returns when the stream ends.
    async fn read(&mut self, mut stream: Lines, mut record: impl FnMut(Value)) -> Option<()> {
        let mut records = Vec::new();
        loop {
            let mut header = stream.take(HEADER_BYTES).await?;
            let (len, flags, revision) = (header.get_u32(), header.get_u8(), header.get_i64());
            let (kind, mut payload) = (flags & !COMPRESSED, stream.take(len as usize).await?);
            if kind == ERROR {
                return self.revision.take().map(drop);
            }
            if flags != kind {
                payload = zstd::decode_all(&payload[..]).unwrap_or_default().into();
            }
            records.extend(Batch::decode(payload).unwrap_or_default().records);
            if kind != PART {
                records.drain(..).for_each(|record| self.apply(record));
                self.revision = (kind == LISTED || self.revision.is_some()).then_some(revision);
                record(json!({"rv": revision, "items": self.items(), "more": false, "remaining": null}));
            }
        }
    }
}

/// Follows the objects of one color at changing servers until the run stops. It ends at once with upstream's server.
pub async fn follow(mut client: Client, access: Access, color: &str) {
    let (mut mirror, env) = (Mirror::default(), client.env.clone());
    let selector = if color.is_empty() {
        String::new()
    } else {
        format!("color%3D{color}")
    };
    let asked = json!({"rv": "0", "match": "", "color": color, "limit": 0, "token": "", "walk": 0, "page": 0});
    while !env.stopped() {
        let start = match mirror.revision.filter(|_| !client.one_in(4)) {
            Some(revision) => format!("resourceVersion={revision}"),
            None => {
                mirror = Mirror::default();
                "sendInitialEvents=true&resourceVersionMatch=NotOlderThan".into()
            }
        };
        let (server, length) = (client.any(), Duration::from_millis(client.rng.random_range(300..3_000)));
        let query = "watch=true&allowWatchBookmarks=true&includeDamaged=true&keelson.io/fields=*";
        let path = format!("{}?{query}&labelSelector={selector}&{start}", client.config_maps());
        if let Ok(Ok(stream)) = Api::new(&access, server)
            .stream_as(&path, &format!("{MEDIA_TYPE},application/json"))
            .await
        {
            if stream.content_type.as_ref().is_none_or(|served| served != MEDIA_TYPE) {
                return;
            }
            let record = |content| {
                client.line(Kind::Invoke, server, "list", asked.clone(), None);
                client.line(Kind::Ok, server, "list", content, None);
            };
            // However it ends, the next stream goes on from the mirror.
            let _ = tokio::time::timeout(length, mirror.read(stream, record)).await;
        }
        env.rest(RETRY).await;
    }
}
