//! Delays the report of a change that keeps columns of a row which does not exist.
//!
//! A source that restarts sends its last changes again. If it had deleted the row later, that deletion follows again
//! too, and the table is correct. The change is therefore reported only if no other change of its key arrives in time.
//!
//! | key | state |
//! | --- | --- |
//! | 4, row id | shard, batch, index and append time of the change, each as 8 big-endian bytes |

use super::clauses::FAILED_CHANGE;
use crate::operators::flow::Origin;
use crate::operators::node::Outcome;
use crate::operators::results::unreadable_state;
use crate::state::changes::Changes;
use hstream_query::engine::SqlError;
use hstream_query::part_of;
use std::collections::BTreeMap;

/// The first byte of the keys.
pub(super) const INCOMPLETE: u8 = 4;
/// How long after its append time a change is reported.
const DELAY_MS: u64 = 60_000;
/// Maximum number of delayed reports. Further changes are reported at once.
const MAX_DELAYED: usize = 10_000;

/// The first incomplete change of each row id.
#[derive(Debug, Default)]
pub(super) struct IncompleteChanges(BTreeMap<Vec<u8>, Origin>);

fn key(id: &[u8]) -> Vec<u8> {
    [&[INCOMPLETE], id].concat()
}

fn state(Origin { position: (shard, batch, index), time_ms }: Origin) -> Vec<u8> {
    [shard, batch, index.into(), time_ms].map(u64::to_be_bytes).concat()
}

fn report(origin: Origin, outcome: &mut Outcome) {
    let why = "a column is unchanged, but the table has no row with this key";
    outcome.errors.leave_out(FAILED_CHANGE, origin.position, why.into());
}

impl IncompleteChanges {
    pub(super) fn add(&mut self, id: &[u8], origin: Origin, outcome: &mut Outcome) {
        match self.0.contains_key(id) {
            // The first change keeps its deadline, so that frequent changes cannot postpone the report.
            true => {}
            false if self.0.len() >= MAX_DELAYED => report(origin, outcome),
            false => {
                self.0.insert(id.to_vec(), origin);
                outcome.changes.set(|out| out.extend(key(id)), |out| out.extend(state(origin)));
            }
        }
    }

    /// Notes that a change has decided the whole row.
    pub(super) fn resolve(&mut self, id: &[u8], changes: &mut Changes) {
        if self.0.remove(id).is_some() {
            changes.remove(|out| out.extend(key(id)));
        }
    }

    pub(super) fn resolve_all(&mut self, changes: &mut Changes) {
        std::mem::take(&mut self.0).keys().for_each(|id| changes.remove(|out| out.extend(key(id))));
    }

    /// The watermark at which the next report is due.
    pub(super) fn due_ms(&self) -> Option<u64> {
        self.0.values().map(|origin| origin.time_ms.saturating_add(DELAY_MS)).min()
    }

    pub(super) fn report_due(&mut self, watermark_ms: u64, outcome: &mut Outcome) {
        self.0.retain(|id, origin| {
            let is_due = origin.time_ms.saturating_add(DELAY_MS) <= watermark_ms;
            if is_due {
                report(*origin, outcome);
                outcome.changes.remove(|out| out.extend(key(id)));
            }
            !is_due
        });
    }

    /// Sets or deletes an entry, and returns whether it existed.
    ///
    /// # Errors
    /// The entry cannot be decoded.
    pub(super) fn replay(&mut self, id: &[u8], state: Option<&[u8]>) -> Result<bool, SqlError> {
        let Some(state) = state else { return Ok(self.0.remove(id).is_some()) };
        let (&[shard, batch, index, time_ms], []) = state.as_chunks() else { return Err(unreadable_state()) };
        let [shard, batch, index, time_ms] = [shard, batch, index, time_ms].map(u64::from_be_bytes);
        let index = index.try_into().map_err(|_| unreadable_state())?;
        Ok(self.0.insert(id.to_vec(), Origin { position: (shard, batch, index), time_ms }).is_some())
    }

    pub(super) fn part(&self, part: u32, each: &mut dyn FnMut(&[u8], &[u8])) {
        let entries = self.0.iter().map(|(id, origin)| (key(id), *origin));
        entries.filter(|(key, _)| part_of(key) == part).for_each(|(key, origin)| each(&key, &state(origin)));
    }
}
