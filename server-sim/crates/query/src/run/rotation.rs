//! Shrinks the journal of a table whose rows do not fit in the store a second time.
//!
//! A rotation appends the current rows among the oldest entries again, and trims those entries. It needs room for one
//! entry, but it reads the whole journal.

use super::Run;
use super::shrinking::{POLL_INTERVAL, SPARED_BYTES};
use crate::compute::{run_blocking, step_cancelled};
use crate::failure::Failure;
use crate::journal::{Change, Entry};
use crate::state_table::{KeyKind, PARTS, part_of};
use bytes::Bytes;
use hstream_store::Lsn;
use hstream_store::condition::Priority;
use prost::Message as _;
use std::time::Duration;

/// A rotation begins only with less room than this.
const FULL_BYTES: usize = 2 << 20;
/// It must be likely to free this fraction of the journal, within these bounds. Deletions have to reach that amount
/// before they exhaust their share of the reserve.
const FREED_SHARE: usize = 64;
const FREED_BYTES: (usize, usize) = (128 << 10, 4 << 20);
/// A round takes no further entry once it has this many bytes of rows, or a quarter of the room.
const ROUND_BYTES: usize = 2 << 20;
/// The pause between rounds, in which statements run.
const ROUND_INTERVAL: Duration = Duration::from_millis(1);

#[derive(Debug, Default)]
pub(super) struct Rotation {
    /// The last batch before the current rotation, if there is one.
    through: Option<Lsn>,
    /// Whether it has rewritten the entries other than rows.
    has_begun: bool,
    /// The size of the state then.
    state_bytes: usize,
    /// The room that the next round is known to need.
    awaited_bytes: usize,
    /// The least by which the journal has exceeded the state since it last shrank. Deletions raise the difference.
    least_excess: Option<i64>,
    has_shrunk: bool,
}

impl Rotation {
    pub fn is_active(&self) -> bool {
        self.through.is_some()
    }
}

impl Run {
    /// Notes the sizes of the journal and of the state. Returns roughly the bytes that have become obsolete.
    pub(super) fn note_excess(&mut self) -> usize {
        let excess = self.journal.len() as i64 - self.state_bytes() as i64;
        let least = self.shrinking.rotation.least_excess.get_or_insert(excess);
        *least = excess.min(*least);
        (excess - *least) as usize
    }

    /// Notes that the whole journal has been rewritten.
    pub(super) fn end_rotation(&mut self) {
        self.shrinking.rotation = Rotation { has_shrunk: true, ..Rotation::default() };
        self.note_excess();
    }

    fn is_rotation_worthwhile(&mut self) -> Result<bool, Failure> {
        let least = (self.journal.len() / FREED_SHARE).clamp(FREED_BYTES.0, FREED_BYTES.1);
        if self.journal.len() < least || self.journal.room(Priority::Normal) >= FULL_BYTES {
            return Ok(false);
        }
        // Only an estimate shows what earlier runs have left.
        Ok(self.note_excess() >= least
            || (!self.shrinking.rotation.has_shrunk && self.journal.len() > self.rewrite_bytes()? + least))
    }

    /// Runs one round. Returns the delay before the next, or `None` if no rotation is needed.
    pub(super) async fn rotate(&mut self) -> Result<Option<Duration>, Failure> {
        if self.table_run.is_none()
            || !(self.shrinking.rotation.is_active() || self.is_rotation_worthwhile()?)
        {
            return Ok(None);
        }
        let through = *self.shrinking.rotation.through.get_or_insert(self.journal.last());
        let fits = |run: &Run| {
            run.shrinking.rotation.awaited_bytes + SPARED_BYTES <= run.journal.room(Priority::Freeing)
        };
        // A busy table has rows that differ from their last entries.
        if self.is_busy() || self.quiesce.keeps_journals() || !fits(self) {
            return Ok(Some(POLL_INTERVAL));
        }
        self.send().await?;
        let (mut entry, next) = self.oldest_rows(through).await?;
        if !self.shrinking.rotation.has_begun {
            self.shrinking.rotation.state_bytes = self.state_bytes();
            self.add_other_entries(&mut entry.changes);
        }
        self.shrinking.rotation.awaited_bytes = entry.stored_len()?;
        if !fits(self) {
            return Ok(Some(POLL_INTERVAL));
        }
        self.journal.priority = Priority::Freeing;
        self.journal.append(&entry).await?;
        (self.shrinking.rotation.has_begun, self.shrinking.rotation.awaited_bytes) = (true, 0);
        self.parts.iter_mut().for_each(|at| *at = next.max(*at));
        self.note_journalled()?;
        self.trim_journal().await?;
        if next > through {
            // Rows that were deleted after their move count towards the next rotation.
            let deleted = self.shrinking.rotation.state_bytes.saturating_sub(self.state_bytes());
            self.end_rotation();
            self.shrinking.rotation.least_excess.iter_mut().for_each(|least| *least -= deleted as i64);
        }
        Ok(Some(ROUND_INTERVAL))
    }

    /// Returns the current rows among the oldest entries, and the LSN after those entries.
    async fn oldest_rows(&mut self, through: Lsn) -> Result<(Entry, Lsn), Failure> {
        let mut reader = self.journal.reader();
        let mut replay = reader.begin_replay(through)?;
        let mut rows = Entry::default();
        replay.skip_to(self.parts.iter().copied().min().unwrap_or(0));
        let mut entries = Vec::new();
        while entries.is_empty() && !replay.is_complete() {
            entries = reader.continue_replay(&mut replay).await?;
        }
        let max_bytes = (self.journal.room(Priority::Freeing) / 4).min(ROUND_BYTES);
        let mut next = through + 1;
        let mut bytes = 0;
        for packed in entries {
            next = packed.last + 1;
            // An unfinished pass has rewritten some parts.
            let is_needed = Vec::from_iter(self.parts.iter().map(|at| *at <= packed.lsn));
            let mut changes = reader.unpack(packed).await?.changes;
            let mut operator = self.operator.take().ok_or_else(step_cancelled)?;
            (self.operator, changes) = run_blocking(move || {
                changes.retain(|Change { key, value }| {
                    let row = KeyKind::State.of(key).zip(value.as_deref()).zip(operator.table());
                    row.is_some_and(|((key, state), table)| {
                        is_needed.get(part_of(key) as usize) != Some(&false)
                            && table.is_current_row(key, state)
                    })
                });
                Ok((Some(operator), changes))
            })
            .await?;
            // A slice would keep the whole entry in memory.
            for change in changes {
                bytes += change.encoded_len();
                rows.changes.push(Change {
                    key: Bytes::copy_from_slice(&change.key),
                    value: change.value.as_deref().map(Bytes::copy_from_slice),
                });
            }
            if bytes >= max_bytes {
                break;
            }
        }
        Ok((rows, next))
    }

    fn add_other_entries(&mut self, changes: &mut Vec<Change>) {
        for part in 0..PARTS {
            changes.extend(
                self.table
                    .part(part)
                    .map(|(key, value)| Change { key: key.clone(), value: Some(value.clone()) }),
            );
            if let Some(table) = self.operator.as_mut().and_then(|operator| operator.table()) {
                table.part_without_rows(part, &mut |key, state| {
                    changes.push(Change {
                        key: KeyKind::State.key(key),
                        value: Some(Bytes::copy_from_slice(state)),
                    });
                });
            }
        }
    }
}
