//! Keeps the journal of a run proportional to its state.

use super::Run;
use crate::compute::step_cancelled;
use crate::failure::Failure;
use crate::journal::{Change, Entry};
use crate::memory::step_limit;
use crate::state_table::KeyKind;
use bytes::Bytes;
use hstream_store::memory::scaled;
use hstream_store::{FIRST_LSN, Lsn};
use std::time::Duration;
use tokio::time::Instant;

/// Bytes by which the journal may outgrow the state before compaction starts.
const SLACK_BYTES: usize = if cfg!(test) { 512 } else { 1 << 20 };
/// The same allowance for the number of changes, relative to the number of state entries.
const SLACK_CHANGES: usize = if cfg!(test) { 64 } else { 1 << 18 };
/// Bytes that one compaction round rewrites. It rewrites more if the preceding step changed more entries than that
/// covers.
pub(super) const REWRITE_BYTES: usize = 256 << 10;
/// A round that has rewritten this much begins no further part.
const MAX_REWRITE_BYTES: usize = 64 << 20;
/// Memory of a change besides its key and value.
const CHANGE_OVERHEAD_BYTES: usize = size_of::<Change>() + 32;
/// Minimum interval between trims, unless the journal has too many changes.
const TRIM_INTERVAL: Duration = if cfg!(test) { Duration::from_millis(3) } else { Duration::from_secs(10) };

impl Run {
    /// Compacts the journal: rewrites the oldest table parts and trims the entries before them. The amount of work
    /// scales with `changed`, the number of entries that the last step changed.
    pub(super) async fn make_room(&mut self, changed: usize) -> Result<(), Failure> {
        self.stats.status().held_bytes = self.state_bytes();
        if self.plan_shrinking() || !self.is_oversized() {
            return Ok(());
        }
        // Until the next trim no part is written twice.
        let oldest = self.parts_through(self.trimmed_at);
        let has_too_many = self.has_too_many_changes();
        if oldest.is_empty() && !has_too_many && self.trimmed.elapsed() < TRIM_INTERVAL {
            return Ok(());
        }
        let rewritten = self.rewrite(&oldest, changed).await?;
        if self.trimmed.elapsed() >= TRIM_INTERVAL || (has_too_many && rewritten == oldest.len()) {
            self.trim_journal().await?;
        }
        Ok(())
    }

    pub(super) fn state_bytes(&self) -> usize {
        self.table.bytes() + self.operator.as_ref().map_or(0, |operator| operator.held_bytes())
    }

    fn has_too_many_changes(&self) -> bool {
        self.journal.changes() >= 2 * self.counts.iter().sum::<usize>() + SLACK_CHANGES
    }

    pub(super) fn is_oversized(&self) -> bool {
        self.has_too_many_changes() || self.journal.len() >= 2 * self.state_bytes() + SLACK_BYTES
    }

    /// Returns the parts that were last rewritten up to an LSN, the oldest first.
    pub(super) fn parts_through(&self, last: Lsn) -> Vec<(Lsn, u32)> {
        let mut parts = Vec::from_iter(self.parts.iter().copied().zip(0..).filter(|(at, _)| *at <= last));
        parts.sort_unstable();
        parts
    }

    /// Rewrites the first of these parts as one round, and returns their number. No change may be pending.
    pub(super) async fn rewrite(&mut self, parts: &[(Lsn, u32)], changed: usize) -> Result<usize, Failure> {
        self.operator.as_ref().ok_or_else(step_cancelled)?;
        let mut entry = Entry::default();
        let mut bytes = 0;
        let mut rewritten = 0;
        for &(_, part) in parts {
            if bytes > REWRITE_BYTES && (entry.changes.len() >= changed || bytes > scaled(MAX_REWRITE_BYTES))
            {
                break;
            }
            let (changes, count) = self.copy_part(part, 0);
            self.counts.get_mut(part as usize).into_iter().for_each(|known| *known = count);
            rewritten += 1;
            if changes.len() < count {
                self.rewrite_in_pieces(part, changes).await?;
                break;
            }
            entry.parts.push(part);
            bytes += changes.iter().map(content_len).sum::<usize>();
            entry.changes.extend(changes);
        }
        if !entry.parts.is_empty() {
            let lsn = self.journal.append(&entry).await?;
            for part in entry.parts {
                self.parts.get_mut(part as usize).into_iter().for_each(|at| *at = lsn);
            }
        }
        Ok(rewritten)
    }

    /// Removes the entries that are no longer needed, unless a backup copies them.
    pub(super) async fn trim_journal(&mut self) -> Result<(), Failure> {
        if !self.quiesce.keeps_journals() {
            (self.trimmed, self.trimmed_at) = (Instant::now(), self.journal.last());
            let needed = self.parts.iter().copied().chain(self.results.oldest()).min();
            self.journal.trim(needed.unwrap_or(FIRST_LSN)).await?;
        }
        Ok(())
    }

    /// Copies the entries of a part from the index `first` on, as many as one journal entry should hold. Also returns
    /// the number of all its entries.
    pub(super) fn copy_part(&self, part: u32, first: usize) -> (Vec<Change>, usize) {
        // It is a fraction of the memory limit, so a part has few pieces.
        let max_bytes = if cfg!(test) { 256 } else { step_limit(2 << 30) / 4 };
        let mut changes = Vec::new();
        let mut bytes = 0;
        let mut count = 0;
        let mut add = |prefix: &[u8], key: &[u8], value: &[u8]| {
            if count >= first && bytes < max_bytes {
                bytes += CHANGE_OVERHEAD_BYTES + key.len() + value.len();
                changes.push(Change {
                    key: [prefix, key].concat().into(),
                    value: Some(Bytes::copy_from_slice(value)),
                });
            }
            count += 1;
        };
        self.table.part(part).for_each(|(key, value)| add(&[], key, value));
        if let Some(operator) = &self.operator {
            operator.part(part, &mut |key, state| add(&[KeyKind::State as u8], key, state));
        }
        (changes, count)
    }

    /// Rewrites a large part as ordinary changes, which repeat the current values. A crash in between therefore loses
    /// nothing. A later run does not recognise the rewrite, and repeats it before it trims.
    async fn rewrite_in_pieces(&mut self, part: u32, mut changes: Vec<Change>) -> Result<(), Failure> {
        let mut first_lsn = None;
        let mut written = 0;
        while !changes.is_empty() {
            written += changes.len();
            let lsn = self.journal.append(&Entry { changes, ..Entry::default() }).await?;
            first_lsn.get_or_insert(lsn);
            changes = self.copy_part(part, written).0;
        }
        if let Some((at, lsn)) = self.parts.get_mut(part as usize).zip(first_lsn) {
            *at = lsn;
        }
        Ok(())
    }
}

pub(super) fn content_len(change: &Change) -> usize {
    change.key.len() + change.value.as_ref().map_or(0, Bytes::len)
}
