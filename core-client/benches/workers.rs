//! Measures `run_records` for `make compare ARGS=--workers`.
//!
//! `cargo bench -p hstreamdb --bench workers -- STEP URL STREAM RECORDS` runs one step:
//!
//! - `append-bulk` and `append-singly` create a stream of one shard, with batches of 500 records or of one.
//! - `jobs` and `strict-jobs` consume it with jobs of 20 ms, on a new shared subscription.
//! - `empty` consumes it with one empty handler. With `failing-key`, that handler always fails for one of the keys.
//!
//! The consuming steps print the records per second, this process's CPU microseconds per record and the mean job
//! time, as JSON.

use futures::future::try_join_all;
use hstreamdb::{
    Client, Record, RecordBatch, Result, RunOptions, StartFrom, StreamOptions, SubscriptionOptions,
};
use std::{sync::Arc, time::Duration};

mod jobs;
mod work;
use jobs::{HANDLERS, Jobs, KEYS, RECORD_BYTES, WINDOW, WORKERS};
use work::{CALL, Clock};

const TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, PartialEq)]
enum Workload {
    Empty,
    FailingKey,
    Jobs,
    StrictJobs,
}

#[tokio::main]
async fn main() -> Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).filter(|arg| !arg.starts_with("--")).collect();
    let [step, url, stream, count] = arguments.as_slice() else {
        // A plain `cargo bench` passes no arguments, so there is nothing to run.
        eprintln!("workers: give it STEP URL STREAM RECORDS");
        return Ok(());
    };
    jobs::exit_on_panic();
    let count: usize = count.parse().expect("a number");
    let client = Client::builder().url(url).connect().await?;
    match step.as_str() {
        "append-bulk" => append_bulk(&client, stream, count).await?,
        "append-singly" => append_singly(&client, stream, count).await?,
        "empty" => consume(&client, url, stream, count, Workload::Empty).await?,
        "failing-key" => consume(&client, url, stream, count, Workload::FailingKey).await?,
        "jobs" => consume(&client, url, stream, count, Workload::Jobs).await?,
        "strict-jobs" => consume(&client, url, stream, count, Workload::StrictJobs).await?,
        _ => panic!("unknown step {step}"),
    }
    client.close(TIMEOUT).await?;
    Ok(())
}

fn key_of(payload: &[u8]) -> String {
    (work::number_of(payload) % KEYS).to_string()
}

async fn append_bulk(client: &Client, stream: &str, count: usize) -> Result<()> {
    client.create_stream(stream, StreamOptions::new().shard_count(1)).await?;
    let producer = client.producer(stream).build().await?;
    for payloads in work::payloads(count, RECORD_BYTES).chunks(CALL) {
        let mut batch = RecordBatch::with_capacity(payloads.len(), 0);
        payloads.iter().for_each(|payload| batch.push(&key_of(payload), payload));
        // Waiting keeps the producer from joining calls into larger batches.
        producer.append_many(batch).await?.await.into_result()?;
    }
    producer.close(TIMEOUT).await?;
    Ok(())
}

async fn append_singly(client: &Client, stream: &str, count: usize) -> Result<()> {
    client.create_stream(stream, StreamOptions::new().shard_count(1)).await?;
    let producer = client.producer(stream).batch_max_records(1).max_inflight_per_shard(32).build().await?;
    for payloads in work::payloads(count, RECORD_BYTES).chunks(CALL) {
        let mut receipts = Vec::with_capacity(payloads.len());
        for payload in payloads {
            receipts.push(producer.append(Record::raw(payload.clone()).with_key(key_of(payload))).await?);
        }
        for receipt in receipts {
            assert_eq!(receipt.await?.batch_index, 0, "each record must have its own batch");
        }
    }
    producer.close(TIMEOUT).await?;
    Ok(())
}

async fn consume(admin: &Client, url: &str, stream: &str, count: usize, workload: Workload) -> Result<()> {
    let is_strict = workload == Workload::StrictJobs;
    let options = SubscriptionOptions::new().offset(StartFrom::Earliest);
    let (options, workers, handlers) = match workload {
        Workload::Empty | Workload::FailingKey => (options.max_unacked_records(WINDOW), 1, 1),
        Workload::Jobs | Workload::StrictJobs => {
            (options.shared(true).strict_order(is_strict), WORKERS, HANDLERS)
        }
    };
    let subscription = format!("rust-{}", std::process::id());
    admin.create_subscription(&subscription, stream, options).await?;
    let clients = try_join_all((0..workers).map(|_| Client::builder().url(url).connect())).await?;
    let jobs = Arc::new(Jobs::new(count, is_strict));
    if workload == Workload::FailingKey {
        // These are never handled.
        work::payloads(count, RECORD_BYTES).iter().step_by(KEYS).for_each(|payload| jobs.check(payload));
    }

    let clock = Clock::start();
    let consumers = try_join_all(clients.iter().map(|client| client.consumer(&subscription).start())).await?;
    for consumer in &consumers {
        let (consumer, jobs) = (consumer.clone(), Arc::clone(&jobs));
        tokio::spawn(async move {
            let run = consumer.run_records_with(RunOptions::new().concurrency(handlers), move |record, _| {
                let jobs = Arc::clone(&jobs);
                async move {
                    match workload {
                        Workload::FailingKey if &*record.key == "0" => return Err("the key fails"),
                        Workload::Empty | Workload::FailingKey => jobs.check(&record.payload),
                        Workload::Jobs | Workload::StrictJobs => jobs.run(&record.payload).await,
                    }
                    Ok(())
                }
            });
            run.await.expect("the consumer runs until it is stopped");
        });
    }
    jobs.complete().await;
    for report in try_join_all(consumers.iter().map(|consumer| consumer.stop(TIMEOUT))).await? {
        assert!(report.clean && report.unsent_acks == 0, "the server did not confirm all acks: {report:?}");
    }
    jobs.report(&clock.stop(count));

    try_join_all(clients.iter().map(|client| client.close(TIMEOUT))).await?;
    admin.delete_subscription(&subscription, true).await
}
