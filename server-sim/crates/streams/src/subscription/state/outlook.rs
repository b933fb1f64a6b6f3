//! Moves the records of a shared subscription to the consumer that would start them sooner.
//!
//! Each consumer reports how long records wait in it. A wait is too long if another consumer could have started the
//! record twice in that time. A consumer gets no record that would wait too long, and returns those that have.

use super::State;
use super::attached::Attached;
use super::waiting_times::{MIN_GAIN, Outlook, SETTLING_TIME};
use crate::subscription::ConsumerId;
use hstreamdb_proto::directives::MAX_DELAY_MS;
use hstreamdb_proto::leases::LeaseDirective;
use std::cmp::Reverse;
use std::time::Duration;
use tokio::time::Instant;

/// Maximum wait for the effect of one recall before the next.
const MAX_RECALL_PAUSE: Duration = Duration::from_secs(2);
/// Minimum interval between two comparisons of the consumers.
const COMPARISON_INTERVAL: Duration = Duration::from_millis(50);

/// The result of the last comparison of the consumers.
#[derive(Debug, Default)]
pub(super) struct Comparison {
    /// The shortest start delay.
    soonest: Option<Duration>,
    next_at: Option<Instant>,
    /// When the waiting times show the effect of the last recall.
    recalls_at: Option<Instant>,
    /// Whether the next comparison may have another result.
    is_outdated: bool,
}

impl Comparison {
    pub(super) fn timer(&self) -> Option<Instant> {
        self.next_at.filter(|_| self.is_outdated)
    }
}

impl State {
    /// Applies a directive, if it reports a waiting time.
    pub(super) fn note_outlook(&mut self, id: ConsumerId, directive: LeaseDirective, now: Instant) {
        let Some(Attached { outlook, .. }) = self.consumers.get_mut(&id) else { return };
        let time = |ms: u64| Duration::from_millis(ms.min(MAX_DELAY_MS));
        match directive {
            LeaseDirective::HandlerWait(ms) => {
                outlook.get_or_insert_with(Outlook::unknown).set_handler_wait(time(ms), now)
            }
            LeaseDirective::LeadTime(ms) => outlook.get_or_insert_with(Outlook::unknown).lead_time = time(ms),
            LeaseDirective::Waited(ms) => outlook.get_or_insert_with(Outlook::unknown).waited = time(ms),
            _ => return,
        }
        self.comparison.is_outdated = true;
    }

    /// Returns whether a further record would wait too long in this consumer.
    pub(super) fn is_outrun(&self, id: ConsumerId) -> bool {
        let outlook = self.consumers.get(&id).and_then(|consumer| consumer.outlook);
        outlook.is_some_and(|outlook| {
            outlook.returns_until.is_some()
                || outlook.is_too_long(outlook.handler_wait, self.comparison.soonest)
        })
    }

    /// Returns the shortest start delay among the selected consumers that accept records.
    fn soonest_start(&self, selects: impl Fn(ConsumerId) -> bool, now: Instant) -> Option<Duration> {
        let willing =
            self.consumers.iter().filter(|(id, consumer)| consumer.can_take_over() && selects(**id));
        let delay = |(id, consumer): (&ConsumerId, &Attached)| match consumer.outlook {
            Some(outlook) => Some(outlook.start_delay(now)),
            None => self.idle.contains(id).then_some(Duration::ZERO),
        };
        willing.filter_map(delay).min()
    }

    /// Finds the shortest start delay, and recalls the records that have waited too long.
    pub(super) fn compare_consumers(&mut self, now: Instant) {
        if !self.queue.shared || self.comparison.next_at.is_some_and(|at| now < at) {
            return;
        }
        let soonest = self.soonest_start(|_| true, now);
        // Records beside an idle handler wait for their keys. Only a consumer without records is sure to start them.
        let without_records = self.soonest_start(|id| self.shares.holds_nothing(id), now);
        let mut is_outdated = false;
        let mut holders = Vec::new();
        let mut receivers = 0;
        for Attached { outlook, outbox, .. } in self.consumers.values_mut() {
            let Some(outlook) = outlook else { continue };
            outlook.returns_until.take_if(|until| *until <= now);
            is_outdated |= outlook.waited > MIN_GAIN
                || outlook.settling_at(now).is_some()
                || outlook.returns_until.is_some();
            let is_outrun = outlook.is_too_long(outlook.handler_wait, soonest);
            if outlook.is_too_long(outlook.waited, if is_outrun { soonest } else { without_records }) {
                holders.push((outlook, outbox));
            } else if !outlook.is_too_long(outlook.start_delay(now), soonest) {
                receivers += 1;
            }
        }
        let mut recalls_at = self.comparison.recalls_at.filter(|at| now < *at);
        if recalls_at.is_none() {
            // One buffer may be all that a receiver can start.
            holders.sort_by_key(|(outlook, _)| Reverse(outlook.waited));
            for (outlook, outbox) in holders.into_iter().take(receivers.max(1)) {
                outlook.waited = Duration::ZERO;
                outbox.recall();
                recalls_at = soonest.map(|delay| now + (SETTLING_TIME + 2 * delay).min(MAX_RECALL_PAUSE));
                outlook.returns_until = recalls_at.filter(|_| outlook.handler_wait < MIN_GAIN);
            }
        }
        self.comparison =
            Comparison { soonest, next_at: Some(now + COMPARISON_INTERVAL), recalls_at, is_outdated };
    }
}
