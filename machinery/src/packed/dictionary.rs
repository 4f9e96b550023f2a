//! Builds the zstd dictionaries of a [`Packer`](super::Packer).
//!
//! A dictionary of plain content makes zstd compute coding tables for each value, and store them with it. One that brings its
//! own tables saves that time, and a quarter of the bytes of a compressed pod.

use bytes::Bytes;
use std::collections::VecDeque;
use zstd::zstd_safe::zstd_sys::{ZDICT_finalizeDictionary, ZDICT_isError, ZDICT_params_t};

/// The room for a dictionary's header, which holds the tables. zstd needs at most 256 bytes.
const HEADER_BYTES_MAX: usize = 512;
/// Each compressed value names its dictionary, and this number takes one byte there. Nothing looks a dictionary up by it.
const DICTIONARY_ID: u32 = 1;

/// A queue of the values that were added last, which has at most `BYTES_MAX` bytes in all.
#[derive(Default)]
pub(super) struct NewestValues<const BYTES_MAX: usize>(VecDeque<Bytes>);

impl<const BYTES_MAX: usize> NewestValues<BYTES_MAX> {
    /// Adds a value, and drops the oldest ones until the rest fit.
    pub fn push(&mut self, value: Bytes) {
        self.0.push_back(value);
        while self.0.iter().map(Bytes::len).sum::<usize>() > BYTES_MAX {
            self.0.pop_front();
        }
    }

    /// Returns the bytes of all values, the oldest first.
    pub fn concatenated(&self) -> Vec<u8> {
        Vec::from_iter(self.0.iter().map(|value| &value[..])).concat()
    }
}

/// Returns a dictionary of `content` whose coding tables suit the examples, or `None` if zstd cannot compute any.
pub(super) fn with_coding_tables<const BYTES_MAX: usize>(
    content: &[u8],
    examples: &NewestValues<BYTES_MAX>,
    level: i32,
) -> Option<Vec<u8>> {
    let example_bytes = examples.concatenated();
    let example_sizes = Vec::from_iter(examples.0.iter().map(Bytes::len));
    let example_count = u32::try_from(example_sizes.len()).ok().filter(|count| *count > 0)?;
    let mut dictionary = vec![0_u8; HEADER_BYTES_MAX + content.len()];
    let parameters = ZDICT_params_t {
        compressionLevel: level,
        notificationLevel: 0,
        dictID: DICTIONARY_ID,
    };
    // SAFETY: each pointer comes with the length of its buffer, and the sizes add up to the length of `example_bytes`.
    let size_or_error = unsafe {
        ZDICT_finalizeDictionary(
            dictionary.as_mut_ptr().cast(),
            dictionary.len(),
            content.as_ptr().cast(),
            content.len(),
            example_bytes.as_ptr().cast(),
            example_sizes.as_ptr(),
            example_count,
            parameters,
        )
    };
    // SAFETY: the function only compares the number.
    if unsafe { ZDICT_isError(size_or_error) } != 0 {
        return None;
    }
    dictionary.truncate(size_or_error);
    Some(dictionary)
}
