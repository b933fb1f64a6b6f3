//! The rate limit that the connections of a link share.

use super::conditions::Way;
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep_until};

/// The longest turn of one connection. It is also the largest burst, which makes up for timers that fire late.
const TURN: Duration = Duration::from_millis(20);

/// For each direction, the time at which the bytes passed so far are paid for.
#[derive(Debug, Default)]
pub(super) struct Bottlenecks {
    to_server: Mutex<Option<Instant>>,
    to_client: Mutex<Option<Instant>>,
}

impl Bottlenecks {
    /// Waits for the caller's turn, and returns how many of `length` bytes it may write. `rate` returns the current
    /// limit.
    pub(super) async fn pass(&self, way: Way, length: usize, rate: impl Fn() -> Option<u64>) -> usize {
        let mut free_at = match way {
            Way::ToServer => self.to_server.lock().await,
            Way::ToClient => self.to_client.lock().await,
        };
        if let Some(due) = free_at.filter(|due| *due > Instant::now()) {
            sleep_until(due).await;
        }
        let Some(rate) = rate().map(|rate| rate.max(1) as f64) else { return length };
        let length = length.min(((rate * TURN.as_secs_f64()) as usize).max(1));
        let now = Instant::now();
        let start = free_at.map_or(now, |due| due.max(now.checked_sub(TURN).unwrap_or(now)));
        *free_at = Some(start + Duration::from_secs_f64(length as f64 / rate));
        length
    }
}
