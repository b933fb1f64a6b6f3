//! The client of `make compare ARGS=--network`, with default settings.
//!
//! `cargo bench -p hstreamdb --bench network -- STEP SERVER VIA STREAM RECORDS SIZE [SHARDS]` runs one step. SERVER is
//! the `host:port` that the node advertises, and all connections go to VIA instead.
//!
//! - `append` creates a stream and appends in bulk. With SHARDS, every record has its own key.
//! - `append-rows` does so with objects of one text field, for `select`.
//! - `append-all-but-last` creates a stream and awaits each append. `append-last` appends the remaining record.
//! - `consume`, `read` and `select` fail if a record is changed or repeated. `read` and `select` also fail if one is
//!   missing, while `consume` waits for it.
//!
//! Each step prints the records per second and this process's CPU microseconds per record, as JSON.

use base64::{Engine, engine::general_purpose::STANDARD};
use hstreamdb::{
    Client, HRecord, Offset, Record, RecordBatch, Result, StartFrom, StreamOptions, SubscriptionOptions,
};
use std::time::Duration;

mod work;
use work::{CALL, Clock, Received};

const TIMEOUT: Duration = Duration::from_secs(30);

#[tokio::main]
async fn main() -> Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).filter(|arg| !arg.starts_with("--")).collect();
    let [step, server, via, stream, count, size, shards @ ..] = arguments.as_slice() else {
        // A plain `cargo bench` passes no arguments, so there is nothing to run.
        eprintln!("network: give it STEP SERVER VIA STREAM RECORDS SIZE");
        return Ok(());
    };
    let (count, size): (usize, usize) = (count.parse().expect("a number"), size.parse().expect("a number"));
    let shards: Option<u32> = shards.first().map(|shards| shards.parse().expect("a number"));
    // A row has its payload in base64, which makes SIZE characters.
    let has_rows = matches!(step.as_str(), "append-rows" | "select");
    let payloads = work::payloads(count, if has_rows { size / 4 * 3 } else { size });
    let (last, others) = payloads.split_last().expect("at least one record");

    let client =
        Client::builder().url(format!("hstream://{via}")).host_mapping(server, via).connect().await?;
    if matches!(step.as_str(), "append" | "append-rows" | "append-all-but-last") {
        client.create_stream(stream, StreamOptions::new().shard_count(shards.unwrap_or(1))).await?;
    }
    let figures = match step.as_str() {
        "append" if shards.is_some() => append(&client, stream, &payloads, push_with_key).await?,
        "append" => append(&client, stream, &payloads, |batch, payload| batch.push("", payload)).await?,
        "append-rows" => append(&client, stream, &payloads, push_row).await?,
        "append-all-but-last" => append_awaited(&client, stream, others).await?,
        "append-last" => append_awaited(&client, stream, std::slice::from_ref(last)).await?,
        "consume" => consume(&client, stream, &payloads).await?,
        "read" => read(&client, stream, &payloads).await?,
        "select" => select(&client, stream, &payloads).await?,
        _ => panic!("unknown step {step}"),
    };
    println!("{{\"{step}\": {figures}}}");
    client.close(TIMEOUT).await
}

fn push_with_key(batch: &mut RecordBatch, payload: &[u8]) {
    batch.push(&work::number_of(payload).to_string(), payload);
}

fn push_row(batch: &mut RecordBatch, payload: &[u8]) {
    let row = serde_json::json!({ "payload": STANDARD.encode(payload) });
    batch.push_record(&Record::hrecord(&HRecord::from_serialize(&row).expect("an object")));
}

async fn append(
    client: &Client,
    stream: &str,
    payloads: &[Vec<u8>],
    push: fn(&mut RecordBatch, &[u8]),
) -> Result<String> {
    let clock = Clock::start();
    let producer = client.producer(stream).build().await?;
    let mut receipts = Vec::new();
    for payloads in payloads.chunks(CALL) {
        let mut batch = RecordBatch::with_capacity(payloads.len(), 0);
        payloads.iter().for_each(|payload| push(&mut batch, payload));
        receipts.push(producer.append_many(batch).await?);
    }
    for receipt in receipts {
        receipt.await.into_result()?;
    }
    producer.close(TIMEOUT).await?;
    Ok(clock.stop(payloads.len()))
}

async fn append_awaited(client: &Client, stream: &str, payloads: &[Vec<u8>]) -> Result<String> {
    let clock = Clock::start();
    let producer = client.producer(stream).build().await?;
    for payload in payloads {
        producer.append(Record::raw(payload.clone())).await?.await?;
    }
    producer.close(TIMEOUT).await?;
    Ok(clock.stop(payloads.len()))
}

async fn consume(client: &Client, stream: &str, payloads: &[Vec<u8>]) -> Result<String> {
    let subscription = format!("network-{}", std::process::id());
    let options = SubscriptionOptions::new().offset(StartFrom::Earliest);
    client.create_subscription(&subscription, stream, options).await?;
    let mut received = Received::of(payloads);

    let clock = Clock::start();
    let consumer = client.consumer(&subscription).start().await?;
    while received.left() > 0 {
        let batch = consumer.next_batch().await?.expect("the consumer is not stopped");
        batch.decoded()?.iter().for_each(|record| received.add(&record.payload));
        consumer.ack_batch(&batch)?;
    }
    let report = consumer.stop(TIMEOUT).await?;
    let figures = clock.stop(payloads.len());

    assert!(report.clean && report.unsent_acks == 0, "the server did not confirm all acks: {report:?}");
    client.delete_subscription(&subscription, true).await?;
    Ok(figures)
}

async fn read(client: &Client, stream: &str, payloads: &[Vec<u8>]) -> Result<String> {
    let mut received = Received::of(payloads);
    let clock = Clock::start();
    let reader = client.stream_reader(stream).until(Offset::Latest).open().await?;
    while let Some(batch) = reader.next_batch().await? {
        batch.decoded()?.iter().for_each(|record| received.add(&record.payload));
    }
    assert_eq!(received.left(), 0, "records were lost");
    Ok(clock.stop(payloads.len()))
}

async fn select(client: &Client, stream: &str, payloads: &[Vec<u8>]) -> Result<String> {
    let mut received = Received::of(payloads);
    let clock = Clock::start();
    let mut rows = client.select(&format!("SELECT payload FROM {stream}"), &Default::default()).await?;
    while let Some(row) = rows.next().await? {
        received.add(&STANDARD.decode(row["payload"].as_str().expect("text")).expect("base64"));
    }
    assert_eq!(received.left(), 0, "rows were lost");
    Ok(clock.stop(payloads.len()))
}
