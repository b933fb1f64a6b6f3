//! Runs the workload of core-client/benches/latency.rs on Kafka.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use rdkafka::client::ClientContext;
use rdkafka::config::{ClientConfig, FromClientConfig, FromClientConfigAndContext};
use rdkafka::consumer::{BaseConsumer, CommitMode, Consumer};
use rdkafka::message::{DeliveryResult, Message};
use rdkafka::producer::{BaseRecord, Producer, ProducerContext, ThreadedProducer};
use rdkafka::{Offset, TopicPartitionList};

use crate::Result;
use crate::kafka::{COMMIT, TIMEOUT};
use crate::pace::{self, Arrivals, Pace};

/// The confirmation times of the records, or the error of a rejected one.
#[derive(Clone)]
struct Stored(Arc<Mutex<(Option<Arrivals>, Option<String>)>>);

impl ClientContext for Stored {}

impl ProducerContext for Stored {
    type DeliveryOpaque = usize;

    fn delivery(&self, result: &DeliveryResult<'_>, number: usize) {
        let mut stored = self.0.lock().expect("nothing panics with it");
        match (result, &mut stored.0) {
            (Ok(_), Some(arrivals)) => arrivals.add(number as u64),
            (Ok(_), None) => {}
            (Err((error, _)), _) => stored.1 = Some(error.to_string()),
        }
    }
}

/// Prints the address of the partition leader, and the results at the end.
pub fn run(address: &str, rate: u64, seconds: u64, size: usize) -> Result<()> {
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", address).set("acks", "all");
    // Match HStreamDB: send at once if no request is in flight, and batch otherwise. By default the client lingers for
    // 5 ms, and with only `linger.ms=0` it sends each record separately.
    config.set("linger.ms", "0").set("max.in.flight.requests.per.connection", "1");
    let topic = format!("latency-{}", std::process::id());
    let stored = Stored(Arc::new(Mutex::new((None, None))));
    let producer = ThreadedProducer::from_config_and_context(&config, stored.clone())?;
    let send = |number: u64, payload: &[u8]| {
        let record = BaseRecord::<(), [u8], usize>::with_opaque_to(&topic, number as usize).payload(payload);
        producer.send(record).map_err(|(error, _)| error)
    };
    // The first record creates the topic.
    send(0, b"first")?;
    producer.flush(TIMEOUT)?;
    println!("{}", leader(&producer, &topic)?);

    let pace = Pace::start(rate, seconds);
    stored.0.lock().expect("nothing panics with it").0 = Some(Arrivals::of(pace));
    let consuming = std::thread::spawn({
        let topic = topic.clone();
        move || consume(config, &topic, pace)
    });
    for tick in 0..pace.ticks {
        std::thread::sleep(pace.due(tick).saturating_duration_since(Instant::now()));
        pace.numbers(tick).try_for_each(|number| send(number, &pace::payload(number, size)))?;
    }
    producer.flush(TIMEOUT)?;
    let delivered = consuming.join().expect("the consumer does not panic")?;
    let (stored, refused) = std::mem::take(&mut *stored.0.lock().expect("nothing panics with it"));
    let stored = stored.filter(|stored| stored.left() == 0 && refused.is_none());
    let stored = stored.ok_or_else(|| format!("Kafka has not confirmed all records: {refused:?}"))?;
    println!("{{\"append\": {}, \"delivery\": {}}}", stored.summary(), delivered.summary());
    Ok(())
}

fn leader(producer: &ThreadedProducer<Stored>, topic: &str) -> Result<String> {
    let metadata = producer.client().fetch_metadata(Some(topic), TIMEOUT)?;
    let partition = metadata.topics().first().and_then(|topic| topic.partitions().first());
    let leader = partition.ok_or("the topic has no partition")?.leader();
    let leader = metadata.brokers().iter().find(|broker| broker.id() == leader);
    let leader = leader.ok_or("the partition has no leader")?;
    Ok(format!("{}:{}", leader.host(), leader.port()))
}

fn consume(mut config: ClientConfig, topic: &str, pace: Pace) -> Result<Arrivals> {
    let consumer =
        BaseConsumer::from_config(config.set("group.id", topic).set("enable.auto.commit", "false"))?;
    let mut partitions = TopicPartitionList::new();
    partitions.add_partition_offset(topic, 0, Offset::Offset(1))?;
    consumer.assign(&partitions)?;
    let mut delivered = Arrivals::of(pace);
    let mut latest = Instant::now();
    while delivered.left() > 0 {
        // Errors mean that a broker is down. The client fails over by itself.
        if let Some(Ok(message)) = consumer.poll(Duration::from_millis(100)) {
            delivered.add(pace::number_of(message.payload().unwrap_or_default()));
            latest = Instant::now();
            if delivered.left().is_multiple_of(COMMIT) {
                consumer.commit_consumer_state(CommitMode::Async)?;
            }
        } else if latest.elapsed() > TIMEOUT {
            return Err("Kafka has sent nothing for a minute".into());
        }
    }
    Ok(delivered)
}
