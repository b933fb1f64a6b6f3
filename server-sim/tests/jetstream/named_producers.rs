//! Tests that a named producer stores each record once while its program and the nodes are killed.

use futures::TryStreamExt as _;
use hstream_testkit::nats::{Nats, NatsOptions};
use hstream_testkit::{Port, ServerOptions, ServerProcess, Store};
use hstreamdb::{Client, Offset, Producer, Record, RecordId, StreamOptions, SubscriptionOptions};
use std::collections::BTreeMap;
use std::path::Path;

const NODES: usize = 3;
const RECORDS_PER_RUN: u64 = 300;

async fn start(options: &ServerOptions) -> ServerProcess {
    let options = options.clone();
    tokio::task::spawn_blocking(move || ServerProcess::start(&options).unwrap()).await.unwrap()
}

/// Returns the reserved ports and the options of each node.
pub fn cluster(nats: &Nats, folder: &Path) -> ([[Port; 2]; NODES], Vec<ServerOptions>) {
    let ports = [(); NODES].map(|()| [Port::keep(), Port::keep()]);
    let seeds: Vec<String> = ports.iter().map(|[_, port]| format!("127.0.0.1:{}", port.number())).collect();
    let options = ports.iter().enumerate().map(|(position, [port, internal])| {
        let id = (position + 1).to_string();
        ServerOptions {
            store: Store::At(nats.store_url("named")),
            port: port.number(),
            internal_port: internal.number(),
            flags: ["--server-id", &id, "--seed-nodes", &seeds.join(","), "--auto-init"]
                .map(str::to_owned)
                .into(),
            ..ServerOptions::new(folder.join(id))
        }
    });
    let options = options.collect();
    (ports, options)
}

/// Queues the first `records` numbers, and returns the result for the number `awaited`.
async fn run(producer: &Producer, records: u64, awaited: u64) -> RecordId {
    let mut receipts = Vec::new();
    for number in 0..records {
        let record = Record::raw("x").with_key(number.to_string());
        receipts.push(producer.append_with_sequence(record, number).await.unwrap());
    }
    receipts.swap_remove(awaited as usize).await.unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn producer_runs_interrupted_by_node_kills_store_each_record_once() {
    let dir = tempfile::tempdir().unwrap();
    let nats = Nats::start(NatsOptions::for_nodes()).unwrap();
    let (_ports, options) = cluster(&nats, dir.path());
    let mut nodes = futures::future::join_all(options.iter().map(start)).await;
    let client = Client::connect(&nodes[0].url()).await.unwrap();
    client.create_stream("s", StreamOptions::new().shard_count(6)).await.unwrap();
    let open = async |batch| client.producer("s").name("job").batch_max_records(batch).build().await.unwrap();

    // Earlier instances keep sending, as the program on an unreachable machine would.
    let mut earlier = Vec::new();
    for (round, options) in (1..).zip(&options) {
        let producer = open(round as u32).await;
        let first_new = (round - 1) * RECORDS_PER_RUN;
        assert!(!run(&producer, round * RECORDS_PER_RUN, first_new + 10).await.is_duplicate());
        nodes.remove(0).kill().unwrap();
        earlier.push(producer);
        earlier.push(open(50).await);
        nodes.push(start(options).await);
    }
    let (last, records) = (open(17).await, (NODES as u64 + 1) * RECORDS_PER_RUN);
    assert!(run(&last, records, 10).await.is_duplicate());
    last.flush().await.unwrap();
    for producer in earlier {
        assert_eq!(producer.close(hstream_testkit::HANG_TIMEOUT).await.unwrap().unresolved, 0);
    }

    let reader = client.stream_reader("s").until(Offset::Latest).open().await.unwrap();
    let mut shards = BTreeMap::<u64, Vec<u64>>::new();
    while let Some(batch) = reader.next_batch().await.unwrap() {
        for record in batch.records().unwrap() {
            shards.entry(record.id.shard_id).or_default().push(record.key.parse().unwrap());
        }
    }
    assert!(shards.values().all(|numbers| numbers.is_sorted()), "{shards:?}");
    let mut all: Vec<u64> = shards.into_values().flatten().collect();
    all.sort_unstable();
    assert_eq!(all, (0..records).collect::<Vec<_>>());

    // A deletion fences the running instance on every node, and outlasts the node that made it.
    assert_eq!(client.list_producer_names("s").await.unwrap()[0].last_sequence, Some(records - 1));
    client.delete_producer_name("s", "job").await.unwrap();
    nodes.remove(0).kill().unwrap();
    let late = last.append_with_sequence(Record::raw("x"), records).await.unwrap().await.unwrap_err();
    assert!(late.message().contains("its name was deleted"), "{late}");
    assert_eq!(client.list_producer_names("s").await.unwrap(), []);
    let again = open(17).await;
    assert_eq!(again.last_sequence(), None);
    assert!(!run(&again, 30, 0).await.is_duplicate());
    again.flush().await.unwrap();
    assert_eq!(open(17).await.last_sequence(), Some(29));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn producer_name_is_refused_if_its_records_were_lost_while_offline() {
    let dir = tempfile::tempdir().unwrap();
    let nats = Nats::start(NatsOptions::for_nodes()).unwrap();
    let options =
        ServerOptions { store: Store::At(nats.store_url("gone")), ..ServerOptions::new(dir.path()) };
    let node = start(&options).await;
    let client = Client::connect(&node.url()).await.unwrap();
    client.create_stream("s", StreamOptions::new().shard_count(2)).await.unwrap();
    run(&client.producer("s").name("job").build().await.unwrap(), 1, 0).await;
    node.kill().unwrap();

    let jetstream = async_nats::jetstream::new(async_nats::connect(nats.urls()).await.unwrap());
    let streams: Vec<String> = jetstream.stream_names().try_collect().await.unwrap();
    for lane in streams.iter().filter(|name| name.starts_with("gone_log_r")) {
        jetstream.get_stream(lane).await.unwrap().purge().await.unwrap();
    }

    let node = start(&options).await;
    let client = Client::connect(&node.url()).await.unwrap();
    let open = async |name| client.producer("s").name(name).build().await;
    assert!(!run(&open("repair").await.unwrap(), 1, 0).await.is_duplicate());
    assert!(run(&open("repair").await.unwrap(), 1, 0).await.is_duplicate());
    let refused = open("job").await.unwrap_err();
    assert!(refused.to_string().contains("sequence numbers of producer \"job\" are unknown"), "{refused}");
    let listed = client.list_producer_names("s").await.unwrap();
    assert_eq!(
        Vec::from_iter(listed.iter().map(|name| (&*name.name, name.is_expired))),
        [("job", true), ("repair", false)]
    );
    client.delete_producer_name("s", "job").await.unwrap();
    assert!(!run(&open("job").await.unwrap(), 1, 0).await.is_duplicate());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn workers_that_race_on_several_nodes_can_all_use_what_they_create() {
    let (dir, nats) = (tempfile::tempdir().unwrap(), Nats::start(NatsOptions::for_nodes()).unwrap());
    let (_ports, options) = cluster(&nats, dir.path());
    let nodes = futures::future::join_all(options.iter().map(start)).await;
    let work = async |(number, node): (usize, &ServerProcess)| {
        let client = Client::connect(&node.url()).await.unwrap();
        let options = StreamOptions::new().shard_count(4).retention_bytes(1 << 30);
        let stream = client.create_stream("s", options).await.unwrap();
        let options = SubscriptionOptions::new().strict_order(true);
        let subscription = client.create_subscription("sub", "s", options).await.unwrap();
        run(&client.producer("s").name(format!("job-{number}")).build().await.unwrap(), 1, 0).await;
        assert!(client.subscription_lag("sub").await.unwrap().records > 0);
        (stream, subscription, client.stream_storage("s").await.unwrap().retention_bytes)
    };
    let seen = futures::future::join_all(nodes.iter().cycle().take(12).enumerate().map(work)).await;
    assert!(seen.iter().all(|one| *one == seen[0] && one.2 == 1 << 30), "{seen:?}");
}
