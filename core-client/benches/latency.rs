//! Measures append and end-to-end latency at a fixed rate.
//!
//! `cargo bench -p hstreamdb --bench latency -- URL RATE SECONDS SIZE` appends RATE records of SIZE bytes per
//! second, spread over each millisecond. It first prints the address of the node that stores and delivers them. At
//! the end it prints the median, the 99th percentile and the longest stall of both measurements, in milliseconds, as
//! JSON. Latency counts from a record's scheduled time, which avoids coordinated omission.

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use hstreamdb::{Client, RecordBatch, Result, StartFrom, StreamOptions, SubscriptionOptions};
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio::time::MissedTickBehavior;

mod pace;
use pace::{Arrivals, Pace};

const TICK: Duration = Duration::from_millis(1);

#[tokio::main]
async fn main() -> Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).filter(|arg| !arg.starts_with("--")).collect();
    let [url, rate, seconds, size] = arguments.as_slice() else {
        eprintln!("latency: give it URL RATE SECONDS SIZE");
        return Ok(());
    };
    let number = |text: &str| text.parse::<u64>().expect("a number");
    let size = number(size) as usize;

    let client = Client::builder().url(url).connect().await?;
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_nanos();
    let stream = format!("latency-{now}");
    // Up to three replicas. A single server keeps one.
    client.create_stream(&stream, StreamOptions::new().replication_factor(3)).await?;
    let subscription = subscribe(&client, &stream).await?;
    let consumer = client.consumer(&subscription).start().await?;
    let producer = client.producer(&stream).build().await?;

    let pace = Pace::start(number(rate), number(seconds));
    let consuming = tokio::spawn(async move {
        let mut delivered = Arrivals::of(pace);
        while delivered.left() > 0 {
            let batch = consumer.next_batch().await?.expect("the consumer is not stopped");
            batch.decoded()?.iter().for_each(|record| delivered.add(pace::number_of(&record.payload)));
            consumer.ack_batch(&batch)?;
        }
        consumer.stop(Duration::from_secs(30)).await?;
        Ok::<_, hstreamdb::Error>(delivered)
    });

    let mut clock = tokio::time::interval_at(pace.due(0).into(), TICK);
    clock.set_missed_tick_behavior(MissedTickBehavior::Burst);
    let (mut stored, mut under_way) = (Arrivals::of(pace), FuturesUnordered::new());
    let mut tick = 0;
    while stored.left() > 0 {
        tokio::select! {
            biased;
            Some((tick, result)) = under_way.next() => {
                let result: hstreamdb::AppendOutcome = result;
                result.into_result()?;
                pace.numbers(tick).for_each(|number| stored.add(number));
            }
            _ = clock.tick(), if tick < pace.ticks => {
                let mut batch = RecordBatch::with_capacity(pace.per_tick as usize, pace.per_tick as usize * size);
                pace.numbers(tick).for_each(|number| batch.push("", &pace::payload(number, size)));
                let receipt = producer.append_many(batch).await?;
                under_way.push(async move { (tick, receipt.await) });
                tick += 1;
            }
        }
    }
    let delivered = consuming.await.expect("the consumer does not panic")?;
    println!("{{\"append\": {}, \"delivery\": {}}}", stored.summary(), delivered.summary());
    producer.close(Duration::from_secs(30)).await?;
    client.close(Duration::from_secs(30)).await
}

/// Creates a subscription on the node that takes the appends, so that one fault affects both. Prints the node.
async fn subscribe(client: &Client, stream: &str) -> Result<String> {
    let shards = client.list_shards(stream).await?;
    let appending = client.lookup_shard(shards[0].id).await?;
    for number in 0.. {
        let name = format!("{stream}-{number}");
        let earliest = SubscriptionOptions::new().offset(StartFrom::Earliest);
        client.create_subscription(&name, stream, earliest).await?;
        if client.lookup_subscription(&name).await?.address == appending.address {
            println!("{}", appending.address);
            return Ok(name);
        }
        client.delete_subscription(&name, true).await?;
    }
    unreachable!("each node has a part of all names")
}
