//! The parts of a status report that describe a lack of memory.

use crate::stream::StreamId;
use hstream_query::{Fullness, TableLimit};
use hstream_store::memory;
use serde::{Deserialize, Serialize};

/// The room that any query needs beyond its state.
pub(in crate::query) const SPARE_BYTES: u64 = 4 << 20;
/// A query that lacked memory stays stopped for at least this long.
const MIN_STOP_MS: u64 = 5000;
/// A smaller state is restored so quickly that it neither waits for others nor delays them.
const SMALL_STATE_BYTES: u64 = 1 << 20;

/// The sizes that determine the memory for restoring a query.
#[derive(Debug, Clone, Copy)]
pub(in crate::query) struct Demand {
    /// The estimated state.
    pub held_bytes: u64,
    /// The buffers for the largest entry of the journal. A large node writes large entries.
    pub unpack_bytes: u64,
}

impl Demand {
    /// Returns the free memory in which the query can be expected to start. Estimates are too low, and a state needs
    /// room to grow, which the buffers may use.
    pub fn bytes(self) -> u64 {
        self.held_bytes + self.held_bytes.max(self.unpack_bytes) + SPARE_BYTES
    }

    pub fn is_large(self) -> bool {
        self.held_bytes > SMALL_STATE_BYTES
    }
}

/// A table that cannot grow.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Full {
    /// The cause and the remedies, as a clause.
    pub why: String,
    /// Whether it has the maximum size of a table, so that no other node would help.
    pub has_max_size: bool,
    /// Whether stored changes wait for room.
    pub has_backlog: bool,
    /// The columns that the expressions of waiting changes may name, as the bits of a `ColumnSet`.
    pub named_columns: u64,
}

impl Full {
    pub(in crate::query) fn of(Fullness { limit, has_backlog, named_columns, .. }: Fullness) -> Full {
        Full {
            why: limit.to_string(),
            has_max_size: limit == TableLimit::Size,
            has_backlog,
            named_columns: named_columns.0,
        }
    }

    pub(in crate::query) fn limit(&self) -> TableLimit {
        if self.has_max_size { TableLimit::Size } else { TableLimit::Node }
    }

    /// Describes the condition. `table` is the subject of the sentence.
    pub fn describe(&self, table: &str) -> String {
        let backlog = if self.has_backlog { ", and stored changes wait until it has room" } else { "" };
        format!("{table} is full{backlog}: {}", self.why)
    }
}

/// A query that has stopped for lack of memory.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Shortage {
    /// The memory that a node must have left for it.
    pub needed_bytes: u64,
    /// Whether it resumes by itself. A node of 1.0 can store `false`.
    pub resumes: bool,
    /// The time of the stop, in milliseconds since the Unix epoch.
    at_ms: u64,
    /// The memory limit of the node on which it stopped.
    limit_bytes: usize,
}

/// The intention to rebuild a view that has stopped for lack of memory, or at a size limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rebuild {
    /// The journal that the view gives up. The intention ends when it has another one.
    pub journal: StreamId,
    /// Whether it needs only the rows of tables, and so holds none of their changes.
    pub is_from_tables: bool,
    /// The size of the tables and views that it names, with which it did not fit.
    pub source_bytes: u64,
}

impl Shortage {
    /// `cost` is the estimated memory of the state, and `room` what the node has left without it. `earlier` is the
    /// shortage after which the failed run began.
    ///
    /// `room` was too little, so the query asks for more. But others may have freed memory at the same time, so `room`
    /// counts only up to a bound that rises with each attempt.
    pub(in crate::query) fn new(cost: u64, room: u64, earlier: Option<Shortage>, now_ms: u64) -> Shortage {
        let bound = earlier.map_or(0, |earlier| 2 * earlier.needed_bytes).max(cost + cost / 2);
        let insufficient = room.clamp(cost, bound);
        Shortage {
            needed_bytes: insufficient + insufficient / 16 + SPARE_BYTES,
            resumes: true,
            at_ms: now_ms,
            limit_bytes: memory::limit().bytes,
        }
    }

    /// Whether this node has a higher limit than the query failed with. It then gets an attempt, because its estimate
    /// can be too high.
    pub(in crate::query) fn had_lower_limit(self) -> bool {
        self.limit_bytes < memory::limit().bytes
    }

    pub(in crate::query) fn is_due(self, now_ms: u64) -> bool {
        self.at_ms.abs_diff(now_ms) >= MIN_STOP_MS
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    #[test]
    fn only_a_higher_limit_overrides_the_estimate() {
        let here = Shortage::new(MIB, MIB, None, 0);
        assert!(!here.had_lower_limit());
        assert!(Shortage { limit_bytes: here.limit_bytes / 2, ..here }.had_lower_limit());
    }

    #[test]
    fn attempts_in_the_same_room_end_even_if_the_estimate_is_far_too_low() {
        for (cost, expected) in [(100, 0), (80, 0), (50, 1), (10, 2)] {
            let fail = |earlier| Some(Shortage::new(cost * MIB, 100 * MIB, earlier, 0));
            let shortages = std::iter::successors(fail(None), |earlier| fail(Some(*earlier)));
            assert_eq!(
                shortages.take_while(|one| one.needed_bytes <= 100 * MIB).count(),
                expected,
                "{cost} MiB"
            );
        }
    }
}
