//! Ends a consumer's wait for a full batch if the window has no room for the rest of it.
//!
//! The consumer cannot tell that by itself, because other consumers and delayed records use the window too.

use super::State;
use super::attached::Attached;
use crate::subscription::ConsumerId;
use hstreamdb_proto::workload::Activity;
use std::time::Duration;
use tokio::time::Instant;

/// How long such a consumer goes without records before each recall. An acknowledgement may be about to make room.
const RECALL_DELAY: Duration = Duration::from_millis(100);

impl State {
    /// Sends a recall to the consumers whose batch cannot grow. Call this when there is nothing to send. Returns when
    /// to call it again.
    pub(super) fn end_fill_waits(&mut self, now: Instant) -> Option<Instant> {
        let blocked = self.consumers.iter().filter(|(id, consumer)| self.cannot_fill(**id, consumer));
        let blocked: Vec<_> = blocked.map(|(id, _)| *id).collect();
        for (id, consumer) in &mut self.consumers {
            consumer.fill_ends_at = match consumer.fill_ends_at {
                _ if blocked.binary_search(id).is_err() => None,
                Some(at) if at <= now => {
                    consumer.outbox.recall();
                    Some(now + RECALL_DELAY)
                }
                at => at.or(Some(now + RECALL_DELAY)),
            };
        }
        blocked.iter().filter_map(|id| self.consumers.get(id)?.fill_ends_at).min()
    }

    fn cannot_fill(&self, id: ConsumerId, consumer: &Attached) -> bool {
        consumer.workload.activity == Activity::Filling
            && (self.shares.room(id) == 0 || self.shares.free() == 0)
            && !self.shares.holds_nothing(id)
            // A recall would overtake the queued records.
            && consumer.outbox.records() == 0
            && self.ready_shards.with_data().any(|shard| self.is_receiver(shard, id))
    }
}
