//! Replays a stream: all existing records, the records of one key, and from a saved position. Readers store no state
//! on the server and do not affect subscriptions.
//!
//! `cargo run --example replay`, with a server at `HSTREAM_URL` (default `hstream://127.0.0.1:6570`).

use hstreamdb::{Client, DeleteStreamOptions, Offset, Record, Result, StreamOptions, StreamPosition};
use std::{collections::BTreeMap, time::Duration};

#[tokio::main]
async fn main() -> Result<()> {
    let url = std::env::var("HSTREAM_URL").unwrap_or_else(|_| "hstream://127.0.0.1:6570".into());
    run(&url).await
}

/// The example; tests call it too.
pub async fn run(url: &str) -> Result<()> {
    let client = Client::connect(url).await?;
    let stream = "replay";
    client.delete_stream(stream, DeleteStreamOptions::new().force(true).ignore_missing(true)).await?;
    client.create_stream(stream, StreamOptions::new().shard_count(3)).await?;
    let producer = client.producer(stream).await?;
    let mut receipts = Vec::new();
    for number in 0..1_000u32 {
        let account = format!("account-{}", number % 7);
        receipts.push(producer.append(Record::raw(number.to_string()).with_key(account)).await?);
    }
    for receipt in receipts {
        receipt.await?;
    }

    // Read all existing records. The end is fixed when the reader opens, so the loop ends even while producers
    // append. Records with the same key arrive in order; there is no order across shards.
    let mut balances: BTreeMap<String, u64> = BTreeMap::new();
    let reader = client.stream_reader(stream).from(Offset::Earliest).until(Offset::Latest).await?;
    while let Some(batch) = reader.next_batch().await? {
        for record in batch.records()? {
            let amount: u64 = String::from_utf8_lossy(&record.payload).parse().unwrap_or(0);
            *balances.entry(record.key.to_string()).or_default() += amount;
        }
    }
    println!("{balances:?}");

    // Save the position as text. A later run, in any language, can resume from it.
    let kept = reader.position().to_string();
    producer.append(Record::raw("5").with_key("account-3")).await?.await?;
    let since: StreamPosition = kept.parse()?;
    let reader = client.stream_reader(stream).from(since).until(Offset::Latest).await?;
    let mut later = 0;
    while let Some(batch) = reader.next_batch().await? {
        later += batch.len();
    }
    println!("{later} since then");

    // Read one key. The server filters the records.
    let reader = client.key_reader(stream, "account-3").await?;
    let mut seen = 0;
    while let Some(batch) = reader.next_batch().await? {
        seen += batch.len();
    }
    println!("account-3 has {seen} records");

    // Read in two parts, resuming from the saved position.
    let reader = client.stream_reader(stream).max_batches(2).until(Offset::Latest).await?;
    let mut today = 0;
    while let Some(batch) = reader.next_batch().await? {
        today += batch.len();
    }
    let kept = reader.position().to_string();
    let position: StreamPosition = kept.parse()?;
    let reader = client.stream_reader(stream).from(position).until(Offset::Latest).await?;
    let mut tomorrow = 0;
    while let Some(batch) = reader.next_batch().await? {
        tomorrow += batch.len();
    }
    println!("{today} records read, {tomorrow} behind {kept}");
    client.close(Duration::from_secs(10)).await
}
