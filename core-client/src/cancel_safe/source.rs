//! The batch sources that `CancelSafe` can wrap.

use crate::{
    consumer::{Consumer, is_late},
    error::{Error, Result},
    reader::{PolledReader, Reader, StreamPosition},
    record::ReceivedBatch,
};

/// A reader, a consumer or a push query.
pub trait Source: Send + Sync {
    /// Lower bound to which a requested number of batches is raised.
    const LEAST: u32 = 1;

    /// Returns up to `max_batches` batches, or none if the source has ended or has no data. Cancel-safe.
    fn pull(&self, max_batches: u32) -> impl Future<Output = Result<Vec<ReceivedBatch>>> + Send;

    /// Returns the records that wait for a full batch.
    fn pull_unfilled(&self) -> Result<Option<ReceivedBatch>> {
        Ok(None)
    }

    /// Whether the source reports this error only once.
    fn is_reported_once(_error: &Error) -> bool {
        false
    }

    /// Whether a batch that missed its caller may go to the next one.
    fn is_valid(&self, _batch: &ReceivedBatch) -> bool {
        true
    }

    /// The current position, if the source has positions.
    fn position(&self) -> Option<StreamPosition>;

    /// The function to call for each batch that has reached the application, if the source needs to know.
    fn on_arrival(&self) -> Option<OnArrival> {
        None
    }
}

/// See [`Source::on_arrival`].
pub type OnArrival = Box<dyn Fn(&ReceivedBatch) + Send + Sync>;

impl Source for Consumer {
    fn pull_unfilled(&self) -> Result<Option<ReceivedBatch>> {
        self.take_unfilled(false)
    }

    async fn pull(&self, _: u32) -> Result<Vec<ReceivedBatch>> {
        Ok(self.next_unreported().await?.into_iter().collect())
    }

    fn on_arrival(&self) -> Option<OnArrival> {
        Some(Box::new(self.reporter()))
    }

    fn is_valid(&self, batch: &ReceivedBatch) -> bool {
        self.is_offered(batch)
    }

    fn is_reported_once(error: &Error) -> bool {
        !is_late(error)
    }

    fn position(&self) -> Option<StreamPosition> {
        None
    }
}

impl Source for Reader {
    fn pull_unfilled(&self) -> Result<Option<ReceivedBatch>> {
        Ok(self.try_next_batch())
    }

    async fn pull(&self, max_batches: u32) -> Result<Vec<ReceivedBatch>> {
        let first = self.next_batch().await?;
        let more = usize::try_from(max_batches.saturating_sub(1)).unwrap_or(usize::MAX);
        // Do not read past the end, nor take a batch before it is full.
        let more = if first.is_some() && !self.has_batch_limits() { more } else { 0 };
        Ok(first.into_iter().chain(std::iter::from_fn(|| self.try_next_batch()).take(more)).collect())
    }

    fn position(&self) -> Option<StreamPosition> {
        Some(Reader::position(self))
    }
}

impl Source for PolledReader {
    // Let 0 through, so that the reader rejects it.
    const LEAST: u32 = 0;

    async fn pull(&self, max_batches: u32) -> Result<Vec<ReceivedBatch>> {
        self.read(max_batches).await
    }

    fn position(&self) -> Option<StreamPosition> {
        Some(PolledReader::position(self))
    }
}
