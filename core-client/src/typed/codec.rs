//! The [`Codec`] trait, and its implementations for serde and protobuf.

use super::read_back::{self, Rule};
use crate::record::{PayloadKind, ReceivedRecord, Record};
use serde::{Serialize, de::DeserializeOwned};
use std::{any::type_name, error::Error as StdError, fmt, marker::PhantomData, sync::Arc};

/// The error of a [`Codec`]: any error, or a message.
pub type CodecError = Box<dyn StdError + Send + Sync>;

/// Converts between the application's values and records.
///
/// Pass a codec to [`ProducerBuilder::codec`](crate::ProducerBuilder::codec) or
/// [`ConsumerBuilder::codec`](crate::ConsumerBuilder::codec). Implement this trait for another format, or to
/// validate values:
///
/// ```
/// use hstreamdb::{Codec, CodecError, ReceivedRecord, Record};
///
/// struct Celsius;
///
/// impl Codec for Celsius {
///     type Value = f64;
///
///     fn encode(&self, degrees: &f64) -> Result<Record, CodecError> {
///         Ok(Record::raw(degrees.to_string()))
///     }
///
///     fn decode(&self, record: &ReceivedRecord) -> Result<f64, CodecError> {
///         let degrees: f64 = std::str::from_utf8(&record.payload)?.parse()?;
///         if degrees < -273.15 { Err("below absolute zero".into()) } else { Ok(degrees) }
///     }
/// }
///
/// assert!(Celsius.decode(&Record::raw("-300").into()).is_err());
/// ```
pub trait Codec: Send + Sync + 'static {
    /// The application's type.
    type Value;

    /// Converts a value to a record, which may have attributes. The producer sets the key.
    ///
    /// # Errors
    /// The value cannot be stored. The append fails with `InvalidArgument`.
    fn encode(&self, value: &Self::Value) -> Result<Record, CodecError>;

    /// Converts a received record to a value.
    ///
    /// # Errors
    /// The record is invalid. The consumer applies [`on_error`](crate::RunOptions::on_error) without retries.
    fn decode(&self, record: &ReceivedRecord) -> Result<Self::Value, CodecError>;
}

/// A codec that producers, consumers and batches share.
pub(super) struct SharedCodec<T>(pub Arc<dyn Codec<Value = T>>);

impl<T> Clone for SharedCodec<T> {
    fn clone(&self) -> Self {
        SharedCodec(Arc::clone(&self.0))
    }
}

impl<T> fmt::Debug for SharedCodec<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Codec<{}>", type_name::<T>())
    }
}

/// Declares a codec that has only a type parameter.
macro_rules! stateless_codec {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Debug)]
        pub struct $name<T>(PhantomData<fn() -> T>);

        impl<T> $name<T> {
            /// Creates the codec for `T`.
            pub const fn new() -> Self {
                $name(PhantomData)
            }
        }

        impl<T> Default for $name<T> {
            fn default() -> Self {
                Self::new()
            }
        }
    };
}

stateless_codec! {
    /// Stores a serde type as a structured record, which SQL and all clients can read.
    ///
    /// Integers of any size, `rust_decimal::Decimal`, bytes, and chrono's `DateTime`, `NaiveDate` and `NaiveTime`
    /// keep their values and get their SQL types. NaN and infinities are refused. The codec also decodes the results
    /// of queries, and raw records that are JSON objects.
    ///
    /// The type may normalise a value or omit a field. A value is refused if it would not decode, would decode to
    /// another variant, or would change again with each round trip. [`StrictSerde`] refuses every change.
    ///
    /// For a type with only one serde trait, see [`ProducerBuilder::serialize`](crate::ProducerBuilder::serialize)
    /// and [`ConsumerBuilder::deserialize`](crate::ConsumerBuilder::deserialize).
    ///
    /// ```
    /// use hstreamdb::{Codec, ReceivedRecord, Serde};
    /// use rust_decimal::Decimal;
    ///
    /// #[derive(serde::Serialize, serde::Deserialize, PartialEq, Debug)]
    /// struct Line { price: Decimal }
    ///
    /// let (codec, line) = (Serde::<Line>::new(), Line { price: Decimal::new(1250, 2) });
    /// let record = ReceivedRecord::from(codec.encode(&line)?);
    /// assert_eq!(record.to_json()?, r#"{"price":{"$numberDecimal":"12.50"}}"#);
    /// assert_eq!(codec.decode(&record)?, line);
    /// # Ok::<(), hstreamdb::CodecError>(())
    /// ```
    Serde
}

impl<T: Serialize + DeserializeOwned + 'static> Codec for Serde<T> {
    type Value = T;

    fn encode(&self, value: &T) -> Result<Record, CodecError> {
        Ok(Record::structured(read_back::encode(value, Rule::Stable)?))
    }

    fn decode(&self, record: &ReceivedRecord) -> Result<T, CodecError> {
        Ok(read_back::decode(record.kind, &record.payload)?)
    }
}

stateless_codec! {
    /// Like [`Serde`], but also refuses a value that would decode to one that serialises differently.
    ///
    /// The codec cannot see what the type does not serialise, such as a field with `#[serde(skip)]`.
    StrictSerde
}

impl<T: Serialize + DeserializeOwned + 'static> Codec for StrictSerde<T> {
    type Value = T;

    fn encode(&self, value: &T) -> Result<Record, CodecError> {
        Ok(Record::structured(read_back::encode(value, Rule::Equal)?))
    }

    fn decode(&self, record: &ReceivedRecord) -> Result<T, CodecError> {
        Serde::new().decode(record)
    }
}

stateless_codec! {
    /// Stores a message of `prost` 0.14 as a raw record. For another protobuf library, implement [`Codec`].
    Protobuf
}

impl<T: prost::Message + Default + 'static> Codec for Protobuf<T> {
    type Value = T;

    fn encode(&self, message: &T) -> Result<Record, CodecError> {
        Ok(Record::raw(message.encode_to_vec()))
    }

    fn decode(&self, record: &ReceivedRecord) -> Result<T, CodecError> {
        match record.kind {
            PayloadKind::Raw => Ok(T::decode(record.payload.clone())?),
            // A `Struct` is a protobuf message too, so it could decode as a `T` with wrong fields.
            PayloadKind::HRecord => Err("expected a protobuf message, but the record is structured".into()),
        }
    }
}
