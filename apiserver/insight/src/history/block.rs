//! The stored form of a batch of entries. Versions of an object differ little, so compression leaves their differences.

use super::entry::{Entry, Whole};
use bytes::Bytes;
use prost::Message;
use std::io;
use zstd::bulk::Compressor;

/// A block is cut after so much content.
pub const CONTENT_BYTES: usize = 2 << 20;
/// What a part may unpack to: the last entry can hold two objects of the largest size.
const UNPACKED_BYTES_MAX: usize = 32 << 20;
/// Below the datastore's limit on a request.
pub const STORED_BYTES_MAX: usize = 1200 << 10;
/// Level 1 looks back for half a megabyte, so a larger object needs a higher one to find its earlier version.
const LARGE_OBJECT_BYTES: usize = 128 << 10;

/// The parts are compressed apart, since a search needs only the first.
#[derive(Message)]
pub struct Block {
    #[prost(bytes = "bytes", tag = 1)]
    index: Bytes,
    #[prost(bytes = "bytes", tag = 2)]
    pub content: Bytes,
}

#[derive(Message)]
struct Index {
    #[prost(message, repeated, tag = 1)]
    entries: Vec<Entry>,
}

/// The blocks of `entries`, each with the times of its first and last. An entry that fits into none loses its content.
pub fn encode(entries: &mut [Whole], bytes_max: usize, blocks: &mut Vec<([i64; 2], Bytes)>) -> io::Result<()> {
    let parts = || entries.iter().flat_map(|(_, content)| content);
    let content_bytes: usize = parts().map(Bytes::len).sum();
    if content_bytes <= 2 * CONTENT_BYTES || entries.len() == 1 {
        let mut zstd = Compressor::new(if parts().any(|part| part.len() > LARGE_OBJECT_BYTES) {
            3
        } else {
            1
        })?;
        let entry = |(entry, [before, after]): &Whole| Entry {
            before_len: before.len() as u32,
            after_len: after.len() as u32,
            ..entry.clone()
        };
        let block = Block {
            index: zstd
                .compress(
                    &Index {
                        entries: entries.iter().map(entry).collect(),
                    }
                    .encode_to_vec(),
                )?
                .into(),
            content: zstd
                .compress(&Vec::from_iter(parts().map(|part| &part[..])).concat())?
                .into(),
        };
        if block.encoded_len() <= bytes_max || (content_bytes == 0 && entries.len() <= 1) {
            let times = || entries.iter().map(|(entry, _)| entry.time_micros);
            blocks.extend(
                times()
                    .min()
                    .zip(times().max())
                    .map(|span| (span.into(), block.encode_to_vec().into())),
            );
            return Ok(());
        }
    }
    if let [(_, content)] = entries {
        *content = Default::default();
        return encode(entries, bytes_max, blocks);
    }
    entries
        .chunks_mut(entries.len().div_ceil(2))
        .try_for_each(|half| encode(half, bytes_max, blocks))
}

/// Unpacks a part of a block.
pub fn unpack(part: &[u8]) -> io::Result<Bytes> {
    let size = zstd::zstd_safe::get_frame_content_size(part)
        .ok()
        .flatten()
        .unwrap_or(0);
    Ok(zstd::bulk::decompress(part, (size as usize).min(UNPACKED_BYTES_MAX))?.into())
}

impl Block {
    /// The entries, oldest first, each with its offset in the unpacked content.
    pub fn entries(&self) -> io::Result<Vec<(Entry, usize)>> {
        let entries = Index::decode(unpack(&self.index)?)?.entries.into_iter();
        Ok(entries
            .scan(0, |end: &mut usize, entry| {
                let start = std::mem::replace(end, *end + entry.before_len as usize + entry.after_len as usize);
                Some((entry, start))
            })
            .collect())
    }
}
