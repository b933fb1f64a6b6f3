//! Applies the application's outcomes. The first outcome of a delivery stands.

use super::open_records::OpenRecords;
use super::pending_acks::{PendingAcksFull, ids_of, runs_of};
use super::reports::Kind;
use super::{Deliveries, DeliveryId, JobKey, SessionTerms};
use crate::record::RecordId;
use hstreamdb_proto::directives::{self, Directive};
use hstreamdb_proto::id_runs::Run;
use std::sync::Arc;
use tokio::time::Instant;

/// The reason why an outcome was not accepted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::consumer) enum Refusal {
    /// The consumer has stopped.
    Closed,
    /// Too many outcomes wait for a connection.
    Full,
}

/// An outcome other than an acknowledgement.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::consumer) enum Release<'a> {
    Nack { delay_ms: Option<u64>, reason: &'a str },
    Reject { reason: &'a str },
    Postpone { delay_ms: u64 },
}

/// What happens to the records of a handler's job that have no outcome when it ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::consumer) enum Ending {
    Acknowledge,
    /// They wait for the ack timeout.
    Leave,
    /// They return to the server, and the attempt does not count.
    Return,
}

impl Deliveries {
    /// Queues a report for the next tick, if the server understands reports.
    pub(super) fn report(
        &mut self,
        kind: Kind,
        runs: impl IntoIterator<Item = Run>,
        reason: Option<&Arc<str>>,
    ) {
        if self.kind().reports_starts() {
            self.reports.push(kind, runs, reason);
            self.tick_soon(Instant::now());
        }
    }

    /// Returns whether `delivery`, or else the latest delivery of a record, is neither void nor nacked or rejected.
    pub fn may_ack(&self, id: &RecordId, delivery: Option<DeliveryId>) -> bool {
        self.is_current(id) && self.released.may_ack(id, delivery)
    }

    /// Whether the application has received a record since the earlier deliveries became void.
    fn is_current(&self, id: &RecordId) -> bool {
        // If keys can wait, one position per shard cannot identify the delivered records.
        let is_in_order = !self.terms.is_some_and(SessionTerms::orders_keys);
        self.handed.as_ref().is_none_or(|handed| {
            (is_in_order && handed.covers(id.shard_id, id.batch_id, id.batch_index))
                || self.started.contains(id)
        })
    }

    /// Acknowledges records, except those whose delivery has another outcome. Without `delivery`, that is the latest
    /// one.
    pub fn ack(&mut self, ids: &[RecordId], delivery: Option<DeliveryId>) -> Result<(), Refusal> {
        if self.refuses_outcomes {
            return Err(Refusal::Closed);
        }
        self.vacate_pulled(ids);
        let runs = match self.handed.is_some() || self.released.concerns(ids) {
            true => runs_of(&ids.iter().filter(|id| self.may_ack(id, delivery)).copied().collect::<Vec<_>>()),
            false => runs_of(ids),
        };
        if self.is_next_in_turn(&runs) {
            self.settle(runs.iter().copied(), runs.len())?;
        } else {
            self.read_keys(|job| ids.iter().any(|id| job.open.contains(id)));
            self.ack_in_turn(runs.iter().copied().flat_map(ids_of))?;
            if !self.key_order.open.acknowledged().is_empty() {
                self.report_starts_of(&runs);
            }
        }
        self.close_runs(&runs, Some(false));
        Ok(())
    }

    pub(super) fn settle(&mut self, runs: impl Iterator<Item = Run>, count: usize) -> Result<(), Refusal> {
        let before = self.pending_acks.unsent();
        let runs = runs.inspect(|run| self.released.remove(*run));
        self.pending_acks.ack_runs(runs, count).map_err(|PendingAcksFull| Refusal::Full)?;
        self.notices.has_outcome = true;
        self.wakes.session |= before == 0 || self.has_enough_acks();
        Ok(())
    }

    /// Records that records have an outcome. `has_failed` is set if it is a success, or causes a retry.
    fn close_runs(&mut self, runs: &[Run], has_failed: Option<bool>) {
        for run in runs {
            for (_, job) in self.started.of_batch(run.shard_id, run.batch_id) {
                let open = job.open.total();
                job.open.remove(*run);
                if let Some(has_failed) = has_failed {
                    self.workload.failure_cost.count(
                        &mut job.counted,
                        has_failed,
                        open - job.open.total(),
                        open,
                        || job.since.elapsed(),
                    );
                }
            }
            for (key, job) in self.started.remove_finished(run.shard_id, run.batch_id) {
                if let Some(has_failed) = job.counted.has_failed() {
                    self.retry_sizes.count(job.delivery_count, has_failed);
                }

                self.waits.retire(key, &mut self.wakes);
            }
        }
        self.wakes.all_takers |= self.is_closed && !self.has_pulled();
    }

    /// Returns whether the application has pulled records without an outcome.
    pub fn has_pulled(&self) -> bool {
        !self.started.pulled.is_empty()
    }

    /// Queues the starts of running handlers of these batches, which must precede other reports about their records.
    fn report_starts_of(&mut self, runs: &[Run]) {
        let reports_starts = self.kind().reports_starts();
        for run in runs.iter().filter(|_| reports_starts) {
            for (_, job) in
                self.started.of_batch(run.shard_id, run.batch_id).filter(|(_, job)| !job.is_offered)
            {
                if !std::mem::replace(&mut job.is_reported, true) {
                    self.reports.push(Kind::Plain(Directive::Started), job.open.runs(), None);
                }
            }
        }
    }

    /// Nacks, rejects or postpones records that have no outcome yet. If the server lacks the report, they wait for the
    /// ack timeout.
    pub fn release(
        &mut self,
        release: Release<'_>,
        ids: &[RecordId],
        delivery: Option<DeliveryId>,
    ) -> Result<(), Refusal> {
        if self.refuses_outcomes {
            return Err(Refusal::Closed);
        }
        self.vacate_pulled(ids);
        let applies = |id: &&RecordId| {
            self.is_current(id)
                && self.released.may_release(id, delivery)
                && !self.pending_acks.has(id)
                && !self.key_order.open.acknowledged().contains(id)
        };
        let ids: Vec<RecordId> = ids.iter().filter(applies).copied().collect();
        let runs = runs_of(&ids);
        let is_full = self.reports.is_full();
        self.read_keys(|_| true);
        self.notices.has_outcome = true;
        let mut kind_of = |run| match release {
            Release::Nack { delay_ms, .. } => {
                Kind::Plain(Directive::Nack(delay_ms.or_else(|| self.nack_delay_ms(run))))
            }
            Release::Reject { .. } => Kind::Plain(Directive::Reject),
            Release::Postpone { delay_ms } => Kind::Postpone(delay_ms),
        };
        let reports: Vec<(Kind, Run)> = runs.iter().map(|run| (kind_of(*run), *run)).collect();
        self.report_starts_of(&runs);
        self.released.release(&ids, delivery, !is_full);
        self.close_runs(&runs, (!matches!(release, Release::Reject { .. })).then_some(true));
        if is_full {
            self.leave_keys(&OpenRecords::new(&ids));
            return Err(Refusal::Full);
        }
        let reason = match release {
            Release::Nack { reason, .. } | Release::Reject { reason } => {
                Some(directives::reason(reason).into())
            }
            Release::Postpone { .. } => None,
        };
        if self.kind().reports_failures() {
            reports.into_iter().for_each(|(kind, run)| self.reports.push(kind, [run], reason.as_ref()));
            (self.reports.is_due, self.wakes.session) = (true, true);
        }
        match release {
            Release::Reject { .. } => self.pass_keys(&ids),
            Release::Nack { .. } | Release::Postpone { .. } => self.fail_keys(ids),
        }
        Ok(())
    }

    /// Starts the ack timeout of records that have no outcome again.
    pub fn extend(
        &mut self,
        ids: &[RecordId],
        delivery: Option<DeliveryId>,
        now: Instant,
    ) -> Result<(), Refusal> {
        if self.refuses_outcomes {
            return Err(Refusal::Closed);
        }
        if self.reports.is_full() {
            return Err(Refusal::Full);
        }
        self.occupied.extend(ids, now + self.pulled_timeout());
        let ids: Vec<RecordId> = ids.iter().filter(|id| self.may_ack(id, delivery)).copied().collect();
        let runs = runs_of(&ids);
        self.report_starts_of(&runs);
        for run in &runs {
            let pulled =
                self.started.of_batch(run.shard_id, run.batch_id).filter(|(_, job)| job.handler.is_none());
            pulled.for_each(|(_, job)| job.extended_at = now);
        }
        self.reports.push(Kind::Plain(Directive::Extend), runs, None);
        (self.reports.is_due, self.wakes.session) = (true, true);
        Ok(())
    }

    /// Returns pulled records that never reached the application.
    pub fn return_unseen(&mut self, ids: &[RecordId]) {
        let runs = runs_of(ids);
        self.vacate_pulled(ids);
        self.read_keys(|_| false);
        self.close_runs(&runs, None);
        self.notices.pulled_records = self.notices.pulled_records.saturating_sub(ids.len() as u64);
        self.report(Kind::Plain(Directive::Returned), runs, None);
        self.fail_keys(ids.iter().copied());
    }

    /// Returns the buffered records of some shards to the server.
    pub(super) fn return_buffered(&mut self, shards: impl IntoIterator<Item = u64>) {
        for shard in shards {
            let batches = self.buffer.waiting_in(shard);
            for (ids, _) in self.buffer.remove(Some(shard)) {
                self.report(Kind::Plain(Directive::Returned), runs_of(&ids), None);
            }
            batches.iter().for_each(|batch| self.hold_keys_of(batch));
        }
    }

    /// Like [`Deliveries::finish`]. If the acknowledgements do not fit, the server redelivers the records.
    pub fn finish_or_leave(&mut self, key: JobKey, ending: Ending) {
        let _ = self.finish(key, ending).or_else(|_| self.finish(key, Ending::Leave));
    }

    /// Ends the job of a handler, as soon as its call has ended. If the acknowledgements do not fit, the job stays.
    pub fn finish(&mut self, key: JobKey, ending: Ending) -> Result<(), Refusal> {
        if self.detach(key, ending) {
            return Ok(());
        }
        if ending != Ending::Acknowledge {
            self.read_keys(|_| true);
        } else if !self.key_order.open.is_empty() {
            self.read_keys_of(key);
        }
        let Some(mut job) = self.started.remove(key) else { return Ok(()) };
        match ending {
            Ending::Acknowledge if self.refuses_outcomes => {}
            Ending::Acknowledge => {
                let settled = if self.key_order.open.is_empty() {
                    self.settle(job.open.runs(), job.open.count())
                } else {
                    self.ack_in_turn(job.open.ids())
                };
                if let Err(refusal) = settled {
                    self.started.insert(key, job);
                    return Err(refusal);
                }
            }
            Ending::Leave => {
                if !job.is_reported {
                    self.report(Kind::Plain(Directive::Started), job.open.runs(), None);
                }
                self.leave_keys(&job.open);
            }
            Ending::Return if job.open.is_empty() || !self.kind().reports_starts() => {}
            Ending::Return => {
                self.report(Kind::Plain(Directive::Returned), job.open.runs(), None);
                self.fail_keys(job.open.ids());
                // The buffered records of its shards would overtake it.
                self.return_buffered(job.open.shards());
            }
        }
        let open = if ending == Ending::Return { 0 } else { job.open.total() };
        self.workload
            .failure_cost
            .count(&mut job.counted, ending == Ending::Leave, open, open, || job.since.elapsed());
        if let Some(has_failed) = job.counted.has_failed() {
            self.retry_sizes.count(job.delivery_count, has_failed);
        }
        if ending == Ending::Leave && open > 0 {
            self.workload.skipped_until =
                self.workload.skipped_until.max(Some(job.extended_at + self.pulled_timeout()));
        }
        self.retire(key, &job);
        Ok(())
    }
}
