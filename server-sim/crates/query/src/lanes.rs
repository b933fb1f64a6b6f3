//! Runs engine code on the blocking thread pool. Each kind of work has its own permits, so short work never queues
//! behind long work.

use crate::engine::SqlError;
use crate::failure::{Failure, engine_failure};
use hstream_store::memory;
use std::sync::LazyLock;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::task::{JoinError, spawn_blocking};
use tokio::time::sleep;

/// Work in the short lane that takes longer makes way for the next.
const SHORT_TIME: Duration = Duration::from_millis(5);
/// The part of the memory limit that allows one more piece of such work, and their maximum number per permit.
const BYTES_PER_OVERRUN: usize = 256 << 20;
const MAX_OVERRUNS: usize = 4;

static LANES: LazyLock<Lanes> = LazyLock::new(|| {
    let permits = std::thread::available_parallelism().map_or(1, |processors| processors.get().div_ceil(2));
    Lanes::new(permits, (memory::limit().bytes / BYTES_PER_OVERRUN).clamp(1, MAX_OVERRUNS * permits))
});

/// A kind of work.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Lane {
    /// Reads, statements, and steps with little input.
    Short,
    /// Steps over a backlog.
    Long,
    /// Restoring a state, which can take many seconds in one piece.
    Restore,
}

impl Lane {
    /// Work on more bytes is not expected to be short.
    const MAX_SHORT_BYTES: usize = 64 << 10;

    /// Returns the short lane in place of this one if the work has little input.
    pub fn unless_small(self, bytes: usize) -> Lane {
        if bytes <= Lane::MAX_SHORT_BYTES { Lane::Short } else { self }
    }

    /// Runs `work` once this lane has a permit.
    pub async fn run<T: Send + 'static>(
        self,
        work: impl FnOnce() -> Result<T, SqlError> + Send + 'static,
    ) -> Result<T, Failure> {
        Ok(LANES
            .run(self, work)
            .await
            .map_err(|error| engine_failure(format!("the engine has failed: {error}")))??)
    }
}

/// The semaphores are never closed.
struct Lanes {
    short: Semaphore,
    /// For work that began in the short lane and has turned out to be long.
    overrun: Semaphore,
    long: Semaphore,
    restore: Semaphore,
}

impl Lanes {
    fn new(permits: usize, overruns: usize) -> Lanes {
        let [short, overrun, long, restore] = [permits, overruns, permits, permits].map(Semaphore::new);
        Lanes { short, overrun, long, restore }
    }

    async fn run<T: Send + 'static>(
        &self,
        lane: Lane,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, JoinError> {
        let permits = match lane {
            Lane::Short => &self.short,
            Lane::Long => &self.long,
            Lane::Restore => &self.restore,
        };
        let permit = permits.acquire().await;
        let mut running = spawn_blocking(work);
        let overrun = async {
            sleep(SHORT_TIME).await;
            self.overrun.acquire().await
        };
        let _overrun = tokio::select! {
            biased;
            done = &mut running => return done,
            overrun = overrun, if lane == Lane::Short => overrun,
        };
        drop(permit);
        running.await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::future::{join, join_all};
    use std::sync::{Arc, Barrier};

    #[tokio::test]
    async fn short_work_runs_while_every_lane_has_long_work() {
        let (lanes, barrier) = (Lanes::new(1, 1), Arc::new(Barrier::new(4)));
        let meet = |lane| {
            let barrier = barrier.clone();
            lanes.run(lane, move || barrier.wait())
        };
        let (long, short) =
            join(join_all([Lane::Long, Lane::Restore, Lane::Short].map(meet)), meet(Lane::Short)).await;
        assert!(long.iter().all(Result::is_ok) && short.is_ok());
    }
}
