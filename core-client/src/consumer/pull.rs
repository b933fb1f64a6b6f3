//! Delivers batches to an application that pulls them or has a sink.
//!
//! A suspect is held back until the server has counted its attempt. After a record in its last attempt, later
//! batches wait until it is acknowledged, so that a crash can be attributed to that record.

use super::idle_probe::sleep_until;
use super::reports::Receipt;
use super::shared::ConsumerShared;
use crate::error::Result;
use crate::record::ReceivedBatch;
use hstreamdb_proto::directives::Directive;
use std::sync::atomic::Ordering;
use tokio::time::Instant;

enum Step {
    Give(ReceivedBatch),
    /// Wait for a change, the deadline or the receipt.
    Wait(Option<Instant>, Option<Receipt>),
    /// Take a batch from the buffer.
    Take,
}

impl ConsumerShared {
    /// Waits for the next batch. The caller reports its start. Cancel safe.
    pub(super) async fn pull(&self) -> Result<Option<ReceivedBatch>> {
        let suspects = &self.suspects;
        let is_active = || suspects.is_active.load(Ordering::SeqCst);
        loop {
            let changed = suspects.changed.notified();
            match if is_active() { self.next_step() } else { Step::Take } {
                Step::Give(batch) => return Ok(Some(batch)),
                Step::Wait(_, Some(receipt)) => tokio::select! {
                    () = changed => {}
                    () = self.reports.received(receipt) => {}
                },
                Step::Wait(until, None) => tokio::select! {
                    () = changed => {}
                    () = sleep_until(until) => {}
                },
                Step::Take => tokio::select! {
                    biased;
                    next = self.next_batch_of(|_| true, 1) => match next? {
                        Some(batch) if batch.warning().is_some() || is_active() => {
                            let mut held = suspects.held.lock();
                            held.batches.push_back(batch);
                            suspects.is_active.store(true, Ordering::SeqCst);
                            suspects.changed.notify_waiters();
                        }
                        next => return Ok(next),
                    },
                    () = changed => {}
                },
            }
        }
    }

    fn next_step(&self) -> Step {
        if self.prefetch.is_closed() {
            self.suspects.close(&self.reports);
            return Step::Take;
        }
        let mut held = self.suspects.held.lock();
        if let Some((batch, until)) = held.isolated.clone() {
            if !self.ack_state().pending_acks.has_all(batch.ids()) {
                if Instant::now() < until {
                    return Step::Wait(Some(until), None);
                }
                held.acks_late = true;
            }
            held.isolated = None;
        }
        let Some(batch) = held.batches.front().cloned() else {
            self.suspects.is_active.store(false, Ordering::SeqCst);
            return Step::Take;
        };
        if self.is_paused() {
            held.return_announced(&self.reports);
            return Step::Wait(None, None);
        }
        if let Some(warning) = batch.warning() {
            let alone = warning == Directive::LastAttempt && !held.acks_late;
            let receipt = *held.receipt.get_or_insert_with(|| self.reports.announce(batch.ids(), alone));
            if !self.reports.has_received(receipt) {
                return Step::Wait(None, Some(receipt));
            }
            // Wait only half the limit, so that an application that batches records can still acknowledge in
            // time.
            held.isolated = alone.then(|| (batch.clone(), Instant::now() + self.isolation_limit() / 2));
        }
        (held.receipt, held.returns_at) = (None, None);
        held.batches.pop_front();
        self.suspects.changed.notify_waiters();
        Step::Give(batch)
    }
}
