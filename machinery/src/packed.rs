//! Objects in memory, compressed against earlier objects of their kind.
//!
//! Two pods differ in a few hundred of their 5,000 bytes. A [`Packer`] keeps some objects as a dictionary, and adds
//! another when many have compressed badly. A dictionary lives as long as a value that needs it.
//!
//! In a list, the pods of one owner follow each other. Only the first of such a run is compressed with the dictionary. The
//! others are kept as their differences from it, which are several times as fast to compute and to apply.

mod dictionary;
pub(crate) mod difference;

use bytes::Bytes;
use dictionary::NewestValues;
use std::cell::RefCell;
use std::ops::RangeInclusive;
use std::sync::{Arc, Weak};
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
/// The most differences from one value. If that value compresses badly, it admits long differences, so it must not stay.
const RUN_LENGTH_MAX: usize = 64;

thread_local! {
    static COMPRESSOR: RefCell<CCtx<'static>> = RefCell::default();
    static DECOMPRESSOR: RefCell<DCtx<'static>> = RefCell::default();
    /// The first value of the run that this thread has read last, with its original bytes.
    static LAST_RUN: RefCell<(Weak<Reference>, Bytes)> = RefCell::default();
}

/// A `Reference` is what compressed bytes refer to.
enum Reference {
    /// They are a frame of zstd.
    Dictionary(DDict<'static>),
    /// They are a difference from the first value of their run, which refers to a dictionary.
    FirstOfRun(Packed),
}

/// Bytes that may be compressed. Clones share them.
#[derive(Clone)]
pub struct Packed {
    bytes: Bytes,
    len: usize,
    reference: Option<Arc<Reference>>,
}

impl From<Bytes> for Packed {
    fn from(bytes: Bytes) -> Packed {
        Packed {
            len: bytes.len(),
            bytes,
            reference: None,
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
        let Some(reference) = &self.reference else {
            return self.bytes.clone();
        };
        let original = match &**reference {
            Reference::Dictionary(dictionary) => self.decompress(dictionary),
            Reference::FirstOfRun(first) => LAST_RUN.with_borrow_mut(|(last_reference, base)| {
                let is_remembered = last_reference.as_ptr() == Arc::as_ptr(reference);
                #[cfg(feature = "seeded-bugs")]
                let is_remembered =
                    is_remembered || !base.is_empty() && keelson_bugs::on(keelson_bugs::Bug::DifferenceFromWrongObject);
                if !is_remembered {
                    *base = first.unpack();
                    *last_reference = Arc::downgrade(reference);
                }
                difference::apply(base, &self.bytes, self.len)
            }),
        };
        // Only corrupt memory can fail here. No bytes are an error to every decoder.
        original.map_or(Bytes::new(), Bytes::from)
    }

    fn decompress(&self, dictionary: &DDict) -> Option<Vec<u8>> {
        let mut original = Vec::with_capacity(self.len);
        DECOMPRESSOR
            .with_borrow_mut(|zstd| zstd.decompress_using_ddict(&mut original, &self.bytes, dictionary))
            .ok()?;
        Some(original)
    }

    /// The length of the original.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Whether the original is empty.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    fn is_packable(&self) -> bool {
        self.reference.is_none() && VALUE_BYTES.contains(&self.len)
    }

    /// The bytes that it holds, without those that it refers to.
    pub fn held_bytes(&self) -> usize {
        self.bytes.len()
    }
}

/// A `Run` is a sequence of similar values in a list.
struct Run {
    /// The first value, as the others refer to it.
    reference: Arc<Reference>,
    base: difference::Base,
    /// The compressed size of the first value. A value with a longer difference starts a new run.
    difference_bytes_max: usize,
    length: usize,
}

impl Run {
    /// Returns `value` as its difference from the first one, or `None` if it does not belong to this run.
    fn extend(&mut self, value: &[u8]) -> Option<Packed> {
        if self.length == RUN_LENGTH_MAX {
            return None;
        }
        let bytes_max = self.difference_bytes_max.min(value.len() / GOOD_RATIO);
        let difference = self.base.difference_to(value, bytes_max)?;
        self.length += 1;
        Some(Packed {
            bytes: Bytes::copy_from_slice(&difference),
            len: value.len(),
            reference: Some(self.reference.clone()),
        })
    }
}

/// Compresses the values of one kind. The first megabyte stays as it is, so a small cluster has no dictionary.
#[derive(Default)]
pub struct Packer {
    /// The values that the dictionary consists of.
    samples: NewestValues<DICTIONARY_BYTES_MAX>,
    /// The last values that compressed badly, shortly before a new dictionary is due.
    examples: NewestValues<EXAMPLE_BYTES_MAX>,
    dictionary: Option<(CDict<'static>, Arc<Reference>)>,
    poor_bytes: usize,
    run: Option<Run>,
}

impl Packer {
    /// Compresses `value` if that halves it.
    pub fn pack(&mut self, value: &mut Packed) {
        if !value.is_packable() {
            return;
        }
        self.run = None;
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

    /// Compresses the next value of a list that is sorted by key. The result may keep one earlier value of the list alive.
    pub fn pack_next_of_list(&mut self, value: &mut Packed) {
        if !value.is_packable() {
            return;
        }
        if let Some(packed) = self.run.as_mut().and_then(|run| run.extend(&value.bytes)) {
            *value = packed;
            return;
        }
        let original = value.bytes.clone();
        self.pack(value);
        self.run = value.reference.is_some().then(|| Run {
            reference: Arc::new(Reference::FirstOfRun(value.clone())),
            base: difference::Base::new(original),
            difference_bytes_max: value.held_bytes(),
            length: 0,
        });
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
            reference: Some(decompressing.clone()),
        })
    }

    fn learn(&mut self, sample: Bytes) {
        self.poor_bytes = 0;
        self.samples.push(sample);
        let content = self.samples.concatenated();
        let examples = std::mem::take(&mut self.examples);
        let content = dictionary::with_coding_tables(&content, &examples, LEVEL).unwrap_or(content);
        let reference = DDict::try_create(&content).map(Reference::Dictionary).map(Arc::new);
        self.dictionary = CDict::try_create(&content, LEVEL).zip(reference);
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

    /// Returns a sorted list in which the members of a family differ in one short name, and families in much more.
    fn list_of_families(family_sizes: &[usize]) -> Vec<Bytes> {
        let common = Vec::from_iter((0..100).flat_map(|block| Sha256::digest([block])));
        let mut list = Vec::new();
        for (family, size) in family_sizes.iter().enumerate() {
            let template = Sha256::digest(family.to_le_bytes()).repeat(8);
            for member in 0..*size {
                let name = format!("member-{member}");
                list.push(
                    [&common[..1000], name.as_bytes(), &template, &common[1000..]]
                        .concat()
                        .into(),
                );
            }
        }
        list
    }

    fn pack_list(packer: &mut Packer, list: &[Bytes]) -> Vec<Packed> {
        let mut values = Vec::from_iter(list.iter().cloned().map(Packed::from));
        values.iter_mut().for_each(|value| packer.pack_next_of_list(value));
        values
    }

    fn packer_with_dictionary() -> Packer {
        let mut packer = Packer::default();
        pack_list(&mut packer, &list_of_families(&[1; 400]));
        assert!(packer.dictionary.is_some());
        packer.run = None;
        packer
    }

    #[test]
    fn each_family_of_a_list_is_a_run_of_limited_length() {
        let list = list_of_families(&[1, 5, RUN_LENGTH_MAX + 3, 2]);
        let values = pack_list(&mut packer_with_dictionary(), &list);
        let is_first = |index: &usize| matches!(values[*index].reference.as_deref(), Some(Reference::Dictionary(_)));
        let (firsts, others): (Vec<usize>, Vec<usize>) = (0..values.len()).partition(is_first);
        assert_eq!(firsts, [0, 1, 6, RUN_LENGTH_MAX + 7, RUN_LENGTH_MAX + 9]);
        let held_bytes = Vec::from_iter(others.iter().map(|index| values[*index].held_bytes()));
        assert!(held_bytes.iter().all(|bytes| *bytes < 48), "{held_bytes:?}");
    }

    #[test]
    fn the_values_of_runs_are_read_in_any_order_and_after_the_others_are_gone() {
        let mut packer = packer_with_dictionary();
        // A run that is gone must not be mistaken for a later one at the same address.
        for round in 0..20 {
            let list = &list_of_families(&[5; 30])[5 * round..];
            let mut pairs = Vec::from_iter(list.iter().zip(pack_list(&mut packer, list)));
            pairs.sort_by_key(|(original, _)| Sha256::digest(original));
            while let Some((original, value)) = pairs.pop() {
                assert_eq!(value.unpack(), original);
            }
        }
    }

    #[test]
    fn a_first_value_that_compresses_badly_does_not_admit_unlike_values() {
        let noise = Vec::from_iter((0..200).flat_map(|block| Sha256::digest([0, block])));
        let list = [
            [noise, vec![0; 20_000]].concat().into(),
            list_of_families(&[1]).remove(0),
        ];
        let values = pack_list(&mut packer_with_dictionary(), &list);
        assert!(values[0].reference.is_some() && values[0].held_bytes() > values[1].len());
        assert!(values[1].held_bytes() * GOOD_RATIO < values[1].len());
    }

    #[test]
    fn a_value_keeps_only_the_first_of_its_run_alive() {
        let mut packer = packer_with_dictionary();
        let mut values = pack_list(&mut packer, &list_of_families(&[3]));
        let last = values.pop().unwrap();
        let first = Arc::downgrade(last.reference.as_ref().unwrap());
        last.unpack();
        drop((values, packer));
        assert_eq!(first.strong_count(), 1);
        drop(last);
        assert_eq!(first.strong_count(), 0);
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
