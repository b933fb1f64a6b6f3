//! Pauses between tries.

use std::time::Duration;
use tokio::time::Instant;

/// The first one.
pub const FIRST_PAUSE: Duration = Duration::from_millis(20);
/// The longest one.
const LONGEST: Duration = Duration::from_millis(500);

/// Waits before the next try, twice as long each time; fails when the time is over.
pub async fn rest(pause: &mut Duration, deadline: Instant) -> Result<(), ()> {
    let until = Instant::now() + *pause;
    if until >= deadline {
        return Err(());
    }
    tokio::time::sleep_until(until).await;
    *pause = (*pause * 2).min(LONGEST);
    Ok(())
}
