//! The allocator of a process that holds a cluster's objects: mimalloc, with two changes.
//!
//! - A request builds and drops trees of thousands of small blocks. mimalloc fills the gaps between long-lived objects with
//!   them, and each gap misses the processor's caches. So a thread first takes the blocks that it has just freed.
//! - mimalloc uses huge pages, in which an untouched byte is resident too. Buffers, of which each connection has several
//!   and uses little, come from the system's allocator.
//!
//! Invariant: the layout alone decides where a block comes from.

mod immediate_purge;
mod page_size;

pub use immediate_purge::ImmediatePurge;
pub use page_size::{begin_with_small_pages, switch_to_huge_pages};

use mimalloc::MiMalloc;
use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;
use std::ops::RangeInclusive;
use std::ptr;
use std::sync::atomic::{AtomicUsize, Ordering};

/// The step between the sizes of small blocks, and their alignment.
const STEP: usize = 16;
/// The classes reach 2 KiB, which covers the stored form of most objects.
const CLASSES: usize = 128;
/// A thread that holds more gives all of them back.
const FREED_BYTES_MAX: usize = 1 << 20;
const BUFFER_BYTES: RangeInclusive<usize> = 4096..=512 << 10;

/// Gives the system's allocator one arena for each processor. Call it before any thread starts.
///
/// glibc's default is eight for each. Work moves between many threads, and each arena keeps the memory of its own peak.
pub fn limit_system_arenas() {
    #[cfg(target_env = "gnu")]
    if let Ok(Ok(processors)) = std::thread::available_parallelism().map(|count| count.get().try_into()) {
        // SAFETY: it only sets a limit, which glibc reads when a thread first allocates.
        unsafe { libc::mallopt(libc::M_ARENA_MAX, processors) };
    }
}

unsafe extern "C" {
    /// Purges mimalloc's free pages. With `force` it does not wait until they have been free for a second.
    safe fn mi_collect(force: bool);
}

/// The number of calls of [`release_free_pages`] so far.
static RELEASE_COUNT: AtomicUsize = AtomicUsize::new(0);

/// Returns the free pages of both allocators to the kernel. The system's allocator holds buffers and all of RocksDB.
///
/// By itself, glibc releases only the end of each of its heaps, so one live block keeps all the free ones below it.
pub fn release_free_pages() {
    RELEASE_COUNT.fetch_add(1, Ordering::Relaxed);
    mi_collect(true);
    #[cfg(target_env = "gnu")]
    // SAFETY: it has no preconditions, and touches only free blocks.
    unsafe {
        libc::malloc_trim(0);
    }
}

/// Gives up the calling thread's free blocks and empty pages, once after each call of [`release_free_pages`], which cannot
/// reach them. A thread that lives long calls it before it sleeps.
pub fn release_thread_cache_if_due() {
    thread_local! {
        static SEEN_RELEASE_COUNT: Cell<usize> = const { Cell::new(0) };
    }
    let count = RELEASE_COUNT.load(Ordering::Relaxed);
    if SEEN_RELEASE_COUNT.replace(count) != count {
        FREED.with(Freed::give_back);
        mi_collect(false);
    }
}

/// For `#[global_allocator]`.
pub struct Allocator;

#[derive(Clone, Copy, PartialEq)]
enum Source {
    Small(usize),
    System,
    Mimalloc,
}

fn source(size: usize, align: usize) -> Source {
    match size.wrapping_sub(1) / STEP {
        class @ ..CLASSES if align <= STEP => Source::Small(class),
        _ if BUFFER_BYTES.contains(&size) => Source::System,
        _ => Source::Mimalloc,
    }
}

fn layout_of(class: usize) -> Layout {
    // SAFETY: the alignment is a power of two, and the size is small.
    unsafe { Layout::from_size_align_unchecked((class + 1) * STEP, STEP) }
}

/// A stack of free blocks for each class. Each block begins with the address of the next.
struct Freed {
    tops: [Cell<*mut u8>; CLASSES],
    bytes: Cell<usize>,
}

thread_local! {
    static FREED: Freed = const {
        Freed {
            tops: [const { Cell::new(ptr::null_mut()) }; CLASSES],
            bytes: Cell::new(0),
        }
    };
}

/// Starts to load a block into the processor's cache. It does nothing with a null pointer.
#[inline(always)]
fn prefetch(block: *const u8) {
    #[cfg(target_arch = "x86_64")]
    // SAFETY: every such processor has the instruction, which never faults.
    unsafe {
        std::arch::x86_64::_mm_prefetch(block.cast(), std::arch::x86_64::_MM_HINT_T0);
    }
    #[cfg(not(target_arch = "x86_64"))]
    let _ = block;
}

impl Freed {
    fn pop(&self, class: usize) -> Option<*mut u8> {
        let block = Some(self.tops[class].get()).filter(|block| !block.is_null())?;
        // SAFETY: `push` has written it, and nobody else has the block.
        let next = unsafe { block.cast::<*mut u8>().read() };
        prefetch(next);
        self.tops[class].set(next);
        self.bytes.set(self.bytes.get() - layout_of(class).size());
        Some(block)
    }

    /// # Safety
    /// mimalloc has made `block` with the layout of `class`, and nobody uses it any more.
    unsafe fn push(&self, class: usize, block: *mut u8) {
        // SAFETY: every class has the size and the alignment for an address.
        unsafe { block.cast::<*mut u8>().write(self.tops[class].replace(block)) };
        self.bytes.set(self.bytes.get() + layout_of(class).size());
        if self.bytes.get() > FREED_BYTES_MAX {
            self.give_back();
        }
    }

    #[cold]
    #[inline(never)]
    fn give_back(&self) {
        for class in 0..CLASSES {
            while let Some(block) = self.pop(class) {
                // SAFETY: by the contract of `push`.
                unsafe { MiMalloc.dealloc(block, layout_of(class)) };
            }
        }
    }
}

impl Drop for Freed {
    fn drop(&mut self) {
        self.give_back();
    }
}

// SAFETY: each block goes back to the allocator that made it, with the same layout, and is on at most one stack. Nothing
// here unwinds. The blocks below only pass on the caller's guarantees.
unsafe impl GlobalAlloc for Allocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        match source(layout.size(), layout.align()) {
            Source::Small(class) => match FREED.try_with(|freed| freed.pop(class)) {
                Ok(Some(block)) => block,
                _ => unsafe { MiMalloc.alloc(layout_of(class)) },
            },
            Source::System => unsafe { System.alloc(layout) },
            Source::Mimalloc => unsafe { MiMalloc.alloc(layout) },
        }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        match source(layout.size(), layout.align()) {
            Source::Small(class) => unsafe { MiMalloc.alloc_zeroed(layout_of(class)) },
            Source::System => unsafe { System.alloc_zeroed(layout) },
            Source::Mimalloc => unsafe { MiMalloc.alloc_zeroed(layout) },
        }
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        match source(layout.size(), layout.align()) {
            // A thread that is ending has no stacks.
            Source::Small(class) => FREED
                .try_with(|freed| unsafe { freed.push(class, block) })
                .unwrap_or_else(|_| unsafe { MiMalloc.dealloc(block, layout_of(class)) }),
            Source::System => unsafe { System.dealloc(block, layout) },
            Source::Mimalloc => unsafe { MiMalloc.dealloc(block, layout) },
        }
    }

    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        match [layout.size(), size].map(|size| source(size, layout.align())) {
            [Source::System, Source::System] => unsafe { System.realloc(block, layout, size) },
            [Source::Mimalloc, Source::Mimalloc] => unsafe { MiMalloc.realloc(block, layout, size) },
            [from, to] if from == to => block,
            _ => unsafe {
                let moved = self.alloc(Layout::from_size_align_unchecked(size, layout.align()));
                if !moved.is_null() {
                    ptr::copy_nonoverlapping(block, moved, layout.size().min(size));
                    self.dealloc(block, layout);
                }
                moved
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[global_allocator]
    static ALLOCATOR: Allocator = Allocator;

    #[test]
    fn bytes_survive_every_move_between_sizes_and_threads() {
        let edges = [STEP, STEP * CLASSES, *BUFFER_BYTES.start(), *BUFFER_BYTES.end()];
        let sizes = edges.map(|edge| [edge - 1, edge, edge + 1]).concat();
        let pairs = Vec::from_iter(sizes.iter().flat_map(|from| sizes.iter().map(move |to| (*from, *to))));
        let blocks = Vec::from_iter(pairs.iter().zip(1..=u8::MAX).map(|((from, _), byte)| vec![byte; *from]));
        std::thread::spawn(move || {
            for ((mut block, (from, to)), byte) in blocks.into_iter().zip(pairs).zip(1..=u8::MAX) {
                block.reserve_exact(to.saturating_sub(from));
                block.resize(to, byte);
                block.shrink_to_fit();
                assert!(block == vec![byte; to], "{from} to {to}");
                assert!(!vec![0; to].contains(&byte));
            }
        })
        .join()
        .unwrap();
    }

    #[test]
    fn a_thread_gives_up_its_blocks_once_after_each_release() {
        let held_after_use = || {
            drop(std::hint::black_box(Box::new([1_u8; 256])));
            release_thread_cache_if_due();
            FREED.with(|freed| freed.bytes.get())
        };
        for _ in 0..2 {
            release_free_pages();
            assert_eq!(held_after_use(), 0);
            assert_eq!(held_after_use(), 256);
        }
    }

    #[test]
    fn a_thread_reuses_its_last_block_and_keeps_few() {
        #[repr(align(256))]
        struct Aligned(#[expect(dead_code)] u8);

        let address = || {
            let block = std::hint::black_box(Box::new([1_u8; 256]));
            block.as_ptr().addr()
        };
        assert_eq!(address(), address());
        let aligned = Vec::from_iter((0..100).map(|_| Box::new(Aligned(0))));
        assert!(aligned.iter().all(|block| ptr::from_ref(&**block).is_aligned()));
        drop(vec![vec![1_u8; 100]; FREED_BYTES_MAX / 10]);
        assert!(FREED.with(|freed| freed.bytes.get()) <= FREED_BYTES_MAX);
    }
}
