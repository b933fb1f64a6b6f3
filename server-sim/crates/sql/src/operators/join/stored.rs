//! The state entries of a join.
//!
//! | Key | Value |
//! | --- | --- |
//! | [`PROGRESS`] | [`VERSION`], which covers all entries, and the positions and times of the operator |
//! | [`SEGMENT`], side, number | Consecutive rows of a log |
//! | [`MARKS`], side, number | One bit for each of these rows |
//! | [`TABLE_ROW`], side, id | A row of an updating side. `paged_table` has other entries here. |

use crate::state::changes::Changes;
use hstream_query::engine::{Cause, SqlError};
use hstream_query::part_of;

const VERSION: u8 = 1;

pub(super) const PROGRESS: u8 = 0;
pub(super) const SEGMENT: u8 = 1;
pub(super) const MARKS: u8 = 2;
pub(super) const TABLE_ROW: u8 = 3;

/// The entry that is restored first. It changes only together with other state, so that an idle join writes nothing.
#[derive(Debug, Default)]
pub(super) struct Progress {
    /// The value in the journal. Empty if there is none.
    value: Vec<u8>,
}

impl Progress {
    pub(super) fn save(&mut self, changes: &mut Changes, write: impl FnOnce(&mut Vec<u8>)) {
        let mut value = vec![VERSION];
        write(&mut value);
        if value != self.value {
            changes.set(|out| out.push(PROGRESS), |out| out.extend_from_slice(&value));
            self.value = value;
        }
    }

    /// Returns the part of the value that `write` has added, or `None` for another version.
    pub(super) fn restore<'a>(&mut self, value: &'a [u8]) -> Option<&'a [u8]> {
        self.value = value.to_vec();
        value.strip_prefix(&[VERSION])
    }

    pub(super) fn part(&self, part: u32, each: &mut dyn FnMut(&[u8], &[u8])) {
        if !self.value.is_empty() && part_of(&[PROGRESS]) == part {
            each(&[PROGRESS], &self.value);
        }
    }
}

/// Converts the outcome of decoding an entry to that of [`Node::restore`](crate::operators::node::Node::restore).
pub(super) fn restored(outcome: Option<()>) -> Result<bool, SqlError> {
    outcome.map(|()| true).ok_or_else(|| {
        Cause::State
            .error("the stored state of a join cannot be read: perhaps a later release has written it")
    })
}
