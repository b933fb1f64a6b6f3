//! [`ReaderBatches`]: a reader as a `Stream`.

use super::Reader;
use crate::error::{ErrorKind, Result};
use crate::record::ReceivedBatch;
use futures::Stream;
use futures::stream::{BoxStream, StreamExt as _};
use std::fmt;
use std::pin::Pin;
use std::task::{Context, Poll};

/// A stream of a reader's batches, returned by [`Reader::batches`].
///
/// The stream ends with the reader. If an error ended the reader, that error is the last item. A `Timeout`
/// error does not end the stream.
///
/// The stream takes a batch only when polled, so dropping it loses nothing.
pub struct ReaderBatches(BoxStream<'static, Result<ReceivedBatch>>);

impl ReaderBatches {
    pub(super) fn new(reader: Reader) -> Self {
        let next = |reader: Option<Reader>| async move {
            let item = reader.as_ref()?.next_batch().await.transpose()?;
            // The reader would repeat an error that has ended it.
            let continues = item.as_ref().err().is_none_or(|error| error.kind() == ErrorKind::Timeout);
            Some((item, reader.filter(|_| continues)))
        };
        ReaderBatches(futures::stream::unfold(Some(reader), next).boxed())
    }
}

impl Stream for ReaderBatches {
    type Item = Result<ReceivedBatch>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.0.as_mut().poll_next(context)
    }
}

impl fmt::Debug for ReaderBatches {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ReaderBatches").finish_non_exhaustive()
    }
}
