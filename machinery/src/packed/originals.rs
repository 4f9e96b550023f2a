//! Keeps the uncompressed bytes of the values that a [`Packer`](super::Packer) has compressed last.
//!
//! An object that has just changed is read by each of its watchers, and often by the next write.

use bytes::Bytes;
use std::collections::VecDeque;

/// The most originals that are kept. Reading any other value compares this many addresses in vain.
pub(super) const ORIGINALS_MAX: usize = 128;
/// The most bytes that they take together.
pub(super) const ORIGINAL_BYTES_MAX: usize = 512 << 10;

/// A queue of originals, which are found by the address of their compressed bytes.
///
/// Invariant: it gets every value of its packer, and the oldest leave first. So if a dropped value's address is used again,
/// the newest original with that address belongs to the value that is there now.
#[derive(Default)]
pub(super) struct Originals {
    addresses: VecDeque<usize>,
    values: VecDeque<Bytes>,
    bytes: usize,
}

impl Originals {
    pub fn add(&mut self, compressed: &[u8], original: Bytes) {
        self.bytes += original.len();
        self.addresses.push_back(compressed.as_ptr().addr());
        self.values.push_back(original);
        while (self.values.len() > ORIGINALS_MAX || self.bytes > ORIGINAL_BYTES_MAX)
            && let Some(oldest) = self.values.pop_front()
        {
            self.addresses.pop_front();
            self.bytes -= oldest.len();
        }
    }

    pub fn find(&self, compressed: &[u8]) -> Option<Bytes> {
        let wanted = compressed.as_ptr().addr();
        let position = self.addresses.iter().rposition(|address| *address == wanted)?;
        self.values.get(position).cloned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_that_is_used_again_leads_to_the_newest_original_or_to_none() {
        let reused = vec![0; 8];
        let other = vec![0; 8];
        let mut originals = Originals::default();
        originals.add(&reused, "dropped".into());
        originals.add(&reused, "live".into());
        for _ in 1..ORIGINALS_MAX {
            originals.add(&other, "other".into());
            assert_eq!(originals.find(&reused), Some("live".into()));
        }
        originals.add(&other, "other".into());
        assert_eq!(originals.find(&reused), None);
    }
}
