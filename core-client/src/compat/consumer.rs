//! [`ConsumerStream`]: the records of a subscription, one at a time.

use super::values::Payload;
use crate::{
    consumer::Consumer,
    error::{Error, Result},
    lock::Mutex,
    record::{ReceivedRecord, RecordId},
};
use futures::stream::{self, BoxStream, Stream, StreamExt as _};
use std::{
    fmt,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};

/// A [`Stream`] of a subscription's records, each with a [`Responder`] that acknowledges it.
///
/// Dropping the stream ends delivery. The consumer detaches when the last responder has also been dropped.
pub struct ConsumerStream {
    consumer: Consumer,
    records: BoxStream<'static, (Payload, Responder)>,
    error: Arc<Mutex<Option<Error>>>,
}

/// Acknowledges one record.
#[derive(Debug, Clone)]
pub struct Responder {
    consumer: Consumer,
    record: ReceivedRecord,
}

impl ConsumerStream {
    pub(super) fn new(consumer: Consumer) -> Self {
        let error = Arc::new(Mutex::new(None));
        let state = (consumer.clone(), Arc::clone(&error));
        let records = stream::unfold(state, |(consumer, error)| async move {
            let record = next(&consumer, &error).await?;
            let payload = Payload::received(&record);
            let responder = Responder { consumer: consumer.clone(), record };
            Some(((payload, responder), (consumer, error)))
        });
        ConsumerStream { consumer, records: records.boxed(), error }
    }

    /// Returns the next record, or `None` if the stream has ended; see [`error`](Self::error). A lost connection
    /// does not end it.
    pub async fn next(&mut self) -> Option<(Payload, Responder)> {
        self.records.next().await
    }

    /// Returns the error that ended the stream, or `None` if it is still running or the client was closed.
    pub fn error(&self) -> Option<Error> {
        self.error.lock().clone()
    }

    /// Returns the underlying consumer, for its state, its statistics and a graceful [`stop`](Consumer::stop).
    pub fn consumer(&self) -> &Consumer {
        &self.consumer
    }
}

/// Returns the next record, skipping batches that cannot be decoded.
async fn next(consumer: &Consumer, error: &Mutex<Option<Error>>) -> Option<ReceivedRecord> {
    loop {
        let (batch, positions) =
            consumer.next_position().await.map_err(|reason| *error.lock() = Some(reason)).ok()??;
        match batch.record(positions.start) {
            Ok(record) => return Some(record),
            // Leave it unacknowledged, because another client may be able to decode it.
            Err(error) if positions.start == 0 => {
                tracing::error!(%error, "skipping a batch that cannot be decoded")
            }
            Err(_) => {}
        }
    }
}

impl Stream for ConsumerStream {
    type Item = (Payload, Responder);

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.records.poll_next_unpin(context)
    }
}

impl Drop for ConsumerStream {
    fn drop(&mut self) {
        self.consumer.stop_delivery();
    }
}

impl fmt::Debug for ConsumerStream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ConsumerStream").field("consumer", &self.consumer).finish_non_exhaustive()
    }
}

impl Responder {
    /// Acknowledges the record without blocking. Acknowledgements are batched in the background and resent after a
    /// reconnect.
    ///
    /// # Errors
    /// `Closed` if the consumer has stopped, `Overloaded` if too many acknowledgements are waiting for a connection.
    pub fn ack(self) -> Result<()> {
        self.consumer.ack(&[self.record.id])
    }

    /// Returns the record's id.
    pub fn record_id(&self) -> RecordId {
        self.record.id
    }

    /// Returns the whole record, including its key, attributes and append time.
    pub fn record(&self) -> &ReceivedRecord {
        &self.record
    }
}
