//! The stored form of a batch of entries. Versions of an object differ little, so compression leaves their differences.

use super::entry::{Entry, Whole};
use super::shares::{Owner, Share};
use bytes::Bytes;
use prost::Message;
use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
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
    /// A summary of the index, so that a trim need not read that. Earlier releases did not store it.
    #[prost(bytes = "bytes", tag = 3)]
    weights: Bytes,
}

/// The size of each share's entries in a block, before compression.
#[derive(Message)]
struct Weights {
    /// The entries that no node has written.
    #[prost(btree_map = "fixed64, uint64", tag = 1)]
    by_owner: BTreeMap<Owner, u64>,
    #[prost(message, repeated, tag = 2)]
    of_nodes: Vec<NodeWeight>,
}

/// The size of the entries that one node has written for one owner.
#[derive(Message)]
struct NodeWeight {
    #[prost(fixed64, tag = 1)]
    owner: Owner,
    #[prost(fixed64, tag = 2)]
    node: Owner,
    #[prost(uint64, tag = 3)]
    bytes: u64,
}

impl Weights {
    fn from_entries<'a>(entries: impl Iterator<Item = &'a Entry>) -> Weights {
        let mut by_share = BTreeMap::<Share, u64>::new();
        for entry in entries {
            let bytes = entry.encoded_len() as u64 + u64::from(entry.before_len) + u64::from(entry.after_len);
            *by_share.entry(entry.share()).or_default() += bytes;
        }
        let mut weights = Weights::default();
        for (Share { owner, node }, bytes) in by_share {
            if let Some(node) = node {
                weights.of_nodes.push(NodeWeight { owner, node, bytes });
            } else {
                weights.by_owner.insert(owner, bytes);
            }
        }
        weights
    }

    fn by_share(&self) -> impl Iterator<Item = (Share, u64)> {
        let of_owners = self.by_owner.iter().map(|(owner, bytes)| (*owner, None, *bytes));
        let of_nodes = self.of_nodes.iter();
        let of_nodes = of_nodes.map(|weight| (weight.owner, Some(weight.node), weight.bytes));
        of_owners
            .chain(of_nodes)
            .map(|(owner, node, bytes)| (Share { owner, node }, bytes))
    }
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
        let index = Index {
            entries: entries.iter().map(entry).collect(),
        };
        let weights = Weights::from_entries(index.entries.iter());
        let block = Block {
            index: zstd.compress(&index.encode_to_vec())?.into(),
            weights: zstd.compress(&weights.encode_to_vec())?.into(),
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

/// Returns a stored block with the entries for which `keep` is true, which may also change them. It is `None` if no entry
/// is left.
pub fn rewrite(stored: Bytes, keep: impl FnMut(&mut Whole) -> bool) -> io::Result<Option<Bytes>> {
    let block = Block::decode(stored)?;
    let content = unpack(&block.content)?;
    let part = |range| {
        content
            .get(range)
            .map(|bytes| content.slice_ref(bytes))
            .unwrap_or_default()
    };
    let mut entries = Vec::new();
    for (entry, offset) in block.entries()? {
        let versions = entry.content_ranges(offset).map(part);
        entries.push((entry, versions));
    }
    entries.retain_mut(keep);
    // What has been one block stays one.
    let mut blocks = Vec::new();
    encode(&mut entries, usize::MAX, &mut blocks)?;
    Ok(blocks.pop().map(|(_, block)| block))
}

impl Entry {
    /// Returns where the object before and after it are in the content of its block, given its offset there.
    pub fn content_ranges(&self, offset: usize) -> [Range<usize>; 2] {
        let middle = offset + self.before_len as usize;
        [offset..middle, middle..middle + self.after_len as usize]
    }
}

impl Block {
    /// Divides the room that the block takes among the shares of its entries.
    pub fn shares(&self, size_bytes: usize) -> io::Result<Vec<(Share, usize)>> {
        let weights = if self.weights.is_empty() {
            Weights::from_entries(self.entries()?.iter().map(|(entry, _)| entry))
        } else {
            Weights::decode(unpack(&self.weights)?)?
        };
        let total: u128 = weights.by_share().map(|(_, weight)| u128::from(weight)).sum();
        let part = |weight: u64| (u128::from(weight) * size_bytes as u128).div_ceil(total.max(1)) as usize;
        Ok(weights
            .by_share()
            .map(|(share, weight)| (share, part(weight)))
            .collect())
    }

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
