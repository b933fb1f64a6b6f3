//! Reads the source shards of a query in the order that its operator needs.

use crate::engine::Operator;
use crate::time_order::{Fill, TimeMerge};
use hstream_records::tailer::{BULK_READ_LIMITS, TailEvent, Tailer};
use hstream_store::{LogStore, Lsn, Result, ShardId};
use std::sync::Arc;

/// A reader of all source shards.
#[derive(Debug)]
pub(crate) enum Feed {
    /// Reads the shards alternately, so that a backlog starves none of them.
    RoundRobin(Tailer),
    /// See [`Operator::needs_time_order`].
    TimeOrder(TimeMerge),
}

impl Feed {
    /// Opens the feed. Each shard comes with its first LSN and the index of its stream.
    pub fn open(
        log: Arc<dyn LogStore>,
        starts: impl ExactSizeIterator<Item = (ShardId, Lsn, usize)>,
        operator: &dyn Operator,
    ) -> Result<Feed> {
        if starts.len() == 0 || !operator.needs_time_order() {
            let starts = starts.map(|(shard, batch, _)| (shard, Some((batch, 0))));
            return Tailer::open(log, starts, BULK_READ_LIMITS).map(Feed::RoundRobin);
        }
        let leading = operator.leading_sources();
        let starts = starts.map(|(shard, batch, source)| (shard, batch, leading.contains(&source)));
        TimeMerge::open(log, starts.collect()).map(Feed::TimeOrder)
    }

    /// Returns the next event that belongs to the step, or `None` if the step is complete.
    pub async fn try_next(&mut self, fill: Fill) -> Result<Option<TailEvent>> {
        match self {
            Feed::RoundRobin(_) if fill == Fill::Full => Ok(None),
            Feed::RoundRobin(tailer) => tailer.try_next().await,
            Feed::TimeOrder(merge) => merge.try_next(fill).await,
        }
    }

    /// Returns whether an event is already buffered.
    pub fn has_found(&self) -> bool {
        match self {
            Feed::RoundRobin(tailer) => tailer.has_found(),
            Feed::TimeOrder(merge) => merge.has_found(),
        }
    }

    /// Waits until an event is available. Cancel-safe.
    pub async fn ready(&mut self) -> Result<()> {
        match self {
            Feed::RoundRobin(tailer) => tailer.ready().await,
            Feed::TimeOrder(merge) => merge.ready().await,
        }
    }
}
