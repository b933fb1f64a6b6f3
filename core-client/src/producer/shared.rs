//! The state shared by a producer's handles and pipelines.

use super::{
    background,
    batch::{Batch, Generation},
    batch_progress::LastFailure,
    batcher::Intake,
    delivery::Gone,
    flow::FlowControl,
    lookup::ShardLookup,
    observer::{BatchPart, BatchReport},
    report::{CloseReport, Unresolved},
    sequencing::{self, NamedInstance},
    settings::ProducerSettings,
    transport::Transport,
    unseen::UnseenFailures,
    waiting_post::{Part, Refusal, Ticket},
};
use crate::{
    cluster::{Closable, with_timers},
    error::{Error, ErrorKind, Result},
    lock::Mutex,
    retry::RetryPolicy,
    routing::ShardMap,
    runtime::spawn_on,
};
use futures::future::BoxFuture;
use std::{
    ops::Range,
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering},
    },
    time::Duration,
};
use tokio::{
    runtime::Handle,
    sync::Notify,
    time::{Instant, timeout},
};
use tokio_util::sync::CancellationToken;

/// Record counts by outcome, over the producer's lifetime.
#[derive(Debug, Default)]
pub(super) struct Totals {
    pub acknowledged: AtomicU64,
    pub failed: AtomicU64,
    pub unresolved: Mutex<Unresolved>,
}

/// The identity that the producer presents to servers.
#[derive(Debug, Clone)]
pub(super) struct Identity {
    /// Never 0. The server assigns it to a named producer, and it is random otherwise.
    pub producer_id: u128,
    /// Whether the cluster honours stamps.
    pub stamps: bool,
    /// Set for a named producer.
    pub instance: Option<Arc<NamedInstance>>,
}

pub(super) struct ProducerShared {
    pub stream: String,
    pub producer_id: u128,
    /// Whether the cluster honoured stamps when the producer was built.
    pub stamps: bool,
    /// Set for a named producer.
    pub instance: Option<Arc<NamedInstance>>,
    pub settings: Arc<ProducerSettings>,
    pub retry: RetryPolicy,
    pub transport: Arc<dyn Transport>,
    pub lookup: Arc<ShardLookup>,
    pub flow: Arc<FlowControl>,
    pub totals: Totals,
    pub unseen: UnseenFailures,
    pub last_failure: LastFailure,
    /// When a batch last passed a slow link.
    pub slow_progress: Mutex<Option<Instant>>,
    /// Notified after each withdrawal.
    pub withdrawals: Arc<Notify>,
    /// Aborts all pipelines.
    pub abort: CancellationToken,
    pub runtime: Handle,
    /// `parking_lot` hands the lock to a waiter after about 0.5 ms. Without that fairness, a caller that
    /// appends in bulk would starve the pipelines.
    intake: parking_lot::Mutex<Intake>,
    /// Epoch counter for all shards. The new pipeline of a shard that reappears must not reuse an epoch.
    epochs: AtomicU32,
    /// Whether a background refresh of the shard map is running.
    refreshing: AtomicBool,
    me: Weak<ProducerShared>,
}

/// Extra time after the close timeout for the last receipts to resolve.
const RECEIPT_GRACE: Duration = Duration::from_secs(1);

/// Maximum time for which a close waits for the check of the last records against the declared columns.
const MAX_WARNING_WAIT: Duration = Duration::from_secs(1);

/// Maximum age of the shard map when a key has no shard. Limits refreshes to one per interval.
const MAX_SHARD_MAP_AGE: Duration = Duration::from_secs(1);

impl ProducerShared {
    /// Creates the state of a producer for `stream`, whose shards are `map`.
    pub fn new(
        stream: String,
        identity: Identity,
        settings: ProducerSettings,
        retry: RetryPolicy,
        transport: Arc<dyn Transport>,
        map: ShardMap,
        runtime: Handle,
    ) -> Arc<Self> {
        let settings = Arc::new(settings);
        let intake = Intake::new(settings.clone(), settings.observer(&stream), map);
        let unseen = intake.unseen.clone();
        Arc::new_cyclic(|me| ProducerShared {
            producer_id: identity.producer_id,
            stamps: identity.stamps,
            retry: settings.retry(retry),
            lookup: Arc::new(ShardLookup::new(transport.clone())),
            transport,
            flow: FlowControl::new(settings.flow_control_bytes, settings.flow_control_records),
            totals: Totals::default(),
            unseen,
            last_failure: LastFailure::default(),
            slow_progress: Mutex::default(),
            withdrawals: Arc::default(),
            abort: CancellationToken::new(),
            runtime,
            intake: parking_lot::Mutex::new(intake.of_instance(identity.instance.clone())),
            instance: identity.instance,
            epochs: AtomicU32::new(0),
            refreshing: AtomicBool::new(false),
            stream,
            settings,
            me: me.clone(),
        })
    }

    /// Locks the intake. Keep critical sections short, and never notify waiters under this lock.
    pub fn intake(&self) -> parking_lot::MutexGuard<'_, Intake> {
        self.intake.lock()
    }

    /// Returns an epoch higher than any that this producer has used. A named producer has only one.
    pub fn next_epoch(&self) -> u32 {
        match &self.instance {
            Some(instance) => instance.epoch,
            None => self.epochs.fetch_add(1, Ordering::Relaxed),
        }
    }

    /// Stops a named producer because a valid record was not stored.
    pub fn stop_if_named(&self, cause: &Error) {
        if let Some(instance) = &self.instance {
            instance.stop(cause);
        }
    }

    /// Reports records that never entered a batch to `on_batch`, so that each tagged record is reported
    /// exactly once.
    pub fn report_refused(&self, tag: u64, positions: Range<usize>, error: &Error) {
        if tag == 0 {
            return;
        }
        if let Some(observer) = self.settings.observer(&self.stream) {
            observer.notify(&BatchReport {
                stream: observer.stream(),
                shard_id: 0,
                records: positions.len(),
                bytes: 0,
                took: Duration::ZERO,
                result: Err(error),
                parts: &[BatchPart { tag, positions }],
            });
        }
    }

    /// Closes the intake. Accepted records are still sent.
    pub fn finish(&self) {
        self.intake().close();
        self.flow.close();
    }

    /// Cancels the parts of a call that still wait for capacity.
    pub fn take_back(self: &Arc<Self>, ticket: &Ticket) {
        let error = sequencing::cancelled();
        self.stop_if_named(&error);
        let telling = self.intake().telling();
        self.refuse_later(self.flow.take_back(ticket.numbers.clone(), &self.named(error)), telling);
    }

    /// Rejects the posts that still wait for capacity when a close times out.
    fn give_up_posts(self: &Arc<Self>) {
        let error = Error::new(ErrorKind::Closed, "append")
            .with_message("the producer was closed while the record waited for flow-control capacity");
        self.stop_if_named(&error);
        let telling = self.intake().telling();
        let mut refused = self.flow.take_back(0..u64::MAX, &self.named(error));
        for Refusal { part, is_unresolved, .. } in &mut refused {
            *is_unresolved = true;
            let by_shard = self.intake().shards_of(&part.batch);
            for (shard_id, records) in by_shard {
                self.count_unresolved(shard_id, records, false, None);
            }
        }
        self.refuse_later(refused, telling);
    }

    /// Fails rejected records. Must run on a runtime thread. Flushes wait for `telling`.
    pub fn refuse(&self, refused: Vec<Refusal>, telling: &Generation) {
        for Refusal { part: Part { batch, offset, call, .. }, mut error, is_rest, is_unresolved } in refused {
            let positions = offset..offset + batch.len();
            if is_rest && !positions.is_empty() {
                if !call.is_withdrawn() {
                    telling.fail(&error);
                }
                self.report_refused(call.tag(), positions.clone(), &error);
            }
            if !is_unresolved && error.kind() != ErrorKind::Closed {
                self.count_refused(positions.len());
            }
            let is_observed = is_rest && self.intake().observes(call.tag());
            if !is_observed {
                error = self.unseen.add(&error, None, positions.len(), positions.len());
            }
            call.fail(positions, error);
        }
    }

    /// Runs [`refuse`](Self::refuse) on the runtime, for use inside an application call.
    pub fn refuse_later(self: &Arc<Self>, refused: Vec<Refusal>, telling: Arc<Generation>) {
        if !refused.is_empty() {
            let shared = self.clone();
            background::run(&self.runtime, async move { shared.refuse(refused, &telling) });
        }
    }

    /// Closes the intake, sends accepted and queued records, and abandons the rest after `limit`.
    pub async fn close(self: Arc<Self>, limit: Duration) -> CloseReport {
        let runtime = self.runtime.clone();
        with_timers(&runtime, self.close_in_time(limit)).await
    }

    async fn close_in_time(self: Arc<Self>, limit: Duration) -> CloseReport {
        let started = Instant::now();
        self.flow.end();
        if timeout(limit, self.flow.wait_for_posts()).await.is_err() {
            self.give_up_posts();
        }
        let limit = limit.saturating_sub(started.elapsed());
        self.finish();
        let sent = self.intake().flush();
        // Ignore the flush result: the receipts report the errors.
        if timeout(limit, sent.wait()).await.is_err() {
            self.abort.cancel();
            let flush_wait = self.intake().flush();
            if timeout(RECEIPT_GRACE, flush_wait.wait()).await.is_err() {
                tracing::warn!(stream = %self.stream, "completions did not return within a second after the close");
            }
        }
        if let Some(check) = &self.settings.check {
            let left = limit.saturating_sub(started.elapsed());
            // A timeout loses only a warning.
            let _ = timeout(left.min(MAX_WARNING_WAIT), check.wait_for_warning()).await;
        }
        CloseReport::new(
            self.totals.acknowledged.load(Ordering::Acquire),
            self.totals.failed.load(Ordering::Acquire),
            &self.totals.unresolved.lock(),
        )
    }

    /// Updates the routing after a shard was removed, and returns the error for that shard's records.
    pub fn shard_is_gone(&self, shard_id: u64, error: Error, gone: Gone) -> Error {
        // A named producer must not move on to the shards of a recreated stream.
        self.stop_if_named(&error);
        if let Some(check) = &self.settings.check {
            check.expire();
        }
        let (left, error) = match gone {
            Gone::Shards(shards) => {
                let error = error.with_kind(ErrorKind::Routing).with_retryable(true).with_message(
                    "the shard no longer exists because the stream's shards changed; append it again",
                );
                (self.intake().route_by(shards), error)
            }
            Gone::Stream(reason) => {
                let error = error
                    .with_kind(ErrorKind::NotFound)
                    .with_retryable(false)
                    .with_message(format!("the stream does not exist: {}", reason.message()));
                (self.intake().drain(shard_id).into(), error)
            }
        };
        self.fail_unsent(left, &error);
        error
    }

    /// Refreshes the shard map after a key had no shard. A recent result is reused.
    ///
    /// # Errors
    /// `NotFound` if the stream does not exist, or any other error of the lookup.
    pub async fn refresh_shards(&self) -> Result<()> {
        let now = Instant::now();
        let shards = self.lookup.after(now.checked_sub(MAX_SHARD_MAP_AGE).unwrap_or(now)).await?;
        let left = self.intake().route_by(shards);
        let error = Error::new(ErrorKind::Routing, "append")
            .with_message("the shard no longer exists because the stream's shards changed; append it again");
        self.fail_unsent(left, &error);
        Ok(())
    }

    /// Refreshes the shard map in the background.
    pub fn refresh_shards_later(self: &Arc<Self>) {
        if self.refreshing.swap(true, Ordering::AcqRel) {
            return;
        }
        let shared = self.clone();
        drop(spawn_on(&self.runtime, async move {
            if let Err(error) = shared.refresh_shards().await {
                tracing::debug!(stream = %shared.stream, %error, "cannot refresh the shard map");
            }
            shared.refreshing.store(false, Ordering::Release);
        }));
    }

    /// Fails unsent batches. Call it outside the lock: completions may call the producer again.
    fn fail_unsent(&self, left: Vec<Batch>, error: &Error) {
        for batch in left {
            self.count_failed(batch.records);
            let error = error.clone().with_may_have_been_applied(false);
            let shard_id = batch.shard_id;
            batch.resolve(Err(&self.describe(error, shard_id)));
        }
    }

    /// Adds the stream name to an error.
    pub fn named(&self, error: Error) -> Error {
        match error.kind() {
            ErrorKind::Routing => error,
            _ => error.with_resource(format!("stream {:?}", self.stream)),
        }
    }

    /// Adds the operation, stream and shard to an error.
    pub fn describe(&self, error: Error, shard_id: u64) -> Error {
        error.with_operation("append").with_resource(format!("stream {:?} shard {shard_id}", self.stream))
    }

    pub fn count_stored(&self, records: usize, bytes: usize) {
        self.totals.acknowledged.fetch_add(records as u64, Ordering::AcqRel);
        self.transport.metrics().append_batches.add(1);
        self.transport.metrics().append_records.add(records as u64);
        self.transport.metrics().append_bytes.add(bytes as u64);
    }

    /// Counts the records that were omitted from a batch, and returns the number of the others.
    pub fn count_omitted(&self, batch: &Batch, is_stored: bool) -> usize {
        let (remaining, duplicates) = batch.remaining_and_duplicates(is_stored);
        if remaining < batch.records {
            self.count_duplicates(duplicates);
            self.count_refused(batch.records - remaining - duplicates);
        }
        remaining
    }

    pub fn count_duplicates(&self, records: usize) {
        self.totals.acknowledged.fetch_add(records as u64, Ordering::AcqRel);
        self.transport.metrics().append_duplicates.add(records as u64);
    }

    pub fn count_failed(&self, records: usize) {
        self.totals.failed.fetch_add(records as u64, Ordering::AcqRel);
        self.transport.metrics().append_failures.add(1);
    }

    /// Counts records that have failed individually.
    pub fn count_refused(&self, records: usize) {
        self.totals.failed.fetch_add(records as u64, Ordering::AcqRel);
    }

    /// Counts records abandoned when the producer closed, with their shard's last error.
    pub fn count_unresolved(&self, shard_id: u64, records: usize, unclear: bool, cause: Option<Error>) {
        self.totals.unresolved.lock().add(shard_id, records as u64, unclear, cause);
        self.transport.metrics().append_failures.add(1);
    }
}

impl Closable for ProducerShared {
    fn close(&self, limit: Duration) -> BoxFuture<'static, Result<()>> {
        let me = self.me.upgrade();
        Box::pin(async move {
            let Some(shared) = me else { return Ok(()) };
            let stream = shared.stream.clone();
            // Exclude the records that an earlier close reported.
            let before = shared.totals.unresolved.lock().records();
            let report = shared.clone().close(limit).await;
            shared.unseen.log_unreachable();
            if report.unresolved > before {
                let earlier = if before == 0 { String::new() } else { format!(", {before} of them earlier") };
                return Err(Error::new(ErrorKind::Timeout, "close producer")
                    .with_resource(stream)
                    .with_message(format!("after {limit:?} {report}{earlier}")));
            }
            Ok(())
        })
    }
}
