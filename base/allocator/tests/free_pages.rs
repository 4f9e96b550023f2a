//! Checks the release of free pages. It measures the whole process, so it is the only test of its binary.
#![cfg(target_env = "gnu")]

#[global_allocator]
static ALLOCATOR: keelson_allocator::Allocator = keelson_allocator::Allocator;

const BUFFER_KIB: usize = 64;
const BUFFER_COUNT: usize = 512;

#[test]
fn free_buffers_between_used_ones_return_to_the_kernel() {
    let memory_kib = || -> usize {
        let status = std::fs::read_to_string("/proc/self/status").unwrap();
        let lines = status
            .lines()
            .filter(|line| line.starts_with("RssAnon:") || line.starts_with("VmSwap:"));
        lines
            .map(|line| line.split_whitespace().nth(1).unwrap().parse::<usize>().unwrap())
            .sum()
    };
    let buffers: Vec<_> = (0..BUFFER_COUNT).map(|_| vec![1_u8; BUFFER_KIB << 10]).collect();
    let kept: Vec<_> = buffers.into_iter().rev().step_by(8).collect();
    let before = memory_kib();
    keelson_allocator::release_free_pages();
    let after = memory_kib();
    assert!(
        after + BUFFER_COUNT * BUFFER_KIB / 2 < before,
        "from {before} to {after} KiB"
    );
    assert!(kept.iter().all(|buffer| !buffer.contains(&0)));
}
