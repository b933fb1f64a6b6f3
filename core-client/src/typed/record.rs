//! [`TypedRecord`], [`TypedBatch`] and [`TypedDelivery`]: received records with their decoded values.

use super::codec::SharedCodec;
use crate::{
    consumer::Delivery,
    error::{Error, ErrorKind, Result},
    record::{InvalidRecord, ReceivedBatch, ReceivedRecord, Record},
};
use std::ops::Deref;

/// A received record and its decoded value. It dereferences to the record, for the id, key and attributes.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct TypedRecord<T> {
    /// The decoded payload.
    pub value: T,
    /// The record as it was received.
    pub record: ReceivedRecord,
}

impl<T> TypedRecord<T> {
    /// Creates a record for a unit test. Its id and time are zero, and its key and payload are empty.
    ///
    /// ```
    /// use hstreamdb::TypedRecord;
    ///
    /// let mut order = TypedRecord::new(42);
    /// order.record.key = "customer-7".into();
    /// assert_eq!((order.value, order.key.as_str()), (42, "customer-7"));
    /// ```
    pub fn new(value: T) -> Self {
        TypedRecord { value, record: Record::default().into() }
    }
}

impl<T> Deref for TypedRecord<T> {
    type Target = ReceivedRecord;

    fn deref(&self) -> &ReceivedRecord {
        &self.record
    }
}

/// Converts the record for appending again, with the payload that was received.
impl<T> From<TypedRecord<T>> for Record {
    fn from(typed: TypedRecord<T>) -> Self {
        typed.record.into()
    }
}

/// A received batch whose records are decoded on access. It dereferences to the batch, for the ids and the outcomes.
#[derive(Debug, Clone)]
pub struct TypedBatch<T> {
    pub(super) batch: ReceivedBatch,
    pub(super) codec: SharedCodec<T>,
}

impl<T: 'static> TypedBatch<T> {
    /// Decodes the records in order. An invalid record is a `Codec` error, and does not end the iteration.
    ///
    /// # Errors
    /// Those of [`ReceivedBatch::decoded`].
    pub fn records(&self) -> Result<impl ExactSizeIterator<Item = Result<TypedRecord<T>>> + use<T>> {
        let codec = self.codec.clone();
        let typed = move |record| decode(&codec, &record).map(|value| TypedRecord { value, record });
        Ok(self.batch.records()?.into_iter().map(typed))
    }
}

impl<T> Deref for TypedBatch<T> {
    type Target = ReceivedBatch;

    fn deref(&self) -> &ReceivedBatch {
        &self.batch
    }
}

/// A pulled record that is decoded on access, so that an invalid one can still get an outcome. It dereferences to the
/// [`Delivery`].
#[derive(Debug)]
#[must_use = "a record that has no outcome is delivered again"]
pub struct TypedDelivery<T> {
    pub(super) delivery: Delivery,
    pub(super) codec: SharedCodec<T>,
}

impl<T: 'static> TypedDelivery<T> {
    /// Decodes the payload.
    ///
    /// # Errors
    /// `Codec` if the record is invalid.
    pub fn value(&self) -> Result<T> {
        decode(&self.codec, &self.delivery)
    }
}

impl<T> Deref for TypedDelivery<T> {
    type Target = Delivery;

    fn deref(&self) -> &Delivery {
        &self.delivery
    }
}

/// Converts the record for appending again, with the payload that was received.
impl<T> From<&TypedDelivery<T>> for Record {
    fn from(typed: &TypedDelivery<T>) -> Self {
        Record::from(&typed.delivery)
    }
}

fn decode<T: 'static>(codec: &SharedCodec<T>, record: &ReceivedRecord) -> Result<T> {
    codec.0.decode(record).map_err(|error| {
        Error::new(ErrorKind::Codec, "decode record")
            .with_resource(record.id.to_string())
            .with_message(error.to_string())
            .with_source(InvalidRecord::new(error))
    })
}
