//! Samples the state of the application, and tells the server of its changes.
//!
//! See `docs/decisions/0080-fair-scheduling.md`.

use super::failure_cost::FailureCost;
use super::{Deliveries, Message, Order};
use hstreamdb_proto::workload::{Activity, Lanes, Workload};
use std::time::Duration;
use tokio::time::Instant;

/// Minimum interval between two reports, except for that of a stop.
const REPORT_INTERVAL: Duration = Duration::from_millis(250);
/// A backlog begins when a record has waited this long for its lane, beside an idle handler.
const BACKLOG_BEGIN_AGE: Duration = Duration::from_millis(500);
/// It ends when no record has been this old for [`BACKLOG_END_DELAY`]. A limit cuts the age to about a quarter.
const BACKLOG_END_AGE: Duration = Duration::from_millis(50);
const BACKLOG_END_DELAY: Duration = Duration::from_secs(2);
#[derive(Debug, Default)]
pub(super) struct WorkloadMeter {
    sample: Workload,
    backlog_until: Option<Instant>,
    /// The end of the ack timeout of the last records that were left without an outcome.
    pub skipped_until: Option<Instant>,
    pub failure_cost: FailureCost,
    /// Whether the server has limited a backlog or held back a key, so that keys may have overtaken each other.
    pub was_limited: bool,
}

impl Deliveries {
    fn activity(&self) -> Activity {
        let is_asking = self.waits.callers > 0 && self.waits.starved_since.is_some();
        let has_idle_handler = is_asking && self.busy_handlers() < self.waits.handlers;
        if self.is_closed {
            Activity::Stopping
        } else if self.is_paused {
            Activity::Paused
        } else if has_idle_handler && self.buffer.records() == 0 {
            Activity::Idle
        } else if has_idle_handler && self.waits.order != Order::None && self.busy_handlers() > 0 {
            Activity::Ordered
        } else if self.is_filling() {
            Activity::Filling
        } else {
            Activity::Busy
        }
    }

    /// Ensures that a change of the activity is sampled, although no handler runs.
    pub(super) fn note_activity(&mut self) {
        if self.started.handled.is_empty() && self.activity() != self.workload.sample.activity {
            self.tick_soon(Instant::now());
        }
    }

    pub(super) fn sample_workload(&mut self, now: Instant) {
        let mut activity = self.activity();
        if activity == Activity::Ordered {
            // A busy lane that takes its next record lowers the reach, which must not make the buffer look full.
            self.waits.reach = self.waits.handlers;
            if self.is_buffer_full() {
                activity = Activity::Crowded;
            }
        }
        let age =
            self.buffer.oldest_since().map(|since| now.saturating_duration_since(since)).unwrap_or_default();
        let begins = matches!(activity, Activity::Ordered | Activity::Crowded) && age >= BACKLOG_BEGIN_AGE;
        if begins || (self.workload.backlog_until > Some(now) && age >= BACKLOG_END_AGE) {
            self.workload.backlog_until = Some(now + BACKLOG_END_DELAY);
        }
        let lanes = match self.waits.order {
            Order::None => None,
            Order::Shard => Some(Lanes::Shards),
            Order::Key => Some(Lanes::Keys),
        };
        // A server of 1.0 keeps the order of a stop by these lanes. An application that pulls may rely on shard order.
        let backlog = match activity {
            Activity::Stopping if !self.started.pulled.is_empty() => Some(Lanes::Shards),
            Activity::Stopping => lanes,
            _ => lanes.filter(|_| self.workload.backlog_until > Some(now)),
        };
        let sample = Workload {
            activity,
            overdue_calls: self.overdue_calls() as u64,
            backlog,
            busy_lanes: backlog.map_or(0, |_| self.busy_handlers() as u64),
            call_records: self.waits.call_records,
            failure_cost: self.workload.failure_cost.ratio(),
            has_skipped: self.workload.skipped_until > Some(now),
            excused_failures: self.retry_sizes.excused.into(),
        };
        self.wakes.session |= std::mem::replace(&mut self.workload.sample, sample) != sample;
    }

    /// Returns when the server is told of a change.
    pub(super) fn workload_due(&self, now: Instant) -> Option<Instant> {
        let call = self.call.as_ref().filter(|call| call.workload != self.workload.sample)?;
        call.terms.filter(|terms| terms.kind.returns_revoked())?;
        let is_urgent = self.is_closed && call.workload.activity != Activity::Stopping;
        Some(call.workload_at.filter(|_| !is_urgent).map_or(now, |at| at + REPORT_INTERVAL))
    }

    pub(super) fn add_workload(&mut self, message: &mut Message, now: Instant) {
        // Without handlers there are no ticks, but a backlog or an overdue call can still end.
        if self.started.handled.is_empty() && self.workload.sample.activity != Activity::Unknown {
            self.sample_workload(now);
        }
        let is_due = self.workload_due(now).is_some_and(|due| due <= now);
        if let Some(call) = self.call.as_mut().filter(|_| is_due) {
            message.ids.extend(self.workload.sample.changes_from(call.workload));
            (call.workload, call.workload_at) = (self.workload.sample, Some(now));
        }
    }
}
