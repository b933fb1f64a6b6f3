//! A log line that peers can provoke must not fill the log.

use parking_lot::Mutex;
use std::fmt;
use std::time::Duration;
use tokio::time::Instant;

/// At most one line in this time.
const INTERVAL: Duration = Duration::from_secs(10);

/// Tells whether a line that may come often is due.
#[derive(Debug, Default)]
pub struct LogThrottle {
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    last: Option<Instant>,
    suppressed: u64,
}

/// How many times something happened since the last line, this time included. Shown as the end of the line, if it was more
/// than once.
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
    /// Notes that it happened; how often since the last line if one is due.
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
