//! The bounded queue of messages for one consumer.
//!
//! The dispatcher fills it and the response stream drains it, and neither blocks the other. A message counts
//! as sent once the response stream takes it. Unsent messages can go to another consumer as soon as this one
//! leaves.

use super::delivery::records;
use crate::error::ServerError;
use crate::limits::{Budget, Charge, hand_over};
use hstream_store::{Lsn, ShardId};
use hstreamdb_proto::api::{ReceivedRecord, RecordId, StreamingFetchResponse};
use hstreamdb_proto::directives::Directive;
use hstreamdb_proto::leases::{self, LeaseDirective};
use parking_lot::{Mutex, MutexGuard};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

/// Maximum number of queued messages.
const MAX_MESSAGES: usize = 64;
/// The queue is full at this many bytes. The last message can exceed the limit.
const MAX_BYTES: usize = 2 << 20;
/// Free delivery memory that the node must have before the dispatcher reads for a consumer.
const MIN_FREE_MEMORY: usize = 1 << 20;

#[derive(Debug, Default)]
pub(super) struct Outbox {
    inner: Mutex<Inner>,
    /// The budget that messages are charged to until they leave the node.
    memory: Option<Arc<Budget>>,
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
    /// The subscription's settings, if they have changed since the consumer was told.
    settings: Vec<LeaseDirective>,
    /// The credit of a consumer with a lease.
    lease_credit: Option<LeaseCredit>,
    bytes: usize,
    /// Messages taken so far, which is the number of the first one in the queue.
    taken: u64,
    /// The consumer's total credit in messages, if it uses flow control.
    allowed: u64,
    closed: bool,
    /// The dispatcher is waiting for queue capacity.
    wanted: bool,
    /// The memory budget was exhausted, so the dispatcher must poll again.
    short: bool,
    end: Option<Result<(), ServerError>>,
    waker: Option<Waker>,
}

/// The totals of a call: what the consumer allows, and what was queued.
#[derive(Debug, Default)]
struct LeaseCredit {
    allowed_bytes: u64,
    bytes: u64,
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
            || !self.settings.is_empty()
            || self.revoked.values().any(|message| *message <= self.taken)
    }

    fn half_empty(&self) -> bool {
        self.queue.len() <= MAX_MESSAGES / 2 && self.bytes <= MAX_BYTES / 2
    }
}

impl Outbox {
    /// Creates an outbox. `credit` is the consumer's initial credit in batches, if it uses flow control.
    pub(super) fn new(memory: Option<Arc<Budget>>, credit: Option<u64>) -> Self {
        let inner = Inner { allowed: credit.unwrap_or(0), ..Inner::default() };
        Outbox { inner: Mutex::new(inner), memory, credited: credit.is_some() }
    }

    /// Makes the outbox accept nothing until the consumer grants [credit](Outbox::grant).
    pub(super) fn with_lease(self) -> Self {
        self.inner.lock().lease_credit = Some(LeaseCredit::default());
        self
    }

    /// Raises the total credit of a consumer with a lease.
    pub(super) fn grant(&self, directive: LeaseDirective) {
        let Some(credit) = &mut self.inner.lock().lease_credit else { return };
        match directive {
            LeaseDirective::ByteCredit(bytes) => credit.allowed_bytes = credit.allowed_bytes.max(bytes),
            LeaseDirective::RecordCredit(records) => {
                credit.allowed_records = credit.allowed_records.max(Some(records))
            }
            _ => {}
        }
    }

    /// Returns the free capacity, or `None` if nothing can be added.
    ///
    /// A full outbox reopens only when it is half empty, so that reads stay large.
    pub(super) fn room(&self) -> Option<Room> {
        let mut inner = self.inner.lock();
        let full = inner.queue.len() >= MAX_MESSAGES || inner.bytes >= MAX_BYTES;
        inner.wanted = full || inner.wanted && !inner.half_empty();
        // The first message may exceed this amount, which only delays the next one.
        inner.short = self.memory.as_ref().is_some_and(|memory| !memory.has_room(MIN_FREE_MEMORY));
        let allowed = self.allowed(&inner);
        let records = inner.record_credit();
        let room = !inner.closed && !inner.wanted && !inner.short && allowed > 0 && records > 0;
        room.then(|| Room {
            messages: allowed.min(MAX_MESSAGES - inner.queue.len()),
            bytes: MAX_BYTES - inner.bytes,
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

    /// Returns whether the last [`Outbox::room`] found the memory budget exhausted.
    pub(super) fn short_of_memory(&self) -> bool {
        self.inner.lock().short
    }

    /// Adds a message of about `bytes` bytes and returns its number; the caller has checked [`Outbox::room`].
    pub(super) fn push(&self, message: StreamingFetchResponse, bytes: usize) -> Option<u64> {
        let mut inner = self.inner.lock();
        if inner.closed {
            return None;
        }
        let number = inner.taken + inner.queue.len() as u64;
        let charge = self.memory.as_ref().and_then(|memory| memory.try_reserve(bytes));
        if let Some(credit) = &mut inner.lease_credit {
            let batch = message.received_records.as_ref().and_then(|received| received.record.as_ref());
            let records = records(&message);
            credit.bytes += leases::cost(batch.map_or(0, |batch| batch.payload.len()), records);
            credit.records += records as u64;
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

    /// Tells the consumer, before any batch, the subscription's current settings.
    pub(super) fn announce(&self, settings: Vec<LeaseDirective>) {
        let mut inner = self.inner.lock();
        inner.settings = settings;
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
        if let Some((message, bytes, charge)) = inner.queue.pop_front() {
            charge.into_iter().for_each(hand_over);
            inner.bytes -= bytes;
            inner.taken += 1;
            let wanted = inner.wanted && inner.half_empty();
            inner.wanted &= !wanted;
            return Poll::Ready(Ok((message, wanted)));
        }
        match &inner.end {
            Some(end) => Poll::Ready(Err(End(end.clone()))),
            None => {
                inner.waker = Some(context.waker().clone());
                Poll::Pending
            }
        }
    }
}

/// Builds a message without a batch, whose ids are checkpoints followed by directives. See
/// `docs/protocol.md`.
fn notice(inner: &mut Inner) -> StreamingFetchResponse {
    let id = |(shard_id, batch_id)| RecordId { shard_id, batch_id, batch_index: 0 };
    let mut record_ids: Vec<_> = std::mem::take(&mut inner.confirmed).into_iter().map(id).collect();
    let taken = inner.taken;
    let revoked: Vec<_> = inner.revoked.extract_if(.., |_, message| *message <= taken).collect();
    if !revoked.is_empty() {
        record_ids.push(Directive::Revoked.entry());
        record_ids.extend(revoked.into_iter().map(|(shard, _)| id((shard, 0))));
    }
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
