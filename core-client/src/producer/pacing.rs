//! Fits the batches of one shard to the link: when the next one may leave, how large it is, and how many are in flight.

use super::{batch::Batch, shared::ProducerShared};
use crate::cluster::{BATCHES_PER_WINDOW, Sending, UplinkPermit};
use futures::{FutureExt as _, future::BoxFuture};
use hstreamdb_proto::metadata::PRODUCER_WINDOW;
use std::{task::Poll, time::Duration};
use tokio::time::Instant;

/// Smaller batches get no additional places in flight. It is cheaper to let the next batch collect more records.
const MIN_BULK_BATCH_BYTES: usize = 32 << 10;

/// The pacing state of one shard.
#[derive(Default)]
pub(super) struct Pacing {
    waiting: Option<BoxFuture<'static, Option<UplinkPermit>>>,
    granted: Option<Option<UplinkPermit>>,
    /// The size of the previous batch before and after compression.
    previous_batch: (usize, usize),
    bandwidth_delay_product: usize,
    is_slow: bool,
    /// Whether the shard's last batch failed. Progress of other shards then extends no deadline.
    is_failing: bool,
}

impl Pacing {
    /// Returns the permit for the shard's next batch, or starts to wait for it. `max_in_flight` is the shard's usual
    /// limit.
    pub fn permit(
        &mut self,
        shared: &ProducerShared,
        batch: &Batch,
        max_in_flight: usize,
    ) -> Poll<Option<UplinkPermit>> {
        if let Some(permit) = self.granted.take() {
            return Poll::Ready(permit);
        }
        if self.waiting.is_some() {
            return Poll::Pending;
        }
        let sending = match batch.encoder.record_end(0).filter(|_| splits(shared, max_in_flight)) {
            Some(first_record_bytes) => Sending::Divisible { first_record_bytes },
            None => Sending::Whole,
        };
        let transport = shared.transport.clone();
        let shard_id = batch.shard_id;
        let bytes = batch.bytes;
        let mut waiting = async move { transport.reserve(shard_id, bytes, sending).await }.boxed();
        if let Some(permit) = (&mut waiting).now_or_never() {
            return Poll::Ready(permit);
        }
        self.waiting = Some(waiting);
        Poll::Pending
    }

    /// Waits until the awaited permit is granted, or forever if none is awaited.
    pub async fn wait(&mut self) {
        let Some(waiting) = &mut self.waiting else { return std::future::pending().await };
        self.granted = Some(waiting.await);
        self.waiting = None;
    }

    /// Gives up the permit or the wait for it, so that other shards can use the link.
    pub fn cancel(&mut self) {
        (self.waiting, self.granted) = (None, None);
    }

    /// Records the state of the link that a permit reports.
    pub fn observe(&mut self, permit: &UplinkPermit) {
        self.bandwidth_delay_product = permit.bandwidth_delay_product;
        self.is_slow = permit.max_batch_bytes.is_some();
    }

    /// Cuts the batch to the size that the permit asks for, and returns the rest.
    pub fn split(
        &self,
        shared: &ProducerShared,
        batch: &mut Batch,
        permit: &UplinkPermit,
        max_in_flight: usize,
    ) -> Option<Batch> {
        let bytes = permit.max_batch_bytes.filter(|_| splits(shared, max_in_flight))?;
        let (content, sent) = self.previous_batch;
        batch.split_off((bytes as f64 * (content.max(1) as f64 / sent.max(1) as f64)) as usize)
    }

    /// Records the size of a batch before and after compression.
    pub fn packed(&mut self, content: usize, sent: usize) {
        self.previous_batch = (content, sent);
    }

    /// Returns the number of batches like the previous one that a long link needs in flight.
    pub fn batches_to_fill_link(&self) -> usize {
        match self.previous_batch {
            (_, sent) if sent >= MIN_BULK_BATCH_BYTES => {
                (self.bandwidth_delay_product / sent).min(PRODUCER_WINDOW as usize)
            }
            _ => 0,
        }
    }

    /// Whether the link was slow at the latest permit.
    pub fn is_slow(&self) -> bool {
        self.is_slow
    }

    /// Records the outcome of a batch.
    pub fn settled(&mut self, shared: &ProducerShared, is_stored: bool) {
        self.is_failing = !is_stored;
        if is_stored && self.is_slow && shared.settings.adapts.delivery_timeout {
            *shared.slow_progress.lock() = Some(Instant::now());
        }
    }

    /// Returns the end of the delivery timeout for a batch that has not been sent yet.
    pub fn deadline(&self, shared: &ProducerShared, batch: &Batch) -> Instant {
        let progress = shared.slow_progress.lock().filter(|_| !self.is_failing);
        let since = progress.map_or(batch.opened, |progress| progress.max(batch.opened));
        since
            .checked_add(shared.settings.delivery_timeout)
            .unwrap_or_else(|| since + Duration::from_secs(86_400 * 365))
    }
}

/// Whether batches may be split. With few batches in flight, small ones would leave the link idle.
fn splits(shared: &ProducerShared, max_in_flight: usize) -> bool {
    shared.settings.adapts.batch_size && max_in_flight > BATCHES_PER_WINDOW
}
