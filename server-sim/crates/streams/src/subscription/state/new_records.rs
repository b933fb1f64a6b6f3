//! Schedules first deliveries: which shard sends how many records to its consumer.
//!
//! `maxUnackedRecords` is never exceeded. A batch that does not fit in its consumer's share is sent in parts,
//! which are extracted outside the lock ([`Job::Part`]). Whole batches are sent as stored.

use super::{Job, READ_RETRY_DELAY, State};
use crate::stream::holds::removals::Reads;
use crate::subscription::ConsumerId;
use crate::subscription::ack_window::Change;
use crate::subscription::delivery::{self, Outgoing};
use crate::subscription::outbox::Room;
use crate::subscription::record_state::{Delivery, RecordState, Stage};
use crate::subscription::shard::{NewRecords, Shard};
use hstream_store::{GapKind, Lsn, ReadChunk, ReadLimits, ShardId, StoredBatch};
use std::ops::Range;
use std::time::Duration;
use tokio::time::Instant;

/// Maximum number of batches per read.
const MAX_READ_BATCHES: usize = 100;
/// Number of batches to read even if the window has space for fewer.
const MIN_READ_BATCHES: usize = 16;
/// Byte limit of one read, which only the first batch can exceed.
const MAX_READ_BYTES: usize = 512 << 10;
/// Maximum size of the batches buffered while the window is full.
const MAX_READ_AHEAD_BYTES: usize = 4 << 20;
/// How long a batch waits for space for a full step. After that, it uses whatever space is free.
pub(super) const MAX_WINDOW_WAIT: Duration = Duration::from_millis(100);
/// Maximum number of shards examined when dividing a consumer's outbox capacity.
const MAX_COMPETING_SHARDS: usize = 32;

impl State {
    /// Sends a shard's buffered batches, and returns the job that gets more.
    pub(super) fn send_new(&mut self, id: ShardId, now: Instant) -> Option<Job> {
        if !self.send_whole(id, now) {
            return None;
        }
        if let Some(job) = self.release_due(id) {
            return Some(job);
        }
        let (to, Room { messages, bytes, records }) = self.may_send(id)?;
        if self.reads_keys(id) && !self.may_admit(id, to) {
            return None;
        }
        let shard = self.shards.get(&id)?;
        if let Some(next) = shard.upcoming() {
            if self.reads_keys(id)
                || self.claims.has_batch(id, next.lsn)
                || shard.is_next_scheduled()
                || shard.has_cancelled(&next)
            {
                return self.begin_admission(id, next);
            }
            let fits = u64::from(next.count()) <= records;
            let count = if fits { next.count() } else { self.grant(id, to, records, next.count(), now)? };
            return self.begin_part(id, to, next, count);
        }
        if shard.next > shard.tail {
            return None;
        }
        let window = usize::try_from(self.shares.free()).unwrap_or(usize::MAX);
        // A window that opens by one record at a time should not mean one read per record.
        let least = if self.ahead_bytes < MAX_READ_AHEAD_BYTES / 2 { MIN_READ_BATCHES } else { 1 };
        let limits = ReadLimits {
            max_batches: self.share_of(id, messages).min(MAX_READ_BATCHES).min(window.max(least)),
            max_bytes: bytes.min(MAX_READ_BYTES),
        };
        self.turns.begin_job()?;
        Some(Job::Read { shard: id, from: shard.next, limits })
    }

    /// Returns a shard's share of the `messages` that its owner can accept, for one turn.
    fn share_of(&self, id: ShardId, messages: usize) -> usize {
        let owner = self.owner(id);
        let rivals = self.ready_shards.with_data().take(MAX_COMPETING_SHARDS);
        let rivals = match self.consumers.len() {
            1 => rivals.len(),
            _ => rivals.filter(|shard| self.owner(*shard) == owner).count(),
        };
        (messages / rivals.max(1)).max(1)
    }

    /// Returns the consumer for a shard's new records and its capacity, if any can be sent now.
    fn may_send(&self, id: ShardId) -> Option<(ConsumerId, Room)> {
        self.receiver_of_new(id).filter(|_| self.memory.has_room())
    }

    /// Like [`State::may_send`], whatever the memory of the windows.
    pub(super) fn receiver_of_new(&self, id: ShardId) -> Option<(ConsumerId, Room)> {
        let (to, room) = self.capacity(id).filter(|(to, _)| !self.has_earlier_records(id, *to))?;
        let room = Some(Room { records: room.records.min(self.shares.free()), ..room })
            .filter(|room| room.records > 0)?;
        let first = self.consumers.get(&to)?.waiting.map(|(first, _)| first);
        first.is_none_or(|first| first == id || !self.waits(first, to)).then_some((to, room))
    }

    /// Returns whether a shard that waits for window space still blocks its owner's other shards.
    fn waits(&self, id: ShardId, owner: ConsumerId) -> bool {
        self.owner(id) == Some(owner)
            && self.shards.get(&id).is_some_and(|shard| shard.upcoming().is_some())
            && !self.is_held_up(id)
            && self.memory.has_room()
            && self.shares.free() > 0
    }

    /// Returns whether a consumer can accept no records, except from its waiting shard.
    pub(super) fn is_full(&self, id: ConsumerId) -> bool {
        let waiting = self.consumers.get(&id).and_then(|consumer| consumer.waiting);
        self.with_room(id).is_none() || waiting.is_some_and(|(first, _)| self.waits(first, id))
    }

    /// Returns how many of the `records` of an oversized batch to send now, or `None` to wait for more `room`.
    fn grant(&mut self, id: ShardId, to: ConsumerId, room: u64, records: u32, now: Instant) -> Option<u32> {
        let step = self.shares.step().min(self.shares.wants(to));
        // On a shared subscription, and under a lane limit, the room is small on purpose.
        let may_wait = !self.queue.shared && self.shards.get(&id)?.lane_limit.is_none();
        let consumer = self.consumers.get_mut(&to)?;
        let since = consumer.waiting.filter(|(waiting, _)| *waiting == id).map_or(now, |(_, since)| since);
        if may_wait && room < step.min(u64::from(records)) && now < since + MAX_WINDOW_WAIT {
            consumer.waiting = Some((id, since));
            return None;
        }
        Some(u32::try_from(room.min(step)).unwrap_or(u32::MAX).min(records))
    }

    /// Returns the earliest time at which a waiting batch stops waiting.
    pub(super) fn window_wait_deadline(&self, now: Instant) -> Option<Instant> {
        let ends = self.consumers.values().filter_map(|consumer| Some(consumer.waiting?.1 + MAX_WINDOW_WAIT));
        ends.filter(|end| *end > now).min()
    }

    /// Sends a shard's buffered batches that fit whole. Returns false if that ends the shard's turn.
    fn send_whole(&mut self, id: ShardId, now: Instant) -> bool {
        let mut messages = None;
        let mut records = self.shares.step();
        while let Some((to, room)) = self.may_send(id) {
            let left = messages.get_or_insert_with(|| self.share_of(id, room.messages));
            if *left == 0 || records == 0 {
                return false;
            }
            *left -= 1;
            let Some(batch) = self.take_whole(id, room.records) else { return true };
            records = records.saturating_sub(u64::from(batch.records));
            self.send(id, to, &batch, now);
        }
        true
    }

    /// Takes a shard's next batch if it can be sent whole to a consumer with this `room`.
    fn take_whole(&mut self, id: ShardId, room: u64) -> Option<StoredBatch> {
        let reads_keys = self.reads_keys(id);
        let shard = self.shards.get_mut(&id).filter(|shard| !reads_keys && !shard.is_in_parts())?;
        let next = shard.upcoming().filter(|next| !self.claims.has_batch(id, next.lsn))?;
        if u64::from(next.count()) > room
            || !self.early.among(id, next.lsn, &next.indexes).is_empty()
            || shard.window.schedule.has_due_before(shard.next_append_ms())
            || shard.is_next_scheduled()
            || shard.has_cancelled(&next)
        {
            return None;
        }
        let batch = shard.take_ahead()?;
        self.ahead_bytes -= batch.bytes.len();
        Some(batch)
    }

    fn send(&mut self, id: ShardId, to: ConsumerId, batch: &StoredBatch, now: Instant) {
        self.sent = true;
        match delivery::whole(id, batch) {
            Ok(outgoing) => {
                let delivery = self.push(id, to, outgoing, now);
                self.deliver(id, &NewRecords { lsn: batch.lsn, indexes: 0..batch.records }, delivery);
            }
            Err(reason) => tracing::error!(
                subscription = self.rules.subscription,
                shard = id,
                lsn = batch.lsn,
                reason,
                "a stored batch cannot be delivered and counts as acknowledged"
            ),
        }
        if let Some(shard) = self.shards.get_mut(&id) {
            shard.window.pass(batch.lsn);
        }
    }

    /// Adds records to the window, and applies their early acknowledgements. Without a delivery, because the consumer
    /// has just left, they wait.
    fn deliver(&mut self, id: ShardId, records: &NewRecords, delivery: Option<Delivery>) {
        let Some(shard) = self.shards.get_mut(&id) else { return };
        let mut state = RecordState::new(Stage::Waiting, 0, None);
        match delivery.and_then(|delivery| Some((delivery, self.consumers.get_mut(&delivery.consumer)?))) {
            Some((delivery, consumer)) => {
                consumer.waiting.take_if(|(waiting, _)| *waiting == id);
                state = state.sent(delivery);
            }
            None => self.stats.not_sent(records.count() as usize),
        }
        shard.window.insert(records.lsn, records.indexes.clone(), state);
        for indexes in self.early.among(id, records.lsn, &records.indexes) {
            shard.window.change(records.lsn, indexes, |_, _| Change::Settle);
            self.must_save = true;
        }
        self.early.forget(id, records.lsn, records.indexes.end);
        self.account(id);
        self.count_others(state.holder, records.count() as usize);
    }

    /// Plans the next part of a batch: its first `count` new records, minus early acknowledgements.
    fn begin_part(&mut self, id: ShardId, to: ConsumerId, next: NewRecords, count: u32) -> Option<Job> {
        self.turns.begin_job()?;
        let indexes = next.indexes.start..next.indexes.start + count;
        let open = without(&indexes, self.early.among(id, next.lsn, &indexes));
        let stored = self.shards.get_mut(&id)?.begin_parts();
        self.ahead_bytes -= stored.as_ref().map_or(0, |batch| batch.bytes.len());
        if open.is_empty() {
            self.early.forget(id, next.lsn, indexes.end);
            let shard = self.shards.get_mut(&id)?;
            shard.went_up_to(indexes.end);
            shard.window.note_history(next.lsn);
            self.must_save = true;
            self.sent = true;
            return None;
        }
        Some(Job::Part { shard: id, to, records: NewRecords { lsn: next.lsn, indexes }, open, stored })
    }

    /// Takes the result of a [`Job::Part`].
    pub(in crate::subscription) fn cut_out(
        &mut self,
        id: ShardId,
        to: ConsumerId,
        records: &NewRecords,
        outgoing: Outgoing,
        now: Instant,
    ) {
        let unsent =
            |shard: &Shard| NewRecords { lsn: records.lsn, indexes: shard.begun()..records.indexes.end };
        // Records may have been cancelled or returned meanwhile. Returned ones come first.
        let is_next = |shard: &Shard| {
            shard.continues(records.lsn)
                && !shard.has_cancelled(&unsent(shard))
                && !self.has_earlier_records(id, to)
        };
        let Some(first) = self.shards.get(&id).filter(|shard| is_next(shard)).map(Shard::begun) else {
            return;
        };
        if !self.may_receive(id, to) {
            return;
        }
        let delivery = self.push(id, to, outgoing, now);
        self.deliver(id, &NewRecords { lsn: records.lsn, indexes: first..records.indexes.end }, delivery);
        if let Some(shard) = self.shards.get_mut(&id) {
            shard.went_up_to(records.indexes.end);
        }
        self.note(id);
    }

    /// Skips the rest of a partly delivered batch that is gone or undeliverable. It counts as acknowledged.
    ///
    /// Returns the number of skipped records.
    pub(in crate::subscription) fn pass_over(&mut self, id: ShardId, lsn: Lsn) -> u32 {
        if let Some(shard) = self.shards.get_mut(&id)
            && let Some(rest) = shard.upcoming().filter(|rest| rest.lsn == lsn)
        {
            shard.went_up_to(rest.indexes.end);
            self.must_save = true;
            self.note(id);
            return rest.count();
        }
        0
    }

    /// Returns the shard and LSN of the probable next reads, beginning with the one of shard `first`.
    pub(in crate::subscription) fn reads_from(&self, first: ShardId) -> impl Iterator<Item = (ShardId, Lsn)> {
        let ids = std::iter::once(first).chain(self.ready_shards.with_data_after(first));
        ids.filter_map(|id| Some((id, self.shards.get(&id)?.next)))
    }

    /// Takes the result of a [`Job::Read`].
    pub(in crate::subscription) fn arrived(&mut self, id: ShardId, chunk: ReadChunk, now: Instant) {
        if self.ended.is_some() {
            return;
        }
        self.update_due(id, now);
        let Some(shard) = self.shards.get_mut(&id) else { return };
        if let Some(gap) = chunk.gap {
            if gap.kind == GapKind::DataLoss {
                tracing::error!(
                    subscription = self.rules.subscription,
                    shard = id,
                    from = gap.from,
                    to = gap.to,
                    "acknowledged data is lost; the gap counts as acknowledged"
                );
                shard.reads = Reads::after(gap.to);
            } else {
                shard.reads.skip(gap);
            }
            shard.window.pass(gap.to);
        }
        let stuck = chunk.gap.is_none() && chunk.batches.is_empty() && chunk.next <= shard.next;
        shard.next = shard.next.max(chunk.next);
        let before = shard.ahead_bytes();
        shard.read_ahead(chunk.batches);
        self.ahead_bytes = self.ahead_bytes + shard.ahead_bytes() - before;
        if stuck {
            // The tail is ahead of what the read can see. Back off instead of spinning.
            shard.retry_at = Some(now + READ_RETRY_DELAY);
        }
        self.send_whole(id, now);
        self.limit_ahead(id);
        self.note(id);
    }

    /// Drops a shard's read-ahead buffer if the subscription has buffered too much.
    fn limit_ahead(&mut self, id: ShardId) {
        if self.ahead_bytes <= MAX_READ_AHEAD_BYTES {
            return;
        }
        if let Some(shard) = self.shards.get_mut(&id) {
            self.ahead_bytes -= shard.ahead_bytes();
            shard.drop_ahead();
        }
    }
}

/// The indexes that are not among `known`, which is in order.
fn without(indexes: &Range<u32>, known: Vec<Range<u32>>) -> Vec<Range<u32>> {
    let mut open = Vec::with_capacity(known.len() + 1);
    let mut start = indexes.start;
    for range in known {
        open.push(start..range.start);
        start = range.end;
    }
    open.push(start..indexes.end);
    open.retain(|range| !range.is_empty());
    open
}
