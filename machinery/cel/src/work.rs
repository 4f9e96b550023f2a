//! A second limit of a run, of what upstream's prices leave out.
//!
//! Upstream counts `x + x` as one step where the type of `x` is known only at the run, and a comparison by the items at
//! the top. Values that hold one another several times then double with each step, while their price hardly grows. So what
//! walks through a whole value, or writes one, takes it from here too. The limit is far above what a rule within its price
//! can need otherwise.
use crate::value::Error;
use std::cell::Cell;

/// Items in one run, and pieces of text.
const WORK_MAX: u64 = 1 << 22;
/// Text that is as much work as one item.
const PIECE_BYTES: usize = 16;

thread_local! {
    static LEFT: Cell<u64> = const { Cell::new(WORK_MAX) };
}

/// Sets the limit anew for this thread. Runs do not nest.
pub fn begin() {
    LEFT.set(WORK_MAX);
}

/// As [`take`], for text that is copied.
pub fn take_bytes(bytes: usize) -> Result<(), Error> {
    take(1 + bytes / PIECE_BYTES)
}

/// To be asked before the work is done.
pub fn take(amount: usize) -> Result<(), Error> {
    keelson_machinery::work::step(amount.min(WORK_MAX as usize));
    let left = LEFT.get().saturating_sub(amount as u64);
    LEFT.set(left);
    if left == 0 { Err(Error::Limit) } else { Ok(()) }
}

pub fn is_used_up() -> bool {
    LEFT.get() == 0
}
