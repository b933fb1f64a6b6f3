//! Reads memory figures from `/proc`. Other systems than Linux report none.

use std::fs::read_to_string;

const STATUS: &str = "/proc/self/status";
/// The stack of a thread, which an rlimit counts in full.
const STACK_BYTES: usize = 2 << 20;

/// Returns the memory that the process has written and not returned to the system. With `counts_mappings`, it includes
/// the whole stacks of the threads.
pub fn used_bytes(counts_mappings: bool) -> Option<usize> {
    let status = read_to_string(STATUS).ok()?;
    let stacks = if counts_mappings { field(&status, "Threads:")? * STACK_BYTES } else { 0 };
    // Some sandboxes report only the total, which includes the program's code.
    let resident_kib = field(&status, "RssAnon:").or_else(|| field(&status, "VmRSS:"))?;
    Some((resident_kib << 10) + stacks)
}

/// Returns the address space that is not data: mostly the program and its libraries.
pub(super) fn code_bytes() -> Option<usize> {
    let status = read_to_string(STATUS).ok()?;
    Some(field(&status, "VmSize:")?.saturating_sub(field(&status, "VmData:")?) << 10)
}

/// Returns the physical memory.
pub(super) fn machine_bytes() -> Option<usize> {
    field(&read_to_string("/proc/meminfo").ok()?, "MemTotal:")?.checked_mul(1 << 10)
}

fn field(text: &str, name: &str) -> Option<usize> {
    text.lines().find_map(|line| line.strip_prefix(name))?.split_whitespace().next()?.parse().ok()
}
