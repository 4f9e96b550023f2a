//! Objects in memory, compressed against earlier objects of their kind.
//!
//! Two pods differ in a few hundred of their 5,000 bytes. A [`Packer`] keeps some objects as a dictionary, and adds
//! another when many have compressed badly. A dictionary lives as long as a value that needs it.

mod dictionary;

use bytes::Bytes;
use dictionary::NewestValues;
use std::cell::RefCell;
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
/// The bytes of the values from which a new dictionary's coding tables are computed.
const EXAMPLE_BYTES_MAX: usize = 64 << 10;
/// This is the fastest level at which zstd also compresses the bytes that are not in the dictionary, such as those of a UID.
const LEVEL: i32 = 1;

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
    /// The values that the dictionary consists of.
    samples: NewestValues<DICTIONARY_BYTES_MAX>,
    /// The last values that compressed badly, shortly before a new dictionary is due.
    examples: NewestValues<EXAMPLE_BYTES_MAX>,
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
            } else if self.poor_bytes + EXAMPLE_BYTES_MAX >= POOR_BYTES_PER_DICTIONARY {
                self.examples.push(value.bytes.clone());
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
        self.samples.push(sample);
        let content = self.samples.concatenated();
        let examples = std::mem::take(&mut self.examples);
        let content = dictionary::with_coding_tables(&content, &examples, LEVEL).unwrap_or(content);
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

    /// Too few digits differ in one value for zstd to build a table for them. Only the dictionary's table can halve them.
    #[test]
    fn hexadecimal_digits_that_differ_between_values_take_less_than_six_bits_each() {
        const DIGITS: usize = 48;
        /// A frame's header, and the two references to the dictionary.
        const OVERHEAD_BYTES: usize = 24;
        let common = Vec::from_iter((0..64).flat_map(|block| Sha256::digest([block])));
        let mut packer = Packer::default();
        let mut held_bytes = 0;
        for number in 0..1000_u32 {
            let digest = Sha256::digest(number.to_le_bytes());
            let digits: String = digest[..DIGITS / 2].iter().map(|byte| format!("{byte:02x}")).collect();
            let original = Bytes::from([&common[..1000], digits.as_bytes(), &common[1000..]].concat());
            let mut value = Packed::from(original.clone());
            packer.pack(&mut value);
            assert_eq!(value.unpack(), original);
            held_bytes = value.held_bytes();
        }
        assert!(held_bytes < OVERHEAD_BYTES + DIGITS * 6 / 8, "{held_bytes}");
    }

    #[test]
    fn values_from_which_no_tables_can_be_computed_are_compressed_too() {
        let noise = Vec::from_iter(
            (0..=u16::MAX)
                .take(1024)
                .flat_map(|block| Sha256::digest(block.to_le_bytes())),
        );
        for original in [noise, vec![0; DICTIONARY_BYTES_MAX], vec![0; *VALUE_BYTES.start()]].map(Bytes::from) {
            let mut packer = Packer::default();
            let mut value = Packed::from(Bytes::new());
            for _ in 0..POOR_BYTES_PER_DICTIONARY / original.len() + 2 {
                value = original.clone().into();
                packer.pack(&mut value);
            }
            assert!(value.held_bytes() < 100, "{}", value.held_bytes());
            assert_eq!(value.unpack(), original);
        }
    }
}
