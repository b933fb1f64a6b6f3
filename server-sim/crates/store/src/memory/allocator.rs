//! Controls the allocator of glibc, which otherwise keeps freed memory. Those of musl and macOS return it by
//! themselves.

use super::limit::MemoryLimit;

/// Adapts the allocator to the limit. Call it before the process starts threads.
pub fn configure_allocator(limit: MemoryLimit) {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    glibc::configure(limit);
    #[cfg(not(all(target_os = "linux", target_env = "gnu")))]
    let _ = limit;
}

/// Returns the allocator's free pages to the system. It blocks for milliseconds, and longer after a large state was
/// freed.
pub fn release_free_memory() {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    glibc::malloc_trim(0);
}

#[cfg(all(target_os = "linux", target_env = "gnu"))]
#[allow(unsafe_code, reason = "no safe interface to these two functions exists")]
mod glibc {
    use super::MemoryLimit;
    use std::ffi::c_int;

    /// The parameters of `mallopt`, from `malloc.h`.
    const M_TRIM_THRESHOLD: c_int = -1;
    const M_MMAP_THRESHOLD: c_int = -3;
    const M_ARENA_MAX: c_int = -8;

    /// From this limit on, the allocator keeps its default arenas.
    const LARGE_LIMIT: usize = 2 << 30;
    /// From this limit on, an arena keeps the buffers of one step of a query for the next.
    const AMPLE_LIMIT: usize = 8 << 30;
    /// The limit that pays for one arena.
    const BYTES_PER_ARENA: usize = 128 << 20;

    // SAFETY: these are the signatures in `malloc.h`. Both functions take only numbers, accept every value, and lock
    // the arenas that they change.
    unsafe extern "C" {
        pub(super) safe fn malloc_trim(pad: usize) -> c_int;
        safe fn mallopt(parameter: c_int, value: c_int) -> c_int;
    }

    pub(super) fn configure(limit: MemoryLimit) {
        if limit.bytes >= AMPLE_LIMIT {
            // These are the largest values that glibc would choose. With smaller ones, each step faults its pages in
            // again.
            mallopt(M_MMAP_THRESHOLD, 32 << 20);
            mallopt(M_TRIM_THRESHOLD, 64 << 20);
        }
        if limit.bytes >= LARGE_LIMIT {
            return;
        }
        // An rlimit also counts the pages that an arena has returned, and other arenas cannot reuse them.
        let arenas = if limit.counts_mappings { 1 } else { (limit.bytes / BYTES_PER_ARENA).max(1) };
        mallopt(M_ARENA_MAX, c_int::try_from(arenas).unwrap_or(1));
        // By default both thresholds grow, until each arena keeps up to 64 MiB that `malloc_trim` does not return.
        mallopt(M_MMAP_THRESHOLD, 4 << 20);
        mallopt(M_TRIM_THRESHOLD, 8 << 20);
    }
}
