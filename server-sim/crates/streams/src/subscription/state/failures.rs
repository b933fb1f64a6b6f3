//! Handles failed attempts: negative acknowledgements, timeouts, back-off and rejections.

use super::State;
use crate::subscription::ConsumerId;
use crate::subscription::ack_window::Change;
use crate::subscription::record_state::{RecordState, Stage};
use hstream_store::memory::scaled;
use hstream_store::{Lsn, ShardId};
use hstreamdb_proto::id_runs::Run;
use std::ops::Range;
use std::sync::{Arc, LazyLock};
use std::time::Duration;
use tokio::time::Instant;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// The memory for the last errors of a subscription. Further errors are not kept.
pub(super) const MAX_ERROR_BYTES: usize = 8 << 20;

static TIMED_OUT: LazyLock<Arc<str>> = LazyLock::new(|| "the attempt has reached the ack timeout".into());

/// The end of an attempt that did not succeed.
#[derive(Debug, Clone, Copy)]
pub(super) struct Failure<'a> {
    pub(super) at: Instant,
    /// The delay that the consumer asked for. Without one, the back-off applies.
    pub(super) delay: Option<Duration>,
    /// Whether the records go to the dead-letter stream even if they have attempts left.
    pub(super) is_final: bool,
    /// Whether the attempt has reached its deadline.
    pub(super) is_timeout: bool,
    pub(super) reason: Option<&'a Arc<str>>,
}

impl State {
    pub(in crate::subscription) fn has_dead_letter_stream(&self) -> bool {
        self.rules.max_deliveries > 0
    }

    /// Keeps a new or lower limit from making the current deliveries the last ones. Their records were not sent alone,
    /// so a bad one would take the others to the dead-letter stream.
    pub(super) fn prepare_delivery_limit(&mut self, limit: u32) {
        if limit == 0 || (1..=limit).contains(&self.rules.max_deliveries) {
            return;
        }
        for id in self.unsettled_shards() {
            let spare = |state: RecordState| Change::To(state.with_further_attempt(limit));
            let changed = self.change_window(id, |window| {
                window.change_all(Lsn::MAX, |state| state.stage.is_held(), spare)
            });
            self.must_save |= changed > 0;
        }
    }

    /// Ends an attempt as failed. The records are redelivered after the delay, or dead-lettered if it was their last.
    pub(super) fn nack(
        &mut self,
        id: ConsumerId,
        run: Run,
        delay: Option<Duration>,
        reason: Option<&Arc<str>>,
        now: Instant,
    ) {
        let failure = Failure { at: now, delay, is_final: false, is_timeout: false, reason };
        self.fail_run(id, run, failure, |state, current| state.may_run_at(id, run, current));
    }

    /// Sends records to the dead-letter stream. Like an acknowledgement, this is valid from any consumer.
    pub(super) fn reject(&mut self, id: ConsumerId, run: Run, reason: Option<&Arc<str>>, now: Instant) {
        let is_fenced = self.is_fenced(id) && self.kind_of(id).fences_outcomes();
        let failure = Failure { at: now, delay: None, is_final: true, is_timeout: false, reason };
        self.fail_run(id, run, failure, |state, current| match current.stage {
            Stage::Rejected => false,
            Stage::Blocked => state.is_unkeyed(run, current),
            _ => !is_fenced || state.may_settle(id, run, current),
        });
    }

    fn fail_run(
        &mut self,
        id: ConsumerId,
        run: Run,
        failure: Failure<'_>,
        applies: impl Fn(&State, RecordState) -> bool,
    ) {
        // A part that cannot be split would take other records with it. The ack timeout applies instead.
        let Some(shard) = self.shards.get(&run.shard_id).filter(|_| self.memory.has_room_to_split()) else {
            return;
        };
        let parts = shard.window.among(run.batch_id, run.first..run.last.saturating_add(1));
        for (indexes, state) in parts
            .filter(|(_, state)| applies(self, *state) && !self.is_later_delivery(id, *state))
            .collect::<Vec<_>>()
        {
            self.fail(run.shard_id, run.batch_id, indexes, state.running(id, failure.at), failure);
        }
    }

    /// Delays or rejects records whose attempt, which `state` includes, has failed.
    pub(super) fn fail(
        &mut self,
        id: ShardId,
        lsn: Lsn,
        indexes: Range<u32>,
        state: RecordState,
        failure: Failure<'_>,
    ) {
        let is_last = self.has_dead_letter_stream() && state.attempts >= self.rules.max_deliveries;
        let has_room = failure.reason.is_none() || self.rejections.has_room();
        // The jitter depends on the record, so that records that failed together return at different times.
        let seed = lsn ^ (u64::from(indexes.start) << 32) ^ u64::from(state.attempts).rotate_right(8);
        let jitter = xxh3_64_with_seed(&id.to_le_bytes(), seed) as f64 / u64::MAX as f64;
        let backoff = self.queue.backoff(state.attempts, jitter);
        let delay = if !failure.is_final && !is_last {
            Some(failure.delay.unwrap_or(backoff))
        } else if self.has_dead_letter_stream() && has_room {
            self.rejections.push(id, lsn, indexes.clone(), failure.reason.cloned());
            None
        } else {
            self.warn_without_dead_letter_stream();
            Some(backoff.max(self.rules.ack_timeout))
        };
        let failed = match delay {
            Some(Duration::ZERO) => state.failed(Stage::Waiting, None),
            Some(delay) => state.failed(Stage::Delayed, Some(failure.at + delay)),
            None => state.failed(Stage::Rejected, None),
        };
        self.note_error(id, lsn, indexes.clone(), failure);
        self.change_window(id, |window| window.change(lsn, indexes, |_, _| Change::To(failed)));
        // The dispatcher has to look again, for the rejection and for the room in the window.
        (self.must_save, self.sent) = (true, true);
    }

    /// Replaces the last error of some records. Without memory for the new one, they have none.
    fn note_error(&mut self, id: ShardId, lsn: Lsn, indexes: Range<u32>, failure: Failure<'_>) {
        let max_bytes = scaled(MAX_ERROR_BYTES) / self.shards.len().max(1);
        let Some(shard) = self.shards.get_mut(&id) else { return };
        let errors = &mut shard.window.errors;
        errors.remove(lsn, &indexes);
        let error = if failure.is_timeout { failure.reason.or(Some(&TIMED_OUT)) } else { failure.reason };
        if let Some(error) = error
            && errors.bytes() < max_bytes
            && self.memory.has_room()
        {
            errors.insert(lsn, indexes, error.clone());
        }
    }

    fn warn_without_dead_letter_stream(&mut self) {
        if !self.has_dead_letter_stream() && !std::mem::replace(&mut self.rejections.has_warned, true) {
            tracing::warn!(
                subscription = self.rules.subscription,
                "a consumer rejects records, but the subscription has no dead-letter stream; they are redelivered"
            );
        }
    }
}
