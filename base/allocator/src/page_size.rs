//! Chooses the size of the pages at the beginning of mimalloc's heap. The rest of it always gets huge pages.
//!
//! Small pages save an idle process memory. Huge pages save a busy one page faults and misses in the processor's TLB.

use crate::layout_of;
use mimalloc::MiMalloc;
use rustix::mm::Advice;
use std::alloc::GlobalAlloc;
use std::ffi::c_void;
use std::sync::atomic::{AtomicPtr, Ordering};

const HUGE_PAGE_BYTES: usize = 2 << 20;
/// The heap of a small cluster fits in this much, and touches half of it.
const SMALL_HEAP_BYTES: usize = 32 << 20;

/// The beginning of the heap, once [`begin_with_small_pages`] has found it.
static HEAP_START: AtomicPtr<c_void> = AtomicPtr::new(std::ptr::null_mut());

/// Keeps huge pages out of the beginning of mimalloc's heap. Call it first in `main`.
///
/// mimalloc's own switch would also take them from the process's containers.
pub fn begin_with_small_pages() {
    // The first block comes before the advice. With huge pages, it would make the kernel clear 4 MiB.
    let has_paused = rustix::thread::transparent_huge_pages_are_disabled() == Ok(false)
        && rustix::thread::disable_transparent_huge_pages(true).is_ok();
    // SAFETY: the size is not zero.
    let block = unsafe { MiMalloc.alloc(layout_of(0)) };
    let start = block.map_addr(|address| address & !(HUGE_PAGE_BYTES - 1));
    HEAP_START.store(start.cast(), Ordering::Relaxed);
    advise(Advice::LinuxNoHugepage);
    // SAFETY: the block goes back with its layout.
    unsafe { MiMalloc.dealloc(block, layout_of(0)) };
    if has_paused {
        // The same call has just succeeded.
        let _ = rustix::thread::disable_transparent_huge_pages(false);
    }
}

/// Takes [`begin_with_small_pages`] back for the pages that are not in use yet.
pub fn switch_to_huge_pages() {
    advise(Advice::LinuxHugepage);
}

fn advise(page_size: Advice) {
    let start = HEAP_START.load(Ordering::Relaxed);
    if !start.is_null() {
        // A kernel without huge pages refuses it.
        // SAFETY: advice on the size of pages changes no content, wherever it points.
        let _ = unsafe { rustix::mm::madvise(start, SMALL_HEAP_BYTES, page_size) };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns whether the kernel keeps huge pages out of the mapping at the beginning of the heap.
    fn heap_refuses_huge_pages() -> bool {
        let start = HEAP_START.load(Ordering::Relaxed).addr();
        let holds_start = |line: &str| {
            let (from, to) = line.split(' ').next()?.split_once('-')?;
            let addresses = usize::from_str_radix(from, 16).ok()?..usize::from_str_radix(to, 16).ok()?;
            Some(addresses.contains(&start))
        };
        let mappings = std::fs::read_to_string("/proc/self/smaps").unwrap();
        let flags = mappings
            .lines()
            .skip_while(|line| holds_start(line) != Some(true))
            .find_map(|line| line.strip_prefix("VmFlags:"))
            .unwrap();
        flags.split(' ').any(|flag| flag == "nh")
    }

    #[test]
    fn only_this_process_has_small_pages_and_only_until_it_switches() {
        let kernel_has_huge_pages = std::fs::exists("/sys/kernel/mm/transparent_hugepage").unwrap();
        let setting_of_children = rustix::thread::transparent_huge_pages_are_disabled();
        begin_with_small_pages();
        assert_eq!(heap_refuses_huge_pages(), kernel_has_huge_pages);
        assert_eq!(
            rustix::thread::transparent_huge_pages_are_disabled(),
            setting_of_children
        );
        switch_to_huge_pages();
        assert!(!heap_refuses_huge_pages());
    }
}
