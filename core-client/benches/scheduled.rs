//! Measures a subscription with many scheduled records, each with a time of its own.
//!
//! `cargo bench -p hstreamdb --bench scheduled -- KIND RECORDS [STORE_URL]` starts a server. `KIND` is `plain`,
//! `shared` or `strict`. The stream has one shard, and its one worker has an empty handler.

use hstream_testkit::{ServerOptions, ServerProcess, Store, free_port};
use hstreamdb::{Client, Consumer, Producer, RecordBatch, Result, StreamOptions, SubscriptionOptions};
use parking_lot::Mutex;
use std::time::{Duration, Instant, UNIX_EPOCH};
use std::{convert::Infallible, ops::Range, sync::Arc};
use tokio::time::sleep;

const RECORD_BYTES: usize = 100;
const CALL_RECORDS: usize = 1000;
const KEYS: usize = 10_000;
const HOUR_MS: i64 = 3_600_000;
const AT_ONCE: Range<i64> = 0..0;

/// The milliseconds from the due time of each handled record to its start.
type Lateness = Arc<Mutex<Vec<i64>>>;

fn now_ms() -> i64 {
    UNIX_EPOCH.elapsed().expect("a valid clock").as_millis() as i64
}

struct Bench {
    producer: Producer,
    lateness: Lateness,
}

impl Bench {
    /// Appends records with random delays. Each payload begins with its due time.
    async fn append(&self, records: usize, delays_ms: Range<i64>) -> Result<()> {
        for first in (0..records).step_by(CALL_RECORDS) {
            let (mut batch, mut payload, now_ms) =
                (RecordBatch::with_capacity(CALL_RECORDS, 0), [0; RECORD_BYTES], now_ms());
            for index in 0..CALL_RECORDS.min(records - first) {
                let due_ms = (!delays_ms.is_empty()).then(|| now_ms + rand::random_range(delays_ms.clone()));
                payload[..8].copy_from_slice(&due_ms.unwrap_or(now_ms).to_le_bytes());
                batch.push(&((first + index) % KEYS).to_string(), &payload);
                due_ms.into_iter().for_each(|due_ms| batch.set_deliver_at_ms(index, due_ms));
            }
            self.producer.append_many(batch).await?.await.into_result()?;
        }
        Ok(())
    }

    /// Appends records, waits until they are handled, and prints the time and their lateness.
    async fn measure(&self, name: &str, records: usize, delays_ms: Range<i64>) -> Result<()> {
        let began = Instant::now();
        self.append(records, delays_ms).await?;
        while self.lateness.lock().len() < records {
            sleep(Duration::from_millis(2)).await;
        }
        let (time, mut lateness) = (began.elapsed(), std::mem::take(&mut *self.lateness.lock()));
        lateness.sort_unstable();
        let [min, median, p99, max] = [0, 50, 99, 100].map(|percent| lateness[(records - 1) * percent / 100]);
        assert!(min >= 0 && lateness.len() == records, "a record was early or repeated");
        println!("{name}: {records} in {time:.2?}; late by {median} ms, p99 {p99} ms, at most {max} ms");
        Ok(())
    }

    async fn start_worker(&self, client: &Client) -> Result<Consumer> {
        let (consumer, lateness) = (client.consumer("s").start().await?, self.lateness.clone());
        let worker = consumer.clone();
        tokio::spawn(async move {
            let run = worker.run_records_with(hstreamdb::RunOptions::new(), move |record, _| {
                let due_ms = i64::from_le_bytes(*record.payload.first_chunk().expect("a time"));
                lateness.lock().push(now_ms() - due_ms);
                async { Ok::<_, Infallible>(()) }
            });
            run.await.expect("the consumer runs until it is stopped");
        });
        Ok(consumer)
    }
}

fn print_memory(server: &ServerProcess) {
    let status = std::fs::read_to_string(format!("/proc/{}/status", server.id())).unwrap_or_default();
    status.lines().filter(|line| line.starts_with("RssAnon")).for_each(|line| println!("  server {line}"));
}

#[tokio::main]
async fn main() -> Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).filter(|arg| !arg.starts_with("--")).collect();
    let [kind, records, store @ ..] = arguments.as_slice() else {
        eprintln!("scheduled: give it KIND RECORDS [STORE_URL]");
        return Ok(());
    };
    let (records, folder) = (records.parse().expect("a number"), tempfile::tempdir().expect("a folder"));
    let store = store.first().cloned().map_or(Store::Embedded, Store::At);
    let options = ServerOptions { store, port: free_port(), ..ServerOptions::new(folder.path()) };
    let server = ServerProcess::start(&options).expect("a server");
    let client = Client::builder().url(server.url()).connect().await?;
    client.create_stream("s", StreamOptions::new().shard_count(1)).await?;
    let subscription = SubscriptionOptions::new().shared(kind != "plain").strict_order(kind == "strict");
    client.create_subscription("s", "s", subscription).await?;
    let bench = Bench { producer: client.producer("s").build().await?, lateness: Lateness::default() };
    let worker = bench.start_worker(&client).await?;
    for _ in 0..3 {
        bench.measure("other records, while none waits", records, AT_ONCE).await?;
    }
    print_memory(&server);

    let began = Instant::now();
    bench.append(records, HOUR_MS..20 * HOUR_MS).await?;
    println!("scheduled for the next 20 hours: {records} in {:.2?}", began.elapsed());
    for _ in 0..3 {
        bench.measure("other records, while these wait", records, AT_ONCE).await?;
    }
    print_memory(&server);

    worker.stop(Duration::from_secs(30)).await?;
    server.kill().expect("a running server");
    let (server, began) = (ServerProcess::start(&options).expect("a server"), Instant::now());
    let client = Client::builder().url(server.url()).connect().await?;
    let bench = Bench { producer: client.producer("s").build().await?, ..bench };
    let worker = bench.start_worker(&client).await?;
    bench.measure("after a crash", 1, AT_ONCE).await?;
    println!("  {:.2?} after the server was ready", began.elapsed());
    bench.measure("due within a minute", records, 5000..65_000).await?;
    print_memory(&server);
    assert_eq!(client.subscription_status("s").await?.scheduled_records, records as u64);
    worker.stop(Duration::from_secs(30)).await.map(drop)
}
