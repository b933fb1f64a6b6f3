//! Back-off for requests to JetStream that are retried until a deadline.

use hstream_store::Backoff;
use std::time::Duration;
use tokio::time::Instant;

/// The first delay of [`REQUEST_BACKOFF`].
pub const FIRST_DELAY: Duration = Duration::from_millis(20);
/// The delays between the attempts of a request.
pub const REQUEST_BACKOFF: Backoff = Backoff::new(FIRST_DELAY, Duration::from_millis(500));

/// Sleeps until the next attempt. Fails at once if that attempt would not start before the deadline.
pub async fn back_off(backoff: &mut Backoff, deadline: Instant) -> Result<(), ()> {
    let until = Instant::now() + backoff.next_delay();
    if until >= deadline {
        return Err(());
    }
    tokio::time::sleep_until(until).await;
    Ok(())
}
