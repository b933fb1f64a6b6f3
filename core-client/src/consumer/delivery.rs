//! [`Delivery`]: one pulled record, which can be acknowledged.

use super::Consumer;
use super::stream::ConsumerStream;
use crate::error::Result;
use crate::record::{ReceivedBatch, ReceivedRecord, Record};
use std::ops::Deref;

/// One delivery of a record to the application. It dereferences to the record.
///
/// Give it an outcome with [`ack`](Self::ack), [`nack`](Self::nack), [`postpone`](Self::postpone) or
/// [`reject`](Self::reject), from any task. The first outcome stands, and none affects a later delivery of the record.
///
/// - If it is dropped without an outcome, the server redelivers the record after the ack timeout, or when the consumer
///   stops. [`auto_extend`](crate::ConsumerBuilder::auto_extend) postpones that timeout as for any pulled record.
/// - After a seek, its outcome is ignored.
/// - It keeps the consumer alive. After [`Consumer::stop`], its outcome fails with `Closed`; to finish such records
///   first, use [`Consumer::drain`].
#[derive(Debug, Clone)]
#[must_use = "a record that has no outcome is delivered again"]
pub struct Delivery {
    record: ReceivedRecord,
    pub(super) batch: ReceivedBatch,
    pub(super) consumer: Consumer,
}

impl Consumer {
    /// Waits for the next record. Returns `None` once the consumer has stopped.
    ///
    /// Prefer [`run_records`](Self::run_records), which acknowledges, retries and extends the ack timeout for
    /// you. Pull records if your own loop must decide when to receive and acknowledge them.
    ///
    /// The attempt and the ack timeout of this record start when the call returns. The rest of its batch stays in the
    /// buffer, from where it can still return to the server. This method is cancel safe.
    ///
    /// # Errors
    /// Those of [`next_batch`](Self::next_batch). `Codec` for each record of a batch that cannot be decoded; such a
    /// record stays unacknowledged, and the consumer continues.
    pub async fn next_record(&self) -> Result<Option<Delivery>> {
        let Some((batch, positions)) = self.next_position().await? else { return Ok(None) };
        Ok(Some(Delivery { record: batch.record(positions.start)?, batch, consumer: self.clone() }))
    }

    /// Returns the results of [`next_record`](Self::next_record) as a [`futures::Stream`](futures::Stream).
    ///
    /// Prefer [`run_records`](Self::run_records). Use the stream with combinators, and acknowledge each
    /// record yourself.
    ///
    /// ```no_run
    /// # async fn example(client: hstreamdb::Client) -> hstreamdb::Result<()> {
    /// use futures::TryStreamExt;
    /// use std::time::Duration;
    ///
    /// let mut records = client.consumer("billing").await?.records();
    /// while let Some(record) = records.try_next().await? {
    ///     match &record.payload[..] {
    ///         b"" => record.reject("the order is empty")?,
    ///         b"not yet" => record.nack(Duration::from_secs(10))?,
    ///         _ => record.ack()?,
    ///     }
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn records(&self) -> ConsumerStream<Delivery> {
        ConsumerStream::new(self, |consumer| async move { consumer.next_record().await })
    }
}

impl Delivery {
    /// Returns the server's count of attempts for this record; see [`ReceivedBatch::delivery_count`].
    pub fn delivery_count(&self) -> Option<u32> {
        self.batch.delivery_count()
    }

    /// Returns whether a failure makes the record a dead letter; see [`ReceivedBatch::is_last_attempt`].
    pub fn is_last_attempt(&self) -> bool {
        self.batch.is_last_attempt()
    }

    /// Returns whether the record may have been delivered before; see [`ReceivedBatch::is_redelivered`].
    pub fn is_redelivered(&self) -> bool {
        self.batch.is_redelivered()
    }
}

impl Deref for Delivery {
    type Target = ReceivedRecord;

    fn deref(&self) -> &ReceivedRecord {
        &self.record
    }
}

/// Converts the record for appending again. The delivery can get its outcome afterwards.
impl From<&Delivery> for Record {
    fn from(delivery: &Delivery) -> Self {
        delivery.record.clone().into()
    }
}
