//! Stands between the shards of a table and its input, and lets a source's batches pass only with their entry.
//!
//! Between two entries, the oldest unread batch decides. A batch of another writer passes at once. A batch of the
//! source needs the next entry, unless a batch of another writer waits behind it.

use super::entries::{Entries, SourceBatch, Target};
use super::uncommitted::Lookahead;
use super::{Captured, Mark, SourceLookup, Uncommitted};
use crate::feed::Event;
use crate::hold::{Allowance, InputHold};
use crate::notice::Notice;
use crate::time_order::{Fill, TimeMerge};
use hstream_store::{FIRST_LSN, LogStore, Lsn, ReadLimits, Result, Retry, ShardId, StoreError};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep_until};

/// Interval at which a waiting table checks that its stream still has the same source.
const LOOKUP_INTERVAL: Duration = Duration::from_secs(1);
/// The reason and the clause of the notice about a deleted source.
const NO_SOURCE: [&str; 2] = [
    "no source",
    "its source connector was dropped, so no changes arrive; create it again, or drop the table",
];

#[derive(Debug)]
enum Phase {
    /// The table has to find its place in the commit log.
    Starting,
    BetweenEntries,
    /// The merge returns the batches of one entry.
    InEntry,
    /// The next batch has no entry yet.
    Waiting(Lookahead),
    /// All batches pass until this one of another writer has.
    Yielding(ShardId, Lsn),
}

#[derive(Debug)]
pub(crate) struct Gate {
    /// The store with the hidden shards.
    store: Arc<dyn LogStore>,
    lookup: Arc<dyn SourceLookup>,
    captured: Captured,
    entries: Option<Entries>,
    /// The last mark that was returned.
    mark: Mark,
    phase: Phase,
    /// The tails before the last refresh of the lookup. A source is known before it writes.
    looked_up: BTreeMap<ShardId, Lsn>,
    /// Whether there may be an event even without a new batch.
    is_woken: bool,
    /// When the gate last had no event, and the limit that a hold then had for the commit log.
    asleep: (Instant, Lsn),
}

impl Gate {
    /// With `is_captured`, the first event is a mark.
    pub fn new(
        store: Arc<dyn LogStore>,
        lookup: Arc<dyn SourceLookup>,
        mark: Mark,
        is_captured: bool,
    ) -> Gate {
        let is_captured = is_captured || mark != Mark::default();
        Gate {
            store,
            lookup,
            captured: Captured::No,
            entries: None,
            mark,
            phase: if is_captured { Phase::Starting } else { Phase::BetweenEntries },
            looked_up: BTreeMap::new(),
            is_woken: is_captured,
            asleep: (Instant::now(), Lsn::MAX),
        }
    }

    /// Whether the last batch belongs to an entry. A hold stops a table only between entries.
    pub fn is_in_entry(&self) -> bool {
        matches!(self.phase, Phase::InEntry)
    }

    /// Returns whether there may be an event, given whether the merge has one.
    pub fn has_event(&self, merge_has_event: bool) -> bool {
        self.is_woken || (merge_has_event && !matches!(self.phase, Phase::Waiting(_)))
    }

    /// Returns the next event that belongs to the step, or `None` if the step is complete.
    pub async fn try_next(
        &mut self,
        merge: &mut TimeMerge,
        hold: &InputHold,
        fill: Fill,
    ) -> Result<Option<Event>> {
        let mut tries = Retry::default();
        loop {
            match self.next_event(merge, hold, fill).await {
                Err(StoreError::Unreachable(_)) if tries.again().await => {}
                Err(StoreError::ShardNotFound(shard)) if self.captured == Captured::By(shard) => {
                    self.note_tails(merge)?;
                    return Ok(Some(self.detach()));
                }
                event => return event,
            }
        }
    }

    async fn next_event(
        &mut self,
        merge: &mut TimeMerge,
        hold: &InputHold,
        fill: Fill,
    ) -> Result<Option<Event>> {
        if fill == Fill::Full && self.entries.is_some() {
            return Ok(None);
        } else if self.is_in_entry() {
            return self.continue_entry(merge).await.map(Some);
        } else if matches!(self.phase, Phase::Starting)
            || (fill == Fill::Empty && self.lookup.known() != self.captured)
        {
            return self.attach(merge, hold).await.map(Some);
        } else if !merge.find_next(fill).await? {
            return if merge.has_found() { Ok(None) } else { self.while_idle(merge, hold).await };
        }
        if let Some((shard, batch)) = merge.next_batch() {
            let of_source = SourceBatch::of(shard, batch);
            let time_ms = batch.time_ms;
            let is_new = self.looked_up.get(&shard).is_none_or(|tail| batch.lsn > *tail);
            match (&mut self.entries, of_source) {
                (Some(entries), Some(batch)) if entries.lacks(&batch) => match self.phase {
                    Phase::Yielding(shard, lsn)
                        if merge.positions().any(|next| next.0 == shard && next.1 <= lsn) =>
                    {
                        entries.note_early(batch);
                    }
                    _ => return self.await_entry(merge, hold, time_ms).await,
                },
                (None, Some(_)) if is_new && self.captured != Captured::BySeveral => {
                    return self.attach(merge, hold).await.map(Some);
                }
                // The notices of a deleted source last until another writer takes over.
                (None, None) if is_new && !self.mark.notices.is_empty() => {
                    return Ok(Some(self.emit(Mark::default())));
                }
                _ => {}
            }
        }
        if let Phase::Waiting(_) = self.phase {
            self.phase = Phase::BetweenEntries;
        }
        Ok(merge.take_next().map(Event::Tail))
    }

    fn emit(&mut self, mark: Mark) -> Event {
        (self.mark, self.is_woken) = (mark.clone(), true);
        Event::Mark(mark)
    }

    fn note_tails(&mut self, merge: &TimeMerge) -> Result<()> {
        let tails = merge.positions().map(|(shard, _)| Ok((shard, self.store.tail(shard)?)));
        self.looked_up = tails.collect::<Result<_>>()?;
        Ok(())
    }

    /// Looks up the commit log, and finds the table's place in it.
    async fn attach(&mut self, merge: &mut TimeMerge, hold: &InputHold) -> Result<Event> {
        let was_waiting = matches!(std::mem::replace(&mut self.phase, Phase::Starting), Phase::Waiting(_));
        self.mark.is_open |= was_waiting;
        self.note_tails(merge)?;
        self.lookup.refresh().await?;
        self.captured = self.lookup.known();
        let Captured::By(log) = self.captured else { return Ok(self.detach()) };
        self.store.catch_up(&[log]).await?;
        let positions = Vec::from_iter(merge.positions());
        let early = self.last_applied(&positions).await?;
        let start = if self.mark.log == log { self.mark.clone() } else { Mark { log, ..Mark::default() } };
        let unplaced =
            if early.is_empty() { Mark { is_open: false, ..start.clone() } } else { start.partial() };
        // The first entry also covers the batches from before the log, which need not be one commit.
        let limit = if start.lsn == 0 && early.is_empty() {
            0
        } else {
            self.store.tail(log)?.min(hold.allowance(log).last())
        };
        let entries = self.entries.insert(Entries::open(self.store.clone(), &start, early, &*self.lookup)?);
        let resumed = entries.next(&Mark { is_open: true, ..start }, &positions, limit).await?;
        Ok(self.begin(merge, resumed.unwrap_or(Target { mark: unplaced, ends: Vec::new() })))
    }

    /// Returns the last batch of each shard that the rows may reflect. Release 0.7 and a full table do not wait for
    /// entries.
    async fn last_applied(&self, positions: &[(ShardId, Lsn)]) -> Result<Vec<SourceBatch>> {
        let mut batches = Vec::new();
        for (shard, next) in positions {
            let last = if self.mark.is_full() { self.store.tail(*shard)? } else { next.saturating_sub(1) };
            if last >= FIRST_LSN {
                let chunk =
                    self.store.read(*shard, last, ReadLimits { max_batches: 1, max_bytes: 1 }).await?;
                let found = chunk.batches.first().filter(|batch| batch.lsn == last);
                batches.extend(found.and_then(|batch| SourceBatch::of(*shard, batch)));
            }
        }
        Ok(batches)
    }

    /// Continues without a commit log.
    fn detach(&mut self) -> Event {
        let is_partial =
            self.mark.is_open || self.mark.uncommitted.is_some() || matches!(self.phase, Phase::Waiting(_));
        let notices = match self.captured {
            Captured::BySeveral => Vec::new(),
            _ if is_partial && self.mark.log != 0 => self.mark.partial().notices,
            _ if self.mark.log != 0 && self.mark.notices.is_empty() => {
                let [reason, clause] = NO_SOURCE.map(str::to_owned);
                vec![Notice { reason, clause, ..Notice::default() }]
            }
            _ => self.mark.notices.clone(),
        };
        (self.entries, self.phase) = (None, Phase::BetweenEntries);
        self.emit(Mark { notices, ..Mark::default() })
    }

    fn begin(&mut self, merge: &mut TimeMerge, Target { mark, ends }: Target) -> Event {
        let is_open = !ends.is_empty();
        merge.stop_at(&ends);
        self.phase = if is_open { Phase::InEntry } else { Phase::BetweenEntries };
        self.emit(Mark { is_open, ..mark })
    }

    async fn continue_entry(&mut self, merge: &mut TimeMerge) -> Result<Event> {
        Ok(match merge.try_next(Fill::Partial).await? {
            Some(event) => Event::Tail(event),
            None => self.begin(merge, Target { mark: self.mark.clone(), ends: Vec::new() }),
        })
    }

    /// An entry without batches can still change the table's state.
    async fn while_idle(&mut self, merge: &mut TimeMerge, hold: &InputHold) -> Result<Option<Event>> {
        (self.is_woken, self.phase) = (false, Phase::BetweenEntries);
        let Some(entries) = &mut self.entries else { return Ok(None) };
        let positions = Vec::from_iter(merge.positions());
        if self.mark.notices.is_empty() && !entries.skip_while_idle(&positions).await? {
            self.asleep = (Instant::now(), hold.allowance(entries.shard).last());
            return Ok(None);
        }
        Ok(self.next_entry(merge, hold).await?.0)
    }

    /// Begins the next entry. Without one, it has taken all entries up to the returned LSN.
    async fn next_entry(&mut self, merge: &mut TimeMerge, hold: &InputHold) -> Result<(Option<Event>, Lsn)> {
        let Some(entries) = &mut self.entries else { return Ok((None, 0)) };
        // A hold that begins after this gets at least the same tail.
        let tail = self.store.tail(entries.shard)?;
        let limit = hold.allowance(entries.shard).last();
        let target = entries.next(&self.mark, &Vec::from_iter(merge.positions()), tail.min(limit)).await?;
        (self.is_woken, self.asleep) = (false, (Instant::now(), limit));
        Ok((target.map(|target| self.begin(merge, target)), tail.min(limit)))
    }

    /// Continues with a batch of the source that was appended at `first_ms`.
    async fn await_entry(
        &mut self,
        merge: &mut TimeMerge,
        hold: &InputHold,
        first_ms: u64,
    ) -> Result<Option<Event>> {
        let (event, log_tail) = self.next_entry(merge, hold).await?;
        if event.is_none() && !matches!(self.phase, Phase::Waiting(_)) {
            self.phase = Phase::Waiting(Lookahead::open(&*self.store, merge.positions())?);
        }
        let (Phase::Waiting(ahead), Some(entries)) = (&mut self.phase, &self.entries) else {
            return Ok(event);
        };
        if merge
            .next_batch()
            .and_then(|(shard, batch)| SourceBatch::of(shard, batch))
            .is_some_and(|next| !entries.lacks(&next))
        {
            self.phase = Phase::BetweenEntries;
            return Ok(merge.take_next().map(Event::Tail));
        } else if !ahead.begin_report(matches!(hold.allowance(entries.shard), Allowance::UpTo(_))) {
            return Ok(None);
        } else if let Some((shard, lsn)) = ahead.find_foreign(&*self.store, entries).await? {
            self.phase = Phase::Yielding(shard, lsn);
            return Ok(Some(self.emit(self.mark.partial())));
        }
        let log_tail = if entries.awaits_columns(&self.mark) { self.mark.lsn } else { log_tail };
        let uncommitted = Some(Uncommitted { log: entries.shard, log_tail, seen: ahead.seen(), first_ms });
        // The entry may take long, and other queries may need the memory.
        merge.unread();
        Ok((uncommitted != self.mark.uncommitted)
            .then(|| self.emit(Mark { uncommitted, ..self.mark.clone() })))
    }

    /// Waits until [`Gate::has_event`] is true. Cancel-safe.
    pub async fn readable(&mut self, merge: &mut TimeMerge, hold: &InputHold) -> Result<()> {
        let Some(entries) = self.entries.as_mut().filter(|_| !self.is_woken) else {
            return if self.is_woken { Ok(()) } else { merge.readable().await };
        };
        let mut limits = hold.changes();
        let limit = hold.allowance(entries.shard).last();
        // An error of the commit log recurs in the next read.
        match &mut self.phase {
            _ if limit != self.asleep.1 => {}
            Phase::Waiting(ahead) => tokio::select! {
                _ = entries.wait(false, limit) => {}
                _ = limits.changed() => {}
                appended = ahead.wait() => appended?,
                () = sleep_until(self.asleep.0 + LOOKUP_INTERVAL) => {}
            },
            _ => tokio::select! {
                _ = entries.wait(self.mark.notices.is_empty(), limit) => {}
                _ = limits.changed() => {}
                appended = merge.readable() => appended?,
            },
        }
        self.is_woken = true;
        Ok(())
    }
}
