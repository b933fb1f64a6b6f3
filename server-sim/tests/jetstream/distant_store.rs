//! Tests of a node that restarts after a crash, with NATS far away.

use crate::support::*;
use hstream_testkit::nats::{Nats, NatsOptions};
use hstream_testkit::{Flow, Link, ServerOptions, ServerProcess, Store, Way};
use hstreamdb::{Offset, StartFrom, SubscriptionOptions};
use std::time::{Duration, Instant};

/// A node, and its link to one NATS server.
struct Site {
    node: ServerProcess,
    options: ServerOptions,
    link: Link,
    _nats: Nats,
    _dir: tempfile::TempDir,
}

impl Site {
    async fn start() -> Site {
        let (dir, nats) = (tempfile::tempdir().unwrap(), Nats::start(NatsOptions::for_nodes()).unwrap());
        let link = Link::start(nats.port(0), 1).await.unwrap();
        let store = Store::At(format!("nats://{}/distant", link.address()));
        let options = ServerOptions { store, ..ServerOptions::new(dir.path()) };
        Site { node: start(&options).await, options, link, _nats: nats, _dir: dir }
    }

    fn set_round_trip(&self, time: Duration) {
        for way in [Way::ToServer, Way::ToClient] {
            self.link.set(way, Flow { latency: time / 2, ..Flow::default() });
        }
    }

    async fn crash_and_restart(self) -> Site {
        self.node.kill().unwrap();
        Site { node: start(&self.options).await, ..self }
    }
}

async fn start(options: &ServerOptions) -> ServerProcess {
    let options = options.clone();
    tokio::task::spawn_blocking(move || ServerProcess::start(&options).unwrap()).await.unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn first_append_after_a_crash_succeeds_without_a_retry() {
    const APPENDS: u64 = 250;
    let site = Site::start().await;
    let mut client = connect(site.node.port()).await;
    let shard = create(&mut client, "s", 1).await[0];
    let mut ids = Vec::new();
    for sequence in 0..APPENDS {
        ids = client.append(stamped(shard, 0, sequence, "x")).await.unwrap().into_inner().record_ids;
    }
    site.set_round_trip(Duration::from_millis(20));
    let site = site.crash_and_restart().await;

    let ready = Instant::now();
    let mut client = connect(site.node.port()).await;
    client.append(stamped(shard, 0, APPENDS, "new")).await.unwrap();
    println!("the first append was acknowledged {:.0?} after the node was ready", ready.elapsed());
    let repeated = client.append(stamped(shard, 0, APPENDS - 1, "x")).await.unwrap();
    assert_eq!(repeated.into_inner().record_ids, ids);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn readers_and_consumers_need_far_fewer_round_trips_than_there_are_shards() {
    const SHARDS: u32 = 200;
    const ROUND_TRIP: Duration = Duration::from_millis(100);
    let site = Site::start().await;
    let mut raw = connect(site.node.port()).await;
    for stream in ["read", "consumed"] {
        // One at a time: on a slow disk, an append would time out behind the syncs of all others.
        for shard in create(&mut raw, stream, SHARDS).await {
            append(&mut raw, shard, "x").await;
        }
    }
    let site = site.crash_and_restart().await;
    let client = hstreamdb::Client::connect(&site.node.url()).await.unwrap();
    let options = SubscriptionOptions::new().offset(StartFrom::Earliest);
    client.create_subscription("sub", "consumed", options).await.unwrap();
    site.set_round_trip(ROUND_TRIP);

    let (began, mut records) = (Instant::now(), 0);
    let reader = client.stream_reader("read").until(Offset::Latest).open().await.unwrap();
    while let Some(batch) = reader.next_batch().await.unwrap() {
        records += batch.records().unwrap().len();
    }
    let reading = began.elapsed();
    assert_eq!(records, SHARDS as usize);

    let began = Instant::now();
    let consumer = client.consumer("sub").start().await.unwrap();
    while records < 2 * SHARDS as usize {
        records += consumer.next_batch().await.unwrap().unwrap().records().unwrap().len();
    }
    let consuming = began.elapsed();
    println!("reading took {reading:.1?}, and consuming {consuming:.1?}");
    assert!(reading.max(consuming) < ROUND_TRIP * SHARDS * 3 / 4, "{reading:?}, {consuming:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn checkpoints_are_reported_before_the_first_consumer_returns() {
    let site = Site::start().await;
    let mut raw = connect(site.node.port()).await;
    let shard = create(&mut raw, "s", 1).await[0];
    for id in ["used", "unused"] {
        raw.create_subscription(fetch::subscription(id, "s", 600)).await.unwrap();
    }
    let id = append(&mut raw, shard, "x").await;
    let mut consumer = consumer::Consumer::attach(&raw, "used", "c").await.unwrap();
    assert_eq!(consumer.take().await, ["x"]);
    consumer.finish().await;

    let site = site.crash_and_restart().await;
    let client = hstreamdb::Client::connect(&site.node.url()).await.unwrap();
    assert_eq!(client.subscription_offsets("used").await.unwrap(), [(shard, id.batch_id)]);
    assert_eq!(client.subscription_offsets("unused").await.unwrap(), []);
}
