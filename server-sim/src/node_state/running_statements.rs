//! Lets the statements that a node runs or has forwarded return their outcome before it stops.

use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::sync::{RwLock, RwLockReadGuard};
use tokio_util::sync::CancellationToken;

/// The statements that a shutdown waits for.
#[derive(Debug, Default)]
pub(crate) struct RunningStatements {
    running: RwLock<()>,
    /// The keys of the cascades that they run.
    pub(crate) cascades: Mutex<BTreeSet<String>>,
    /// Cancelled when the shutdown begins. From then on, no statement is passed to a table.
    pub(crate) draining: CancellationToken,
}

impl RunningStatements {
    /// Delays the shutdown until the result is dropped, unless it has already begun.
    pub(crate) fn track(&self) -> Option<RwLockReadGuard<'_, ()>> {
        self.running.try_read().ok()
    }

    /// Waits for the statements that have begun before the call.
    pub(crate) async fn drain(&self, time_limit: Duration) {
        self.draining.cancel();
        if tokio::time::timeout(time_limit, self.running.write()).await.is_err() {
            tracing::warn!(
                "some statements did not end in time, and their clients may not learn the outcome"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::time::{Instant, sleep};

    #[tokio::test(start_paused = true)]
    async fn drain_waits_a_bounded_time_for_earlier_statements_only() {
        for (runs, waits) in [(2, 2), (9, 5)] {
            let (statements, begun) = (RunningStatements::default(), Instant::now());
            let earlier = statements.track();
            let run = async {
                sleep(Duration::from_secs(runs)).await;
                let later = statements.track();
                drop(earlier);
                later
            };
            let drain = async {
                statements.drain(Duration::from_secs(5)).await;
                begun.elapsed()
            };
            let (_later, waited) = tokio::join!(run, drain);
            assert_eq!(waited, Duration::from_secs(waits));
        }
    }
}
