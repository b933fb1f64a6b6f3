//! Removes the rows that precede a truncation or a snapshot, in bounded steps.
//!
//! Each of these begins a generation, and a row that a later change writes is marked as its survivor. After a
//! truncation, the other rows count as deleted at once, so later changes need not wait. After the start of a snapshot,
//! they stay until its end.
//!
//! | key | state |
//! | --- | --- |
//! | 3 | the [`Phase`]; empty if rows of a first generation remain to be removed |
//! | 3, row id | the generation in which the row was written, as 8 big-endian bytes; empty for the first |
//! | 5 | empty; release 0.7 would remove the wrong rows, and refuses this key |

use super::table_rows::{TableRows, set_state_key};
use crate::operators::flow::Origin;
use crate::operators::node::MAX_OUTPUT_BYTES;
use crate::operators::results::unreadable_state;
use crate::state::changes::Changes;
use crate::state::key_range::KeyRange;
use crate::state::ordered_key;
use crate::state::row_tree::RowTree;
use hstream_query::engine::SqlError;
use hstream_query::part_of;

/// The first byte of the keys.
pub(super) const TRUNCATION: u8 = 3;
pub(super) const GUARD: u8 = 5;
/// The memory that a step needs for the removal of a mark, apart from its key.
const REMOVAL_BYTES: usize = 96;

/// It is stored as two numbers of 8 big-endian bytes and one byte.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct Phase {
    /// 0 if there is nothing to remove.
    generation: u64,
    /// The rows of earlier generations count as deleted. It is 0 once they are removed.
    hidden_below: u64,
    /// Whether the generation is that of an unfinished snapshot.
    is_deferred: bool,
}

impl Phase {
    const PLAIN: Phase = Phase { generation: 1, hidden_below: 1, is_deferred: false };

    /// Whether only marks remain to be removed.
    fn is_ending(self) -> bool {
        self.generation > 0 && self.hidden_below == 0 && !self.is_deferred
    }

    fn encode(self) -> Vec<u8> {
        let numbers = [self.generation, self.hidden_below].map(u64::to_be_bytes);
        if self == Phase::PLAIN {
            Vec::new()
        } else {
            [numbers.as_flattened(), &[self.is_deferred.into()]].concat()
        }
    }

    fn decode(state: &[u8]) -> Option<Phase> {
        match state.as_chunks() {
            ([], []) => Some(Phase::PLAIN),
            (&[generation, hidden_below], &[is_deferred]) => {
                let [generation, hidden_below] = [generation, hidden_below].map(u64::from_be_bytes);
                Some(Phase { generation, hidden_below, is_deferred: is_deferred != 0 })
            }
            _ => None,
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Truncation {
    phase: Phase,
    has_guard: bool,
    /// The time of the deletions. It is 0 after a restart.
    time_ms: u64,
    /// The state of each mark, by ordered key.
    survivors: RowTree,
    /// No row up to this ordered key is hidden.
    swept: Vec<u8>,
    buffer: Vec<u8>,
}

/// Replaces `out` with the state key of the mark for an ordered key.
fn set_mark_key(out: &mut Vec<u8>, key: &[u8]) {
    set_state_key(out, key);
    out[0] = TRUNCATION;
}

impl Truncation {
    /// Whether [`Truncation::advance`] has work.
    pub(super) fn is_busy(&self) -> bool {
        self.phase.hidden_below > 0 || self.phase.is_ending()
    }

    /// Whether some stored rows may count as deleted.
    pub(super) fn hides_any(&self) -> bool {
        self.phase.hidden_below > 0
    }

    /// Whether all stored rows count as deleted.
    pub(super) fn hides_all(&self) -> bool {
        self.hides_any() && self.survivors.len() == 0
    }

    /// Whether the earlier rows cannot stay until the end of the snapshot.
    pub(super) fn must_end_deferral(&self, is_full: bool) -> bool {
        self.phase.is_deferred && is_full
    }

    /// Returns to the first generation, if one step can remove all marks.
    fn try_reset(&mut self, changes: &mut Changes) {
        if self.survivors.len() * REMOVAL_BYTES < *MAX_OUTPUT_BYTES && self.forget_survivors(changes) {
            self.phase = Phase::default();
        }
    }

    pub(super) fn held_bytes(&self) -> usize {
        self.survivors.held_bytes()
    }

    /// Makes all stored rows count as deleted.
    pub(super) fn begin(&mut self, time_ms: u64, changes: &mut Changes) {
        self.try_reset(changes);
        self.hide_below(self.phase.generation.saturating_add(1), time_ms, changes);
    }

    /// Makes all stored rows count as deleted from [`Truncation::end_deferral`] on, unless they are written before
    /// that.
    pub(super) fn defer(&mut self, changes: &mut Changes) {
        if self.phase.hidden_below == 0 {
            self.try_reset(changes);
        }
        // Every shard has the record that begins a snapshot.
        if !self.phase.is_deferred || self.survivors.len() > 0 {
            let generation = self.phase.generation.saturating_add(1);
            self.enter(Phase { generation, is_deferred: true, ..self.phase }, changes);
        }
    }

    pub(super) fn end_deferral(&mut self, time_ms: u64, changes: &mut Changes) {
        if self.phase.is_deferred {
            self.hide_below(self.phase.generation, time_ms, changes);
        }
    }

    fn hide_below(&mut self, generation: u64, time_ms: u64, changes: &mut Changes) {
        (self.time_ms, self.swept) = (time_ms, Vec::new());
        self.enter(Phase { generation, hidden_below: generation, is_deferred: false }, changes);
    }

    fn enter(&mut self, phase: Phase, changes: &mut Changes) {
        self.phase = phase;
        match phase.generation {
            0 => changes.remove(|out| out.push(TRUNCATION)),
            _ => changes.set(|out| out.push(TRUNCATION), |out| out.extend(phase.encode())),
        }
        let needs_guard = phase.generation > 1 || phase.is_ending();
        match (std::mem::replace(&mut self.has_guard, needs_guard), needs_guard) {
            (false, true) => changes.set(|out| out.push(GUARD), |_| {}),
            (true, false) => changes.remove(|out| out.push(GUARD)),
            _ => {}
        }
    }

    /// Whether the stored row with this ordered key counts as deleted.
    pub(super) fn hides(&self, key: &[u8]) -> bool {
        let generation = |(_, mark): (_, &[u8])| mark.try_into().map_or(1, u64::from_be_bytes);
        self.phase.hidden_below > 0 && self.survivors.get(key).map_or(0, generation) < self.phase.hidden_below
    }

    /// Keeps a row that a later change has written.
    pub(super) fn spare(&mut self, key: &[u8], changes: &mut Changes) {
        if self.phase.hidden_below == 0 && !self.phase.is_deferred {
            return;
        }
        let generation = self.phase.generation.to_be_bytes();
        let mark = if self.phase.generation == 1 { &[][..] } else { &generation };
        set_mark_key(&mut self.buffer, key);
        if self.survivors.insert(key, part_of(&self.buffer), mark) {
            changes.set(|out| out.extend_from_slice(&self.buffer), |out| out.extend_from_slice(mark));
        }
    }

    /// Removes some hidden rows, and after the last of them some marks.
    pub(super) fn advance(&mut self, rows: &mut TableRows, changes: &mut Changes) {
        if !self.is_busy() || (self.phase.hidden_below > 0 && !self.sweep(rows)) {
            return;
        }
        let is_complete = !self.phase.is_deferred && self.forget_survivors(changes);
        self.enter(
            if is_complete { Phase::default() } else { Phase { hidden_below: 0, ..self.phase } },
            changes,
        );
    }

    /// Examines the next rows. Returns whether they were the last.
    fn sweep(&mut self, rows: &mut TableRows) -> bool {
        let mut hidden = Vec::new();
        let mut bytes = 0;
        let last = rows.store().range(&KeyRange::after(&self.swept)).find(|row| {
            bytes += row.key.len() + size_of::<Origin>();
            if self.hides(row.key) {
                self.buffer.clear();
                row.write_fields(&mut self.buffer);
                bytes += self.buffer.len();
                hidden.push(row.key.to_vec());
            }
            bytes >= *MAX_OUTPUT_BYTES
        });
        self.swept = last.map(|row| row.key.to_vec()).unwrap_or_default();
        hidden
            .iter()
            .for_each(|key| rows.write(key, None, Origin { time_ms: self.time_ms, ..Origin::at(0) }));
        self.swept.is_empty()
    }

    /// Removes some marks. Returns whether they were the last.
    fn forget_survivors(&mut self, changes: &mut Changes) -> bool {
        let mut key = Vec::new();
        let mut bytes = 0;
        while bytes < *MAX_OUTPUT_BYTES {
            let Some((last, _)) = self.survivors.range(&KeyRange::ALL).next_back() else { return true };
            last.clone_into(&mut key);
            self.survivors.remove(&key);
            set_mark_key(&mut self.buffer, &key);
            changes.remove(|out| out.extend_from_slice(&self.buffer));
            bytes += self.buffer.len() + REMOVAL_BYTES;
        }
        self.survivors.len() == 0
    }

    /// Sets or deletes an entry, and returns whether it existed.
    ///
    /// # Errors
    /// The entry cannot be decoded.
    pub(super) fn replay(&mut self, key: &[u8], state: Option<&[u8]>) -> Result<bool, SqlError> {
        match key {
            [TRUNCATION] => {
                let phase =
                    state.map_or(Some(Phase::default()), Phase::decode).ok_or_else(unreadable_state)?;
                Ok(std::mem::replace(&mut self.phase, phase).generation > 0)
            }
            [TRUNCATION, id @ ..] => {
                self.buffer.clear();
                ordered_key::of_id(&mut self.buffer, id).ok_or_else(unreadable_state)?;
                let existed = self.survivors.remove(&self.buffer);
                state
                    .into_iter()
                    .for_each(|mark| _ = self.survivors.insert(&self.buffer, part_of(key), mark));
                Ok(existed)
            }
            _ => Ok(std::mem::replace(&mut self.has_guard, state.is_some())),
        }
    }

    pub(super) fn part(&self, part: u32, each: &mut dyn FnMut(&[u8], &[u8])) {
        if self.phase.generation > 0 && part_of(&[TRUNCATION]) == part {
            each(&[TRUNCATION], &self.phase.encode());
        }
        if self.has_guard && part_of(&[GUARD]) == part {
            each(&[GUARD], &[]);
        }
        let mut state_key = Vec::new();
        for (key, mark) in self.survivors.part(part) {
            set_mark_key(&mut state_key, key);
            each(&state_key, mark);
        }
    }
}
