//! Reads the source shards of a query in the order that its operator needs.

use crate::capture::{Gate, Mark};
use crate::engine::Operator;
use crate::hold::{Deferred, InputHold};
use crate::time_order::{Fill, TimeMerge};
use hstream_records::read_bytes;
use hstream_records::tailer::{BULK_READ_LIMITS, TailEvent, Tailer};
use hstream_store::{LogStore, Lsn, Result, ShardId};
use std::sync::Arc;

/// An item of a [`Feed`].
#[derive(Debug)]
pub(crate) enum Event {
    Tail(TailEvent),
    Mark(Mark),
}

/// A reader of all source shards.
#[derive(Debug)]
pub(crate) enum Feed {
    /// Reads the shards alternately, so that a backlog starves none of them.
    RoundRobin(Held<Tailer>),
    /// See [`Operator::needs_time_order`]. Only a table has a gate.
    TimeOrder(Held<TimeMerge>, Option<Box<Gate>>),
}

/// A reader, and those of its events that a hold keeps back.
#[derive(Debug)]
pub(crate) struct Held<R> {
    reader: R,
    deferred: Deferred,
}

impl<R> Held<R> {
    fn new(reader: R) -> Held<R> {
        Held { reader, deferred: Deferred::default() }
    }
}

impl Held<TimeMerge> {
    /// Returns the append time of each shard's next batch, if it is known.
    pub fn next_times(&self) -> impl Iterator<Item = (ShardId, u64)> {
        self.reader.next_times().filter(|_| self.deferred.is_empty())
    }
}

impl Feed {
    /// Opens the feed. Each shard comes with its first LSN and the index of its stream. A merge buffers about
    /// `max_buffered_bytes`.
    pub fn open(
        log: Arc<dyn LogStore>,
        starts: impl ExactSizeIterator<Item = (ShardId, Lsn, usize)>,
        operator: &dyn Operator,
        max_buffered_bytes: usize,
        gate: Option<Gate>,
    ) -> Result<Feed> {
        if starts.len() == 0 || !(operator.needs_time_order() || gate.is_some()) {
            let starts = starts.map(|(shard, batch, _)| (shard, Some((batch, 0))));
            return Tailer::open(log, starts, BULK_READ_LIMITS).map(Held::new).map(Feed::RoundRobin);
        }
        let leading = operator.leading_sources();
        let starts = starts.map(|(shard, batch, source)| (shard, batch, leading.contains(&source)));
        let merge = TimeMerge::open(log, starts.collect(), max_buffered_bytes)?;
        // A table publishes its order, and a query without a pace wants the lowest latency.
        let merge =
            if operator.pace().is_zero() || operator.rows().is_some() { merge } else { merge.settled() };
        Ok(Feed::TimeOrder(Held::new(merge), gate.map(Box::new)))
    }

    /// Makes a new feed subject to a hold.
    pub fn obey(&mut self, hold: InputHold) {
        *self.deferred() = Deferred::new(hold);
    }

    pub fn hold(&mut self) -> &InputHold {
        &self.deferred().hold
    }

    /// Ends a hold that keeps back a batch from before this time.
    pub fn end_hold_before(&mut self, time_ms: u64) {
        if self.deferred().has_batch_before(time_ms) {
            self.hold().end();
        }
    }

    fn deferred(&mut self) -> &mut Deferred {
        match self {
            Feed::RoundRobin(Held { deferred, .. }) | Feed::TimeOrder(Held { deferred, .. }, _) => deferred,
        }
    }

    /// Returns the next event that belongs to the step, or `None` if the step is complete.
    pub async fn try_next(&mut self, fill: Fill) -> Result<Option<Event>> {
        loop {
            if let Some(event) = self.deferred().pop() {
                return Ok(Some(event));
            }
            let event = match self {
                Feed::RoundRobin(_) if fill == Fill::Full => None,
                Feed::RoundRobin(tailer) => tailer.reader.try_next().await?.map(Event::Tail),
                Feed::TimeOrder(merge, None) => merge.reader.try_next(fill).await?.map(Event::Tail),
                Feed::TimeOrder(Held { reader, deferred }, Some(gate)) => {
                    match gate.try_next(reader, &deferred.hold, fill).await? {
                        event @ Some(Event::Tail(_)) if gate.is_in_entry() => return Ok(event),
                        event => event,
                    }
                }
            };
            let Some(event) = event else { return Ok(None) };
            self.deferred().push(event);
        }
    }

    /// Returns whether an event is already buffered.
    pub fn has_found(&self) -> bool {
        match self {
            Feed::RoundRobin(Held { reader, deferred }) => reader.has_found() || deferred.has_allowed(),
            Feed::TimeOrder(Held { reader, deferred }, gate) => {
                passes(gate.as_deref(), reader.has_found()) || deferred.has_allowed()
            }
        }
    }

    /// Returns whether an event is buffered, or a read may find one.
    pub fn has_unread(&mut self) -> bool {
        match self {
            Feed::RoundRobin(Held { reader, deferred }) => reader.has_unread() || deferred.has_allowed(),
            Feed::TimeOrder(Held { reader, deferred }, gate) => {
                passes(gate.as_deref(), reader.has_unread()) || deferred.has_allowed()
            }
        }
    }

    /// Returns the size of the batches that were read ahead.
    pub fn buffered_bytes(&self) -> usize {
        match self {
            Feed::RoundRobin(tailer) => tailer.reader.buffered_bytes(),
            Feed::TimeOrder(merge, _) => merge.reader.buffered_bytes(),
        }
    }

    /// Returns the bytes that one fetch may read beyond the batches that it takes.
    pub fn read_ahead_bytes(&self) -> usize {
        read_bytes() + if let Feed::TimeOrder(merge, _) = self { merge.reader.spare_bytes() } else { 0 }
    }

    /// Frees the batches that were read ahead.
    pub fn unread(&mut self) {
        match self {
            Feed::RoundRobin(tailer) => tailer.reader.unread(),
            Feed::TimeOrder(merge, _) => merge.reader.unread(),
        }
    }

    /// Waits until [`Feed::has_unread`] is true, without reading. Cancel-safe.
    pub async fn readable(&mut self) -> Result<()> {
        match self {
            Feed::RoundRobin(Held { reader, deferred }) => deferred.allowed_or(reader.readable()).await,
            Feed::TimeOrder(Held { reader, deferred }, None) => deferred.allowed_or(reader.readable()).await,
            Feed::TimeOrder(Held { reader, deferred }, Some(gate)) => {
                deferred.allowed_or(gate.readable(reader, &deferred.hold)).await
            }
        }
    }
}

fn passes(gate: Option<&Gate>, has_event: bool) -> bool {
    gate.map_or(has_event, |gate| gate.has_event(has_event))
}
