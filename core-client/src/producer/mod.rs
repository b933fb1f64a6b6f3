//! Appending: records are batched per shard and sent in order; receipts say what became of each.

mod append_body;
mod background;
mod batch;
mod batch_progress;
mod batcher;
mod builder;
mod cluster_transport;
mod delivery;
mod deprecated;
mod direct;
mod flow;
mod lookup;
mod null_transport;
mod observer;
mod outcome;
mod pipeline;
mod post_worker;
mod posted;
mod posting;
mod report;
mod settings;
mod shared;
mod transport;
mod waiting_post;

pub use builder::ProducerBuilder;
pub(crate) use cluster_transport::shard_map;
pub use direct::AppendOptions;
pub(crate) use direct::DirectProducers;
pub use observer::{BatchPart, BatchReport};
pub use outcome::{AppendOutcome, Completion, ManyReceipt, Receipt};
pub use posted::Posted;
pub use report::{CloseReport, UnresolvedShard};
pub use settings::{Compression, WhenFull};

use crate::{
    cluster::with_timers,
    error::{Error, ErrorKind, Result},
    record::{Record, RecordBatch, RecordView, Records, codec::RecordLayout},
    runtime::{CallLimit, SideEffects},
};
use batcher::Intake;
use flow::{Permit, QueueSlot};
use futures::poll;
use outcome::{Call, closed};
use parking_lot::MutexGuard;
use shared::ProducerShared;
use std::{fmt, pin::pin, sync::Arc, task::Poll, time::Duration};
use tokio::time::{Instant, timeout};
use waiting_post::Part;

/// Records not yet resolved: accepted ones, and posted ones that wait for room.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Pending {
    /// Number of records.
    pub records: usize,
    /// Their payloads, keys and attributes, in bytes.
    pub bytes: usize,
}

/// Appends records to one stream. Cheap to clone; clones share batches, limits and order.
///
/// Records of one key are stored in the order of the calls that appended them. Against servers that announce it
/// every record is stored exactly once whatever happens on the way; against others a record whose answer was
/// lost fails with `OutcomeUnknown` and is not sent again, unless `allow_duplicates` is set.
///
/// When the last clone is dropped, what was accepted is still sent in the background; [`close`](Self::close)
/// waits for it.
#[derive(Clone)]
pub struct Producer(Arc<Handle>);

struct Handle(Arc<ProducerShared>);

impl Drop for Handle {
    fn drop(&mut self) {
        self.0.finish();
    }
}

impl Producer {
    fn new(shared: Arc<ProducerShared>) -> Self {
        Producer(Arc::new(Handle(shared)))
    }

    fn shared(&self) -> &Arc<ProducerShared> {
        &self.0.0
    }

    /// Accepts a record; the receipt tells its id once it is stored.
    ///
    /// Waits for flow control according to `when_full`. Dropping the future before it resolves appends nothing.
    ///
    /// # Errors
    /// `InvalidArgument` (code 207) when the record is larger than servers accept or than flow control ever
    /// allows, `Overloaded` when there is no room and `when_full` does not wait for it, `Closed`, `Routing` when
    /// no shard takes the key.
    pub async fn append(&self, record: Record) -> Result<Receipt> {
        self.append_one(&record).await
    }

    async fn append_one(&self, record: &Record) -> Result<Receipt> {
        let view = record.view();
        let layout = self.measure(&view)?;
        let (turn, mut permit) = self.enter(1, view.flow_bytes()).await?;
        match self.hand_over_one(&view, layout, &mut permit) {
            Err(error) if error.kind() == ErrorKind::Routing => {
                // Later ones wait until this one has found its shard, or has not.
                let _turn = self.keep(turn);
                self.find_shards(error).await?;
                self.hand_over_one(&view, layout, &mut permit)
            }
            handed_over => handed_over,
        }
    }

    /// Accepts a record if there is room now. Never waits.
    ///
    /// # Errors
    /// Those of [`append`](Self::append); `Overloaded` when there is no room, or earlier appends wait for some. After `Routing` the shards are asked for in
    /// the background.
    pub fn try_append(&self, record: Record) -> Result<Receipt> {
        let view = record.view();
        let layout = self.measure(&view)?;
        let mut permit =
            self.shared().flow.try_acquire(1, view.flow_bytes()).map_err(|error| self.named(error))?;
        let handed_over = self.hand_over_one(&view, layout, &mut permit);
        if handed_over.as_ref().is_err_and(|error| error.kind() == ErrorKind::Routing) {
            self.shared().refresh_shards_later();
        }
        handed_over
    }

    /// Accepts many records at once, in order; the receipt tells what became of each.
    ///
    /// This is the fast way: what a single record costs here is its copy into the batch and, unless the one before has
    /// the same key, the hash of its key. A record that could never be sent fails alone; the others are sent.
    ///
    /// # Errors
    /// `InvalidArgument` when the records together are more than flow control ever allows, `Overloaded`,
    /// `Closed`; nothing was appended then.
    pub async fn append_many(&self, batch: RecordBatch) -> Result<ManyReceipt> {
        self.append_until(None, &batch).await
    }

    /// Records that need not be stored after `end`.
    async fn append_until(&self, end: Option<Instant>, batch: &RecordBatch) -> Result<ManyReceipt> {
        let (turn, permit) = self.enter(batch.len(), batch.flow_bytes()).await?;
        let is_complete = self.shared().intake().takes_every_key();
        let _turn = if is_complete { turn } else { self.keep(turn) };
        if !is_complete {
            // Whether it helps shows below.
            let _ = self.shared().refresh_shards().await;
        }
        let (done, receipt) = outcome::many_receipt(batch.len());
        self.hand_over(end, batch, permit, done).map_err(|(error, _)| error)?;
        Ok(receipt)
    }

    /// Sends what waits in open batches, and resolves when everything appended before is resolved.
    ///
    /// Dropping the future stops the waiting only; what it would have told the next flush tells.
    ///
    /// # Errors
    /// The first error among the records appended since the last flush, whether or not a receipt has told it. An append that
    /// failed itself has told so.
    pub async fn flush(&self) -> Result<()> {
        let everything = async {
            self.posts_passed().await;
            let everything = self.shared().intake().flush();
            everything.wait().await
        };
        CallLimit::keep(everything, || self.still_sends("flush")).await
    }

    /// Resolves when nothing that was posted before waits for room any more.
    pub(crate) async fn posts_passed(&self) {
        self.shared().flow.posts_passed().await;
    }

    /// The error of a caller who does not wait any longer for records under way.
    fn still_sends(&self, operation: &'static str) -> Error {
        let error =
            Error::new(ErrorKind::Timeout, operation).with_resource(format!("stream {:?}", self.stream()));
        let records = self.pending().records;
        error.with_message(match self.last_failure() {
            Some(failure) => {
                format!("{records} records are still to be sent; the last failure was {failure}")
            }
            None => format!("{records} records are still under way"),
        })
    }

    /// Sends what waits in the open batch of the key's shard, and resolves when everything appended before to that
    /// shard is resolved. Other shards go on collecting.
    ///
    /// Dropping the future stops the waiting only.
    ///
    /// # Errors
    /// The first error among the shard's records since its last flush; `Routing` when no shard takes the key.
    pub async fn flush_key(&self, key: &str) -> Result<()> {
        self.posts_passed().await;
        let before = self.shared().intake().flush_key(key);
        before?.wait().await
    }

    /// As [`flush_key`](Self::flush_key), for a shard by its id.
    ///
    /// # Errors
    /// The first error among these records; `Routing` when the stream has no such shard, as far as the producer knows.
    pub async fn flush_shard(&self, shard_id: u64) -> Result<()> {
        self.posts_passed().await;
        let before = self.shared().intake().flush_shard(shard_id);
        before.map_err(|error| self.named(error))?.wait().await
    }

    /// Stops accepting, sends what was accepted or posted before, and resolves every receipt: what is left after `timeout` is
    /// given up, with `OutcomeUnknown` if it had been sent and `Closed` if not. The report says on which shards, how
    /// much of it may be stored, and why. Calling it again is harmless.
    ///
    /// # Errors
    /// None today; failures of records are told by their receipts and counted in the report.
    pub async fn close(&self, timeout: Duration) -> Result<CloseReport> {
        Ok(self.shared().clone().close(timeout).await)
    }

    /// What is accepted or posted and not yet resolved.
    pub fn pending(&self) -> Pending {
        let (records, bytes) = self.shared().flow.held();
        let (waiting, waiting_bytes) = self.shared().flow.posted();
        Pending { records: records + waiting, bytes: bytes + waiting_bytes }
    }

    /// Why the last attempt to store records failed, if none has been stored since. Attempts go on until `delivery_timeout`; this
    /// explains to a user why it takes so long.
    pub fn last_failure(&self) -> Option<Error> {
        self.shared().last_failure.get()
    }

    /// The stream's name.
    pub fn stream(&self) -> &str {
        &self.shared().stream
    }

    /// Takes room as `when_full` says. The turn of an append that had to wait is held until the records are handed over.
    async fn enter(&self, records: usize, bytes: usize) -> Result<(Option<QueueSlot>, Permit)> {
        let flow = &self.shared().flow;
        let entered = match self.shared().settings.when_full {
            WhenFull::Fail => flow.try_acquire(records, bytes).map(|permit| (None, permit)),
            WhenFull::Wait => self.wait_for_room(records, bytes).await,
            WhenFull::WaitTimeout(limit) => {
                let in_time = async { timeout(limit, self.wait_for_room(records, bytes)).await };
                with_timers(&self.shared().runtime, in_time).await.unwrap_or_else(|_| Err(flow.full()))
            }
        };
        entered.map_err(|error| self.named(error))
    }

    async fn wait_for_room(&self, records: usize, bytes: usize) -> Result<(Option<QueueSlot>, Permit)> {
        let mut acquired = pin!(self.shared().flow.acquire(records, bytes));
        if let Poll::Ready(entered) = poll!(acquired.as_mut()) {
            return entered;
        }
        self.shared().intake().want_room(true);
        acquired.await
    }

    /// Lets no later append pass one that has room and waits for something else, unless they are not to wait.
    fn keep(&self, turn: Option<QueueSlot>) -> Option<QueueSlot> {
        match self.shared().settings.when_full {
            WhenFull::Fail => None,
            WhenFull::Wait | WhenFull::WaitTimeout(_) => {
                Some(turn.unwrap_or_else(|| self.shared().flow.slot_at_front()))
            }
        }
    }

    fn measure(&self, view: &RecordView<'_>) -> Result<RecordLayout> {
        batcher::measure(&self.shared().settings, view).map_err(|error| self.named(error))
    }

    /// After a key had no shard: asks which there are now. `routing` stays the error when nobody can say.
    async fn find_shards(&self, routing: Error) -> Result<()> {
        match self.shared().refresh_shards().await {
            Err(error) if error.kind() == ErrorKind::NotFound => Err(self.named(error)),
            Err(_) => Err(routing),
            Ok(()) => Ok(()),
        }
    }

    /// Room is taken out of `permit` if the record is taken.
    fn hand_over_one(
        &self,
        view: &RecordView<'_>,
        layout: RecordLayout,
        permit: &mut Permit,
    ) -> Result<Receipt> {
        let (sender, receipt) = outcome::receipt();
        let mut lanes = Vec::new();
        let pushed = {
            let mut intake = self.shared().intake();
            if intake.is_closed() {
                Err(closed())
            } else {
                intake.push(view, layout, permit, sender, &mut lanes)
            }
        };
        pipeline::start(self.shared(), lanes);
        if pushed.is_ok() {
            SideEffects::begin();
        }
        pushed.map(|()| receipt).map_err(|error| self.named(error))
    }

    fn hand_over(
        &self,
        end: Option<Instant>,
        records: &(impl Records + ?Sized),
        permit: Permit,
        done: Completion,
    ) -> Result<(), (Error, Completion)> {
        let intake = self.shared().intake();
        if intake.is_closed() {
            return Err((self.named(closed()), done));
        }
        let call = Call::until(end, records.count(), records.tag(), done);
        self.push(intake, records, 0, permit, call);
        Ok(())
    }

    /// Hands over what had to wait for room. Gives it back when the producer is closed.
    fn hand_over_part(&self, part: Part, permit: Permit) -> Option<Part> {
        let intake = self.shared().intake();
        if intake.is_closed() {
            return Some(part);
        }
        self.push(intake, &part.batch, part.offset, permit, part.call);
        None
    }

    fn push(
        &self,
        mut intake: MutexGuard<'_, Intake>,
        records: &(impl Records + ?Sized),
        offset: usize,
        permit: Permit,
        call: Arc<Call>,
    ) {
        let mut lanes = Vec::new();
        let refused = intake.push_many(&self.shared().stream, records, offset, permit, &call, &mut lanes);
        let telling = (records.count() == 0 || !refused.is_empty()).then(|| intake.telling());
        drop(intake);
        SideEffects::begin();
        pipeline::start(self.shared(), lanes);
        if let Some(telling) = telling {
            let producer = self.shared().clone();
            // Completions run on the runtime, never inside the call that passed them in.
            background::run(&self.shared().runtime, async move {
                if refused.is_empty() {
                    call.fail(0..0, closed());
                }
                if refused.iter().any(|(_, error)| error.kind() == ErrorKind::Routing) {
                    producer.refresh_shards_later();
                }
                for (position, error) in refused {
                    producer.report_refused(call.tag(), position..position + 1, &error);
                    call.fail(position..position + 1, error);
                }
                drop(telling);
            });
        }
    }

    fn named(&self, error: Error) -> Error {
        self.shared().named(error)
    }
}

impl fmt::Debug for Producer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Producer")
            .field("stream", &self.shared().stream)
            .field("pending", &self.pending())
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests;
