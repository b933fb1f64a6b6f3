//! The memory of ack windows and idempotency keys. A restart does not free it, so it must leave tables and views the
//! room to be restored.

use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

/// The lasting memory of the process.
pub static LASTING: LastingMemory = LastingMemory::unlimited();

/// Each kind may use this much, plus this fraction of the memory limit, even beside a full table.
const MIN_BYTES: usize = 2 << 20;
const MIN_SHARE: usize = 128;
/// A state takes at most this multiple of its estimated size, including its room to grow.
const MAX_STATE_FACTOR: usize = 3;

/// The estimated size of all windows and keys, and the size up to which they may grow.
#[derive(Debug)]
pub struct LastingMemory {
    bytes: AtomicUsize,
    /// `usize::MAX` until the first measurement.
    allowance: AtomicUsize,
    /// The size of the states at the last measurement.
    state_bytes: AtomicUsize,
}

impl LastingMemory {
    const fn unlimited() -> LastingMemory {
        LastingMemory {
            bytes: AtomicUsize::new(0),
            allowance: AtomicUsize::new(usize::MAX),
            state_bytes: AtomicUsize::new(0),
        }
    }

    /// Records that a window or an index has changed its size.
    pub fn change(&self, from: usize, to: usize) {
        self.bytes.fetch_add(to.wrapping_sub(from), Relaxed);
    }

    /// Returns the size of all windows and keys.
    pub fn bytes(&self) -> usize {
        self.bytes.load(Relaxed)
    }

    /// Returns the size up to which one kind may grow, if it has `own_bytes` now.
    pub fn allowance(&self, own_bytes: usize) -> usize {
        let others = self.bytes().saturating_sub(own_bytes);
        self.allowance.load(Relaxed).saturating_sub(others).max(MIN_BYTES + super::limit().bytes / MIN_SHARE)
    }

    /// Applies a measurement of the process, whose usage should stay below `ceiling`.
    ///
    /// Only growing states lower the allowance. Buffers and statements do not, because a restart frees them.
    pub fn adjust(&self, used_bytes: usize, ceiling: usize, state_bytes: usize) {
        let measured = self.bytes().saturating_add(ceiling).saturating_sub(used_bytes);
        let growth = state_bytes.saturating_sub(self.state_bytes.swap(state_bytes, Relaxed));
        let next = |before: usize| match before {
            usize::MAX => Some(measured),
            _ => Some(measured.max(before.saturating_sub(growth.saturating_mul(MAX_STATE_FACTOR)))),
        };
        // `next` never declines.
        let _ = self.allowance.fetch_update(Relaxed, Relaxed, next);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn states_lower_the_allowance_and_buffers_do_not() {
        let lasting = LastingMemory::unlimited();
        let after = |used, states| {
            lasting.adjust(used, 200, states);
            lasting.allowance.load(Relaxed)
        };
        assert_eq!(after(20, 0), 180);
        assert_eq!(after(220, 0), 180, "a burst of requests");
        assert_eq!(after(170, 100), 30, "a table grows");
        lasting.change(0, 40);
        assert_eq!(after(210, 100), 30, "exceeding it does not raise it");
        assert_eq!(after(60, 0), 180, "the table is dropped");
    }
}
