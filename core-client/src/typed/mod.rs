//! Typed records: producers and consumers that convert the application's values with a [`Codec`].

mod codec;
mod consumer;
mod failing_field;
pub mod interval;
mod one_way;
mod parameters;
mod producer;
mod read_back;
#[cfg(test)]
mod read_back_tests;
mod record;
#[cfg(test)]
mod tests;

pub use codec::{Codec, CodecError, Protobuf, Serde, StrictSerde};
pub use consumer::{TypedConsumer, TypedConsumerBuilder};
pub use producer::{TypedProducer, TypedProducerBuilder};
pub use record::{TypedBatch, TypedDelivery, TypedRecord};
