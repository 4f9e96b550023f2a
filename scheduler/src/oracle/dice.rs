//! Random choices that follow from a seed. The stored answers depend on them, so no library's update may change them.
use serde_json::Value;
use std::cell::Cell;

/// SplitMix64.
pub struct Dice(Cell<u64>);

impl Dice {
    pub fn new(seed: u64) -> Dice {
        Dice(Cell::new(seed))
    }

    pub fn below(&self, bound: usize) -> usize {
        self.0.update(|state| state.wrapping_add(0x9e37_79b9_7f4a_7c15));
        let z = self.0.get();
        let z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((z ^ (z >> 31)) % bound as u64) as usize
    }

    pub fn chance(&self, percent: usize) -> bool {
        self.below(100) < percent
    }

    /// One of the words of a text.
    pub fn word<'a>(&self, words: &'a str) -> &'a str {
        words.split(' ').nth(self.below(words.split(' ').count())).unwrap()
    }

    /// A value, or else null.
    pub fn maybe<T: Into<Value>>(&self, percent: usize, make: impl FnOnce() -> T) -> Value {
        self.chance(percent).then(make).into()
    }

    /// A list of one to `most` items, or else null.
    pub fn some(&self, percent: usize, most: usize, make: impl Fn(usize) -> Value) -> Value {
        self.maybe(percent, || (0..=self.below(most)).map(make).collect::<Value>())
    }
}
