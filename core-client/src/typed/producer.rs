//! [`TypedProducer`]: a producer with a codec.

use super::codec::{Codec, SharedCodec};
use crate::{
    error::{Error, ErrorKind, Result},
    producer::{ManyReceipt, Producer, ProducerBuilder, Receipt},
    record::{Record, RecordBatch, RecordView},
};
use std::{borrow::Borrow, ops::Deref, sync::Arc};

impl ProducerBuilder {
    /// Sets the codec that converts values to records. Set all other options first.
    pub fn codec<C: Codec>(self, codec: C) -> TypedProducerBuilder<C::Value> {
        TypedProducerBuilder { builder: self, codec: SharedCodec(Arc::new(codec)) }
    }
}

/// Creates a [`TypedProducer`]. Returned by [`ProducerBuilder::codec`].
#[derive(Debug)]
#[must_use = "a builder does nothing until it is awaited"]
pub struct TypedProducerBuilder<T> {
    builder: ProducerBuilder,
    codec: SharedCodec<T>,
}

impl<T> TypedProducerBuilder<T> {
    /// Creates the producer.
    ///
    /// # Errors
    /// As for [`ProducerBuilder::build`].
    pub async fn build(self) -> Result<TypedProducer<T>> {
        Ok(TypedProducer { producer: self.builder.build().await?, codec: self.codec })
    }
}

/// Appends values of type `T` to one stream. Cheap to clone. It dereferences to its [`Producer`], for `flush` and
/// `close`.
///
/// ```no_run
/// # async fn example(client: hstreamdb::Client) -> hstreamdb::Result<()> {
/// use hstreamdb::Serde;
///
/// #[derive(serde::Serialize, serde::Deserialize)]
/// struct Order { item: String, quantity: u32 }
///
/// let orders = client.producer("orders").codec(Serde::<Order>::new()).await?;
/// let id = orders.append("customer-7", &Order { item: "apples".into(), quantity: 2 }).await?.await?;
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
pub struct TypedProducer<T> {
    producer: Producer,
    codec: SharedCodec<T>,
}

impl<T: 'static> TypedProducer<T> {
    /// Encodes a value and queues it. The key may be empty.
    ///
    /// # Errors
    /// Those of [`encode`](Self::encode) and [`Producer::append`].
    pub async fn append(&self, key: impl Into<String>, value: &T) -> Result<Receipt> {
        self.producer.append(self.encode(value)?.with_key(key)).await
    }

    /// Like [`append`](Self::append), for a [named producer](ProducerBuilder::name).
    ///
    /// # Errors
    /// Those of [`encode`](Self::encode) and [`Producer::append_with_sequence`].
    pub async fn append_with_sequence(
        &self,
        key: impl Into<String>,
        value: &T,
        sequence: u64,
    ) -> Result<Receipt> {
        self.producer.append_with_sequence(self.encode(value)?.with_key(key), sequence).await
    }

    /// Encodes pairs of a key and a value, and queues them in order.
    ///
    /// # Errors
    /// Those of [`encode`](Self::encode) and [`Producer::append_many`]. Nothing is appended in these cases.
    pub async fn append_many(
        &self,
        values: impl IntoIterator<Item = (impl AsRef<str>, impl Borrow<T>)>,
    ) -> Result<ManyReceipt> {
        let mut batch = RecordBatch::default();
        for (index, (key, value)) in values.into_iter().enumerate() {
            let record = self
                .encode(value.borrow())
                .map_err(|error| error.map_message(|message| format!("record {index}: {message}")))?;
            batch.push_view(RecordView { key: key.as_ref(), ..record.view() });
        }
        self.producer.append_many(batch).await
    }

    /// Queues a record as it is: a received record, or the result of [`encode`](Self::encode) with attributes, an
    /// [idempotency key](Record::with_idempotency_key) or a [delay](Record::with_delay).
    ///
    /// For a value without attributes, prefer [`append`](Self::append).
    ///
    /// # Errors
    /// Those of [`Producer::append`].
    pub async fn append_record(&self, record: impl Into<Record>) -> Result<Receipt> {
        self.producer.append(record.into()).await
    }

    /// Converts a value to a record without appending it.
    ///
    /// # Errors
    /// `InvalidArgument` if the codec refuses the value.
    pub fn encode(&self, value: &T) -> Result<Record> {
        self.codec.0.encode(value).map_err(|error| {
            Error::new(ErrorKind::InvalidArgument, "append")
                .with_resource(format!("stream {:?}", self.stream()))
                .with_message(error.to_string())
        })
    }
}

impl<T> Clone for TypedProducer<T> {
    fn clone(&self) -> Self {
        TypedProducer { producer: self.producer.clone(), codec: self.codec.clone() }
    }
}

impl<T> Deref for TypedProducer<T> {
    type Target = Producer;

    fn deref(&self) -> &Producer {
        &self.producer
    }
}
