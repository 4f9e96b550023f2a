//! A sorted set of keys, packed into blocks in which each key omits what it shares with the one before.
//!
//! Every Event of a cluster is attached to a lease, and their keys differ only in the last few bytes.

use bytes::Bytes;
use prost::encoding::{decode_varint, encode_varint};
use std::borrow::Borrow;
use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::ops::Bound;

/// A block with more keys than this is split. Each change rewrites one block.
const BLOCK_KEYS_MAX: usize = 16;
/// A block is also split when its whole keys are longer than this together.
const BLOCK_KEY_BYTES_MAX: usize = 4096;

/// At least one key, in ascending order. Each has the length of the shared part, the length of its own part, and that
/// part. Blocks compare as their first keys do.
#[derive(Debug)]
struct Block(Box<[u8]>);

impl Block {
    fn pack(keys: &[Vec<u8>]) -> Block {
        let mut packed = Vec::new();
        let mut previous_key: &[u8] = &[];
        for key in keys {
            let shared_length = key.iter().zip(previous_key).take_while(|(a, b)| a == b).count();
            let own_part = key.get(shared_length..).unwrap_or_default();
            encode_varint(shared_length as u64, &mut packed);
            encode_varint(own_part.len() as u64, &mut packed);
            packed.extend_from_slice(own_part);
            previous_key = key;
        }
        Block(packed.as_slice().into())
    }

    /// Returns the length of the shared part, and the own part, of each key.
    fn parts(&self) -> impl Iterator<Item = (usize, &[u8])> {
        let mut rest = &*self.0;
        std::iter::from_fn(move || {
            if rest.is_empty() {
                return None;
            }
            let shared_length = decode_varint(&mut rest).ok()?;
            let own_length = decode_varint(&mut rest).ok()?;
            Some((shared_length as usize, rest.split_off(..own_length as usize)?))
        })
    }

    fn first_key(&self) -> &[u8] {
        self.parts().next().map_or(&[], |(_, own_part)| own_part)
    }

    fn unpack(&self) -> Vec<Vec<u8>> {
        let mut keys: Vec<Vec<u8>> = Vec::with_capacity(BLOCK_KEYS_MAX + 1);
        for (shared_length, own_part) in self.parts() {
            let shared_part = keys.last().and_then(|previous| previous.get(..shared_length));
            keys.push([shared_part.unwrap_or_default(), own_part].concat());
        }
        keys
    }
}

impl Borrow<[u8]> for Block {
    fn borrow(&self) -> &[u8] {
        self.first_key()
    }
}

impl Ord for Block {
    fn cmp(&self, other: &Block) -> Ordering {
        self.first_key().cmp(other.first_key())
    }
}

impl PartialOrd for Block {
    fn partial_cmp(&self, other: &Block) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Block {
    fn eq(&self, other: &Block) -> bool {
        self.first_key() == other.first_key()
    }
}

impl Eq for Block {}

/// The keys that are attached to one lease.
#[derive(Debug, Default)]
pub struct KeySet {
    blocks: BTreeSet<Block>,
    key_count: usize,
}

impl KeySet {
    pub fn len(&self) -> usize {
        self.key_count
    }

    pub fn insert(&mut self, key: &[u8]) {
        self.change_block_of(key, |keys, position| {
            if let Err(position) = position {
                keys.insert(position, key.to_vec());
            }
        });
    }

    pub fn remove(&mut self, key: &[u8]) {
        self.change_block_of(key, |keys, position| {
            if let Ok(position) = position {
                keys.remove(position);
            }
        });
    }

    /// Lends each key to `visit`, in ascending order, until that fails.
    pub fn try_for_each<E>(&self, mut visit: impl FnMut(&[u8]) -> Result<(), E>) -> Result<(), E> {
        let mut key = Vec::new();
        for (shared_length, own_part) in self.blocks.iter().flat_map(Block::parts) {
            key.truncate(shared_length);
            key.extend_from_slice(own_part);
            visit(&key)?;
        }
        Ok(())
    }

    /// Returns all keys, in ascending order.
    pub fn to_vec(&self) -> Vec<Bytes> {
        self.blocks.iter().flat_map(Block::unpack).map(Bytes::from).collect()
    }

    /// Unpacks the block in which a key belongs, and calls `change` with the result of searching for the key in it.
    fn change_block_of(&mut self, key: &[u8], change: impl FnOnce(&mut Vec<Vec<u8>>, Result<usize, usize>)) {
        let mut earlier_blocks = self.blocks.range::<[u8], _>((Bound::Unbounded, Bound::Included(key)));
        let block = earlier_blocks.next_back().or(self.blocks.first());
        let mut keys = block.map(Block::unpack).unwrap_or_default();
        if let Some(first_key) = keys.first() {
            self.blocks.remove(first_key.as_slice());
        }
        self.key_count -= keys.len();
        let position = keys.binary_search_by(|other| other.as_slice().cmp(key));
        change(&mut keys, position);
        self.key_count += keys.len();
        self.add_blocks(&keys);
    }

    fn add_blocks(&mut self, keys: &[Vec<u8>]) {
        let key_bytes: usize = keys.iter().map(Vec::len).sum();
        if keys.len() > BLOCK_KEYS_MAX || (keys.len() > 1 && key_bytes > BLOCK_KEY_BYTES_MAX) {
            let (first_half, second_half) = keys.split_at(keys.len() / 2);
            self.add_blocks(first_half);
            self.add_blocks(second_half);
        } else if !keys.is_empty() {
            self.blocks.insert(Block::pack(keys));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// Returns keys that are often equal, empty, or a prefix of each other. Some are too long to share a block.
    fn any_key() -> impl Strategy<Value = Vec<u8>> {
        let repetitions = prop_oneof![20 => Just(1), 1 => Just(100), 1 => Just(2000)];
        let pattern = proptest::collection::vec(prop_oneof![Just(0), Just(1), Just(255)], 0..5);
        (pattern, repetitions).prop_map(|(pattern, repetitions)| pattern.repeat(repetitions))
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(32))]
        #[test]
        fn it_holds_what_a_plain_set_holds(steps in proptest::collection::vec((0..3u8, any_key()), 1..300)) {
            let mut packed = KeySet::default();
            let mut plain = BTreeSet::new();
            for (operation, key) in steps {
                if operation == 0 {
                    packed.remove(&key);
                    plain.remove(&key);
                } else {
                    packed.insert(&key);
                    plain.insert(key);
                }
                prop_assert_eq!(packed.len(), plain.len());
                prop_assert!(packed.to_vec().iter().eq(&plain));
            }
            let mut expected_keys = plain.iter();
            packed.try_for_each(|key| {
                prop_assert_eq!(Some(key), expected_keys.next().map(Vec::as_slice));
                Ok(())
            })?;
            prop_assert_eq!(expected_keys.next(), None);
            plain.iter().for_each(|key| packed.remove(key));
            prop_assert!(packed.blocks.is_empty());
        }
    }

    #[test]
    fn the_keys_of_events_take_less_than_half_of_their_length() {
        let mut set = KeySet::default();
        let mut whole_bytes = 0;
        for number in 0..3000_u64 {
            let pod = number * 7919 % 1000;
            let time = 0x17a8_b3c4_0000_0000 + number * 1_000_003;
            let key = format!("/registry/events/default/web-5d9c7b6f48-{pod:05}.{time:x}");
            whole_bytes += key.len();
            set.insert(key.as_bytes());
        }
        let packed_bytes: usize = set.blocks.iter().map(|block| block.0.len() + size_of::<Block>()).sum();
        assert!(packed_bytes < whole_bytes / 2, "{packed_bytes} of {whole_bytes}");
    }

    #[test]
    fn a_change_beside_a_long_key_does_not_rewrite_it_again() {
        let mut set = KeySet::default();
        set.insert(&[b'm'; 100_000]);
        (0..=u8::MAX).for_each(|byte| set.insert(&[byte]));
        let long_block = set.blocks.iter().find(|block| block.0.len() > 100_000).unwrap();
        assert_eq!(long_block.parts().count(), 1);
    }
}
