//! The bounded queue of messages for one consumer.
//!
//! The dispatcher fills it and the response stream drains it, and neither blocks the other. A message counts
//! as sent once the response stream takes it. Unsent messages can go to another consumer as soon as this one
//! leaves.
//!
//! A consumer with a lease may set a message size. Its small batches are then merged, and its large ones leave in
//! pieces as its credit allows, so that the renewal of its lease never waits behind a whole batch on a slow link.

use super::delivery::{payload_bytes, records};
use crate::error::ServerError;
use crate::limits::{Budget, Charge, Unsent, hand_over};
use bytes::Bytes;
use hstream_store::{Lsn, ShardId};
use hstreamdb_proto::api::{BatchedRecord, ReceivedRecord, RecordId, StreamingFetchResponse};
use hstreamdb_proto::directives::Directive;
use hstreamdb_proto::leases::{self, LeaseDirective};
use parking_lot::{Mutex, MutexGuard};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

/// Maximum number of queued messages.
const MAX_MESSAGES: usize = 64;
/// That maximum if they are merged.
const MAX_MERGEABLE_MESSAGES: usize = 1024;
/// Maximum size of a merged message.
const MAX_MERGED_BYTES: usize = 64 << 10;
/// Merging copies a batch, which costs more than it saves above this size.
const MAX_MERGEABLE_BYTES: usize = 8 << 10;
/// A smaller message size is raised to this.
const MIN_MESSAGE_SIZE: usize = 1 << 10;
/// The queue is full at this many bytes. The last message can exceed the limit.
const MAX_BYTES: usize = 2 << 20;

#[derive(Debug, Default)]
pub(super) struct Outbox {
    inner: Mutex<Inner>,
    /// The budget that messages are charged to until they leave the node, and their counter.
    memory: Option<(Arc<Budget>, Arc<Unsent>)>,
    /// Whether the consumer uses credit-based flow control.
    credited: bool,
}

#[derive(Debug, Default)]
struct Inner {
    queue: VecDeque<(StreamingFetchResponse, usize, Option<Charge>)>,
    /// The newest durable checkpoint of each shard that has not been confirmed to the consumer.
    confirmed: BTreeMap<ShardId, Lsn>,
    /// The newest receipt that the consumer requested and has not been sent.
    receipt: Option<u64>,
    /// Shards with revoked prefetched records, and the number of the message that the notice precedes.
    revoked: BTreeMap<ShardId, u64>,
    /// The same for shards whose lanes are now limited.
    reclaimed: BTreeMap<ShardId, u64>,
    /// Whether the consumer has to be told of a recall.
    is_recalled: bool,
    /// The subscription's settings and the notices that the consumer has not been sent yet.
    settings: Vec<LeaseDirective>,
    /// The credit of a consumer with a lease.
    lease_credit: Option<LeaseCredit>,
    /// The largest payload of a message, if the consumer accepts merged messages and pieces.
    message_size: Option<usize>,
    /// Whether pieces of the first message in the queue were taken.
    is_splitting: bool,
    /// The bytes of those pieces that the rest of the message keeps allocated.
    pinned_bytes: usize,
    bytes: usize,
    /// Messages taken so far, which is the number of the first one in the queue.
    taken: u64,
    /// The consumer's total credit in messages, if it uses flow control.
    allowed: u64,
    closed: bool,
    /// The dispatcher is waiting for queue capacity.
    wanted: bool,
    end: Option<Result<(), ServerError>>,
    waker: Option<Waker>,
}

/// The totals of a call: what the consumer allows, and what was queued.
#[derive(Debug, Default)]
struct LeaseCredit {
    allowed_bytes: u64,
    bytes: u64,
    /// The part of `bytes` that the response stream has taken.
    taken_bytes: u64,
    allowed_records: Option<u64>,
    records: u64,
}

/// The free capacity of an outbox.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Room {
    pub(super) messages: usize,
    pub(super) bytes: usize,
    pub(super) records: u64,
}

impl Inner {
    /// Returns the number of records that the consumer's lease credit allows.
    fn record_credit(&self) -> u64 {
        match &self.lease_credit {
            Some(credit) if credit.bytes >= credit.allowed_bytes => 0,
            Some(LeaseCredit { allowed_records: Some(allowed), records, .. }) => {
                allowed.saturating_sub(*records)
            }
            _ => u64::MAX,
        }
    }

    fn has_notice(&self) -> bool {
        !self.confirmed.is_empty()
            || self.receipt.is_some()
            || self.is_recalled
            || !self.settings.is_empty()
            || self.revoked.values().chain(self.reclaimed.values()).any(|message| *message <= self.taken)
    }

    fn max_messages(&self) -> usize {
        if self.message_size.is_some() { MAX_MERGEABLE_MESSAGES } else { MAX_MESSAGES }
    }

    fn half_empty(&self) -> bool {
        self.queue.len() <= self.max_messages() / 2 && self.bytes <= MAX_BYTES / 2
    }

    /// Returns whether the dispatcher waits for capacity that is now free, and ends that wait.
    fn reopens(&mut self) -> bool {
        let reopens = self.wanted && self.half_empty();
        self.wanted &= !reopens;
        reopens
    }

    /// Takes the first message, or its next piece if the consumer has credit for that.
    fn take_next(&mut self) -> Option<StreamingFetchResponse> {
        let has_credit = |credit: &LeaseCredit| credit.taken_bytes < credit.allowed_bytes;
        if self.is_splitting && !self.lease_credit.as_ref().is_some_and(has_credit) {
            self.unpin_pieces();
            return None;
        }
        self.take_piece().or_else(|| self.take_whole())
    }

    /// Copies the rest of the first message if that frees more than it costs. Its sent pieces are no longer charged.
    fn unpin_pieces(&mut self) {
        let record = self
            .queue
            .front_mut()
            .and_then(|(message, ..)| message.received_records.as_mut()?.record.as_mut());
        if let Some(record) = record.filter(|record| record.payload.len() < self.pinned_bytes) {
            record.payload = Bytes::copy_from_slice(&record.payload);
            self.pinned_bytes = 0;
        }
    }

    fn take_whole(&mut self) -> Option<StreamingFetchResponse> {
        let (message, bytes, charge) = self.queue.pop_front()?;
        charge.into_iter().for_each(hand_over);
        self.bytes -= bytes;
        self.taken += 1;
        self.is_splitting = false;
        self.pinned_bytes = 0;
        self.lease_credit.iter_mut().for_each(|credit| credit.taken_bytes += cost(&message));
        Some(message)
    }

    /// Takes the start of the first message's payload, if that exceeds the message size.
    fn take_piece(&mut self) -> Option<StreamingFetchResponse> {
        let size = self.message_size?;
        let (message, bytes, charge) = self.queue.front_mut()?;
        let record = message.received_records.as_mut()?.record.as_mut()?;
        let rest = record.payload.len().checked_sub(size).filter(|rest| *rest > 0)?;
        let piece = BatchedRecord { payload: record.payload.split_to(size), ..BatchedRecord::default() };
        charge.iter_mut().for_each(|charge| hand_over(charge.split(size)));
        let freed = size.min(*bytes);
        *bytes -= freed;
        self.bytes -= freed;
        self.is_splitting = true;
        self.pinned_bytes += size;
        self.lease_credit.iter_mut().for_each(|credit| credit.taken_bytes += size as u64);
        let record_ids = vec![LeaseDirective::Piece(rest as u64).entry()];
        Some(StreamingFetchResponse {
            received_records: Some(ReceivedRecord { record_ids, record: Some(piece) }),
        })
    }
}

impl Outbox {
    /// Creates an outbox. `credit` is the consumer's initial credit in batches, if it uses flow control.
    pub(super) fn new(memory: Option<(Arc<Budget>, Arc<Unsent>)>, credit: Option<u64>) -> Self {
        let inner = Inner { allowed: credit.unwrap_or(0), ..Inner::default() };
        Outbox { inner: Mutex::new(inner), memory, credited: credit.is_some() }
    }

    /// Makes the outbox accept nothing until the consumer grants [credit](Outbox::grant).
    pub(super) fn with_lease(self) -> Self {
        self.inner.lock().lease_credit = Some(LeaseCredit::default());
        self
    }

    /// Raises the total credit of a consumer with a lease, or sets its message size.
    pub(super) fn grant(&self, directive: LeaseDirective) {
        let mut inner = self.inner.lock();
        let Some(credit) = &mut inner.lease_credit else { return };
        match directive {
            LeaseDirective::ByteCredit(bytes) => credit.allowed_bytes = credit.allowed_bytes.max(bytes),
            LeaseDirective::RecordCredit(records) => {
                credit.allowed_records = credit.allowed_records.max(Some(records))
            }
            LeaseDirective::MessageSize(bytes) => {
                inner.message_size = Some(usize::try_from(bytes).unwrap_or(usize::MAX).max(MIN_MESSAGE_SIZE));
            }
            _ => {}
        }
        if inner.is_splitting {
            wake(inner);
        }
    }

    /// Returns the free capacity, or `None` if nothing can be added.
    ///
    /// A full outbox reopens only when it is half empty, so that reads stay large.
    pub(super) fn room(&self) -> Option<Room> {
        let mut inner = self.inner.lock();
        let full = inner.queue.len() >= inner.max_messages() || inner.bytes >= MAX_BYTES;
        inner.wanted = full || inner.wanted && !inner.half_empty();
        let allowance =
            self.memory.as_ref().map_or(Some(usize::MAX), |(budget, call)| budget.allowance(call))?;
        let allowed = self.allowed(&inner);
        let records = inner.record_credit();
        let room = !inner.closed && !inner.wanted && allowed > 0 && records > 0;
        room.then(|| Room {
            messages: allowed.min(inner.max_messages() - inner.queue.len()),
            bytes: allowance.min(MAX_BYTES - inner.bytes),
            records,
        })
    }

    /// Returns the consumer's remaining credit.
    fn allowed(&self, inner: &Inner) -> usize {
        if !self.credited {
            return usize::MAX;
        }
        let left = inner.allowed.saturating_sub(inner.taken + inner.queue.len() as u64);
        usize::try_from(left).unwrap_or(usize::MAX)
    }

    /// Returns whether the consumer uses credit-based flow control.
    pub(super) fn is_credited(&self) -> bool {
        self.credited
    }

    /// Raises the consumer's total credit to `messages`. Returns true if that unblocks delivery.
    pub(super) fn allow(&self, messages: u64) -> bool {
        let mut inner = self.inner.lock();
        let was_out = self.allowed(&inner) == 0;
        inner.allowed = inner.allowed.max(messages);
        was_out && self.allowed(&inner) > 0
    }

    /// Adds a message of about `bytes` bytes and returns its number; the caller has checked [`Outbox::room`].
    pub(super) fn push(&self, message: StreamingFetchResponse, bytes: usize) -> Option<u64> {
        let mut inner = self.inner.lock();
        if inner.closed {
            return None;
        }
        let number = inner.taken + inner.queue.len() as u64;
        let charge = self.memory.as_ref().map(|(budget, call)| budget.charge_call(call, bytes));
        if let Some(credit) = &mut inner.lease_credit {
            credit.bytes += cost(&message);
            credit.records += records(&message) as u64;
        }
        inner.queue.push_back((message, bytes, charge));
        inner.bytes += bytes;
        wake(inner);
        Some(number)
    }

    /// Queues a confirmation that a shard is durably acknowledged up to `checkpoint`. It precedes queued
    /// batches.
    pub(super) fn confirm(&self, shard: ShardId, checkpoint: Lsn) {
        let mut inner = self.inner.lock();
        if !inner.closed {
            inner.confirmed.insert(shard, checkpoint);
            wake(inner);
        }
    }

    /// Tells the consumer, before any batch, that its reports up to the request of this number are applied.
    pub(super) fn receipt(&self, number: u64) {
        let mut inner = self.inner.lock();
        inner.receipt = Some(number);
        wake(inner);
    }

    /// Tells the consumer, before any batch, current settings or notices. Each replaces an unsent one of its kind.
    pub(super) fn announce(&self, settings: Vec<LeaseDirective>) {
        let mut inner = self.inner.lock();
        let kind = std::mem::discriminant::<LeaseDirective>;
        inner.settings.retain(|unsent| settings.iter().all(|new| kind(new) != kind(unsent)));
        inner.settings.extend(settings);
        wake(inner);
    }

    /// Tells the consumer to give up the records of a shard that it has not started. A consumer with a lease returns
    /// them, so its notice follows the queued batches.
    pub(super) fn revoke(&self, shard: ShardId) {
        let mut inner = self.inner.lock();
        let queued = if inner.lease_credit.is_some() { inner.queue.len() as u64 } else { 0 };
        let message = inner.taken + queued;
        inner.revoked.insert(shard, message);
        wake(inner);
    }

    /// Like [`Outbox::revoke`] for a consumer with a lease, but the records are going to come back to it.
    pub(super) fn reclaim(&self, shard: ShardId) {
        let mut inner = self.inner.lock();
        let message = inner.taken + inner.queue.len() as u64;
        inner.reclaimed.insert(shard, message);
        wake(inner);
    }

    /// Tells the consumer, before any batch, to start or return its waiting records.
    pub(super) fn recall(&self) {
        let mut inner = self.inner.lock();
        inner.is_recalled = true;
        wake(inner);
    }

    /// Returns the number of queued records.
    pub(super) fn records(&self) -> usize {
        self.inner.lock().queue.iter().map(|(message, ..)| records(message)).sum()
    }

    /// True once the response stream has taken the message of this number.
    pub(super) fn took(&self, number: u64) -> bool {
        number < self.inner.lock().taken
    }

    /// Discards the queue and rejects further messages. Returns the number of the first unsent message.
    pub(super) fn close(&self) -> u64 {
        let mut inner = self.inner.lock();
        inner.closed = true;
        inner.queue.clear();
        inner.bytes = 0;
        inner.taken
    }

    /// Ends the response stream; only the first end counts.
    pub(super) fn end(&self, end: Result<(), ServerError>) {
        self.close();
        let mut inner = self.inner.lock();
        inner.end.get_or_insert(end);
        wake(inner);
    }

    /// Polls for the next message or the end. The flag is true if the dispatcher should be woken.
    pub(super) fn poll(
        &self,
        context: &mut Context<'_>,
    ) -> Poll<Result<(StreamingFetchResponse, bool), End>> {
        let mut inner = self.inner.lock();
        if inner.has_notice() {
            return Poll::Ready(Ok((notice(&mut inner), false)));
        }
        if let Some(message) = inner.take_next() {
            return Poll::Ready(Ok((message, inner.reopens())));
        }
        match &inner.end {
            Some(end) => Poll::Ready(Err(End(end.clone()))),
            None => {
                inner.queue.shrink_to(MAX_MESSAGES);
                inner.waker = Some(context.waker().clone());
                Poll::Pending
            }
        }
    }

    /// Takes the queued messages that can be merged with `first`, which [`Outbox::poll`] has just returned. The flag is
    /// true if the dispatcher should be woken.
    pub(super) fn take_mergeable(
        &self,
        first: &StreamingFetchResponse,
    ) -> (Vec<StreamingFetchResponse>, bool) {
        let mut taken = Vec::new();
        let is_batch = first.received_records.as_ref().is_some_and(|received| received.record.is_some());
        if !is_batch || cost(first) > MAX_MERGEABLE_BYTES as u64 {
            return (taken, false);
        }
        let mut inner = self.inner.lock();
        let size = inner.message_size.filter(|_| !inner.is_splitting).unwrap_or(0);
        let mut left = size.min(MAX_MERGED_BYTES).saturating_sub(cost(first) as usize);
        while let Some(&(_, bytes, _)) = inner.queue.front()
            && bytes < left.min(MAX_MERGEABLE_BYTES)
            && !inner.has_notice()
        {
            left -= bytes;
            taken.extend(inner.take_whole());
        }
        (taken, inner.reopens())
    }
}

/// Returns the byte credit that a message with a batch uses.
fn cost(message: &StreamingFetchResponse) -> u64 {
    leases::cost(payload_bytes(message), records(message))
}

/// Builds a message without a batch, whose ids are checkpoints followed by directives. See
/// `docs/protocol/README.md`.
fn notice(inner: &mut Inner) -> StreamingFetchResponse {
    let id = |(shard_id, batch_id)| RecordId { shard_id, batch_id, batch_index: 0 };
    let mut record_ids: Vec<_> = std::mem::take(&mut inner.confirmed).into_iter().map(id).collect();
    let taken = inner.taken;
    for (entry, shards) in [
        (Directive::Revoked.entry(), &mut inner.revoked),
        (LeaseDirective::Reclaimed.entry(), &mut inner.reclaimed),
    ] {
        let mut due = shards.extract_if(.., |_, message| *message <= taken).peekable();
        record_ids.extend(due.peek().map(|_| entry));
        record_ids.extend(due.map(|(shard, _)| id((shard, 0))));
    }
    record_ids.extend(std::mem::take(&mut inner.is_recalled).then(|| LeaseDirective::Recall.entry()));
    record_ids.extend(inner.settings.drain(..).map(LeaseDirective::entry));
    record_ids.extend(inner.receipt.take().map(|number| Directive::Receipt(number).entry()));
    StreamingFetchResponse { received_records: Some(ReceivedRecord { record_ids, record: None }) }
}

/// The final status of a response stream.
#[derive(Debug)]
pub(super) struct End(pub(super) Result<(), ServerError>);

fn wake(mut inner: MutexGuard<'_, Inner>) {
    let waker = inner.waker.take();
    drop(inner);
    if let Some(waker) = waker {
        waker.wake();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn poll(outbox: &Outbox) -> Poll<Result<(StreamingFetchResponse, bool), End>> {
        outbox.poll(&mut Context::from_waker(Waker::noop()))
    }

    fn room(messages: usize, bytes: usize) -> Option<Room> {
        Some(Room { messages, bytes, records: u64::MAX })
    }

    #[test]
    fn outbox_is_limited_by_messages_and_bytes() {
        let outbox = Outbox::default();
        for number in 0..MAX_MESSAGES as u64 {
            assert!(outbox.room().is_some());
            assert_eq!(outbox.push(StreamingFetchResponse::default(), 1), Some(number));
        }
        assert_eq!(outbox.room(), None);
        let half = MAX_MESSAGES / 2;
        for taken in 1..=half as u64 {
            assert_eq!(outbox.room(), None, "still more than half full");
            let last = taken == half as u64;
            assert!(matches!(poll(&outbox), Poll::Ready(Ok((_, wakes))) if wakes == last));
            assert!(outbox.took(taken - 1) && !outbox.took(taken));
        }
        assert_eq!(outbox.room(), room(half, MAX_BYTES - half));
        outbox.push(StreamingFetchResponse::default(), 2 * MAX_BYTES);
        assert!(matches!(poll(&outbox), Poll::Ready(Ok((_, false)))));
        assert_eq!(outbox.room(), None, "one message may exceed the bytes, a second one waits");
    }

    #[test]
    fn consumer_gets_no_more_batches_than_its_credit() {
        let outbox = Outbox::new(None, Some(2));
        assert_eq!(outbox.room(), room(2, MAX_BYTES));
        outbox.push(StreamingFetchResponse::default(), 0);
        assert!(poll(&outbox).is_ready());
        outbox.confirm(1, 1);
        assert!(poll(&outbox).is_ready(), "checkpoints cost nothing");
        assert_eq!(outbox.room(), room(1, MAX_BYTES));
        assert!(!outbox.allow(2), "there was room");
        outbox.push(StreamingFetchResponse::default(), 0);
        assert_eq!(outbox.room(), None);
        assert!(!outbox.allow(1) && !outbox.allow(2), "it counts from the first batch");
        assert!(outbox.allow(u64::MAX));
        assert_eq!(outbox.room(), room(MAX_MESSAGES - 1, MAX_BYTES));
    }

    fn leased(message_size: u64, credit: u64, payloads: &[usize]) -> Outbox {
        let outbox = Outbox::default().with_lease();
        outbox.grant(LeaseDirective::MessageSize(message_size));
        outbox.grant(LeaseDirective::ByteCredit(credit));
        for &bytes in payloads {
            let record = Some(BatchedRecord { payload: vec![0; bytes].into(), ..BatchedRecord::default() });
            let record_ids = vec![RecordId { shard_id: 1, batch_id: 1, batch_index: 0 }];
            outbox.push(
                StreamingFetchResponse { received_records: Some(ReceivedRecord { record_ids, record }) },
                bytes,
            );
        }
        outbox
    }

    /// Returns the payload sizes of the batches in each message that can be taken now.
    fn take_all(outbox: &Outbox) -> Vec<Vec<usize>> {
        let next = || {
            let Poll::Ready(Ok((first, _))) = poll(outbox) else { return None };
            let (others, _) = outbox.take_mergeable(&first);
            Some([first].iter().chain(&others).map(payload_bytes).collect())
        };
        std::iter::from_fn(next).collect()
    }

    #[test]
    fn small_batches_are_merged_up_to_the_message_size_but_not_across_a_recall() {
        let outbox = leased(10_000, u64::MAX, &[4000, 4000, 4000, 9000, 1, 2]);
        assert_eq!(take_all(&outbox), [vec![4000, 4000], vec![4000], vec![9000], vec![1, 2]]);
        let outbox = leased(10_000, u64::MAX, &[1, 2]);
        outbox.revoke(1);
        outbox.push(StreamingFetchResponse::default(), 0);
        assert_eq!(take_all(&outbox), [vec![1, 2], vec![0], vec![0]]);
    }

    #[test]
    fn a_large_batch_leaves_in_pieces_as_the_credit_allows_and_receipts_overtake_them() {
        let outbox = leased(2000, 3000, &[7000]);
        assert_eq!(take_all(&outbox), [[2000], [2000]]);
        assert!(!outbox.took(0));
        outbox.receipt(1);
        outbox.grant(LeaseDirective::ByteCredit(7000));
        assert_eq!(take_all(&outbox), [[0], [2000], [1000]]);
        assert!(outbox.took(0));
    }

    #[test]
    fn close_returns_the_first_unsent_message_and_the_first_end_wins() {
        let outbox = Outbox::default();
        for _ in 0..3 {
            outbox.push(StreamingFetchResponse::default(), 1);
        }
        assert!(poll(&outbox).is_ready());
        assert_eq!(outbox.close(), 1);
        assert!(poll(&outbox).is_pending(), "a closed outbox sends nothing while its end is being prepared");
        assert_eq!(outbox.push(StreamingFetchResponse::default(), 1), None);
        outbox.end(Ok(()));
        outbox.end(Err(ServerError::plain(tonic::Code::Internal, "late")));
        assert!(matches!(poll(&outbox), Poll::Ready(Err(End(Ok(()))))));
    }
}
