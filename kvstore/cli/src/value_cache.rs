//! The values of `--value-cache-bytes`, which `keelson up` accepts too.

use crate::memory_limit::memory_limit_bytes;

/// The values that the flag accepts, as error messages name them.
pub const VALUE_CACHE_SIZES: &str = "a number of bytes without a unit, 0 for no cache, or -1 for a tenth of the memory";

/// The default limit is the memory divided by this.
const MEMORY_PARTS: u64 = 10;

/// Returns the limit that a value of the flag stands for. It is `None` for -1 if the size of the memory is unknown.
pub fn value_cache_limit_bytes(flag_value: i64) -> Option<usize> {
    let share_of_memory = || memory_limit_bytes().map(|bytes| bytes / MEMORY_PARTS);
    let limit_bytes = u64::try_from(flag_value).ok().or_else(share_of_memory)?;
    Some(usize::try_from(limit_bytes).unwrap_or(usize::MAX))
}

/// Returns the size of the memory, if a value of the flag lets the cache outgrow it.
pub fn memory_bytes_below_value_cache(flag_value: i64) -> Option<u64> {
    let cache_bytes = u64::try_from(flag_value).ok()?;
    memory_limit_bytes().filter(|memory_bytes| *memory_bytes < cache_bytes)
}
