//! Compacts a whole journal without waiting for further steps: when the run is idle or ends, after a truncation, and
//! while the store is short of space.
//!
//! Such a pass rewrites every part once. It begins only if it frees space and the store can take it.

use super::Run;
use super::compaction::{REWRITE_BYTES, content_len};
use super::rotation::Rotation;
use crate::failure::Failure;
use crate::journal::Entry;
use crate::space::SHORT_BYTES;
use crate::state_table::PARTS;
use hstream_store::Lsn;
use hstream_store::condition::Priority;
use hstream_store::memory::scaled;
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// A run is idle after this time without a journal entry.
const IDLE_TIME: Duration = Duration::from_secs(5);
/// Interval at which a pass looks for room, or for the end of a backup.
pub(super) const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum delay of the end of a run.
const MAX_END_DELAY: Duration = Duration::from_secs(1);
/// A pass must free this much, plus a quarter of the bytes that it writes.
const MIN_FREED_BYTES: usize = 64 << 10;
/// With less room than this, even a journal of the regular size shrinks.
const FULL_BYTES: usize = 8 << 20;
/// A large pass leaves this much of the reserve's share to truncations and to the first entries of runs.
pub(super) const SPARED_BYTES: usize = 128 << 10;
/// The sample for the size of a rewrite takes no further part once it has this many entries or bytes.
const SAMPLE_ENTRIES: usize = 2048;
const SAMPLE_BYTES: usize = 4 << 20;

#[derive(Debug, Default)]
pub(super) struct Shrinking {
    /// When to begin or continue a pass. `None` if there is nothing to free.
    due: Option<Instant>,
    pass: Option<Pass>,
    pub rotation: Rotation,
    /// The size of the state in memory at one time, and the size of its rewrite then.
    sizes: Option<(usize, usize)>,
    /// Whether the last journal entry left a truncation unfinished.
    pub was_truncating: bool,
}

#[derive(Debug, Clone, Copy)]
struct Pass {
    /// The last batch before the pass.
    through: Lsn,
    written_bytes: usize,
}

impl Shrinking {
    pub fn has_pass(&self) -> bool {
        self.pass.is_some()
    }
}

impl Run {
    /// Returns when to call [`Run::shrink`].
    pub(crate) fn next_shrink(&self) -> Option<Instant> {
        self.shrinking.due
    }

    /// Schedules a pass after a journal entry. Returns whether it replaces the compaction in steps.
    pub(super) fn plan_shrinking(&mut self) -> bool {
        let is_truncating = self.is_truncating();
        let was_truncating = self.shrinking.was_truncating;
        if is_truncating != was_truncating {
            self.shrinking = Shrinking { was_truncating: is_truncating, ..Shrinking::default() };
        }
        self.note_excess();
        let is_urgent = self.shrinking.rotation.is_active()
            || is_truncating
            || was_truncating
            || self.shrinking.has_pass()
            || self.is_short_of_space();
        self.shrinking.due = match is_urgent {
            true => Some(Instant::now()),
            false => self.is_oversized().then(|| Instant::now() + IDLE_TIME),
        };
        is_urgent
    }

    fn is_short_of_space(&self) -> bool {
        self.journal.len() > MIN_FREED_BYTES
            && self.journal.room(Priority::Normal) < SHORT_BYTES + self.journal.len()
    }

    /// Works on a pass, if one is due.
    pub(crate) async fn shrink(&mut self) -> Result<(), Failure> {
        while self.shrinking.due.is_some_and(|due| due <= Instant::now()) {
            let delay = Box::pin(self.shrink_once()).await?;
            self.shrinking.due = delay.map(|delay| Instant::now() + delay);
            // Steps and reads get a turn between rounds, unless steps could take the room of the pass.
            if !self.is_truncating() && self.journal.room(Priority::Normal) >= SHORT_BYTES {
                break;
            }
        }
        Ok(())
    }

    /// Shrinks the journal of a run that ends. The journal is valid wherever this stops.
    pub(super) async fn shrink_before_end(&mut self) {
        let pass = async { while let Ok(Some(Duration::ZERO)) = Box::pin(self.shrink_once()).await {} };
        let _ = timeout(MAX_END_DELAY, pass).await;
    }

    /// Runs one round of a pass. Returns the delay before the next, or `None` if there is nothing to free.
    async fn shrink_once(&mut self) -> Result<Option<Duration>, Failure> {
        if self.is_truncating() {
            // A change log needs the remaining rows after a crash, and a rewrite of them would soon be obsolete.
            if self.change_log().is_some() || !(self.shrinking.has_pass() || self.is_short_of_space()) {
                return Ok(None);
            }
            self.operator
                .iter_mut()
                .filter_map(|operator| operator.table())
                .for_each(|table| table.omit_truncated_rows());
        }
        let current = self.shrinking.pass;
        let mut pass = match current {
            Some(pass) => pass,
            None if self.is_pass_worthwhile()? => Pass { through: self.journal.last(), written_bytes: 0 },
            None => return self.rotate().await,
        };
        self.send().await?;
        let parts = self.parts_through(pass.through);
        if self.quiesce.keeps_journals() || !self.fits(&parts)? {
            let delay = self.rotate().await?;
            self.shrinking.pass.take_if(|_| delay.is_some());
            return Ok(delay.or(Some(POLL_INTERVAL)));
        }
        self.shrinking.pass = Some(pass);
        if self.pending.1.is_some() {
            self.write(Entry::default()).await?;
        }
        self.journal.priority = Priority::Freeing;
        let before = self.journal.len();
        let left = parts.len() - self.rewrite(&parts, 0).await?;
        let is_complete = left == 0;
        pass.written_bytes += self.journal.len() - before;
        self.shrinking.pass = (!is_complete).then_some(pass);
        self.note_journalled()?;
        if is_complete || self.journal.room(Priority::Normal) < SHORT_BYTES {
            self.trim_journal().await?;
        }
        if is_complete {
            self.end_rotation();
        }
        // The parts so far are a larger sample.
        let done = PARTS as usize - left;
        if done >= PARTS as usize / 8 {
            self.shrinking.sizes = Some((self.state_bytes(), pass.written_bytes * PARTS as usize / done));
        }
        Ok(if is_complete { self.is_oversized().then_some(IDLE_TIME) } else { Some(Duration::ZERO) })
    }

    /// Whether the store can take the rest of a pass, even if the estimate is too low by a fifth.
    fn fits(&mut self, parts: &[(Lsn, u32)]) -> Result<bool, Failure> {
        let (needed, mut room) = (self.room_for(parts)? / 4 * 5, self.journal.room(Priority::Freeing));
        // A table can rotate instead, so it leaves half of the reserve's share to other work.
        if self.table_run.is_some() && !self.shrinking.has_pass() {
            room = room.midpoint(self.journal.room(Priority::Normal));
        }
        let fits = |needed: usize| needed + needed.min(SPARED_BYTES) <= room;
        // Parts can be far larger than the sampled ones, and a write that does not fit would block even a truncation.
        Ok(fits(needed) && (room >= SHORT_BYTES + self.journal.len() || fits(self.next_round_bytes(parts)?)))
    }

    /// Returns the stored size of the round that rewrites the first of these parts.
    fn next_round_bytes(&self, parts: &[(Lsn, u32)]) -> Result<usize, Failure> {
        let (mut bytes, mut stored) = (0, 0);
        for &(_, part) in parts {
            if bytes > REWRITE_BYTES {
                break;
            }
            let (changes, count) = self.copy_part(part, 0);
            bytes += changes.iter().map(content_len).sum::<usize>();
            let copied = changes.len().max(1);
            stored += Entry { changes, ..Entry::default() }.stored_len()?.saturating_mul(count) / copied;
        }
        Ok(stored)
    }

    fn is_pass_worthwhile(&mut self) -> Result<bool, Failure> {
        // Later on, the store may have no room for a pass.
        let is_last_chance = self.journal.room(Priority::Normal) < FULL_BYTES.max(self.journal.len());
        if self.journal.len() <= MIN_FREED_BYTES
            || !(self.is_oversized() || self.is_truncating() || is_last_chance)
        {
            return Ok(false);
        }
        Ok(self.journal.len() > self.rewrite_bytes()? / 4 * 5 + MIN_FREED_BYTES)
    }

    /// Estimates the size of a rewrite of all parts, from the first of them.
    pub(super) fn rewrite_bytes(&mut self) -> Result<usize, Failure> {
        let held = self.state_bytes();
        if let Some((_, stored)) = self.shrinking.sizes.filter(|(then, _)| then.abs_diff(held) <= then / 8) {
            return Ok(stored);
        }
        let (mut sample, mut parts, mut entries, mut bytes) = (Entry::default(), 0, 0, 0);
        while parts < PARTS && entries < SAMPLE_ENTRIES && bytes < scaled(SAMPLE_BYTES) {
            let (changes, count) = self.copy_part(parts, 0);
            bytes += changes.iter().map(prost::Message::encoded_len).sum::<usize>();
            sample.changes.extend(changes);
            (parts, entries) = (parts + 1, entries + count);
        }
        let sampled = sample.stored_len()?;
        let stored =
            sampled.saturating_mul(entries) / sample.changes.len().max(1) * PARTS as usize / parts as usize;
        // One large entry says little about the other parts.
        let stored = stored.min(sampled + 2 * held);
        self.shrinking.sizes = Some((held, stored));
        Ok(stored)
    }

    /// Returns the most by which the journal grows while these parts are rewritten in order. After each round, it can
    /// be trimmed up to the last rewrite of the next part.
    fn room_for(&mut self, parts: &[(Lsn, u32)]) -> Result<usize, Failure> {
        let part_bytes = self.rewrite_bytes()?.div_ceil(PARTS as usize);
        let (mut batches, mut freed, mut most) = (self.journal.lengths().peekable(), 0, part_bytes);
        for (&(at, _), count) in parts.iter().zip(1_usize..) {
            while let Some((_, len)) = batches.next_if(|(lsn, _)| *lsn < at) {
                freed += len;
            }
            most = most.max((count * part_bytes).saturating_sub(freed));
        }
        Ok((most + REWRITE_BYTES).min(parts.len() * part_bytes))
    }
}
