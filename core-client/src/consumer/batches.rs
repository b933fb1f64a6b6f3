//! [`Batches`]: a consumer as a `Stream`.

use super::Consumer;
use crate::error::Result;
use crate::record::ReceivedBatch;
use futures::Stream;
use futures::stream::{BoxStream, StreamExt as _};
use std::fmt;
use std::pin::Pin;
use std::task::{Context, Poll};

/// A stream of a consumer's batches, returned by [`Consumer::batches`].
///
/// The stream ends when the consumer stops. If an error stopped the consumer, that error is the last item.
///
/// The stream takes a batch only when polled, so dropping it loses nothing.
pub struct Batches(BoxStream<'static, Result<ReceivedBatch>>);

impl Batches {
    pub(super) fn new(consumer: Consumer) -> Self {
        let next = |consumer: Consumer| async move {
            let item = consumer.next_batch().await.transpose()?;
            Some((item, consumer))
        };
        Batches(futures::stream::unfold(consumer, next).boxed())
    }
}

impl Stream for Batches {
    type Item = Result<ReceivedBatch>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.0.as_mut().poll_next(context)
    }
}

impl fmt::Debug for Batches {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Batches").finish_non_exhaustive()
    }
}
