//! Objects in memory, compressed against earlier objects of their kind.
//!
//! Two pods differ in a few hundred of their 5,000 bytes. A [`Packer`] keeps some objects as a dictionary, and adds
//! another when many have compressed badly. A dictionary lives as long as a value that needs it.

use bytes::Bytes;
use std::cell::RefCell;
use std::collections::VecDeque;
use std::ops::RangeInclusive;
use std::sync::Arc;
use zstd::zstd_safe::{CCtx, CDict, DCtx, DDict, compress_bound};

/// Smaller values save too little, and larger ones are rarely alike.
const VALUE_BYTES: RangeInclusive<usize> = 640..=DICTIONARY_BYTES_MAX;
const DICTIONARY_BYTES_MAX: usize = 32 << 10;
/// A value compresses badly if more than one in this many bytes remains.
const GOOD_RATIO: usize = 6;
/// The bytes of such values that pay for a new dictionary, which takes up to 60 KB.
const POOR_BYTES_PER_DICTIONARY: usize = 1 << 20;
/// Below 1 zstd builds no Huffman tables, which would take most of the time of so small a value.
const LEVEL: i32 = -1;

thread_local! {
    static COMPRESSOR: RefCell<CCtx<'static>> = RefCell::default();
    static DECOMPRESSOR: RefCell<DCtx<'static>> = RefCell::default();
}

/// Bytes that may be compressed. Clones share them.
#[derive(Clone)]
pub struct Packed {
    bytes: Bytes,
    len: usize,
    dictionary: Option<Arc<DDict<'static>>>,
}

impl From<Bytes> for Packed {
    fn from(bytes: Bytes) -> Packed {
        Packed {
            len: bytes.len(),
            bytes,
            dictionary: None,
        }
    }
}

impl std::fmt::Debug for Packed {
    fn fmt(&self, f: &mut std::fmt::Formatter) -> std::fmt::Result {
        self.unpack().fmt(f)
    }
}

impl Packed {
    /// The original bytes. That takes about a microsecond for each two kilobytes.
    pub fn unpack(&self) -> Bytes {
        let Some(dictionary) = &self.dictionary else {
            return self.bytes.clone();
        };
        let mut out = Vec::with_capacity(self.len);
        let outcome =
            DECOMPRESSOR.with_borrow_mut(|zstd| zstd.decompress_using_ddict(&mut out, &self.bytes, dictionary));
        // Only corrupt memory can fail here. No bytes are an error to every decoder.
        outcome.map_or(Bytes::new(), |_| out.into())
    }

    /// The length of the original.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Whether the original is empty.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// The bytes that it holds, without the dictionary.
    pub fn held_bytes(&self) -> usize {
        self.bytes.len()
    }
}

/// Compresses the values of one kind. The first megabyte stays as it is, so a small cluster has no dictionary.
#[derive(Default)]
pub struct Packer {
    samples: VecDeque<Bytes>,
    dictionary: Option<(CDict<'static>, Arc<DDict<'static>>)>,
    poor_bytes: usize,
}

impl Packer {
    /// Compresses `value` if that halves it.
    pub fn pack(&mut self, value: &mut Packed) {
        if value.dictionary.is_some() || !VALUE_BYTES.contains(&value.len) {
            return;
        }
        let packed = self.compress(&value.bytes);
        let held = packed.as_ref().unwrap_or(value).held_bytes();
        if held * GOOD_RATIO > value.len {
            self.poor_bytes += held;
            if self.poor_bytes >= POOR_BYTES_PER_DICTIONARY {
                self.learn(value.bytes.clone());
            }
        }
        if let Some(packed) = packed {
            *value = packed;
        }
    }

    fn compress(&self, bytes: &[u8]) -> Option<Packed> {
        let (compressing, decompressing) = self.dictionary.as_ref()?;
        let mut out = Vec::with_capacity(compress_bound(bytes.len()));
        COMPRESSOR
            .with_borrow_mut(|zstd| zstd.compress_using_cdict(&mut out, bytes, compressing))
            .ok()?;
        (out.len() * 2 <= bytes.len()).then(|| Packed {
            bytes: Bytes::copy_from_slice(&out),
            len: bytes.len(),
            dictionary: Some(decompressing.clone()),
        })
    }

    fn learn(&mut self, sample: Bytes) {
        self.poor_bytes = 0;
        self.samples.push_back(sample);
        while self.samples.iter().map(Bytes::len).sum::<usize>() > DICTIONARY_BYTES_MAX {
            self.samples.pop_front();
        }
        let content = self.samples.make_contiguous().concat();
        self.dictionary = CDict::try_create(&content, LEVEL).zip(DDict::try_create(&content).map(Arc::new));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use sha2::{Digest, Sha256};

    #[test]
    fn values_outlive_their_packer_and_shrink_after_each_change_of_content() {
        let (mut packer, mut kept) = (Packer::default(), Vec::new());
        for family in 0..8_u8 {
            let noise = Vec::from_iter((0..250).flat_map(|block| Sha256::digest([family, block])));
            for member in 0..200 {
                let original = Bytes::from([&[member], &noise[..]].concat());
                let mut value = Packed::from(original.clone());
                packer.pack(&mut value);
                assert!(member < 150 || value.held_bytes() < 400, "{}", value.held_bytes());
                kept.push((original, value));
            }
        }
        drop(packer);
        assert!(kept.iter().all(|(original, value)| value.unpack() == original));
    }
}
