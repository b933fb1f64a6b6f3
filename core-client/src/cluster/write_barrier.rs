//! Orders a client's writes after the queries that it has begun to start.

use crate::lock::Mutex;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};
use tokio_util::sync::{CancellationToken, DropGuard};

/// Maximum time for which one barrier delays writes.
const MAX_DELAY: Duration = Duration::from_secs(5);

/// Delays the client's later appends and `INSERT` statements until it is dropped, for at most five seconds.
///
/// A binding whose `query` returns before the server has started the query uses it, so that the query sees the
/// records that the application appends next.
#[derive(Debug)]
#[must_use = "dropping it lets the writes through"]
pub struct WriteBarrier {
    _lifts: DropGuard,
}

/// The barriers of one client, each with its deadline.
#[derive(Debug, Default)]
pub(crate) struct WriteBarriers(Mutex<Vec<(Instant, CancellationToken)>>);

impl WriteBarriers {
    pub fn add(&self) -> WriteBarrier {
        let lifted = CancellationToken::new();
        let mut barriers = self.0.lock();
        barriers.retain(|(_, lifted)| !lifted.is_cancelled());
        barriers.push((Instant::now() + MAX_DELAY, lifted.clone()));
        WriteBarrier { _lifts: lifted.drop_guard() }
    }

    /// Waits for the current barriers. Later ones do not extend the wait.
    pub async fn pass(&self) {
        let current = {
            let mut barriers = self.0.lock();
            barriers.retain(|(_, lifted)| !lifted.is_cancelled());
            barriers.clone()
        };
        for (deadline, lifted) in current {
            // After the deadline the write proceeds.
            let _ = timeout_at(deadline, lifted.cancelled()).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::time::sleep;

    #[tokio::test(start_paused = true)]
    async fn a_write_waits_for_earlier_barriers_within_the_limit() {
        let (barriers, start) = (WriteBarriers::default(), Instant::now());
        let earlier = barriers.add();
        let replace = async {
            sleep(Duration::from_secs(1)).await;
            drop(earlier);
            barriers.add()
        };
        let ((), _later) = tokio::join!(barriers.pass(), replace);
        assert_eq!(start.elapsed(), Duration::from_secs(1));
        barriers.pass().await;
        assert_eq!(start.elapsed(), Duration::from_secs(1) + MAX_DELAY);
    }
}
