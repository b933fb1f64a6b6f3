//! Compares the throughput of the JetStream store, the embedded store and plain JetStream publishing.
//!
//! `cargo bench -p hstream-jetstream --bench engines [-- SHAPE ...]` with shapes such as `1x64` (one shard, 64 KiB
//! batches); all without one. It starts NATS servers of its own: `make setup` installs the binary.
//!
//! | variable | default | meaning |
//! | --- | --- | --- |
//! | `HSTREAM_BENCH_MS` | 1000 | how long each round appends, after a tenth of that to warm up |
//! | `HSTREAM_BENCH_ROUNDS` | 5 | rounds; the alternatives take turns in changing order and the median counts |
//! | `HSTREAM_BENCH_PEERS` | 1,3 | a lone server with one copy, three peers with three copies |
//! | `HSTREAM_BENCH_SYNC` | default,always | `sync_interval` of the servers |

mod common;

use async_nats::jetstream::{self, stream};
use bytes::Bytes;
use common::{KIB, MIB, created, list, median, payload, setting};
use hstream_jetstream::{JetStreamOptions, JetStreamStore};
use hstream_store::disk::{Disk, LocalDisk};
use hstream_store::embedded::{EmbeddedOptions, EmbeddedStore};
use hstream_store::{FIRST_LSN, LogStore, NewBatch, ReadLimits, ShardSpec};
use hstream_testkit::nats::{Nats, NatsOptions};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Fetch size of the plain stream's consumer, well below the size at which the servers drop a slow consumer.
const FETCH_BYTES: usize = 8 << 20;

/// A workload: `in_flight` callers, each with one batch of `batch` bytes in flight.
#[derive(Debug, Clone, Copy)]
struct Shape {
    shards: u64,
    batch: usize,
    in_flight: u64,
}

impl Shape {
    const ALL: [Shape; 6] = [
        Shape { shards: 1, batch: KIB, in_flight: 256 },
        Shape { shards: 8, batch: KIB, in_flight: 256 },
        Shape { shards: 1, batch: 64 * KIB, in_flight: 16 },
        Shape { shards: 8, batch: 64 * KIB, in_flight: 16 },
        Shape { shards: 1, batch: 256 * KIB, in_flight: 8 },
        Shape { shards: 8, batch: 256 * KIB, in_flight: 8 },
    ];

    fn name(self) -> String {
        format!("{}x{}", self.shards, self.batch / KIB)
    }
}

fn main() {
    let wanted: Vec<String> = std::env::args().skip(1).filter(|arg| !arg.starts_with("--")).collect();
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build().expect("a runtime");
    let shapes: Vec<Shape> =
        Shape::ALL.into_iter().filter(|shape| wanted.is_empty() || wanted.contains(&shape.name())).collect();
    for peers in list("HSTREAM_BENCH_PEERS", "1,3") {
        for sync in list("HSTREAM_BENCH_SYNC", "default,always") {
            runtime.block_on(compare(peers.parse().expect("a number of peers"), &sync, &shapes));
        }
    }
}

async fn compare(peers: usize, sync: &str, shapes: &[Shape]) {
    let copies = if peers == 1 { "one server, one copy" } else { "three peers, three copies" };
    println!("{copies}, sync_interval {sync}: appended and acknowledged, MiB/s (batches/s); read, MiB/s");
    println!(
        "| shards x batch, in flight | plain publishing | JetStream engine | of plain | embedded (fdatasync) | read: plain | read: engine |"
    );
    println!("| --- | --- | --- | --- | --- | --- | --- |");
    let options = NatsOptions {
        peers,
        sync_interval: (sync != "default").then(|| sync.to_owned()),
        ..NatsOptions::for_nodes()
    };
    let nats = Nats::start(options).expect("NATS starts");
    let mut number = 0;
    let mut parts = Vec::new();
    for shape in shapes {
        let mut rates: [Vec<f64>; 5] = Default::default();
        for _ in 0..setting("HSTREAM_BENCH_ROUNDS", 5) {
            number += 1;
            let (plain, engine) = if number % 2 == 0 {
                let engine = engine(&nats, *shape, number).await;
                (plain(&nats, *shape, number).await, engine)
            } else {
                let plain = plain(&nats, *shape, number).await;
                (plain, engine(&nats, *shape, number).await)
            };
            let embedded = embedded(*shape).await;
            for (rates, rate) in rates.iter_mut().zip([plain.0, engine.0, embedded, plain.1, engine.1]) {
                rates.push(rate);
            }
        }
        let [plain, engine, embedded, plain_read, engine_read] = rates.map(median);
        parts.push(engine / plain);
        let each = |rate: f64| format!("{rate:.1} ({:.0})", rate * MIB as f64 / shape.batch as f64);
        println!(
            "| {} x {} KiB, {} | {} | {} | {:.0} % | {} | {plain_read:.0} | {engine_read:.0} |",
            shape.shards,
            shape.batch / KIB,
            shape.in_flight,
            each(plain),
            each(engine),
            100.0 * engine / plain,
            each(embedded),
        );
    }
    println!("\nof plain publishing, all shapes (geometric mean): {:.0} %\n", 100.0 * mean(&parts));
}

/// The geometric mean, which is right for ratios: twice as fast and half as fast make one.
fn mean(ratios: &[f64]) -> f64 {
    (ratios.iter().map(|ratio| ratio.ln()).sum::<f64>() / ratios.len() as f64).exp()
}

fn rate(shape: Shape, batches: u64, took: Duration) -> f64 {
    (batches * shape.batch as u64) as f64 / MIB as f64 / took.as_secs_f64()
}

/// The result of one round of appends.
#[derive(Debug, Clone, Copy)]
struct Appended {
    /// Number of batches, including the warm-up.
    batches: u64,
    /// Throughput in MiB/s, excluding the warm-up.
    rate: f64,
}

/// Runs the callers in a closed loop until the round ends.
async fn all<F>(shape: Shape, call: impl Fn(u64, Bytes) -> F + Clone + Send + 'static) -> Appended
where
    F: Future<Output = ()> + Send,
{
    let lasts = Duration::from_millis(setting("HSTREAM_BENCH_MS", 1000));
    let begin = Instant::now() + lasts / 10;
    let end = begin + lasts;
    let callers = (0..shape.in_flight).map(|caller| {
        let (call, bytes) = (call.clone(), payload(shape.batch, caller + 1));
        tokio::spawn(async move {
            let (mut round, mut before, mut counted) = (caller, 0, 0);
            loop {
                call(1 + round % shape.shards, bytes.clone()).await;
                round += shape.in_flight + 1;
                let now = Instant::now();
                if now < begin {
                    before += 1;
                    continue;
                }
                counted += 1;
                if now >= end {
                    return (before, counted, now);
                }
            }
        })
    });
    let (mut before, mut counted, mut ended) = (0, 0, begin);
    for caller in callers.collect::<Vec<_>>() {
        let (early, late, at) = caller.await.expect("ends well");
        (before, counted, ended) = (before + early, counted + late, ended.max(at));
    }
    Appended { batches: before + counted, rate: rate(shape, counted, ended - begin) }
}

/// Publishes each batch as one acknowledged message, then reads them all through a consumer.
async fn plain(nats: &Nats, shape: Shape, number: u32) -> (f64, f64) {
    let client = async_nats::connect(nats.urls()).await.expect("connects");
    let context = jetstream::new(client.clone());
    let config = stream::Config {
        name: format!("PLAIN_{number}"),
        subjects: vec![format!("plain.{number}.>")],
        num_replicas: nats.peers(),
        ..Default::default()
    };
    let stream = created(&context, config).await;
    nats.ready().await.expect("leaders");
    let publishing = context.clone();
    let written = all(shape, move |shard, bytes| {
        let context = publishing.clone();
        async move {
            let sent = context.publish(format!("plain.{number}.{shard}"), bytes).await.expect("is sent");
            sent.await.expect("is acknowledged");
        }
    });
    let written = written.await;
    let start = Instant::now();
    let consumer = jetstream::consumer::pull::Config {
        ack_policy: jetstream::consumer::AckPolicy::None,
        ..Default::default()
    };
    let consumer = stream.create_consumer(consumer).await.expect("a consumer");
    nats.ready().await.expect("leaders");
    let at_a_time = (FETCH_BYTES / shape.batch).min(1024);
    let messages = consumer.stream().max_messages_per_batch(at_a_time).messages().await;
    let mut messages = messages.expect("messages");
    for _ in 0..written.batches {
        let message = futures::StreamExt::next(&mut messages).await.expect("goes on").expect("comes");
        assert_eq!(message.payload.len(), shape.batch);
    }
    let read = rate(shape, written.batches, start.elapsed());
    drop(messages);
    context.delete_stream(format!("PLAIN_{number}")).await.expect("is deleted");
    (written.rate, read)
}

async fn append_all(log: &Arc<dyn LogStore>, shape: Shape) -> Appended {
    let log = log.clone();
    all(shape, move |shard, bytes| {
        let log = log.clone();
        async move {
            let batch = NewBatch { bytes, records: 1, producer: None };
            log.append(shard, batch).await.expect("is stored");
        }
    })
    .await
}

fn specs(shape: Shape, replicas: usize) -> Vec<ShardSpec> {
    let replicas = u32::try_from(replicas).unwrap_or(1);
    (1..=shape.shards).map(|shard| ShardSpec { shard, retention_secs: 0, replicas }).collect()
}

async fn engine(nats: &Nats, shape: Shape, number: u32) -> (f64, f64) {
    let open = || {
        let url = nats.store_url(&format!("bench-{number}")).parse().expect("an address");
        JetStreamStore::open(JetStreamOptions::new(url))
    };
    let store = open().await.expect("the store opens");
    let log = store.log();
    log.create_shards(&specs(shape, nats.peers())).await.expect("creates");
    nats.ready().await.expect("leaders");
    let written = append_all(&log, shape).await;
    // Read through a second node, whose cache is cold.
    let other = open().await.expect("the store opens again");
    let shards: Vec<_> = (1..=shape.shards).collect();
    other.log().catch_up(&shards).await.expect("catches up");
    let start = Instant::now();
    let reads = (1..=shape.shards).map(|shard| tokio::spawn(read_shard(other.log(), shard)));
    let mut bytes = 0;
    for read in reads.collect::<Vec<_>>() {
        bytes += read.await.expect("ends well");
    }
    assert_eq!(bytes, written.batches * shape.batch as u64, "nothing is lost or doubled");
    let read = rate(shape, written.batches, start.elapsed());
    log.delete_shards(&shards).await.expect("deletes");
    other.close().await;
    store.close().await;
    (written.rate, read)
}

/// Reads a shard from its first batch to its tail and returns the number of bytes.
async fn read_shard(log: Arc<dyn LogStore>, shard: u64) -> u64 {
    let limits = ReadLimits { max_batches: 1024, max_bytes: 1 << 20 };
    let tail = log.tail(shard).expect("a tail");
    let (mut from, mut bytes) = (FIRST_LSN, 0);
    while from <= tail {
        let chunk = log.read(shard, from, limits).await.expect("reads");
        assert!(chunk.gap.is_none_or(|gap| gap.from == FIRST_LSN), "nothing is lost: {:?}", chunk.gap);
        bytes += chunk.batches.iter().map(|batch| batch.bytes.len() as u64).sum::<u64>();
        assert!(chunk.next > from, "it goes on");
        from = chunk.next;
    }
    bytes
}

async fn embedded(shape: Shape) -> f64 {
    let base = std::env::var_os("HSTREAM_BENCH_DIR").map_or_else(std::env::temp_dir, PathBuf::from);
    let dir = tempfile::tempdir_in(base).expect("a directory for the benchmark");
    let disk = Arc::new(LocalDisk::open(dir.path()).expect("the directory can be used")) as Arc<dyn Disk>;
    let store = EmbeddedStore::open(disk, EmbeddedOptions::default()).await.expect("the store opens");
    let log = store.log();
    log.create_shards(&specs(shape, 1)).await.expect("creates");
    let written = append_all(&log, shape).await;
    store.close().await;
    written.rate
}
