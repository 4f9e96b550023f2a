//! Stores a value as its difference from a similar one.
//!
//! A difference is a sequence of steps, and each step adds new bytes and then copies bytes from the base. It consists of
//! a varint with the number of new bytes and a flag, those bytes, a varint with the number of copied bytes, and, if the flag
//! is set, a varint with their position in the base. Without the flag, the new bytes replace as many bytes of the base.

use crate::codec::wire::{put_varint, varint};
use bytes::Bytes;

/// A copy is found by one equal word, which has eight bytes.
const WORD_BYTES: usize = size_of::<u64>();
/// The index has the word at every fourth position. A copy that begins between two of them is extended backwards.
const INDEX_STRIDE: usize = 4;
const INDEX_BITS: u32 = 11;

/// A `Base` is a value with an index of its content, from which differences can be computed.
pub(super) struct Base {
    bytes: Bytes,
    /// The position of a word by its hash. An entry is only a guess, and is checked before it is used.
    positions: Box<[u16; 1 << INDEX_BITS]>,
}

fn word_at(bytes: &[u8], position: usize) -> Option<u64> {
    bytes.get(position..)?.first_chunk().copied().map(u64::from_le_bytes)
}

fn slot_of(word: u64) -> usize {
    const ODD_MULTIPLIER: u64 = 0x9e37_79b9_7f4a_7c15;
    (word.wrapping_mul(ODD_MULTIPLIER) >> (u64::BITS - INDEX_BITS)) as usize
}

/// Returns the number of bytes at the start of both slices that are equal.
pub(crate) fn common_prefix_length(left: &[u8], right: &[u8]) -> usize {
    let mut length = 0;
    for (left_word, right_word) in left.as_chunks::<WORD_BYTES>().0.iter().zip(right.as_chunks().0) {
        let different_bits = u64::from_le_bytes(*left_word) ^ u64::from_le_bytes(*right_word);
        if different_bits != 0 {
            return length + different_bits.trailing_zeros() as usize / 8;
        }
        length += WORD_BYTES;
    }
    let rest = left[length..].iter().zip(&right[length..]);
    length + rest.take_while(|(left, right)| left == right).count()
}

fn common_suffix_length(left: &[u8], right: &[u8]) -> usize {
    let pairs = left.iter().rev().zip(right.iter().rev());
    pairs.take_while(|(left, right)| left == right).count()
}

impl Base {
    /// Indexes the first 64 KiB of `bytes`.
    pub fn new(bytes: Bytes) -> Base {
        let mut positions = Box::new([0; 1 << INDEX_BITS]);
        for position in (0..=u16::MAX).step_by(INDEX_STRIDE) {
            let Some(word) = word_at(&bytes, position.into()) else {
                break;
            };
            positions[slot_of(word)] = position;
        }
        Base { bytes, positions }
    }

    /// Returns the difference from which [`apply`] makes `value`, unless it takes more than `bytes_max`.
    pub fn difference_to(&self, value: &[u8], bytes_max: usize) -> Option<Vec<u8>> {
        let base = &self.bytes[..];
        let mut difference = Vec::with_capacity(bytes_max + 2 * WORD_BYTES);
        // The steps so far make `value[..done]`, and their last copy ends at `base[copied_until]`.
        let mut done = 0;
        let mut copied_until = 0;
        let mut position = 0;
        while let Some(word) = word_at(value, position) {
            if difference.len() + (position - done) > bytes_max {
                return None;
            }
            let in_step = copied_until + (position - done);
            let candidates = [in_step, self.positions[slot_of(word)].into()];
            let Some(found) = candidates.into_iter().find(|found| word_at(base, *found) == Some(word)) else {
                position += 1;
                continue;
            };
            let before = common_suffix_length(&base[..found], &value[done..position]);
            let after = common_prefix_length(&base[found..], &value[position..]);
            let source = (found != in_step).then_some(found - before);
            put_step(&value[done..position - before], before + after, source, &mut difference);
            position += after;
            done = position;
            copied_until = found + after;
        }
        if done < value.len() {
            put_step(&value[done..], 0, Some(0), &mut difference);
        }
        (difference.len() <= bytes_max).then_some(difference)
    }
}

fn put_step(new_bytes: &[u8], copy_length: usize, source: Option<usize>, difference: &mut Vec<u8>) {
    put_varint(
        ((new_bytes.len() as u64) << 1) | u64::from(source.is_some()),
        difference,
    );
    difference.extend_from_slice(new_bytes);
    put_varint(copy_length as u64, difference);
    if let Some(source) = source {
        put_varint(source as u64, difference);
    }
}

fn take_number(difference: &mut &[u8]) -> Option<usize> {
    let (number, length) = varint(difference).ok()?;
    *difference = difference.get(length..)?;
    usize::try_from(number).ok()
}

/// Returns the value that has this `difference` from `base`, or `None` if the difference does not fit the base.
pub(super) fn apply(base: &[u8], mut difference: &[u8], value_length: usize) -> Option<Vec<u8>> {
    let mut value = Vec::with_capacity(value_length);
    let mut copied_until = 0;
    while !difference.is_empty() {
        let header = take_number(&mut difference)?;
        let new_bytes = difference.split_off(..header >> 1)?;
        let copy_length = take_number(&mut difference)?;
        let source = match header & 1 {
            0 => copied_until + new_bytes.len(),
            _ => take_number(&mut difference)?,
        };
        value.extend_from_slice(new_bytes);
        value.extend_from_slice(base.get(source..)?.get(..copy_length)?);
        copied_until = source + copy_length;
    }
    (value.len() == value_length).then_some(value)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::collection::vec;
    use proptest::prelude::*;
    use proptest::sample::Index;
    use proptest::test_runner::RngSeed;

    /// Returns lists of edits. Each has a position, the number of bytes to remove there, and the bytes to insert.
    fn edits() -> impl Strategy<Value = Vec<(Index, usize, Vec<u8>)>> {
        vec((any::<Index>(), 0..40_usize, vec(0..3_u8, 0..40)), 0..8)
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        /// With only three different bytes, most words also occur at other positions.
        #[test]
        fn a_difference_gives_its_value_and_keeps_its_limit(base in vec(0..3_u8, 0..2000), edits in edits()) {
            let mut value = base.clone();
            for (position, removed, inserted) in edits {
                let start = position.index(value.len() + 1);
                value.splice(start..value.len().min(start + removed), inserted);
            }
            let indexed = Base::new(base.clone().into());
            let difference = indexed.difference_to(&value, 2 * value.len() + 8).unwrap();
            prop_assert_eq!(apply(&base, &difference, value.len()), Some(value.clone()));
            if let Some(too_few) = difference.len().checked_sub(1) {
                prop_assert_eq!(indexed.difference_to(&value, too_few), None);
            }
        }

        #[test]
        fn any_bytes_are_applied_or_refused(base in vec(any::<u8>(), 0..40), difference in vec(any::<u8>(), 0..40)) {
            prop_assert!(apply(&base, &difference, 10).is_none_or(|value| value.len() == 10));
        }
    }

    #[test]
    fn a_replacement_and_an_insertion_each_cost_a_few_bytes_more_than_their_own() {
        let base: String = (1000..2000).map(|number| format!("{number},")).collect();
        let value = base.replace("1200,", "wxyz,").replace("1700,", "1700,inserted,");
        let difference = Base::new(base.into()).difference_to(value.as_bytes(), 100).unwrap();
        assert!(difference.len() <= "wxyzinserted,".len() + 12, "{}", difference.len());
    }
}
