//! Applies the delivery reports of consumers.

use super::State;
use crate::subscription::ConsumerId;
use crate::subscription::ack_window::Change;
use crate::subscription::record_state::{RecordState, Stage};
use hstreamdb_proto::api::RecordId;
use hstreamdb_proto::directives::{self, Directive, MAX_DELAY_MS};
use hstreamdb_proto::id_runs::{self, Run};
use hstreamdb_proto::leases::{self, LeaseDirective};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The directives of one request apply to at most this many records. A few entries can name the same long run again and
/// again, and each time visit all its parts under the lock.
pub(super) const MAX_REPORTED_RECORDS: u64 = 4 * id_runs::MAX_RECORDS as u64;

impl State {
    /// Applies the directives of one request. `acknowledged` is whether it also acknowledged records.
    ///
    /// `reason` goes on the dead letters that the request causes, unless it is empty.
    pub(in crate::subscription) fn report(
        &mut self,
        id: ConsumerId,
        entries: &[RecordId],
        reason: &str,
        acknowledged: bool,
        now: Instant,
    ) {
        let Some(outbox) = self.consumers.get(&id).map(|consumer| consumer.outbox.clone()) else { return };
        let receipt = directives::parse(entries).filter_map(|(directive, _)| match directive {
            Directive::Receipt(number) => Some(number),
            _ => None,
        });
        let receipt = receipt.max();
        // A consumer with a lease resends unconfirmed reports.
        let applies = self.leases.get(id).is_none_or(|lease| {
            receipt.is_none_or(|number| number > lease.applied) && self.accepts_outcomes(id)
        });
        self.note_claims(id, entries);
        let is_active = applies && self.apply_reports(id, entries, reason, now);
        if (is_active || acknowledged)
            && let Some(consumer) = self.consumers.get_mut(&id)
        {
            consumer.active_at = now;
        }
        for (directive, _) in leases::parse(entries) {
            match directive {
                LeaseDirective::ByteCredit(_) => self.resume(id),
                LeaseDirective::RedeliverOnLeaseEnd => self.leases.redeliver_at_end(id),
                _ => {}
            }
            self.note_outlook(id, directive, now);
            outbox.grant(directive);
        }
        self.update_workload(id, entries);
        self.leases.renew(id, receipt.unwrap_or(0), now);
        if let Some(number) = receipt {
            outbox.receipt(number);
        }
    }

    /// Returns whether the reports show that the application is active.
    fn apply_reports(&mut self, id: ConsumerId, entries: &[RecordId], reason: &str, now: Instant) -> bool {
        let reason = (!reason.is_empty()).then(|| Arc::<str>::from(directives::reason(reason)));
        let deadline = now + self.rules.ack_timeout;
        let mut is_active = false;
        let delay_of = |ms: u64| Duration::from_millis(ms.min(MAX_DELAY_MS));
        let mut reported = 0;
        let mut runs_of = |ids: &[RecordId]| {
            let mut runs = id_runs::runs(ids);
            runs.retain(|run| {
                reported += u64::from(run.last - run.first) + 1;
                reported <= MAX_REPORTED_RECORDS
            });
            runs
        };
        for (directive, ids) in directives::parse(entries) {
            is_active |= !matches!(directive, Directive::Returned | Directive::Receipt(_));
            if matches!(directive, Directive::Started | Directive::StartedAlone | Directive::Extend) {
                self.must_save |= self.leases.note_long_call(id);
            }
            if matches!(directive, Directive::Started | Directive::StartedAlone) {
                self.note_start(id, directive == Directive::StartedAlone);
            }
            if directive == Directive::Ready {
                self.reinstate(id);
                self.idle.extend(self.kind_of(id).returns_revoked().then_some(id));
            }
            for run in runs_of(ids) {
                match directive {
                    Directive::Started | Directive::StartedAlone => {
                        let is_alone = directive == Directive::StartedAlone;
                        self.change_run(run, |state, current| {
                            let starts =
                                current.stage != Stage::Started && state.may_run_at(id, run, current);
                            if starts {
                                Change::To(current.started(id, is_alone, deadline))
                            } else {
                                Change::Keep
                            }
                        });
                    }
                    Directive::Extend => {
                        self.change_run(run, |state, current| {
                            let extends =
                                state.may_run_at(id, run, current) && !state.is_later_delivery(id, current);
                            if extends { Change::To(current.running(id, deadline)) } else { Change::Keep }
                        });
                    }
                    Directive::Returned => self.withdraw(id, run, None),
                    Directive::Nack(delay_ms) => {
                        self.nack(id, run, delay_ms.map(delay_of), reason.as_ref(), now)
                    }
                    Directive::Reject => self.reject(id, run, reason.as_ref(), now),
                    _ => {}
                }
                self.note(run.shard_id);
            }
        }
        for (directive, ids) in leases::parse(entries) {
            if !matches!(directive, LeaseDirective::Postpone(_) | LeaseDirective::Left) {
                continue;
            }
            for run in runs_of(ids) {
                if let LeaseDirective::Postpone(delay_ms) = directive {
                    self.withdraw(id, run, Some(now + delay_of(delay_ms)));
                    is_active = true;
                    self.must_save = true;
                } else {
                    self.change_run(run, |_, current| match current.stage {
                        Stage::Started if current.holder == id => Change::To(current.left()),
                        _ => Change::Keep,
                    });
                }
                self.note(run.shard_id);
            }
        }
        is_active
    }

    /// Returns whether the application of a consumer can have the records, from this call or an earlier one.
    pub(super) fn may_run_at(&self, id: ConsumerId, run: Run, state: RecordState) -> bool {
        match state.stage {
            Stage::Sent | Stage::Started => {
                state.holder == id
                    || !(self.consumers.contains_key(&state.holder) || self.leases.is_running(state.holder))
            }
            Stage::Waiting => true,
            Stage::Blocked => self.is_unkeyed(run, state),
            Stage::Delayed | Stage::Rejected => false,
        }
    }

    /// Returns whether a report about running records must refer to an earlier delivery than the current one. A
    /// consumer with a lease reports their start first.
    pub(super) fn is_later_delivery(&self, id: ConsumerId, state: RecordState) -> bool {
        (state.stage, state.holder) == (Stage::Sent, id) && self.kind_of(id).fences_outcomes()
    }

    /// Takes records back without counting their attempt. They are due at `until`, or else now.
    fn withdraw(&mut self, id: ConsumerId, run: Run, until: Option<Instant>) {
        let is_resuming = self.consumers.get(&id).is_some_and(|consumer| consumer.is_resuming);
        self.change_run(run, |state, current| match current.stage {
            _ if until.is_some() && state.is_later_delivery(id, current) => Change::Keep,
            Stage::Sent | Stage::Started if current.holder == id => Change::To(current.withdrawn(until)),
            // The consumer was running them before the restart.
            Stage::Waiting | Stage::Blocked
                if is_resuming && until.is_some() && state.may_run_at(id, run, current) =>
            {
                Change::To(current.running(id, state.clock.instant).withdrawn(until))
            }
            _ => Change::Keep,
        });
    }
}
