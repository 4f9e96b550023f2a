//! Counts the steps of long computations, so that the caller can watch them and end them.
//!
//! A step is some tens of nanoseconds: a field that is checked, an item that is compared. Outside [`watched`] the counts
//! have no effect.
use std::cell::Cell;

/// Steps between two calls of the watcher.
const STEPS_PER_CHECK: usize = 4096;

thread_local! {
    /// Steps that the watcher has not been told of.
    static STEPS: Cell<usize> = const { Cell::new(0) };
    static WATCHER: Cell<Option<fn(usize)>> = const { Cell::new(None) };
}

/// Counts steps at a place where the work must not end, for example while shared state is half changed.
#[inline]
pub fn count(steps: usize) {
    STEPS.set(STEPS.get().saturating_add(steps));
}

/// Counts steps at a place where the work may end. The watcher ends it by unwinding the stack.
#[inline]
pub fn step(steps: usize) {
    count(steps);
    if STEPS.get() >= STEPS_PER_CHECK {
        check();
    }
}

#[cold]
fn check() {
    let steps = STEPS.take();
    if let Some(watcher) = WATCHER.get() {
        watcher(steps);
    }
}

/// Runs `work`, and calls `watcher` with the number of new steps every few thousand. Also returns the steps after the
/// last call.
pub fn watched<T>(watcher: fn(usize), work: impl FnOnce() -> T) -> (T, usize) {
    struct Restore(Option<fn(usize)>);
    impl Drop for Restore {
        fn drop(&mut self) {
            WATCHER.set(self.0);
        }
    }
    let _restore = Restore(WATCHER.replace(Some(watcher)));
    STEPS.set(0);
    (work(), STEPS.take())
}
