//! Lets a program await a builder instead of calling its last method.

use crate::{
    client::{Client, ClientBuilder},
    consumer::{Consumer, ConsumerBuilder},
    error::Result,
    producer::{Producer, ProducerBuilder},
    reader::{PolledReader, PolledReaderBuilder, Reader, ReaderBuilder},
    testing::{Server, ServerBuilder},
    typed::{TypedConsumer, TypedConsumerBuilder, TypedProducer, TypedProducerBuilder},
};
use std::{io, pin::Pin};

macro_rules! awaited {
    ($($builder:ident $(<$value:ident>)? . $finish:ident() -> $built:ty;)*) => {$(
        #[doc = concat!("Awaiting the builder calls [`", stringify!($builder), "::", stringify!($finish), "`].")]
        impl $(<$value: 'static>)? IntoFuture for $builder $(<$value>)? {
            type Output = $built;
            type IntoFuture = Pin<Box<dyn Future<Output = $built> + Send>>;

            fn into_future(self) -> Self::IntoFuture {
                Box::pin(self.$finish())
            }
        }
    )*};
}

awaited! {
    ClientBuilder.connect() -> Result<Client>;
    ProducerBuilder.build() -> Result<Producer>;
    TypedProducerBuilder<T>.build() -> Result<TypedProducer<T>>;
    ConsumerBuilder.start() -> Result<Consumer>;
    TypedConsumerBuilder<T>.start() -> Result<TypedConsumer<T>>;
    ReaderBuilder.open() -> Result<Reader>;
    PolledReaderBuilder.open() -> Result<PolledReader>;
    ServerBuilder.start() -> io::Result<Server>;
}
