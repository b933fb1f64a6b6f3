//! [`Batches`]: a consumer as a `Stream`.

use super::Consumer;
use super::stream::ConsumerStream;
use crate::error::Result;
use crate::record::ReceivedBatch;
use futures::{Stream, StreamExt as _};
use std::fmt;
use std::pin::Pin;
use std::task::{Context, Poll};

/// A stream of a consumer's batches, returned by [`Consumer::batches`].
///
/// The stream ends when the consumer stops. If an error stopped the consumer, that error is the last item.
///
/// The stream takes a batch only when polled, so dropping it loses nothing.
pub struct Batches(ConsumerStream<ReceivedBatch>);

impl Batches {
    pub(super) fn new(consumer: &Consumer) -> Self {
        Batches(ConsumerStream::new(consumer, |consumer| async move { consumer.next_batch().await }))
    }
}

impl Stream for Batches {
    type Item = Result<ReceivedBatch>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.0.poll_next_unpin(context)
    }
}

impl fmt::Debug for Batches {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Batches").finish_non_exhaustive()
    }
}
