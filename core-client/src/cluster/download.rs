//! Counts the bytes that a connection receives, so that a response does not time out behind data on a slow link.

use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// Fewer bytes between two checks are no progress. A proxy whose node is dead still sends some HTTP/2 frames.
const MIN_PROGRESS_BYTES: u64 = 4 << 10;
const CHECKS_PER_TIMEOUT: u32 = 5;

/// The received bytes of one connection.
#[derive(Debug, Default)]
pub(crate) struct Download(AtomicU64);

impl Download {
    pub fn count(&self, bytes: usize) {
        self.0.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    /// Returns whether data has arrived since `mark` was set by an earlier call, and sets it again.
    pub fn has_advanced(&self, mark: &mut u64) -> bool {
        let total = self.0.load(Ordering::Relaxed);
        total - std::mem::replace(mark, total) >= MIN_PROGRESS_BYTES
    }

    /// Awaits a response that the node may hold back for `wait`. Returns `None` once a further `timeout` has passed,
    /// and no data has arrived for that long.
    pub async fn await_response<F: Future>(
        &self,
        wait: Duration,
        timeout: Duration,
        response: F,
    ) -> Option<F::Output> {
        let mut response = pin!(response);
        let mut mark = self.0.load(Ordering::Relaxed);
        let mut deadline = Instant::now() + wait + timeout;
        loop {
            let check_at = deadline.min(Instant::now() + timeout / CHECKS_PER_TIMEOUT);
            if let Ok(output) = timeout_at(check_at, &mut response).await {
                return Some(output);
            }
            if self.has_advanced(&mut mark) {
                deadline = deadline.max(Instant::now() + timeout);
            } else if check_at == deadline {
                return None;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[tokio::test(start_paused = true)]
    async fn only_a_flow_of_data_extends_the_timeout() {
        for (bytes_per_second, expected_seconds) in [(0, 7), (100, 7), (100_000, 25)] {
            let (download, began) = (Download::default(), Instant::now());
            let never_ends = async {
                tokio::time::sleep(SECOND / 2).await;
                for _ in 0..20 {
                    download.count(bytes_per_second);
                    tokio::time::sleep(SECOND).await;
                }
                std::future::pending::<()>().await
            };
            assert_eq!(download.await_response(2 * SECOND, 5 * SECOND, never_ends).await, None);
            assert_eq!(began.elapsed().as_secs(), expected_seconds);
        }
    }
}
