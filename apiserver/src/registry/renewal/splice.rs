//! Recognizes a renewal by comparing the request with the one that a kubelet would send. No I/O.
use crate::registry::WriteRequest;
use jiff::Timestamp;
use keelson_machinery::codec::wire::{self, Payload, Record, Records};
use keelson_machinery::codec::{self, MAGIC};
use keelson_storage::KeyValue;

const API_VERSION: &str = "coordination.k8s.io/v1";
/// Paths of protobuf tags, from the envelope on.
const MESSAGE: &[u32] = &[2];
const DELETION_TIME: &[u32] = &[2, 1, 9];
const HOLDER: &[u32] = &[2, 2, 1];
const DURATION: &[u32] = &[2, 2, 2];
const RENEW_TIME: &[u32] = &[2, 2, 4];
const OWNER: &[u32] = &[2, 1, 17];
const OWNER_TIME: &[u32] = &[2, 1, 17, 4];

/// What the body of a request is.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Sent {
    /// As from our kubelet.
    MergePatch,
    /// The whole Lease, as from the stock kubelet.
    Protobuf,
    /// The whole Lease.
    Json,
}

/// The record of `tag`, if there is exactly one.
fn only(message: &[u8], tag: u32) -> Option<Record<'_>> {
    let (mut records, mut found) = (Records::new(message), None);
    while let Some(record) = records.next_record().ok()? {
        if record.tag == tag && found.replace(record).is_some() {
            return None;
        }
    }
    found
}

fn at<'a>(message: &'a [u8], path: &[u32]) -> Option<Payload<'a>> {
    path.iter().try_fold(Payload::Bytes(message), |outer, tag| {
        Some(only(outer.bytes().ok()?, *tag)?.payload)
    })
}

fn bytes_at<'a>(message: &'a [u8], path: &[u32]) -> Option<&'a [u8]> {
    at(message, path)?.bytes().ok()
}

/// Appends `message` with another time at `path`.
fn put_with_time(message: &[u8], path: &[u32], time: Timestamp, out: &mut Vec<u8>) -> Option<()> {
    let Some((tag, rest)) = path.split_first() else {
        wire::put_int(1, time.as_second(), out);
        wire::put_int(2, i64::from(time.subsec_microsecond()) * 1000, out);
        return Some(());
    };
    let record = only(message, *tag)?;
    let inner = record.payload.bytes().ok()?;
    out.extend_from_slice(&message[..record.start]);
    wire::put_nested(*tag, out, |out| put_with_time(inner, rest, time, out).ok_or(())).ok()?;
    out.extend_from_slice(&message[record.end..]);
    Some(())
}

/// The time that the request seems to have. The comparison with the whole request proves it.
fn sent_time(sent: Sent, body: &[u8]) -> Option<Timestamp> {
    let (seconds, nanos) = if sent == Sent::Protobuf {
        let time = bytes_at(body.strip_prefix(&MAGIC)?, RENEW_TIME)?;
        let [seconds, nanos] = [1, 2].map(|tag| at(time, &[tag])?.varint().ok());
        (seconds?.try_into().ok()?, nanos?.try_into().ok()?)
    } else {
        codec::time::parse(
            str::from_utf8(body)
                .ok()?
                .split_once("\"renewTime\":\"")?
                .1
                .split('"')
                .next()?,
        )?
    };
    Timestamp::new(seconds, nanos.try_into().ok()?)
        .ok()
        .filter(|_| seconds > 0)
}

/// Whether the one entry of `managedFields` is the manager's, and has the time already.
fn is_owned(envelope: &[u8], manager: &str) -> Option<bool> {
    let entry = bytes_at(envelope, OWNER)?;
    let texts = [(1, manager), (2, "Update"), (3, API_VERSION), (8, "")];
    let (_, spec) = str::from_utf8(bytes_at(entry, &[7, 1])?)
        .ok()?
        .rsplit_once("\"f:spec\":")?;
    Some(
        texts
            .iter()
            .all(|(tag, text)| bytes_at(entry, &[*tag]) == Some(text.as_bytes()))
            && spec.contains("\"f:renewTime\""),
    )
}

/// The value to store, if `body` changes just the `renewTime` of `old`.
pub fn renewed(ask: &WriteRequest, old: &KeyValue, sent: Sent, body: &[u8]) -> Option<Vec<u8>> {
    let (before, time) = (old.value.strip_prefix(&MAGIC)?, sent_time(sent, body)?);
    let mut after = Vec::with_capacity(before.len() + 8);
    put_with_time(before, RENEW_TIME, time, &mut after)?;
    if after == before || at(before, DELETION_TIME).is_some() || !is_owned(before, &ask.manager)? {
        return None;
    }
    let (message, mut expected) = (bytes_at(&after, MESSAGE)?, Vec::with_capacity(body.len()));
    match sent {
        Sent::MergePatch => {
            let holder = (bytes_at(before, HOLDER)? == ask.name.as_bytes()).then_some(&ask.name)?;
            let seconds = at(before, DURATION)?.varint().ok()?;
            let spec =
                format!(r#""holderIdentity":"{holder}","leaseDurationSeconds":{seconds},"renewTime":"{time:.6}""#);
            expected = format!(r#"{{"spec":{{{spec}}}}}"#).into();
        }
        Sent::Protobuf => {
            let mut versioned = Vec::with_capacity(body.len());
            codec::splice_resource_version(message, old.mod_revision, &mut versioned).ok()?;
            codec::wrap_envelope(API_VERSION, "Lease", &versioned, &mut expected);
        }
        Sent::Json => {
            let gvk = Some((API_VERSION, "Lease"));
            codec::proto_to_json(
                ask.resource.type_id()?,
                message,
                gvk,
                Some(old.mod_revision),
                &mut expected,
            )
            .ok()?;
            expected.extend(body.last().filter(|last| **last == b'\n'));
        }
    }
    let mut new = (body == expected).then(|| MAGIC.to_vec())?;
    put_with_time(
        &after,
        OWNER_TIME,
        Timestamp::from_second(Timestamp::now().as_second()).ok()?,
        &mut new,
    )?;
    Some(new)
}
