//! Shares the shards of one subscription between several consumers.
//!
//! Each record goes to one consumer. The server redelivers it if it is not acknowledged in time or the consumer is
//! lost.
//!
//! `cargo run --example consumer_group`, with a server at `HSTREAM_URL` (default `hstream://127.0.0.1:6570`).

use hstreamdb::{
    Client, DeleteStreamOptions, DeleteSubscriptionOptions, HandlerResult, Record, Result, RunOptions,
    StreamOptions, SubscriptionOptions,
};
use std::{
    collections::{BTreeMap, HashSet},
    time::Duration,
};
use tokio::sync::mpsc;

const RECORDS: usize = 1_000;

#[tokio::main]
async fn main() -> Result<()> {
    let url = std::env::var("HSTREAM_URL").unwrap_or_else(|_| "hstream://127.0.0.1:6570".into());
    run(&url).await
}

/// The example; tests call it too.
pub async fn run(url: &str) -> Result<()> {
    let client = Client::connect(url).await?;
    let stream = "consumer-group";
    let subscription = "consumer-group-sub";
    // Clean up after an earlier run. A subscription outlives its stream.
    let in_any_case = DeleteSubscriptionOptions::new().force(true).ignore_missing(true);
    client.delete_subscription_with(subscription, in_any_case).await?;
    client.delete_stream(stream, DeleteStreamOptions::new().force(true).ignore_missing(true)).await?;
    client.create_stream(stream, StreamOptions::new().shard_count(8)).await?;
    let options = SubscriptionOptions::new().ack_timeout(Duration::from_secs(60));
    client.create_subscription(subscription, stream, options).await?;

    // In production, each worker is a separate process.
    let (done, mut numbers) = mpsc::unbounded_channel();
    let mut workers = Vec::new();
    for name in ["worker-1", "worker-2"] {
        let consumer = client.consumer(subscription).name(name).await?;
        let handled = consumer.clone();
        let done = done.clone();
        // Handle up to four shards concurrently, one record per shard. A failed record is retried twice. If it still
        // fails, the server redelivers it after the ack timeout.
        let options = RunOptions::new().concurrency(4).retries(2);
        let task = tokio::spawn(async move {
            handled
                .run_records_with(options, move |record, _context| {
                    let done = done.clone();
                    async move {
                        // Records with the same key arrive in order. Returning `Ok` acknowledges the record.
                        let number: usize = str::from_utf8(&record.payload)?.parse()?;
                        done.send((name, number))?;
                        HandlerResult::Ok(())
                    }
                })
                .await
        });
        workers.push((consumer, task));
    }
    let producer = client.producer(stream).await?;
    let mut receipts = Vec::new();
    for number in 0..RECORDS {
        let record = Record::raw(number.to_string()).with_key(format!("key-{}", number % 100));
        receipts.push(producer.append(record).await?);
    }
    for receipt in receipts {
        receipt.await?;
    }

    let mut handled: BTreeMap<&str, usize> = BTreeMap::new();
    let mut seen = HashSet::new();
    while seen.len() < RECORDS {
        let Some((worker, number)) = numbers.recv().await else { break };
        // Delivery is at least once: a record may be redelivered after a lost connection.
        if seen.insert(number) {
            *handled.entry(worker).or_default() += 1;
        }
    }
    println!("{handled:?}");

    // Stop gracefully: delivery ends, handlers finish, and the server confirms the last acknowledgements.
    for (consumer, task) in workers {
        let report = consumer.stop(Duration::from_secs(10)).await?;
        println!("{} has everything acknowledged: {}", consumer.name(), report.clean);
        task.await.unwrap_or(Ok(()))?;
    }
    client.close(Duration::from_secs(10)).await
}
