//! The threads of all scans of a node.
//!
//! Steps run on at most half of the CPUs. A pool with as many threads decompresses batches, and helps steps that can
//! divide their work. Continuous queries have permits of their own, so they never queue behind a scan.

use crate::failure::{Failure, engine_failure};
use rayon_core::{ThreadPool, ThreadPoolBuilder};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::LazyLock;
use tokio::sync::{Semaphore, oneshot};

static STEP_PERMITS: LazyLock<Semaphore> = LazyLock::new(|| Semaphore::new(half_of_cpus()));

static POOL: LazyLock<Result<ThreadPool, String>> = LazyLock::new(|| {
    let pool = ThreadPoolBuilder::new().num_threads(half_of_cpus()).thread_name(|_| "scan".to_owned());
    pool.build().map_err(|error| format!("the threads for scans cannot start: {error}"))
});

fn half_of_cpus() -> usize {
    std::thread::available_parallelism().map_or(1, |processors| processors.get().div_ceil(2))
}

/// Runs a step on the blocking thread pool. The step keeps its permit even if the caller is cancelled.
pub(super) async fn run_step<T: Send + 'static>(
    step: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Failure> {
    // The semaphore is never closed.
    let permit = STEP_PERMITS.acquire().await.ok();
    let done = tokio::task::spawn_blocking(move || {
        let _permit = permit;
        step()
    });
    done.await.map_err(|error| engine_failure(format!("the engine has failed: {error}")))
}

/// Runs `work` in the pool, after the work that is already waiting there.
pub(super) async fn run_in_pool<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Failure> {
    let (sender, result) = oneshot::channel();
    // A panic in the pool would end the process.
    POOL.as_ref().map_err(|why| engine_failure(why.clone()))?.spawn_fifo(move || {
        let _ = sender.send(catch_unwind(AssertUnwindSafe(work)).ok());
    });
    let failed = || engine_failure("decompression has failed; see the server's log".to_owned());
    result.await.ok().flatten().ok_or_else(failed)
}

/// Calls `work` on this thread, and on further threads of the pool, up to `max_threads` in all. Returns when all calls
/// have ended.
///
/// A call in the pool may start late, so the calls should take their tasks from a shared list.
pub fn in_parallel(max_threads: usize, work: impl Fn() + Sync) {
    let Some(pool) = (max_threads > 1).then(|| POOL.as_ref().ok()).flatten() else { return work() };
    pool.in_place_scope_fifo(|scope| {
        for _ in 0..pool.current_num_threads().min(max_threads - 1) {
            scope.spawn_fifo(|_| work());
        }
        work();
    });
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicUsize, Ordering};

    #[test]
    fn work_uses_at_most_the_pool_and_its_own_thread() {
        for (max_threads, expected) in [(0, 1), (1, 1), (2, 2), (10_000, half_of_cpus() + 1)] {
            let calls = AtomicUsize::new(0);
            in_parallel(max_threads, || _ = calls.fetch_add(1, Ordering::Relaxed));
            assert_eq!(calls.into_inner(), expected);
        }
    }

    #[tokio::test]
    async fn a_panic_in_the_pool_fails_only_its_caller() {
        assert!(run_in_pool(|| panic!("damaged")).await.is_err());
        assert_eq!(run_in_pool(|| 7).await.unwrap(), 7);
    }
}
