//! [`ConsumerStream`]: a consumer as a `Stream`.

use crate::error::Result;
use futures::stream::{BoxStream, Fuse, FusedStream, Stream, StreamExt as _, unfold};
use std::fmt;
use std::pin::Pin;
use std::task::{Context, Poll};

/// A stream of a consumer's records or batches, such as [`Consumer::records`](crate::Consumer::records).
///
/// The stream ends when the consumer stops. If an error stopped the consumer, that error is the last item.
///
/// The stream takes an item only when polled, so dropping it loses nothing. It keeps the consumer alive.
#[must_use = "a stream does nothing unless it is polled"]
pub struct ConsumerStream<T>(Fuse<BoxStream<'static, Result<T>>>);

impl<T: 'static> ConsumerStream<T> {
    /// Yields the results of `next`, until it returns `Ok(None)`.
    pub(crate) fn new<C, F>(consumer: &C, next: fn(C) -> F) -> Self
    where
        C: Clone + Send + 'static,
        F: Future<Output = Result<Option<T>>> + Send + 'static,
    {
        let step =
            move |consumer: C| async move { Some((next(consumer.clone()).await.transpose()?, consumer)) };
        ConsumerStream(unfold(consumer.clone(), step).boxed().fuse())
    }
}

impl<T> Stream for ConsumerStream<T> {
    type Item = Result<T>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.0.poll_next_unpin(context)
    }
}

impl<T> FusedStream for ConsumerStream<T> {
    fn is_terminated(&self) -> bool {
        self.0.is_terminated()
    }
}

impl<T> fmt::Debug for ConsumerStream<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ConsumerStream").finish_non_exhaustive()
    }
}
