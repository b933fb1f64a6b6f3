//! Rate limiting for log messages that peers can trigger.

use parking_lot::Mutex;
use std::fmt;
use std::time::Duration;
use tokio::time::Instant;

/// Minimum interval between two messages.
const INTERVAL: Duration = Duration::from_secs(10);

/// Limits a log message to one every ten seconds.
#[derive(Debug, Default)]
pub struct LogThrottle {
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    last: Option<Instant>,
    suppressed: u64,
}

/// The number of events since the last message, including the current one.
///
/// Displays as a suffix for the message, or as nothing for a single event.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Occurrences(u64);

impl fmt::Display for Occurrences {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            1 => Ok(()),
            times => write!(f, " ({times} times since the last such line)"),
        }
    }
}

impl LogThrottle {
    /// Counts an event. Returns the count since the last message if a message is due.
    pub fn due(&self) -> Option<Occurrences> {
        let mut state = self.state.lock();
        state.suppressed += 1;
        let now = Instant::now();
        if state.last.is_some_and(|last| now < last + INTERVAL) {
            return None;
        }
        state.last = Some(now);
        Some(Occurrences(std::mem::take(&mut state.suppressed)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_line_is_due_at_first_and_then_once_per_interval_with_the_count() {
        let throttle = LogThrottle::default();
        assert_eq!(throttle.due().unwrap().to_string(), "");
        assert_eq!(throttle.due(), None);
        assert_eq!(throttle.due(), None);
        tokio::time::advance(INTERVAL).await;
        assert_eq!(throttle.due().unwrap().to_string(), " (3 times since the last such line)");
        assert_eq!(throttle.due(), None);
    }
}
