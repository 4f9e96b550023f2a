//! Abbreviated keys, which let a search in a node compare numbers that lie side by side.
//!
//! A comparison of whole keys loads each from another place in memory. Here it is needed only among the keys that have
//! the same abbreviation.

use std::ops::Range;

const ABBREVIATION_BYTES: usize = size_of::<u32>();
/// The number of abbreviations that a node gets room for at a time.
const GROW_ABBREVIATIONS: usize = 8;

/// The first bytes of a node's ascending keys, after the prefix that they share.
#[derive(Default)]
pub struct Abbreviations(Vec<u32>);

/// Returns a number that does not descend when the suffix ascends.
fn abbreviate(suffix: &[u8]) -> u32 {
    let bytes: [u8; ABBREVIATION_BYTES] = std::array::from_fn(|at| suffix.get(at).copied().unwrap_or(0));
    u32::from_be_bytes(bytes)
}

impl Abbreviations {
    pub fn new<'a>(suffixes: impl Iterator<Item = &'a [u8]>) -> Abbreviations {
        Abbreviations(suffixes.map(abbreviate).collect())
    }

    pub fn insert(&mut self, at: usize, suffix: &[u8]) {
        if self.0.len() == self.0.capacity() {
            self.0.reserve_exact(GROW_ABBREVIATIONS);
        }
        self.0.insert(at, abbreviate(suffix));
    }

    pub fn remove(&mut self, at: usize) {
        self.0.remove(at);
    }

    /// Returns the positions whose keys may equal this one. All keys before them are smaller, and all after them larger.
    pub fn candidates(&self, suffix: &[u8]) -> Range<usize> {
        let wanted = abbreviate(suffix);
        // Counting reads all cache lines at once and has no branch, which beats a binary search on so few numbers.
        let mut smaller = 0_u32;
        let mut not_larger = 0_u32;
        for abbreviation in &self.0 {
            smaller += u32::from(*abbreviation < wanted);
            not_larger += u32::from(*abbreviation <= wanted);
        }
        smaller as usize..not_larger as usize
    }
}

/// Returns the length of the longest prefix of both keys.
pub fn shared_bytes(a: &[u8], b: &[u8]) -> usize {
    a.iter().zip(b).take_while(|(a, b)| a == b).count()
}
