//! Remembers the changes that the streams lack, for the status.

use crate::state::State;
use hstream_airbyte::{failure::Result, output};
use serde::{Deserialize, Serialize};
use std::time::{SystemTime, UNIX_EPOCH};

/// The field of the shared state.
pub const FIELD: &str = "gaps";
/// Nothing can fill a gap, so its warning ends by itself.
const WARNING_SECONDS: u64 = 7 * 86_400;
/// The status has room for one message, and for the fact that there were others.
const MAX_GAPS: usize = 2;

#[derive(Debug, Serialize, Deserialize)]
struct Gap {
    unix_time: u64,
    message: String,
}

/// The newest gap comes first.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Gaps(Vec<Gap>);

impl Gaps {
    /// Returns the recent gaps of a saved state.
    pub fn of(state: &State) -> Gaps {
        let mut gaps = Gaps::deserialize(&state.shared[FIELD]).unwrap_or_default();
        gaps.0.retain(|gap| now().saturating_sub(gap.unix_time) < WARNING_SECONDS);
        gaps
    }

    /// Logs a gap, and keeps it for the next state.
    pub fn report(&mut self, message: String) -> Result<()> {
        output::log("WARN", &message)?;
        self.0.insert(0, Gap { unix_time: now(), message });
        self.0.truncate(MAX_GAPS);
        Ok(())
    }

    pub fn warning(&self) -> Option<String> {
        let (Gap { message, .. }, earlier) = self.0.split_first()?;
        Some(if earlier.is_empty() {
            message.clone()
        } else {
            format!("{message} (the connector's log has earlier gaps)")
        })
    }
}

fn now() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs())
}
