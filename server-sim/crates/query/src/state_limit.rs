//! The maximum size of one table or query: `--max-state-size`.

use std::fmt;
use std::sync::OnceLock;

static CONFIGURED: OnceLock<StateLimit> = OnceLock::new();

/// A limit for the estimated memory of one table, view or continuous query, in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct StateLimit(pub usize);

impl StateLimit {
    /// The limit without the setting. Steps and statements do not grow with a higher one.
    pub const DEFAULT: StateLimit = StateLimit(2 << 30);
    /// The lowest setting, which holds two rows of the maximum size.
    pub const MIN: StateLimit = StateLimit(16 << 20);
    /// The highest setting. Operators number their rows with 32 bits, and a join uses 16 numbers for each page.
    pub const MAX: StateLimit = StateLimit(StateLimit::DEFAULT.0.saturating_mul(16));

    /// Returns the limit of this process.
    pub fn current() -> StateLimit {
        CONFIGURED.get().copied().unwrap_or(StateLimit::DEFAULT)
    }

    /// Applies the setting. Call it before a node starts; only the first call has an effect.
    pub fn apply(self) {
        CONFIGURED.get_or_init(|| self);
    }

    /// Returns the size to allow for in stored state, which a node without the setting may have written.
    pub fn stored_bytes() -> usize {
        StateLimit::current().max(StateLimit::DEFAULT).0
    }

    /// Describes the limit with its remedies. `advice` says how to shrink the state.
    pub fn with_advice(self, advice: &str) -> String {
        let raise =
            if self < StateLimit::MAX { ". The server's --max-state-size raises this limit" } else { "" };
        format!("{self}: {advice}{raise}")
    }
}

impl fmt::Display for StateLimit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            bytes if bytes < 1 << 20 => write!(f, "{bytes} bytes"),
            bytes if bytes.is_multiple_of(1 << 30) => write!(f, "{} GiB", bytes >> 30),
            bytes => write!(f, "{} MiB", bytes >> 20),
        }
    }
}
