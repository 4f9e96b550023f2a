//! Makes mimalloc return each free page to the kernel at once, for a while.
//!
//! Otherwise the pages that a start has filled and freed are reused for rare sizes, and stay resident as a whole. Under load
//! it would cost many page faults.

use std::ffi::{c_int, c_long};
use std::sync::OnceLock;

/// The number of mimalloc's option for the milliseconds until it returns a free page to the kernel.
const PURGE_DELAY_OPTION: c_int = 15;

unsafe extern "C" {
    safe fn mi_option_get(option: c_int) -> c_long;
    safe fn mi_option_set(option: c_int, value: c_long);
}

/// A guard that restores the usual delay when it is dropped.
pub struct ImmediatePurge {
    usual_delay: c_long,
}

impl ImmediatePurge {
    /// Returns the pages that are free already, and from now on all further ones.
    pub fn begin() -> ImmediatePurge {
        static USUAL_DELAY: OnceLock<c_long> = OnceLock::new();
        let usual_delay = *USUAL_DELAY.get_or_init(|| mi_option_get(PURGE_DELAY_OPTION));
        // Without a delay, mimalloc no longer looks at the pages that it has put off.
        crate::mi_collect(true);
        mi_option_set(PURGE_DELAY_OPTION, 0);
        ImmediatePurge { usual_delay }
    }
}

impl Drop for ImmediatePurge {
    fn drop(&mut self) {
        mi_option_set(PURGE_DELAY_OPTION, self.usual_delay);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_usual_delay_returns_even_after_guards_have_overlapped() {
        // No neighbouring option has this default, so the test fails if mimalloc renumbers them.
        assert_eq!(mi_option_get(PURGE_DELAY_OPTION), 1000);
        let first = ImmediatePurge::begin();
        let second = ImmediatePurge::begin();
        assert_eq!(mi_option_get(PURGE_DELAY_OPTION), 0);
        drop(first);
        drop(second);
        assert_eq!(mi_option_get(PURGE_DELAY_OPTION), 1000);
    }
}
