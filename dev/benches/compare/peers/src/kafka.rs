//! Benchmarks Apache Kafka with librdkafka: one partition, `acks=all`, and offsets committed during consumption.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use rdkafka::client::ClientContext;
use rdkafka::config::{ClientConfig, FromClientConfig, FromClientConfigAndContext};
use rdkafka::consumer::{BaseConsumer, CommitMode, Consumer};
use rdkafka::error::{KafkaError, RDKafkaErrorCode};
use rdkafka::message::{DeliveryResult, Message};
use rdkafka::producer::{BaseProducer, BaseRecord, Producer, ProducerContext};
use rdkafka::{Offset, TopicPartitionList};

use crate::work::{Clock, Received};
use crate::{Measurements, Result};

/// Records between two commits.
pub const COMMIT: usize = 10_000;
pub const TIMEOUT: Duration = Duration::from_secs(60);

/// Counts the records that the broker has confirmed.
#[derive(Clone, Default)]
struct Confirmed(Arc<AtomicUsize>);

impl ClientContext for Confirmed {}

impl ProducerContext for Confirmed {
    type DeliveryOpaque = ();

    fn delivery(&self, result: &DeliveryResult<'_>, (): ()) {
        if result.is_ok() {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }
}

pub fn run(address: &str, payloads: &[Vec<u8>]) -> Result<Measurements> {
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", address).set("acks", "all");
    let topic = format!("peers-{}", std::process::id());
    let confirmed = Confirmed::default();
    // The first record creates the topic and is not measured.
    let producer = BaseProducer::from_config_and_context(&config, confirmed.clone())?;
    let first = [BaseRecord::<(), [u8]>::to(&topic).payload(b"first")];
    first.into_iter().try_for_each(|record| producer.send(record).map_err(|(error, _)| error))?;
    producer.flush(TIMEOUT)?;

    let clock = Clock::start();
    for payload in payloads {
        let mut record = BaseRecord::<(), [u8]>::to(&topic).payload(payload);
        while let Err((error, refused)) = producer.send(record) {
            if error != KafkaError::MessageProduction(RDKafkaErrorCode::QueueFull) {
                return Err(error.into());
            }
            producer.poll(Duration::from_millis(10));
            record = refused;
        }
    }
    producer.flush(TIMEOUT)?;
    let append = clock.stop(payloads.len());
    let stored = confirmed.0.load(Ordering::Relaxed);
    if stored != payloads.len() + 1 {
        return Err(format!("Kafka has confirmed {stored} of {} records", payloads.len() + 1).into());
    }

    // Otherwise the client pauses for a second whenever 100,000 small records are queued.
    config.set("fetch.queue.backoff.ms", "1");
    let clock = Clock::start();
    let consumer =
        BaseConsumer::from_config(config.set("group.id", &topic).set("enable.auto.commit", "false"))?;
    let mut partitions = TopicPartitionList::new();
    partitions.add_partition_offset(&topic, 0, Offset::Offset(1))?;
    consumer.assign(&partitions)?;
    let mut received = Received::of(payloads);
    while received.left() > 0 {
        let message = consumer.poll(TIMEOUT).ok_or("Kafka has sent nothing for a minute")??;
        received.add(message.payload().unwrap_or_default());
        if received.left() > 0 && received.left().is_multiple_of(COMMIT) {
            consumer.commit_consumer_state(CommitMode::Async)?;
        }
    }
    consumer.commit_consumer_state(CommitMode::Sync)?;
    Ok(Measurements { append, consume: clock.stop(payloads.len()) })
}
