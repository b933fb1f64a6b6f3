//! Decides when the program is told that records are lost, repeated or not delivered.

use super::Deliveries;
use crate::record::RecordId;
use hstreamdb_proto::management::NO_DELIVERY_LIMIT;
use std::mem::{Discriminant, discriminant};
use std::time::Duration;
use tokio::time::Instant;

/// The delivery from which a record keeps failing, and the minimum interval between notices of such records.
const FAILING_DELIVERY: u32 = 5;
const FAILING_INTERVAL: Duration = Duration::from_secs(60);
/// How long an application without work may ignore the buffered records.
const MAX_UNTAKEN_TIME: Duration = Duration::from_secs(20);

/// A warning for the program. A single number counts records.
#[derive(Debug, Clone, Copy)]
pub(in crate::consumer) enum Notice {
    RemovedUnread(u64),
    StartsAfter(u64),
    NoShard,
    Stuck,
    Untaken(u64),
    NoAcks(u64),
    /// A record and its delivery count.
    KeepsFailing(RecordId, u32),
}

#[derive(Debug, Default)]
pub(super) struct Notices {
    /// Those of the current transition.
    due: Vec<Notice>,
    given: Vec<Discriminant<Notice>>,
    failing_at: Option<Instant>,
    /// The stored records before the subscription's start, until a record arrives.
    pub before_start: Option<u64>,
    pub untaken_since: Option<Instant>,
    pub pulled_records: u64,
    /// Whether the application has given any record an outcome.
    pub has_outcome: bool,
    /// Whether it has stopped the consumer. A program that just exits may not have reached its acknowledgement.
    is_stopped: bool,
}

impl Deliveries {
    pub fn take_notices(&mut self) -> Vec<Notice> {
        std::mem::take(&mut self.notices.due)
    }

    pub(super) fn notice(&mut self, notice: Notice) {
        self.notices.due.push(notice);
        self.wakes.notices = true;
    }

    /// Gives a notice unless this consumer has given one of its kind.
    pub fn notice_once(&mut self, notice: Notice) {
        if !self.notices.given.contains(&discriminant(&notice)) {
            self.notices.given.push(discriminant(&notice));
            self.notice(notice);
        }
    }

    /// Examines the first record of a batch. On arrival, that also covers a record that crashes its worker.
    pub(super) fn notice_arrival(&mut self, id: RecordId, delivery_count: Option<u32>, now: Instant) {
        self.notices.before_start = None;
        if let Some(count @ FAILING_DELIVERY..) = delivery_count
            && self.max_deliveries.is_some_and(|limit| limit == 0 || limit == u64::from(NO_DELIVERY_LIMIT))
            && self.notices.failing_at.is_none_or(|at| now >= at + FAILING_INTERVAL)
        {
            self.notices.failing_at = Some(now);
            self.notice(Notice::KeepsFailing(id, count));
        }
    }

    /// Call it when the application has waited long enough for its first record.
    pub fn notice_late_start(&mut self) {
        if let Some(records) = self.notices.before_start.take() {
            self.notice_once(Notice::StartsAfter(records));
        }
    }

    /// Call it periodically.
    pub fn notice_untaken(&mut self) {
        let is_working = self.waits.callers > 0 || !self.started.is_empty();
        if is_working || self.is_paused || !self.has_buffered_records() {
            self.notices.untaken_since = None;
        } else if self.notices.untaken_since.get_or_insert_with(Instant::now).elapsed() >= MAX_UNTAKEN_TIME {
            self.notice_once(Notice::Untaken(self.buffer.records()));
        }
    }

    /// Records that the application stops the consumer, or closes its client.
    pub fn note_stop(&mut self) {
        self.notices.is_stopped = true;
    }

    /// Call it when the consumer ends.
    pub fn notice_missing_acks(&mut self) {
        let Notices { pulled_records, has_outcome, .. } = self.notices;
        if pulled_records > 0 && !has_outcome && self.notices.is_stopped {
            self.notice(Notice::NoAcks(pulled_records));
        }
    }
}
