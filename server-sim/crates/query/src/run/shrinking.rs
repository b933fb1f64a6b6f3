//! Compacts a whole journal without waiting for further steps: when the run is idle or ends, after a truncation, and
//! while the store is short of space.
//!
//! Such a pass rewrites every part once. It begins only if it frees space and the store can take it.

use super::Run;
use super::compaction::{REWRITE_BYTES, content_len};
use super::rotation::Rotation;
use crate::failure::Failure;
use crate::journal::{Change, Entry};
use crate::space::SHORT_BYTES;
use crate::state_table::{KeyKind, PARTS};
use bytes::Bytes;
use hstream_store::Lsn;
use hstream_store::condition::Priority;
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
/// An estimate measures no further part once it has seen this many entries or bytes.
const MEASURED_ENTRIES: usize = 1 << 18;
const MEASURED_BYTES: usize = 128 << 20;
/// It compresses about this much, in order to learn the stored size of a byte.
const SAMPLE_BYTES: usize = 256 << 10;

/// The stored size of each part. They can differ widely, because consecutive integer keys fall into few parts.
type PartSizes = Vec<usize>;

#[derive(Debug, Default)]
pub(super) struct Shrinking {
    /// When to begin or continue a pass. `None` if there is nothing to free.
    due: Option<Instant>,
    /// The last batch before the current pass, if there is one.
    pass: Option<Lsn>,
    pub rotation: Rotation,
    /// The size of the state in memory at one time, and the sizes of its parts then.
    sizes: Option<(usize, PartSizes)>,
    /// Whether the last journal entry left a truncation unfinished.
    pub was_truncating: bool,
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
        let pass = match current {
            Some(pass) => pass,
            None if self.is_pass_worthwhile()? => self.journal.last(),
            None => return self.rotate().await,
        };
        self.send().await?;
        let parts = self.parts_through(pass);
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
        let rewritten = self.rewrite(&parts, 0).await?;
        let is_complete = rewritten == parts.len();
        // With too low an estimate, the next pass would seem worthwhile too.
        for &(_, part) in parts.iter().take(rewritten) {
            let size = self.shrinking.sizes.as_mut().and_then(|(_, sizes)| sizes.get_mut(part as usize));
            size.into_iter().for_each(|size| *size = (self.journal.len() - before) / rewritten);
        }
        self.shrinking.pass = (!is_complete).then_some(pass);
        self.note_journalled()?;
        if is_complete || self.journal.room(Priority::Normal) < SHORT_BYTES {
            self.trim_journal().await?;
        }
        if is_complete {
            self.end_rotation();
        }
        Ok(if is_complete { self.is_oversized().then_some(IDLE_TIME) } else { Some(Duration::ZERO) })
    }

    /// Whether the store can take the rest of a pass, even if the estimate is too low by a fifth.
    fn fits(&mut self, parts: &[(Lsn, u32)]) -> Result<bool, Failure> {
        let needed = self.room_for(parts)? / 4 * 5;
        let mut room = self.journal.room(Priority::Freeing);
        // A table can rotate instead, so it leaves half of the reserve's share to other work.
        if self.table_run.is_some() && !self.shrinking.has_pass() {
            room = room.midpoint(self.journal.room(Priority::Normal));
        }
        let fits = |needed: usize| needed + needed.min(SPARED_BYTES) <= room;
        // A part can be far larger than its estimate, and a write that does not fit would block even a truncation.
        Ok(fits(needed) && (room >= SHORT_BYTES + self.journal.len() || fits(self.next_round_bytes(parts)?)))
    }

    /// Returns the stored size of the round that rewrites the first of these parts.
    fn next_round_bytes(&self, parts: &[(Lsn, u32)]) -> Result<usize, Failure> {
        let mut bytes = 0;
        let mut stored = 0;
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

    /// Estimates the size of a rewrite of all parts.
    pub(crate) fn rewrite_bytes(&mut self) -> Result<usize, Failure> {
        Ok(self.part_sizes()?.iter().sum())
    }

    fn part_sizes(&mut self) -> Result<PartSizes, Failure> {
        let held = self.state_bytes();
        let known = self.shrinking.sizes.take().filter(|(then, _)| then.abs_diff(held) <= then / 8);
        let known = known.map_or_else(|| self.measure_parts().map(|sizes| (held, sizes)), Ok)?;
        Ok(self.shrinking.sizes.insert(known).1.clone())
    }

    fn measure_parts(&self) -> Result<PartSizes, Failure> {
        let mut sizes = PartSizes::new();
        let mut entries = 0;
        let mut total = 0;
        let mut sample = Entry::default();
        let mut sampled = 0;
        for part in 0..PARTS {
            if entries >= MEASURED_ENTRIES || total >= MEASURED_BYTES {
                break;
            }
            let before = total;
            let mut add = |key: &[u8], value: &[u8]| {
                (entries, total) = (entries + 1, total + key.len() + value.len());
                if sampled < SAMPLE_BYTES {
                    let value = Some(Bytes::copy_from_slice(value));
                    sample.changes.push(Change { key: KeyKind::State.key(key), value });
                    sampled = total;
                }
            };
            self.table.part(part).for_each(|(key, value)| add(key, value));
            self.operator.iter().for_each(|operator| operator.part(part, &mut add));
            sizes.push(total - before);
        }
        // One large part says little about the others.
        let others = (2 * self.state_bytes()).saturating_sub(total) / (PARTS as usize - sizes.len()).max(1);
        sizes.resize(PARTS as usize, others.min(total / sizes.len()));
        let stored = sample.stored_len()?;
        Ok(sizes.into_iter().map(|bytes| bytes.saturating_mul(stored) / sampled.max(1)).collect())
    }

    /// Returns the most by which the journal grows while these parts are rewritten in order. After each round, it can
    /// be trimmed up to the last rewrite of the next part.
    fn room_for(&mut self, parts: &[(Lsn, u32)]) -> Result<usize, Failure> {
        let sizes = self.part_sizes()?;
        let mut batches = self.journal.lengths().peekable();
        let mut written = 0_usize;
        let mut freed = 0_usize;
        let mut most = 0;
        for &(at, part) in parts {
            while let Some((_, len)) = batches.next_if(|(lsn, _)| *lsn < at) {
                freed += len;
            }
            let size = sizes.get(part as usize).copied().unwrap_or_default();
            written += size;
            most = size.max(most).max(written.saturating_sub(freed));
        }
        Ok((most + REWRITE_BYTES).min(written))
    }
}
