//! Classifies the space that is left for records.

use crate::store::LogStats;

/// With less space, a batch of the default maximum size is rejected.
const FULL_BYTES: u64 = 1 << 20;
/// With less space, the batches of one write may be rejected.
const LOW_BYTES: u64 = 64 << 20;

/// The space that is left for records, without the store's reserve.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum DiskSpace {
    /// Also if the store has no known limit.
    Enough,
    Low {
        free_bytes: u64,
    },
    Full,
}

impl DiskSpace {
    pub(crate) fn of(log: &LogStats) -> DiskSpace {
        match log.free_bytes {
            Some(..FULL_BYTES) => DiskSpace::Full,
            Some(free_bytes @ FULL_BYTES..LOW_BYTES) => DiskSpace::Low { free_bytes },
            _ => DiskSpace::Enough,
        }
    }
}
