//! Creates a stream, appends a record and processes it. This is the program of `docs/getting-started/rust.md`.
//!
//! `cargo run -p hstreamdb --example quickstart`, with a server on this machine.

use hstreamdb::{Client, Consumer, ReceivedRecord, Record, Result, StreamOptions, SubscriptionOptions};
use std::time::Duration;

#[tokio::main]
async fn main() -> Result<()> {
    run("hstream://127.0.0.1:6570").await
}

pub async fn run(url: &str) -> Result<()> {
    let client = Client::connect(url).await?;
    client.create_stream("orders", StreamOptions::new()).await?;
    client.create_subscription("billing", "orders", SubscriptionOptions::new()).await?;

    let producer = client.producer("orders").await?;
    let record = Record::hrecord_json(r#"{"item": "apples", "count": 2}"#)?.with_key("customer-7");
    let receipt = producer.append(record).await?;
    println!("stored as {}", receipt.await?);

    let consumer = client.consumer("billing").await?;
    consumer.stop_on_signal(Duration::from_secs(30))?;
    let handle = consumer.clone();
    consumer.run_records(move |record, _context| bill(record, handle.clone())).await?;
    client.close(Duration::from_secs(10)).await
}

async fn bill(record: ReceivedRecord, consumer: Consumer) -> Result<()> {
    println!("received {} {}", record.key, record.to_plain()?["item"]);
    // A worker would keep running.
    consumer.stop(Duration::from_secs(10)).await?;
    Ok(())
}
