//! The Rust baseline for the benchmarks of the bindings. It runs the same workload on the core client.
//!
//! `cargo bench -p hstreamdb --bench yardstick -- URL RECORDS SIZE [SHARDS]` appends RECORDS records of SIZE bytes
//! to a new stream in batches, and to another stream one by one. It then consumes and reads them. For each step it
//! prints the records per second and this process's CPU microseconds per record, as JSON. With SHARDS, every record
//! of the first stream has its own key. With `--idempotency-keys`, every record has its own idempotency key of 36
//! bytes.

use hstreamdb::{
    Client, Producer, Receipt, Record, RecordBatch, Result, StartFrom, StreamOptions, SubscriptionOptions,
};
use std::{
    collections::VecDeque,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

mod work;
use work::{CALL, Clock, Received};

/// Number of receipt groups that are awaited concurrently, as in `dev/benches/node/work.mjs`.
const WINDOW: usize = 20;

#[tokio::main]
async fn main() -> Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).filter(|arg| !arg.starts_with("--")).collect();
    let [url, count, size, shards @ ..] = arguments.as_slice() else {
        // A plain `cargo bench` passes no arguments, so there is nothing to run.
        eprintln!("yardstick: give it URL RECORDS SIZE");
        return Ok(());
    };
    let (count, size): (usize, usize) = (count.parse().expect("a number"), size.parse().expect("a number"));
    let payloads = work::payloads(count, size);
    let shards: Option<u32> = shards.first().map(|shards| shards.parse().expect("a number"));
    let key = |number: usize| shards.map(|_| number.to_string()).unwrap_or_default();
    let keys: Vec<String> = (0..count).map(key).collect();
    let keyed = if std::env::args().any(|arg| arg == "--idempotency-keys") { count } else { 0 };
    let idempotency_keys: Vec<String> = (0..keyed).map(|number| format!("{number:036}")).collect();

    let client = Client::builder().url(url).connect().await?;
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_nanos();
    let stream = format!("yardstick-{now}");
    // Up to three replicas. A single server keeps one.
    let copies = StreamOptions::new().replication_factor(3);
    client.create_stream(&stream, copies.shard_count(shards.unwrap_or(1))).await?;
    client
        .create_subscription(&stream, &stream, SubscriptionOptions::new().offset(StartFrom::Earliest))
        .await?;

    let appending = Clock::start();
    let producer = open(&client, &stream).await?;
    let mut receipts = Vec::new();
    let mut unused_keys = idempotency_keys.iter();
    for (payloads, keys) in payloads.chunks(CALL).zip(keys.chunks(CALL)) {
        let mut batch = RecordBatch::with_capacity(payloads.len(), 0);
        keys.iter().zip(payloads).for_each(|(key, payload)| batch.push(key, payload));
        (0..batch.len()).zip(&mut unused_keys).for_each(|(index, key)| batch.set_idempotency_key(index, key));
        receipts.push(producer.append_many(batch).await?);
    }
    for receipt in receipts {
        receipt.await.into_result()?;
    }
    producer.close(Duration::from_secs(30)).await?;
    let appended_many = appending.stop(count);

    let singles = format!("{stream}-singles");
    client.create_stream(&singles, copies).await?;
    let appending = Clock::start();
    append_singly(&open(&client, &singles).await?, &payloads, &idempotency_keys).await?;
    let appended = appending.stop(count);
    client.delete_stream(&singles, Default::default()).await?;

    let mut received = Received::of(&payloads);
    let consuming = Clock::start();
    let consumer = client.consumer(&stream).start().await?;
    while received.left() > 0 {
        let batch = consumer.next_batch().await?.expect("the consumer is not stopped");
        batch.decoded()?.iter().for_each(|record| received.add(&record.payload));
        consumer.ack_batch(&batch)?;
    }
    consumer.stop(Duration::from_secs(30)).await?;
    let consumed = consuming.stop(count);

    let mut received = Received::of(&payloads);
    let reading = Clock::start();
    let reader = client.stream_reader(&stream).open().await?;
    while received.left() > 0 {
        let batch = reader.next_batch().await?.expect("it has no end");
        batch.decoded()?.iter().for_each(|record| received.add(&record.payload));
    }
    let read = reading.stop(count);
    println!(
        "{{\"append_buffered\": {appended_many}, \"append\": {appended}, \"consume\": {consumed}, \"read\": {read}}}"
    );
    client.close(Duration::from_secs(30)).await?;
    Ok(())
}

async fn open(client: &Client, stream: &str) -> Result<Producer> {
    client.producer(stream).build().await
}

async fn append_singly(producer: &Producer, payloads: &[Vec<u8>], idempotency_keys: &[String]) -> Result<()> {
    let mut unused_keys = idempotency_keys.iter();
    let mut groups: VecDeque<Vec<Receipt>> = VecDeque::new();
    for payloads in payloads.chunks(CALL) {
        let mut receipts = Vec::with_capacity(payloads.len());
        for payload in payloads {
            let mut record = Record::raw(payload.clone());
            if let Some(key) = unused_keys.next() {
                record = record.with_idempotency_key(key);
            }
            receipts.push(producer.append(record).await?);
        }
        groups.push_back(receipts);
        if groups.len() > WINDOW
            && let Some(oldest) = groups.pop_front()
        {
            for receipt in oldest {
                receipt.await?;
            }
        }
    }
    for receipt in groups.into_iter().flatten() {
        receipt.await?;
    }
    producer.close(Duration::from_secs(30)).await?;
    Ok(())
}
