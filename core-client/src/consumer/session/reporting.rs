//! Sends delivery reports and applies the server's directives.

use super::{Session, ack_message};
use crate::consumer::reports::{ReportMessage, Support, Urgency};
use hstreamdb_proto::api::{ReceivedRecord, StreamingFetchRequest};
use hstreamdb_proto::directives::{self, Directive};
use hstreamdb_proto::id_runs::{self, Run};
use hstreamdb_proto::metadata::{DELIVERY_REPORTS, HAS_DEAD_LETTER_STREAM};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tonic::metadata::MetadataMap;

/// Delay of a report. Records that are acknowledged within it need none.
const REPORT_DELAY: Duration = Duration::from_millis(50);

/// Reads the negotiated version of the reports from the response headers.
pub(super) fn support_in(keys: &MetadataMap) -> Support {
    match keys.get(DELIVERY_REPORTS) {
        Some(version) if version == "1" => Support::Attempts,
        Some(version) if version == "2" => Support::WorkQueues {
            has_dead_letter_stream: keys.get(HAS_DEAD_LETTER_STREAM).is_some_and(|has| has == "1"),
        },
        _ => Support::None,
    }
}

impl Session {
    pub(super) fn takes_reports(&self) -> bool {
        self.support != Support::None
    }

    /// When the next reports are due.
    pub(super) fn next_report(&mut self, now: Instant) -> Option<Instant> {
        let shared = &self.shared;
        let next_check = shared.suspects.return_unclaimed(&shared.reports, shared.isolation_limit() / 2, now);
        let urgency = if self.takes_reports() { self.shared.reports.urgency() } else { Urgency::None };
        self.reports_due = match urgency {
            Urgency::None => None,
            Urgency::Soon => self.reports_due.or(Some(now + REPORT_DELAY)),
            Urgency::Now => Some(now),
        };
        self.reports_due.into_iter().chain(next_check).min()
    }

    /// Whether the next message may be read. Directives must reach a consumer whose buffer is full; the batch
    /// credit limits the batches ahead of them.
    pub(super) fn may_read(&self) -> bool {
        let (prefetch, reports) = (&self.shared.prefetch, &self.shared.reports);
        if self.takes_reports() && self.credit.is_kept {
            prefetch.has_room_in_bytes(0) || reports.awaits_receipt()
        } else {
            prefetch.has_room(0)
        }
    }

    /// Sends the next reports, omitting those for acknowledged records. Returns whether reports remain.
    pub(super) fn send_reports(&mut self, permit: mpsc::Permit<'_, StreamingFetchRequest>) -> bool {
        let ReportMessage { mut reports, reason, has_more } =
            self.shared.reports.take(self.shared.extension_interval());
        if !has_more {
            self.reports_due = None;
        }
        {
            let ack_state = self.shared.ack_state();
            let is_acked =
                |run: Run| ack_state.pending_acks.has_run(run.shard_id, run.batch_id, run.first, run.last);
            reports.retain(|(_, run)| !run.is_some_and(is_acked));
        }
        let mut entries = Vec::new();
        for group in reports.chunk_by(|one, next| one.0 == next.0) {
            entries.extend(group.first().map(|(directive, _)| directive.entry()));
            group.iter().filter_map(|(_, run)| *run).for_each(|run| id_runs::push(&mut entries, run));
        }
        if let Some(reason) = reason.filter(|_| !entries.is_empty()) {
            // The protocol carries the reason in place of the consumer's name.
            let (ack_ids, consumer_name) = (entries, reason.to_string());
            permit.send(StreamingFetchRequest { ack_ids, consumer_name, ..ack_message(&self.shared, &[]) });
        } else if reports.iter().any(|(directive, _)| matches!(directive, Directive::Receipt(_))) {
            // The next record may crash the process. Acknowledge the earlier ones so that they are not
            // blamed.
            self.send_acks(permit, entries);
        } else if !entries.is_empty() {
            permit.send(StreamingFetchRequest { ack_ids: entries, ..ack_message(&self.shared, &[]) });
        }
        has_more
    }

    /// Removes the directives from a message and applies them. Returns the warning and the delivery count of
    /// the message's batch.
    pub(super) fn take_directives(&self, received: &mut ReceivedRecord) -> (Option<Directive>, Option<u32>) {
        if !self.takes_reports() {
            return (None, None);
        }
        let entries = received.record_ids.split_off(directives::start(&received.record_ids));
        let (mut warning, mut delivery_count) = (None, self.support.has_work_queues().then_some(1));
        for (directive, ids) in directives::parse(&entries) {
            match directive {
                Directive::Suspect | Directive::LastAttempt => warning = Some(directive),
                Directive::Deliveries(count) => delivery_count = Some(count),
                Directive::Receipt(number) => self.shared.reports.confirm(number),
                Directive::Revoked => ids.iter().for_each(|id| self.shared.revoke(id.shard_id)),
                _ => {}
            }
        }
        (warning, delivery_count)
    }
}
