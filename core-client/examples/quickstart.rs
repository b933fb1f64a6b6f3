//! Creates a stream, appends a record and consumes it. This is the program of `docs/quickstart/rust.md`.
//!
//! `cargo run -p hstreamdb --example quickstart`, with a server on this machine.

use hstreamdb::{Client, Record, StartFrom, StreamOptions, SubscriptionOptions};
use std::time::Duration;

#[tokio::main]
async fn main() -> hstreamdb::Result<()> {
    run("hstream://127.0.0.1:6570").await
}

pub async fn run(url: &str) -> hstreamdb::Result<()> {
    let client = Client::connect(url).await?;
    if !client.stream_exists("orders").await? {
        client.create_stream("orders", StreamOptions::new().shard_count(4)).await?;
        let earliest = SubscriptionOptions::new().offset(StartFrom::Earliest);
        client.create_subscription("billing", "orders", earliest).await?;
    }

    let producer = client.producer("orders").build().await?;
    let record = Record::hrecord_json(r#"{"item": "apples", "count": 2}"#)?.with_key("customer-7");
    let receipt = producer.append(record).await?;
    println!("stored as {}", receipt.await?);

    let consumer = client.consumer("billing").start().await?;
    if let Some(batch) = consumer.next_batch().await? {
        for record in batch.records()? {
            println!("received {} {}", record.key, record.to_json()?);
        }
        consumer.ack_batch(&batch)?;
    }
    client.close(Duration::from_secs(10)).await
}
