//! Sends notices to the consumers that have asked for them, and finds out why one is idle.

use super::State;
use super::attached::{Attached, Listener};
use crate::subscription::ConsumerId;
use hstreamdb_proto::leases::LeaseDirective;
use hstreamdb_proto::workload::Activity;
use std::time::Duration;
use tokio::time::Instant;

/// How long the cause of idleness must last. It exceeds the default lease, whose end resolves most causes.
const IDLE_TIME: Duration = Duration::from_secs(6);

impl State {
    /// Begins the notices to a consumer. Returns false if it has left, has no lease or has asked before.
    pub(in crate::subscription) fn listen(&mut self, id: ConsumerId) -> bool {
        let is_new = |consumer: &&mut Attached| {
            consumer.listener.is_none() && consumer.settings.kind.announces_rules()
        };
        let Some(consumer) = self.consumers.get_mut(&id).filter(is_new) else { return false };
        consumer.listener = Some(Listener::default());
        if self.queue.backoff_base_ms > 0 {
            self.notify(id, &self.backoff_notices());
        }
        true
    }

    fn listeners(&self) -> impl Iterator<Item = &Attached> {
        let is_staying = |consumer: &&Attached| !consumer.departing && !consumer.is_stopping();
        self.consumers.values().filter(|consumer| consumer.listener.is_some()).filter(is_staying)
    }

    pub(in crate::subscription) fn has_listeners(&self) -> bool {
        self.listeners().next().is_some()
    }

    pub(in crate::subscription) fn notify(&self, id: ConsumerId, notices: &[LeaseDirective]) {
        if let Some(consumer) = self.consumers.get(&id) {
            consumer.outbox.announce(notices.to_vec());
        }
    }

    pub(in crate::subscription) fn notify_all(&self, notices: &[LeaseDirective]) {
        self.listeners().for_each(|consumer| consumer.outbox.announce(notices.to_vec()));
    }

    pub(super) fn backoff_notices(&self) -> [LeaseDirective; 2] {
        [
            LeaseDirective::BackoffBase(self.queue.backoff_base_ms),
            LeaseDirective::BackoffMax(self.queue.longest_backoff_ms()),
        ]
    }

    /// Notifies the consumers that have been idle for [`IDLE_TIME`] for another reason than a lack of records.
    pub(in crate::subscription) fn explain_idleness(&mut self, now: Instant) {
        let is_idle = |consumer: &Attached| consumer.workload.activity == Activity::Idle;
        let is_stuck = self.listeners().any(is_idle) && self.is_stuck();
        for (id, consumer) in &mut self.consumers {
            let notice = match self.queue.shared || self.assignment.owns(*id) {
                true => is_stuck.then_some(LeaseDirective::Stuck),
                false => Some(LeaseDirective::NoShard),
            };
            let notice = notice.filter(|_| is_idle(consumer));
            let Some(Listener { pending, sent }) = &mut consumer.listener else { continue };
            pending.take_if(|(earlier, _)| Some(*earlier) != notice);
            let Some(notice) = notice.filter(|notice| !sent.contains(notice)) else { continue };
            let (_, since) = *pending.get_or_insert((notice, now));
            if now >= since.max(consumer.active_at) + IDLE_TIME {
                sent.push(notice);
                consumer.outbox.announce(vec![notice]);
            }
        }
    }

    /// Whether records wait for more than a running handler or their own due time.
    fn is_stuck(&self) -> bool {
        let counts = self.counts();
        let waits = self.current_waits();
        waits.has_fault()
            || counts.is_memory_full
            || counts.rejected > 0
            || (counts.is_window_full && waits.has_due_records)
            || (counts.held_back > 0 && counts.delayed > 0)
    }
}
