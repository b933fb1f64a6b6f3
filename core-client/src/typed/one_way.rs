//! Producers and consumers for types that have only one of serde's two traits.

use super::{Codec, CodecError, TypedConsumerBuilder, TypedProducerBuilder};
use crate::{
    consumer::ConsumerBuilder,
    producer::ProducerBuilder,
    record::{
        ReceivedRecord, Record,
        structured::{self, Style},
    },
};
use serde::{Serialize, de::DeserializeOwned};
use std::marker::PhantomData;

impl ProducerBuilder {
    /// Like [`codec`](Self::codec) with [`Serde`](crate::Serde), for a type without `Deserialize`. It stores the same
    /// records, but cannot check that they read back.
    pub fn serialize<T: Serialize + 'static>(self) -> TypedProducerBuilder<T> {
        self.codec(Encoder(PhantomData))
    }
}

impl ConsumerBuilder {
    /// Like [`codec`](Self::codec) with [`Serde`](crate::Serde), for a type without `Serialize`.
    ///
    /// Where serde hides the type of a field, as in tagged enums and flattened structs, a number that `rust_decimal`
    /// would round makes the record invalid, whatever that type is.
    pub fn deserialize<T: DeserializeOwned + 'static>(self) -> TypedConsumerBuilder<T> {
        self.codec(Decoder(PhantomData))
    }
}

/// Only producers have it, and they never decode.
struct Encoder<T>(PhantomData<fn() -> T>);

impl<T: Serialize + 'static> Codec for Encoder<T> {
    type Value = T;

    fn encode(&self, value: &T) -> Result<Record, CodecError> {
        Ok(Record::structured(structured::encode_labelled(value, Style::Stored)?.0))
    }

    fn decode(&self, _: &ReceivedRecord) -> Result<T, CodecError> {
        Err("this codec only encodes".into())
    }
}

/// Only consumers have it, and they never encode.
struct Decoder<T>(PhantomData<fn() -> T>);

impl<T: DeserializeOwned + 'static> Codec for Decoder<T> {
    type Value = T;

    fn encode(&self, _: &T) -> Result<Record, CodecError> {
        Err("this codec only decodes".into())
    }

    fn decode(&self, record: &ReceivedRecord) -> Result<T, CodecError> {
        let (value, findings) = structured::decode_labelled(record.kind, &record.payload, false)?;
        if findings.has_long_decimal {
            return Err(
                "a number may lose digits; derive Serialize too and use the codec Serde, which can check it"
                    .into(),
            );
        }
        Ok(value)
    }
}
