//! Batched watches: the format in which one stream of changes reaches thousands of nodes.
//!
//! The stream is a sequence of frames: four bytes of the payload's length, one of [`FrameKind`] with [`COMPRESSED`], eight
//! of a revision, all big-endian, and the payload. The payload of a batch is protobuf: field 1 repeats, with a [`Record`]
//! in each. Objects are JSON without their resourceVersion, and a changed object is a patch of its last text.

mod patch;

use crate::codec::Error;
use crate::codec::wire::{self, Records};
use bytes::{Buf, Bytes, BytesMut};
pub use patch::apply;

/// The media type, in `Accept` and `Content-Type`.
pub const MEDIA_TYPE: &str = "application/vnd.keelson.watch-batches.v1";
/// The bit that marks a payload as one frame of zstd.
pub const COMPRESSED: u8 = 0x80;
/// What stands before a payload.
pub const HEADER_BYTES: usize = 13;

/// A payload ends with the record that makes it this long.
const PAYLOAD_BYTES: usize = 256 << 10;
/// Room for the largest object after that.
const PAYLOAD_BYTES_MAX: usize = 64 << 20;
const LEVEL: i32 = 3;

/// What a frame is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FrameKind {
    /// Records that count only together with those that follow, up to a [`FrameKind::Batch`].
    Part = 0,
    /// Records after which the client is at the frame's revision.
    Batch = 1,
    /// The batches so far were all objects that exist at the frame's revision.
    Listed = 2,
    /// A `Status` in JSON. It is the last frame.
    Error = 3,
}

/// What stands before a payload.
#[derive(Clone, Copy, Debug)]
pub struct Header {
    /// The length of the payload.
    pub len: usize,
    /// What the payload is.
    pub kind: FrameKind,
    /// 0 in a part and in an error.
    pub revision: u64,
    is_compressed: bool,
}

fn malformed(what: impl std::fmt::Display) -> Error {
    Error::Decode(format!("batched watch: {what}"))
}

impl Header {
    /// Fails for a kind or a length that no server sends.
    pub fn parse(bytes: &[u8; HEADER_BYTES]) -> Result<Header, Error> {
        let mut bytes = &bytes[..];
        let (len, flags, revision) = (bytes.get_u32() as usize, bytes.get_u8(), bytes.get_u64());
        let kinds = [FrameKind::Part, FrameKind::Batch, FrameKind::Listed, FrameKind::Error];
        let kind = kinds
            .get(usize::from(flags & !COMPRESSED))
            .filter(|_| len <= PAYLOAD_BYTES_MAX);
        Ok(Header {
            len,
            kind: *kind.ok_or_else(|| malformed("invalid header"))?,
            revision,
            is_compressed: flags & COMPRESSED != 0,
        })
    }
}

/// A frame as it arrived.
pub struct Frame {
    /// Its header.
    pub header: Header,
    payload: Bytes,
}

impl Frame {
    /// Takes the first frame out of `buffer`, if it has arrived whole.
    pub fn take(buffer: &mut BytesMut) -> Result<Option<Frame>, Error> {
        let header = buffer.first_chunk().map(Header::parse).transpose()?;
        let whole = header.filter(|header| buffer.len() >= HEADER_BYTES + header.len);
        Ok(whole.map(|header| {
            buffer.advance(HEADER_BYTES);
            Frame {
                header,
                payload: buffer.split_to(header.len).freeze(),
            }
        }))
    }

    /// The payload, decompressed.
    pub fn into_payload(self) -> Result<Bytes, Error> {
        if !self.header.is_compressed {
            return Ok(self.payload);
        }
        let len = zstd::zstd_safe::get_frame_content_size(&self.payload).ok().flatten();
        let len = len.unwrap_or_default().min(PAYLOAD_BYTES_MAX as u64);
        zstd::bulk::decompress(&self.payload, len as usize)
            .map(Bytes::from)
            .map_err(malformed)
    }
}

/// Encodes one frame.
pub fn frame(kind: FrameKind, revision: u64, payload: &[u8]) -> Vec<u8> {
    let compressed = (!payload.is_empty()).then(|| zstd::bulk::compress(payload, LEVEL));
    let (flags, payload) = match &compressed {
        Some(Ok(compressed)) if compressed.len() < payload.len() => (kind as u8 | COMPRESSED, &compressed[..]),
        _ => (kind as u8, payload),
    };
    let len = u32::try_from(payload.len()).unwrap_or(u32::MAX);
    [&len.to_be_bytes()[..], &[flags], &revision.to_be_bytes(), payload].concat()
}

/// The change of one object.
pub struct Record<'a> {
    /// `namespace/name`, or `name`: field 1.
    pub key: &'a [u8],
    /// The object's resourceVersion: field 2.
    pub revision: u64,
    /// What it is now.
    pub content: Content<'a>,
}

/// What an object has become.
pub enum Content<'a> {
    /// Its text: field 3.
    Whole(&'a [u8]),
    /// What [`apply`] makes its text of: field 4.
    Patch(&'a [u8]),
    /// It is deleted, or no longer selected.
    Deleted,
}

/// The records of a payload.
pub fn records(payload: &[u8]) -> Result<Vec<Record<'_>>, Error> {
    let (mut all, mut reader) = (Vec::new(), Records::new(payload));
    while let Some(item) = reader.next_record()? {
        let mut record = Record {
            key: &[],
            revision: 0,
            content: Content::Deleted,
        };
        let mut fields = Records::new(item.payload.bytes()?);
        while let Some(field) = fields.next_record()? {
            match field.tag {
                1 => record.key = field.payload.bytes()?,
                2 => record.revision = field.payload.varint()?,
                3 => record.content = Content::Whole(field.payload.bytes()?),
                4 => record.content = Content::Patch(field.payload.bytes()?),
                // Skipped, it would pass for a deletion.
                other => return Err(malformed(format!("unknown field {other}"))),
            }
        }
        all.push(record);
    }
    Ok(all)
}

/// Writes the frames of one batch.
#[derive(Default)]
pub struct Writer {
    parts: Vec<u8>,
    payload: Vec<u8>,
}

impl Writer {
    /// Adds the change from the text that the client has to the one that it should have, unless they are the same.
    pub fn change(&mut self, key: &[u8], revision: u64, before: Option<&[u8]>, after: Option<&[u8]>) {
        if before == after {
            return;
        }
        if self.payload.len() >= PAYLOAD_BYTES {
            self.parts.extend(frame(FrameKind::Part, 0, &self.payload));
            self.payload.clear();
        }
        let mut record = Vec::new();
        wire::put_bytes(1, key, &mut record);
        wire::put_int(2, revision as i64, &mut record);
        if let Some(after) = after {
            match before.map(|before| patch::between(before, after)) {
                Some(patch) if patch.len() < after.len() => wire::put_bytes(4, &patch, &mut record),
                _ => wire::put_bytes(3, after, &mut record),
            }
        }
        wire::put_bytes(1, &record, &mut self.payload);
    }

    /// Whether it has no record.
    pub fn is_empty(&self) -> bool {
        self.payload.is_empty()
    }

    /// The frames that take a client to `revision`.
    pub fn finish(self, revision: u64) -> Bytes {
        [self.parts, frame(FrameKind::Batch, revision, &self.payload)]
            .concat()
            .into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(bytes: &[u8]) -> Result<Vec<(FrameKind, u64, usize)>, Error> {
        let (mut buffer, mut seen) = (BytesMut::new(), Vec::new());
        for byte in bytes {
            buffer.extend([byte]);
            if let Some(frame) = Frame::take(&mut buffer)? {
                seen.push((
                    frame.header.kind,
                    frame.header.revision,
                    records(&frame.into_payload()?)?.len(),
                ));
            }
        }
        Ok(seen)
    }

    #[test]
    fn a_long_batch_comes_in_parts_and_damage_causes_no_panic() {
        let (mut writer, text) = (Writer::default(), vec![b'x'; PAYLOAD_BYTES / 2]);
        writer.change(b"same", 1, Some(&text), Some(&text));
        assert!(writer.is_empty());
        (0..3).for_each(|key| writer.change(&[key], 1, None, Some(&text)));
        let bytes = writer.finish(7);
        assert_eq!(
            read(&bytes).unwrap(),
            [(FrameKind::Part, 0, 2), (FrameKind::Batch, 7, 1)]
        );
        let damaged = (0..bytes.len()).map(|at| [&bytes[..at], &[!bytes[at]], &bytes[at + 1..]].concat());
        assert!(damaged.filter(|bytes| read(bytes).is_err()).count() > 10);
    }
}
