//! [`ReaderRecords`]: a reader as a `Stream` of single records.

use super::{Reader, ReaderBatches, StreamPosition};
use crate::error::Result;
use crate::record::ReceivedRecord;
use futures::{Stream, StreamExt};
use std::collections::VecDeque;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

/// A stream of a reader's records, returned by [`Reader::records`]. It ends like [`ReaderBatches`].
///
/// It takes whole batches from the reader. To resume after the last returned record, use its own
/// [`position`](Self::position).
#[derive(Debug)]
pub struct ReaderRecords {
    batches: ReaderBatches,
    buffered: VecDeque<ReceivedRecord>,
    position: StreamPosition,
}

impl ReaderRecords {
    pub(super) fn new(reader: &Reader) -> Self {
        ReaderRecords { batches: reader.batches(), buffered: VecDeque::new(), position: reader.position() }
    }

    /// Waits for the next record. Cancel safe.
    ///
    /// # Errors
    /// As for [`Reader::next_batch`]. `Codec` if a batch cannot be decoded; the next call continues after it.
    pub async fn next(&mut self) -> Option<Result<ReceivedRecord>> {
        StreamExt::next(self).await
    }

    /// Returns the position after all records returned so far.
    pub fn position(&self) -> StreamPosition {
        self.position.clone()
    }
}

impl Stream for ReaderRecords {
    type Item = Result<ReceivedRecord>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        loop {
            if let Some(record) = self.buffered.pop_front() {
                self.position.advance(record.id);
                return Poll::Ready(Some(Ok(record)));
            }
            let Some(batch) = ready!(self.batches.poll_next_unpin(context)) else { return Poll::Ready(None) };
            self.buffered.extend(batch?.records()?);
        }
    }
}
