//! Applies the memory limit to the process, and returns freed memory to the system.

use crate::store::memory::{self, LimitSource, MemoryLimit};
use hstream_query::MemoryUsage;
use std::time::Duration;
use tokio::runtime::Builder;
use tokio::time::{Instant, sleep};

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Free pages are returned soon after queries have freed this much.
const MIN_RELEASED_BYTES: u64 = 16 << 20;
/// Otherwise they are returned at these intervals: without and with memory pressure.
const RELEASE_INTERVAL: Duration = Duration::from_secs(30);
const PRESSURE_RELEASE_INTERVAL: Duration = Duration::from_secs(3);
/// Under an rlimit, this much of it pays for the stacks of one worker thread and two blocking threads.
const BYTES_PER_WORKER: usize = 32 << 20;
/// The bounds for the number of blocking threads. The upper one is tokio's default.
const BLOCKING_THREADS: (usize, usize) = (16, 512);

/// Sets the limit and adapts the allocator to it. Call it before the process starts threads.
pub(crate) fn apply_limit(setting: Option<usize>) -> MemoryLimit {
    let limit = memory::set_limit(setting);
    memory::configure_allocator(limit);
    limit
}

/// Logs the limit, with a warning if the system allows less than the setting.
pub(crate) fn log_limit(limit: MemoryLimit, setting: Option<usize>) {
    match setting.filter(|_| limit.source != LimitSource::Setting) {
        Some(bytes) => tracing::warn!(
            "--memory-limit: the system allows less than {} MiB; the limit is {limit}",
            bytes >> 20
        ),
        None => tracing::info!("memory limit: {limit}"),
    }
}

/// Bounds the number of threads if their stacks count towards the limit.
pub(crate) fn limit_threads(runtime: &mut Builder) {
    let limit = memory::limit();
    if !limit.counts_mappings {
        return;
    }
    let workers = (limit.bytes / BYTES_PER_WORKER).max(2);
    if std::thread::available_parallelism().is_ok_and(|processors| processors.get() > workers) {
        runtime.worker_threads(workers);
    }
    runtime.max_blocking_threads((2 * workers).clamp(BLOCKING_THREADS.0, BLOCKING_THREADS.1));
}

/// Returns free pages to the system, for as long as the runtime lasts.
pub(crate) async fn keep_releasing() {
    let mut last = Instant::now();
    let mut counted = 0;
    let mut was_freeing = false;
    loop {
        sleep(POLL_INTERVAL).await;
        let usage = MemoryUsage::now();
        let is_freeing = usage.released_bytes - counted >= MIN_RELEASED_BYTES;
        let interval = if usage.is_under_pressure() { PRESSURE_RELEASE_INTERVAL } else { RELEASE_INTERVAL };
        // Freeing a large state takes a while, so the next round follows up.
        if is_freeing || was_freeing || last.elapsed() >= interval {
            // It cannot panic, and the runtime cancels it only when it shuts down.
            let _ = tokio::task::spawn_blocking(memory::release_free_memory).await;
            (last, counted) = (Instant::now(), usage.released_bytes);
        }
        was_freeing = is_freeing;
    }
}
