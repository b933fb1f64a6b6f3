//! Tells consumers of the records that they will not receive.

use super::ConsumerId;
use super::live::LiveSubscription;
use hstreamdb_proto::api::SpecialOffset;
use hstreamdb_proto::leases::LeaseDirective;
use std::time::Duration;
use tokio::time::Instant;

/// Minimum interval between two periodic notices of lost records.
const LOSS_INTERVAL: Duration = Duration::from_secs(60);

impl LiveSubscription {
    /// Sends the first notices to a consumer that asks for them.
    pub(super) fn listen(&self, id: ConsumerId) {
        if !self.state().listen(id) {
            return;
        }
        self.tell_losses();
        if let Some(records @ 1..) = self.records_before_start() {
            self.state().notify(id, &[LeaseDirective::StartsAfter(records)]);
        }
    }

    /// Sends the periodic notices. Losses wait until `losses_due`, which then advances.
    pub(super) fn send_notices(&self, losses_due: &mut Instant, now: Instant) {
        self.state().explain_idleness(now);
        if now >= *losses_due && self.tell_losses() {
            *losses_due = now + LOSS_INTERVAL;
        }
    }

    /// Returns whether it has sent a notice.
    fn tell_losses(&self) -> bool {
        if !self.state().has_listeners() {
            return false;
        }
        let positions = || self.state().progress().iter().map(|at| (at.shard, at.committed)).collect();
        let records = self.streams.take_untold_losses(&self.definition.reader_id(), positions);
        if records > 0 {
            self.state().notify_all(&[LeaseDirective::RemovedUnread(records)]);
        }
        records > 0
    }

    /// Estimates the number of stored records, if the subscription was created to start after all of them.
    fn records_before_start(&self) -> Option<u64> {
        if self.definition.offset != i32::from(SpecialOffset::Latest) {
            return None;
        }
        let stored = self.definition.start.iter().map(|(&shard, &start)| {
            self.log.tail(shard).ok().filter(|tail| *tail < start)?;
            Some(self.log.lag(shard, 0).ok()?.records)
        });
        stored.sum()
    }
}
