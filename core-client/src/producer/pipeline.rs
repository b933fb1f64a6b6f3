//! The ordered send pipeline of one shard.
//!
//! Batches are sent and settled in order. Several can be in flight if the server supports sequence stamps.

use super::{
    background,
    batch::Batch,
    batch_progress::{BatchProgress, mark_outcome_unknown},
    batcher::{InFlight, NewShardQueue, Next},
    delivery::{Delivered, Delivery, Settled},
    outgoing::SharedOutgoing,
    pacing::Pacing,
    receipt::withdrawn,
    shared::ProducerShared,
    transport::{AppendAck, SequenceStamp, Transport},
};
use crate::{
    cluster::UplinkPermit,
    error::{Error, ErrorKind},
    record::{RecordId, codec::MAX_BATCH_BYTES},
};
use futures::{StreamExt as _, future::BoxFuture, stream::FuturesUnordered};
use hstreamdb_proto::{api::ErrorCode, metadata::producer_error};
use prost::Message as _;
use std::{
    collections::VecDeque,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    task::Poll,
};
use tokio::{
    sync::{Notify, watch},
    time::{Instant, sleep_until},
};
use tracing::{Instrument as _, field::Empty};

/// Maximum number of times a batch is resent under a new epoch after the server expired the producer.
const MAX_RESTARTS: u32 = 3;

/// An encoded batch that is ready to send.
struct ReadyBatch {
    batch: Batch,
    outgoing: SharedOutgoing,
    is_annotated: bool,
    restarts: u32,
}

/// Counts a batch in the in-flight gauges until dropped.
struct InFlightGauge {
    transport: Arc<dyn Transport>,
    bytes: i64,
}

impl InFlightGauge {
    fn new(transport: Arc<dyn Transport>, bytes: usize) -> Self {
        let bytes = i64::try_from(bytes).unwrap_or(i64::MAX);
        transport.metrics().append_inflight_batches.change(1);
        transport.metrics().append_inflight_bytes.change(bytes);
        InFlightGauge { transport, bytes }
    }
}

impl Drop for InFlightGauge {
    fn drop(&mut self) {
        self.transport.metrics().append_inflight_batches.change(-1);
        self.transport.metrics().append_inflight_bytes.change(-self.bytes);
    }
}

/// A batch that has been sent and is not yet settled.
struct InFlightBatch {
    /// Launch number, used to ignore the results of abandoned attempts.
    number: u64,
    sequence: Option<u64>,
    ready_batch: ReadyBatch,
    batch_progress: Arc<BatchProgress>,
    outcome: Option<Delivered>,
    _gauge: InFlightGauge,
}

/// Starts a pipeline for each shard queue.
///
/// Never call this under the intake lock: a runtime that is shutting down drops the task immediately, and the
/// drop takes that lock.
pub(super) fn start(shared: &Arc<ProducerShared>, queues: Vec<NewShardQueue>) {
    for queue in queues {
        let pipeline = Pipeline::new(shared.clone(), queue.shard_id, queue.wake);
        background::run(&shared.runtime, pipeline.run());
    }
}

/// Serves one shard until the producer ends.
struct Pipeline {
    shared: Arc<ProducerShared>,
    shard_id: u64,
    wake: Arc<Notify>,
    epoch: u32,
    next_sequence: u64,
    launched: u64,
    /// Batches to resend before any new batch.
    to_resend: VecDeque<ReadyBatch>,
    /// A batch that has left the intake and waits for the link.
    unsent: Option<Batch>,
    pacing: Pacing,
    in_flight_batches: VecDeque<InFlightBatch>,
    tries: FuturesUnordered<BoxFuture<'static, (u64, Delivered)>>,
    progress: watch::Sender<Settled>,
    stamps: Arc<AtomicBool>,
    /// For a named producer, the error of all batches after the first one that failed.
    stopped: Option<Error>,
    ended: bool,
}

impl Pipeline {
    fn new(shared: Arc<ProducerShared>, shard_id: u64, wake: Arc<Notify>) -> Self {
        let stamps = Arc::new(AtomicBool::new(shared.stamps));
        Pipeline {
            epoch: shared.next_epoch(),
            shared,
            shard_id,
            wake,
            next_sequence: 0,
            launched: 0,
            to_resend: VecDeque::new(),
            unsent: None,
            pacing: Pacing::default(),
            in_flight_batches: VecDeque::new(),
            tries: FuturesUnordered::new(),
            progress: watch::Sender::default(),
            stamps,
            stopped: None,
            ended: false,
        }
    }

    /// Runs until the producer is closed and everything is settled, or until it is aborted.
    async fn run(mut self) {
        let abort = self.shared.abort.clone();
        tokio::select! {
            biased;
            () = abort.cancelled() => {}
            () = self.serve() => {}
        }
        // `drop` resolves the remaining batches, as it does on runtime shutdown.
    }

    async fn serve(&mut self) {
        loop {
            self.settle();
            let due = match self.launch_what_is_ready() {
                Next::Finished => {
                    self.ended = true;
                    return;
                }
                Next::At(due) => Some(due),
                Next::Batch(_) | Next::Idle => None,
            };
            tokio::select! {
                Some((number, outcome)) = self.tries.next(), if !self.tries.is_empty() => {
                    if let Some(in_flight_batch) = self.in_flight_batches.iter_mut().find(|in_flight_batch| in_flight_batch.number == number) {
                        in_flight_batch.outcome = Some(outcome);
                    }
                }
                () = self.pacing.wait() => {}
                () = self.wake.notified() => {}
                () = sleep_until(due.unwrap_or_else(Instant::now)), if due.is_some() => {}
            }
        }
    }

    fn in_flight_limit(&self) -> usize {
        if self.stamps.load(Ordering::Acquire) { self.shared.settings.max_inflight_per_shard } else { 1 }
    }

    fn has_free_place(&self) -> bool {
        let adapts = self.shared.settings.adapts.max_inflight && self.stamps.load(Ordering::Acquire);
        let for_link = if adapts { self.pacing.batches_to_fill_link() } else { 0 };
        self.in_flight_batches.len() < self.in_flight_limit().max(for_link)
    }

    /// Sends batches up to the in-flight limit, and returns the event to wait for.
    fn launch_what_is_ready(&mut self) -> Next {
        // After a failed batch, nothing can be stored under this epoch.
        let failed = |in_flight_batch: &InFlightBatch| {
            in_flight_batch.outcome.as_ref().is_some_and(|outcome| !outcome.is_success())
        };
        let was_idle = self.in_flight_batches.is_empty();
        while self.has_free_place()
            && !self.in_flight_batches.iter().any(failed)
            && !self.awaits_size_verdict()
            && !self.awaits_first_batch()
        {
            if let Some(ready_batch) = self.to_resend.pop_front() {
                self.launch(ready_batch, None);
                continue;
            }
            if let Some(batch) = self.unsent.take() {
                match self.send_or_hold(batch) {
                    Some(deadline) => return Next::At(deadline),
                    None => continue,
                }
            }
            let in_flight = match self.in_flight_batches.is_empty() {
                true => InFlight::Nothing,
                false if was_idle => InFlight::JustStarted,
                false => InFlight::Batches,
            };
            let next = {
                let mut intake = self.shared.intake();
                intake.want_room(self.shared.flow.is_wanted());
                intake.next(self.shard_id, in_flight, Instant::now())
            };
            match next {
                Next::Batch(batch) => self.unsent = Some(batch),
                other => return other,
            }
        }
        self.pacing.cancel();
        Next::Idle
    }

    /// Sends as much of the batch as the link takes now, and holds the rest. Returns the batch's deadline if it has to
    /// wait.
    fn send_or_hold(&mut self, batch: Batch) -> Option<Instant> {
        let Some(mut batch) = self.needs_sending(batch) else {
            self.pacing.cancel();
            return None;
        };
        let limit = self.in_flight_limit();
        let permit = match self.pacing.permit(&self.shared, &batch, limit) {
            Poll::Ready(permit) => permit.inspect(|permit| self.pacing.observe(permit)),
            Poll::Pending => {
                let deadline = self.pacing.deadline(&self.shared, &batch);
                let deadline = batch.waiters.end().map_or(deadline, |end| end.min(deadline));
                if deadline > Instant::now() {
                    self.unsent = Some(batch);
                    return Some(deadline);
                }
                // The delivery reports the timeout.
                self.pacing.cancel();
                None
            }
        };
        // The permit may be the first to report a slow link.
        if self.awaits_first_batch() {
            self.unsent = Some(batch);
            return None;
        }
        self.unsent =
            permit.as_ref().and_then(|permit| self.pacing.split(&self.shared, &mut batch, permit, limit));
        if let Some(ready_batch) = self.pack(batch) {
            self.launch(ready_batch, permit);
        }
        None
    }

    /// Whether the first batch of the epoch is in flight on a slow link. The server holds back an early batch only for
    /// a producer that it knows, so a batch that overtook the first one would cross the link twice. On a fast link,
    /// that rare resend costs less than the wait.
    fn awaits_first_batch(&self) -> bool {
        let in_flight = self.in_flight_batches.len() as u64;
        self.pacing.is_slow() && in_flight > 0 && in_flight == self.next_sequence
    }

    /// Whether a named producer has just sent a record that the server may refuse for its size. Only the server knows
    /// its limit. The next batch takes over the stamp of a refused record, so it must not be in flight yet.
    fn awaits_size_verdict(&self) -> bool {
        self.shared.instance.is_some()
            && self.in_flight_batches.back().is_some_and(|last| {
                let encoded = &last.ready_batch.outgoing.lock().encoded;
                encoded.batch_size == 1 && encoded.encoded_len() > MAX_BATCH_BYTES
            })
    }

    /// Whether a named producer can continue after `error`: the server has refused a single record for its size, and
    /// no later batch has a stamp.
    fn fails_alone(&self, batch: &Batch, error: &Error) -> bool {
        self.shared.instance.is_some()
            && batch.records == 1
            && error.code() == Some(ErrorCode::StreamInvalidRecordSize as i32)
            && self.in_flight_batches.is_empty()
    }

    /// Resolves a batch of a named producer that is a duplicate or follows a failure. Returns any other batch.
    fn needs_sending(&mut self, batch: Batch) -> Option<Batch> {
        let Some(instance) = &self.shared.instance else { return Some(batch) };
        if instance.is_duplicate(self.shard_id, batch.last_sequence()) {
            self.shared.count_duplicates(batch.records);
            let ids = vec![RecordId::duplicate(self.shard_id); batch.records];
            batch.resolve(Ok(&ids));
            return None;
        }
        let Some(error) = self.stopped.clone() else { return Some(batch) };
        self.fail(batch, error);
        None
    }

    fn pack(&mut self, mut batch: Batch) -> Option<ReadyBatch> {
        let content_bytes = batch.bytes;
        let is_annotated = !batch.annotations.is_empty();
        match batch.pack(&self.shared.settings, self.shared.instance.clone()) {
            Ok(outgoing) => {
                self.pacing.packed(content_bytes, batch.bytes);
                Some(ReadyBatch { batch, outgoing, is_annotated, restarts: 0 })
            }
            Err(error) => {
                self.fail(batch, error);
                None
            }
        }
    }

    fn launch(&mut self, ready_batch: ReadyBatch, permit: Option<UplinkPermit>) {
        let shared = &self.shared;
        let stamp = self.stamps.load(Ordering::Acquire).then_some(SequenceStamp {
            producer: shared.producer_id,
            epoch: self.epoch,
            sequence: self.next_sequence,
        });
        if stamp.is_some() {
            self.next_sequence += 1;
        }
        let since = ready_batch.batch.opened;
        let batch_progress =
            Arc::new(BatchProgress::new(ready_batch.outgoing.clone(), &shared.last_failure, permit));
        let delivery = Delivery {
            transport: shared.transport.clone(),
            lookup: shared.lookup.clone(),
            stream: shared.stream.clone(),
            shard_id: self.shard_id,
            stamp,
            allow_duplicates: shared.settings.allow_duplicates,
            retry: shared.retry,
            max_tries: shared.settings.retry_max_attempts,
            deadline: self.pacing.deadline(shared, &ready_batch.batch),
            callers_end: ready_batch.outgoing.lock().waiters.end(),
            since,
            batch_progress: batch_progress.clone(),
            progress: self.progress.subscribe(),
            follows_annotated: self
                .in_flight_batches
                .back()
                .is_some_and(|last| last.ready_batch.is_annotated),
            progress_when_next: self.progress.borrow().batches + self.in_flight_batches.len() as u64,
            honoured: self.stamps.clone(),
        };
        self.launched += 1;
        let number = self.launched;
        let span = tracing::debug_span!(
            "hstreamdb.append",
            stream = %shared.stream,
            shard = self.shard_id,
            sequence = stamp.map(|stamp| stamp.sequence),
            records = ready_batch.batch.records,
            bytes = ready_batch.batch.bytes,
            node = Empty,
            tries = Empty,
        );
        let withdrawals = shared.withdrawals.clone();
        let delivered = async move { (number, delivery.run(&withdrawals).await) };
        self.tries.push(Box::pin(delivered.instrument(span)));
        let gauge = InFlightGauge::new(self.shared.transport.clone(), ready_batch.batch.bytes);
        self.in_flight_batches.push_back(InFlightBatch {
            number,
            sequence: stamp.map(|stamp| stamp.sequence),
            ready_batch,
            batch_progress,
            outcome: None,
            _gauge: gauge,
        });
    }

    /// Settles finished batches, oldest first. A stored batch implies that its predecessors are stored, and a
    /// failed batch determines the handling of its successors.
    fn settle(&mut self) {
        while let Some(outcome) =
            self.in_flight_batches.front_mut().and_then(|in_flight_batch| in_flight_batch.outcome.take())
        {
            let Some(InFlightBatch { ready_batch, batch_progress, sequence, .. }) =
                self.in_flight_batches.pop_front()
            else {
                return;
            };
            let skipped = sequence.filter(|_| matches!(outcome, Delivered::Duplicates));
            self.progress.send_modify(|settled| settled.add(skipped));
            if !matches!(outcome, Delivered::Stored(_)) {
                batch_progress.doubt_refusals();
            }
            self.pacing.settled(&self.shared, outcome.is_success());
            match outcome {
                Delivered::Stored(answer) => self.stored(ready_batch, &answer),
                Delivered::Duplicates => {
                    self.shared.last_failure.set(None);
                    self.resolve_as_stored(ready_batch.batch, &[]);
                }
                Delivered::Exhausted => {
                    self.stopped = self.shared.instance.as_ref().map(|instance| instance.stop(&withdrawn()));
                    self.resolve_as_stored(ready_batch.batch, &[]);
                    self.abandon_or_keep(batch_progress.is_unclear());
                }
                Delivered::Forgotten(error) if self.shared.instance.is_some() => {
                    self.fail(ready_batch.batch, mark_not_applied(error));
                    self.abandon_or_keep(false);
                }
                Delivered::Forgotten(error) => {
                    self.new_epoch();
                    if ready_batch.restarts < MAX_RESTARTS {
                        self.to_resend
                            .push_front(ReadyBatch { restarts: ready_batch.restarts + 1, ..ready_batch });
                    } else {
                        self.fail(ready_batch.batch, error);
                    }
                }
                Delivered::Failed(error)
                    if !batch_progress.is_unclear() && self.fails_alone(&ready_batch.batch, &error) =>
                {
                    self.next_sequence = self.next_sequence.saturating_sub(1);
                    self.resolve_as_failed(ready_batch.batch, mark_not_applied(error));
                }
                Delivered::Failed(error) => {
                    let unclear = batch_progress.is_unclear();
                    self.fail(
                        ready_batch.batch,
                        if unclear { mark_outcome_unknown(error) } else { mark_not_applied(error) },
                    );
                    self.abandon_or_keep(unclear);
                }
                Delivered::ShardGone(error, gone) => {
                    let unclear = batch_progress.is_unclear();
                    let error = self.shared.shard_is_gone(self.shard_id, error, gone);
                    self.fail(
                        ready_batch.batch,
                        if unclear {
                            mark_outcome_unknown(error.clone())
                        } else {
                            mark_not_applied(error.clone())
                        },
                    );
                    self.abandon_or_keep(unclear);
                    for ready_batch in std::mem::take(&mut self.to_resend) {
                        self.fail(ready_batch.batch, mark_not_applied(error.clone()));
                    }
                }
            }
        }
    }

    fn stored(&mut self, ready_batch: ReadyBatch, answer: &AppendAck) {
        self.shared.last_failure.set(None);
        let batch = ready_batch.batch;
        if let Some(instance) = &self.shared.instance {
            instance.note_stored(ready_batch.outgoing.lock().last_sequence());
        }
        let expected = ready_batch.outgoing.lock().omissions.remaining();
        if answer.ids.len() == expected {
            self.shared.transport.metrics().append_duration.observe(batch.opened.elapsed());
            self.resolve_as_stored(batch, &answer.ids);
        } else {
            let error = Error::new(ErrorKind::Internal, "append")
                .with_message(format!(
                    "the server returned {} ids for a batch of {expected} records",
                    answer.ids.len()
                ))
                .with_may_have_been_applied(true);
            self.fail(batch, error);
        }
        // A named producer never sends a batch without its stamp.
        if self.shared.instance.is_none()
            && self.stamps.swap(answer.honours_stamps, Ordering::AcqRel) != answer.honours_stamps
        {
            tracing::debug!(
                shard = self.shard_id,
                honoured = answer.honours_stamps,
                "the shard's server has changed its support for sequence stamps"
            );
        }
    }

    /// Handles a failure of the oldest batch: later batches are resent under a new epoch unless they may be
    /// stored.
    fn abandon_or_keep(&mut self, oldest_unclear: bool) {
        if self.in_flight_batches.is_empty() && self.next_sequence == 0 {
            return;
        }
        let stamped = self.stamps.load(Ordering::Acquire);
        let mut keep = VecDeque::new();
        for in_flight_batch in std::mem::take(&mut self.in_flight_batches) {
            if let Some(Delivered::Stored(answer)) = &in_flight_batch.outcome {
                self.stored(in_flight_batch.ready_batch, answer);
                continue;
            }
            // The server rejects batches after a sequence gap. If the oldest batch is definitely not stored,
            // neither are the later ones.
            let possible = in_flight_batch.batch_progress.is_unclear() && (oldest_unclear || !stamped);
            if possible {
                in_flight_batch.batch_progress.doubt_refusals();
                let error =
                    mark_outcome_unknown(Error::new(ErrorKind::OutcomeUnknown, "append").with_message(
                        "an earlier batch of the shard failed while this one was in flight; it may be stored",
                    ));
                self.fail(in_flight_batch.ready_batch.batch, error);
            } else {
                keep.push_back(in_flight_batch.ready_batch);
            }
        }
        keep.append(&mut self.to_resend);
        self.to_resend = keep;
        self.new_epoch();
        if let Some(error) = self.stopped.clone() {
            for ready_batch in std::mem::take(&mut self.to_resend) {
                self.fail(ready_batch.batch, error.clone());
            }
        }
    }

    /// Starts a new epoch, which fences the batches still in flight under the old one.
    fn new_epoch(&mut self) {
        // Dropping the attempts cancels their calls.
        self.tries = FuturesUnordered::new();
        let mut keep: VecDeque<ReadyBatch> =
            self.in_flight_batches.drain(..).map(|in_flight_batch| in_flight_batch.ready_batch).collect();
        keep.append(&mut self.to_resend);
        self.to_resend = keep;
        self.epoch = self.shared.next_epoch();
        self.next_sequence = 0;
        self.progress.send_modify(|settled| settled.skipped = 0..0);
    }

    fn fail(&mut self, batch: Batch, mut error: Error) {
        if let Some(instance) = &self.shared.instance {
            if error.message() == producer_error::FENCED {
                let name = &instance.name;
                error = error.with_message(format!(
                    "fenced: a newer instance of producer {name:?} was opened, or its name was deleted"
                ));
            }
            self.stopped = Some(instance.stop(&error));
        }
        self.resolve_as_failed(batch, error);
    }

    /// Resolves a batch with the ids of the records that were not omitted.
    fn resolve_as_stored(&self, batch: Batch, ids: &[RecordId]) {
        let stored = self.shared.count_omitted(&batch, true);
        if stored > 0 {
            self.shared.count_stored(stored, batch.bytes.saturating_mul(stored) / batch.records);
        }
        batch.resolve(Ok(ids));
    }

    fn resolve_as_failed(&self, batch: Batch, error: Error) {
        self.shared.count_failed(self.shared.count_omitted(&batch, false));
        batch.resolve(Err(&self.shared.describe(error, self.shard_id)));
    }
}

impl Drop for Pipeline {
    /// Resolves every remaining batch exactly once, after an abort or on runtime shutdown.
    fn drop(&mut self) {
        if self.ended {
            return;
        }
        for in_flight_batch in std::mem::take(&mut self.in_flight_batches) {
            let batch = in_flight_batch.ready_batch.batch;
            match in_flight_batch.outcome {
                Some(Delivered::Stored(answer))
                    if answer.ids.len() == batch.remaining_and_duplicates(true).0 =>
                {
                    self.resolve_as_stored(batch, &answer.ids)
                }
                _ => {
                    in_flight_batch.batch_progress.doubt_refusals();
                    let unclear = in_flight_batch.batch_progress.is_unclear();
                    let cause = in_flight_batch.batch_progress.last_failure();
                    let error = given_up("the producer was closed before an answer came", cause.as_ref());
                    let error = if unclear { mark_outcome_unknown(error) } else { error };
                    self.shared.count_unresolved(
                        self.shard_id,
                        self.shared.count_omitted(&batch, false),
                        unclear,
                        cause,
                    );
                    batch.resolve(Err(&self.shared.describe(error, self.shard_id)));
                }
            }
        }
        let unsent = self.to_resend.drain(..).map(|ready_batch| ready_batch.batch).chain(self.unsent.take());
        // Release the lock before notifying: completions may call the producer again.
        let queued = {
            let mut intake = self.shared.intake();
            intake.close();
            intake.drain(self.shard_id)
        };
        self.shared.flow.close();
        for batch in unsent.chain(queued) {
            let error = given_up("the producer was closed before the record was sent", None);
            self.shared.count_unresolved(
                self.shard_id,
                self.shared.count_omitted(&batch, false),
                false,
                None,
            );
            batch.resolve(Err(&self.shared.describe(error, self.shard_id)));
        }
    }
}

/// Returns the error for a batch that was unresolved when the producer closed.
fn given_up(what: &str, cause: Option<&Error>) -> Error {
    let message = match cause {
        Some(cause) => format!("{what}; the last failure was {cause}"),
        None => what.to_owned(),
    };
    Error::new(ErrorKind::Closed, "append").with_message(message)
}

/// Marks the error as that of a batch that is definitely not stored.
fn mark_not_applied(error: Error) -> Error {
    error.with_may_have_been_applied(false)
}
