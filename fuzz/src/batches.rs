//! Batched watches, as a node reads them and as the API server writes them.

use crate::seeds::Target;
use bytes::BytesMut;
use keelson_machinery::batch::{self, Content, Frame, FrameKind, Writer};
use keelson_machinery::codec::Error;
use std::collections::BTreeMap;

/// The text of each object, by its key.
type Objects = BTreeMap<Vec<u8>, Vec<u8>>;

/// The first byte is the size of the pieces in which a stream arrives. The rest is used in two ways.
///
/// As a stream, it gives the same objects in pieces as at once. As lines of a key's byte and a text, it is a history of
/// changes: a node that reads what the server writes about them has the server's objects after each batch.
pub fn batched_watch(input: &[u8]) {
    let Some((size, rest)) = input.split_first() else {
        return;
    };
    let size = usize::from(*size) + 1;
    let mut at_once = Objects::new();
    let mut in_pieces = Objects::new();
    let revision = read(rest, rest.len().max(1), &mut at_once).ok();
    assert_eq!(read(rest, size, &mut in_pieces).ok(), revision);
    assert_eq!(in_pieces, at_once);

    let mut server = Objects::new();
    let mut node = Objects::new();
    let changes: Vec<&[u8]> = rest.split(|byte| *byte == b'\n').collect();
    for (revision, changes) in (1..).zip(changes.chunks(size)) {
        let stream = write(changes, revision, &mut server);
        assert_eq!(read(&stream, size, &mut node).unwrap(), revision);
        assert_eq!(node, server);
    }
}

/// Applies the changes to `objects`, and returns their batch. An empty text deletes its object.
fn write(changes: &[&[u8]], revision: u64, objects: &mut Objects) -> bytes::Bytes {
    let mut writer = Writer::default();
    for (key, text) in changes.iter().filter_map(|change| change.split_at_checked(1)) {
        let after = Some(text).filter(|text| !text.is_empty());
        let before = match after {
            Some(text) => objects.insert(key.into(), text.into()),
            None => objects.remove(key),
        };
        writer.change(key, revision, before.as_deref(), after);
    }
    writer.finish(revision)
}

/// Applies a stream to `objects`, and returns the revision of its last frame.
fn read(stream: &[u8], piece_bytes: usize, objects: &mut Objects) -> Result<u64, Error> {
    let mut buffer = BytesMut::new();
    let mut revision = 0;
    for piece in stream.chunks(piece_bytes) {
        buffer.extend_from_slice(piece);
        while let Some(frame) = Frame::take(&mut buffer)? {
            revision = frame.header.revision;
            for record in batch::records(&frame.into_payload()?)? {
                let before = objects.remove(record.key).unwrap_or_default();
                let after = match record.content {
                    Content::Whole(text) => text.to_vec(),
                    Content::Patch(patch) => batch::apply(&before, patch)?,
                    Content::Deleted => continue,
                };
                objects.insert(record.key.into(), after);
            }
        }
    }
    Ok(revision)
}

pub(crate) fn target() -> Target {
    let history = r#"a{"endpoints":[{"addresses":["10.0.0.1"],"ready":true},{"addresses":["10.0.0.2"],"ready":true}]}
b{"spec":{"clusterIP":"10.96.0.1","ports":[{"port":443}]}}
a{"endpoints":[{"addresses":["10.0.0.2"],"ready":true},{"addresses":["10.0.0.3"],"ready":false}]}
b"#;
    let changes: Vec<&[u8]> = history.lines().map(str::as_bytes).collect();
    let mut objects = Objects::new();
    // Short batches are not compressed, so that mutations reach their records.
    let short: Vec<_> = changes.chunks(1).map(|one| write(one, 1, &mut objects)).collect();
    let compressed = write(&changes, 2, &mut Objects::new());
    let end = [
        batch::frame(FrameKind::Listed, 2, &[]),
        batch::frame(FrameKind::Error, 0, br#"{"code":410}"#),
    ];
    let seeds = vec![
        [&[1], history.as_bytes()].concat(),
        [vec![6], short.concat()].concat(),
        [&[40], &compressed[..], &end.concat()].concat(),
    ];
    ("batched_watch", batched_watch, seeds)
}
