//! Limits the work of a step, and records where the search for the partners of a row continues.

use super::condition::Condition;
use super::index::Entry;
use super::row::{Row, ordered};
use crate::operators::node::MAX_OUTPUT_BYTES;
use crate::operators::results::Results;
use crate::state::state_codec::{signed, write_signed};
use hstreamdb_proto::sql_error::Fault;

/// The reason under which failures of the condition are counted.
pub(super) const ON_FAILED: &str = "ON failed";
/// The number of rows and pairs that a step examines.
const MAX_STEP_WORK: usize = if cfg!(test) { 64 } else { 1 << 20 };

/// The work that a step has done.
#[derive(Debug, Default)]
pub(super) struct Budget {
    used: usize,
}

impl Budget {
    /// Accounts for one row or pair. Returns `false` if it must wait for the next step.
    #[inline]
    pub(super) fn take(&mut self, output_bytes: usize) -> bool {
        self.used += 1;
        self.used <= MAX_STEP_WORK && output_bytes < *MAX_OUTPUT_BYTES
    }

    pub(super) fn add(&mut self, rows: usize) {
        self.used += rows;
    }
}

/// The search for the partners of the first pending row of a side.
#[derive(Debug, Clone, Copy)]
pub(super) struct Probe {
    pub(super) side: usize,
    /// The first entry that has not been examined.
    pub(super) next: Entry,
    pub(super) matches: u64,
    /// Whether the search has left the partners of a replaced row for those of the new row.
    pub(super) is_second_pass: bool,
    /// Whether the condition has failed for the row.
    has_failed: bool,
}

impl Probe {
    pub(super) const FIRST_ENTRY: Entry = (i64::MIN, 0);

    pub(super) fn new(side: usize) -> Probe {
        Probe { side, next: Probe::FIRST_ENTRY, matches: 0, is_second_pass: false, has_failed: false }
    }

    /// Returns whether the row matches a partner, and counts the match. Reports only the first failure of the
    /// condition.
    #[inline]
    pub(super) fn test(
        &mut self,
        condition: &Condition,
        (row, partner): (&Row<'_>, &Row<'_>),
        errors: &mut Results,
    ) -> bool {
        self.count(condition.holds(ordered(self.side, row, partner)), row, errors)
    }

    /// Like [`Probe::test`], given the outcome of the condition.
    #[inline]
    pub(super) fn count(
        &mut self,
        outcome: Result<bool, Fault>,
        row: &Row<'_>,
        errors: &mut Results,
    ) -> bool {
        let is_match = outcome.unwrap_or_else(|why| {
            if !std::mem::replace(&mut self.has_failed, true) {
                errors.leave_out(ON_FAILED, row.origin.position, why);
            }
            false
        });
        self.matches += u64::from(is_match);
        is_match
    }

    /// Writes the search that a step has interrupted, if there is one.
    pub(super) fn write(probe: Option<Probe>, out: &mut Vec<u8>) {
        let Some(Probe { side, next, matches, is_second_pass, has_failed }) = probe else {
            return out.push(0);
        };
        out.push(1 | (side as u8) << 1 | u8::from(is_second_pass) << 2 | u8::from(has_failed) << 3);
        for number in [next.0, next.1.cast_signed(), matches.cast_signed()] {
            write_signed(out, number);
        }
    }

    /// Returns `None` if the bytes are malformed.
    pub(super) fn read(rest: &mut &[u8]) -> Option<Option<Probe>> {
        let flags = *rest.split_off_first()?;
        if flags == 0 {
            return Some(None);
        }
        Some(Some(Probe {
            side: usize::from(flags >> 1 & 1),
            next: (signed(rest)?, signed(rest)?.try_into().ok()?),
            matches: signed(rest)?.try_into().ok()?,
            is_second_pass: flags & 4 != 0,
            has_failed: flags & 8 != 0,
        }))
    }
}
