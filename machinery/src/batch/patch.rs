//! The difference between two JSON texts.
//!
//! A patch is a sequence of protobuf fields: 1 moves to an offset in the old text, 2 copies so many bytes from there, 3
//! adds new bytes, and 4 ends it with the CRC-32 of the result.

use super::{PAYLOAD_BYTES_MAX, malformed};
use crate::codec::Error;
use crate::codec::wire::{self, Records};
use crate::packed::difference::common_prefix_length;
use std::collections::HashMap;

/// A shorter copy takes more bytes than it saves.
const COPY_BYTES_MIN: usize = 8;

/// A copy begins only where an object or a member does.
fn ends_token(byte: &u8) -> bool {
    matches!(byte, b'{' | b',')
}

/// The patch that makes `new` of `old`, in linear time.
pub(super) fn between(old: &[u8], new: &[u8]) -> Vec<u8> {
    let (mut offsets, mut offset) = (HashMap::new(), 0);
    for token in old.split_inclusive(ends_token) {
        offsets.entry(token).or_insert(offset);
        offset += token.len();
    }
    let (mut patch, mut written, mut start) = (Vec::new(), 0, 0);
    let add = |bytes: &[u8], patch: &mut Vec<u8>| {
        if !bytes.is_empty() {
            wire::put_bytes(3, bytes, patch);
        }
    };
    for token in new.split_inclusive(ends_token) {
        if start + token.len() > written
            && let Some(offset) = offsets.get(token)
        {
            // The last copy may have ended within this token.
            let at = start.max(written);
            let from = offset + at - start;
            let len = common_prefix_length(&old[from..], &new[at..]);
            if len >= COPY_BYTES_MIN {
                add(&new[written..at], &mut patch);
                wire::put_int(1, from as i64, &mut patch);
                wire::put_int(2, len as i64, &mut patch);
                written = at + len;
            }
        }
        start += token.len();
    }
    add(&new[written..], &mut patch);
    wire::put_int(4, crc32fast::hash(new).into(), &mut patch);
    patch
}

/// The new text. Fails if `old` is not what the patch was made for.
pub fn apply(old: &[u8], patch: &[u8]) -> Result<Vec<u8>, Error> {
    let unfit = || malformed("a patch does not fit its object");
    let (mut new, mut from, mut steps) = (Vec::new(), old, Records::new(patch));
    while let Some(step) = steps.next_record()?.filter(|_| new.len() <= PAYLOAD_BYTES_MAX) {
        match step.tag {
            1 => from = old.get(step.payload.varint()? as usize..).ok_or_else(unfit)?,
            2 => new.extend_from_slice(from.get(..step.payload.varint()? as usize).ok_or_else(unfit)?),
            3 => new.extend_from_slice(step.payload.bytes()?),
            4 if step.payload.varint()? == u64::from(crc32fast::hash(&new)) => return Ok(new),
            _ => break,
        }
    }
    Err(unfit())
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn any_patch_gives_its_text(old in "(aaaaa|b|[{,]){0,60}", new in "(aaaaa|b|[{,]){0,60}") {
            let patch = between(old.as_bytes(), new.as_bytes());
            prop_assert_eq!(apply(old.as_bytes(), &patch).unwrap(), new.as_bytes());
        }
    }

    #[test]
    fn one_endpoint_of_a_hundred_costs_few_bytes_and_needs_its_base() {
        let endpoint =
            |n| format!(r#"{{"addresses":["10.0.0.{n}"],"conditions":{{"ready":true}},"nodeName":"n{n}"}},"#);
        let without = |gone| String::from_iter((0..100).filter(|n| *n != gone).map(endpoint)).into_bytes();
        let patch = between(&without(20), &without(70));
        assert!(patch.len() < 60, "{}", patch.len());
        assert!(apply(&without(21), &patch).is_err());
    }
}
