//! Upgrade tests: nodes of the preceding release and of this one, in one cluster and on the same data. `dev/upgrade.sh`
//! builds that release and runs these tests with its server in `HSTREAM_OLD_SERVER`. `tests/stored_data` in the
//! repository's root covers the data of all releases.

mod attempts;
mod cancellations_and_indexes;
mod defaults;
mod internal_tls;
mod management;
mod named_producers;
mod planner_features;
mod queries;
mod queues_and_mirrors;
mod retention;
mod stored_state;
mod tables;
mod views;

use crate::support::consumer::fetch_request;
use crate::support::fetch::subscription;
use crate::support::{batch, connect, payloads, poll, read_all, record, shards};
use futures::StreamExt as _;
use hstream_testkit::nats::{Nats, NatsOptions};
use hstream_testkit::{Port, ServerOptions, ServerProcess, Store, server_binary};
use hstreamdb::{
    Client, Consumer, ReceivedBatch, Record, Row, StartFrom, StreamOptions, SubscriptionOptions,
};
use hstreamdb_proto::api::h_stream_api_client::HStreamApiClient;
use hstreamdb_proto::api::{
    AppendRequest, CheckSubscriptionExistRequest, ListShardsRequest, LookupSubscriptionRequest, NodeState,
    Stream,
};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tonic::Request;
use tonic::transport::Channel;

/// Timeout for every wait on a node.
const DEADLINE: Duration = hstream_testkit::HANG_TIMEOUT;
/// Minimum number of records appended under each mix of releases.
const MIN_RECORDS: usize = 20;

fn preceding_server() -> PathBuf {
    std::env::var_os("HSTREAM_OLD_SERVER").expect("dev/upgrade.sh sets HSTREAM_OLD_SERVER").into()
}

async fn try_run(client: &Client, sql: &str) -> hstreamdb::Result<Vec<Row>> {
    client.execute(sql, ()).await?.all().await
}

async fn run(client: &Client, sql: &str) -> Vec<Row> {
    try_run(client, sql).await.expect(sql)
}

/// A node that keeps its ports across releases.
struct NodeSlot {
    options: ServerOptions,
    _ports: [Port; 2],
    process: Option<ServerProcess>,
}

impl NodeSlot {
    fn start(&mut self, binary: &Path) {
        self.options.binary = binary.to_owned();
        self.process = Some(ServerProcess::start(&self.options).unwrap());
    }

    fn replace(&mut self, binary: &Path) {
        self.process.take().unwrap().stop().unwrap();
        self.start(binary);
    }
}

fn started_seats(nats: &Nats, logs: &Path, binaries: [&Path; 3]) -> Vec<NodeSlot> {
    let mut seats = seats(nats, logs);
    // The nodes wait for each other.
    std::thread::scope(|scope| {
        for (seat, binary) in seats.iter_mut().zip(binaries) {
            scope.spawn(move || seat.start(binary));
        }
    });
    seats
}

fn seats(nats: &Nats, logs: &Path) -> Vec<NodeSlot> {
    let ports: Vec<[Port; 2]> = (0..3).map(|_| [Port::keep(), Port::keep()]).collect();
    let seeds: Vec<String> = ports.iter().map(|[_, port]| format!("127.0.0.1:{}", port.number())).collect();
    let seat = |(at, ports): (usize, [Port; 2])| {
        let mut options = ServerOptions::new("/nowhere/at/all");
        options.store = Store::At(nats.store_url("upgrade"));
        (options.port, options.internal_port) = (ports[0].number(), ports[1].number());
        options.log = Some(logs.join(format!("node-{}", at + 1)));
        let (id, seeds) = ((at + 1).to_string(), seeds.join(","));
        options.flags =
            ["--server-id", &id, "--seed-nodes", &seeds, "--auto-init"].map(str::to_owned).to_vec();
        NodeSlot { options, _ports: ports, process: None }
    };
    ports.into_iter().enumerate().map(seat).collect()
}

/// Appends consecutive numbers until `stop` is set, and counts them in `appended`.
async fn append_on(client: Client, appended: Arc<AtomicUsize>, stop: Arc<AtomicBool>) {
    let producer = client.producer("s").build().await.unwrap();
    while !stop.load(Ordering::Relaxed) {
        let number = appended.load(Ordering::Relaxed);
        let record = Record::raw(number.to_string()).with_key(format!("key-{}", number % 7));
        producer
            .append(record)
            .await
            .unwrap()
            .await
            .unwrap_or_else(|error| panic!("record {number}: {error}"));
        appended.store(number + 1, Ordering::Relaxed);
    }
}

fn numbers(batch: &ReceivedBatch) -> Vec<usize> {
    let records = batch.records().unwrap();
    records.iter().map(|record| std::str::from_utf8(&record.payload).unwrap().parse().unwrap()).collect()
}

/// Receives and acknowledges all records.
async fn consume_on(consumer: Consumer, seen: Arc<Mutex<BTreeSet<usize>>>) {
    while let Some(batch) = consumer.next_batch().await.unwrap() {
        seen.lock().unwrap().extend(numbers(&batch));
        consumer.ack_batch(&batch).unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "run by dev/upgrade.sh"]
async fn rolling_upgrade_and_rollback_store_each_record_once() {
    let old = preceding_server();
    let new = server_binary();
    let (nats, logs) = (Nats::start(NatsOptions::for_nodes()).unwrap(), tempfile::tempdir().unwrap());
    let mut seats = seats(&nats, logs.path());
    // Start the nodes concurrently, because they wait for each other.
    std::thread::scope(|scope| seats.iter_mut().for_each(|seat| drop(scope.spawn(|| seat.start(&old)))));
    let ports: Vec<u16> = seats.iter().map(|seat| seat.options.port).collect();
    let url = ports.iter().map(|port| format!("127.0.0.1:{port}")).collect::<Vec<_>>().join(",");
    let client = Client::connect(&format!("hstream://{url}")).await.unwrap();
    client.create_stream("s", StreamOptions::new().shard_count(3)).await.unwrap();
    let options = SubscriptionOptions::new().offset(StartFrom::Earliest);
    client.create_subscription("sub", "s", options).await.unwrap();

    let (appended, seen, stop) = (Arc::default(), Arc::default(), Arc::new(AtomicBool::new(false)));
    let appending = tokio::spawn(append_on(client.clone(), Arc::clone(&appended), stop.clone()));
    let consumer = client.consumer("sub").start().await.unwrap();
    let consuming = tokio::spawn(consume_on(consumer.clone(), Arc::clone(&seen)));
    for (at, release) in [(0, &new), (1, &new), (2, &new), (1, &old)] {
        let mut seat = seats.remove(at);
        let (replaced, binary) = (release.clone(), release.clone());
        let seat = tokio::task::spawn_blocking(move || {
            seat.replace(&binary);
            seat
        });
        seats.insert(at, seat.await.unwrap());
        for port in &ports {
            let mut node = connect(*port).await;
            poll("every node sees three that run", async || {
                let described = node.describe_cluster(()).await.unwrap().into_inner();
                let runs = |state: i32| state == NodeState::Running as i32;
                described.server_nodes.len() == 3
                    && described.server_nodes_status.iter().filter(|node| runs(node.state)).count() == 3
            })
            .await;
        }
        let before = appended.load(Ordering::Relaxed);
        poll("records are appended and consumed", async || {
            let seen = seen.lock().unwrap().last().copied().unwrap_or(0);
            appended.load(Ordering::Relaxed) >= before + MIN_RECORDS && seen >= before + MIN_RECORDS / 2
        })
        .await;
        println!(
            "{} runs on node {}, {} records so far",
            replaced.display(),
            at + 1,
            appended.load(Ordering::Relaxed)
        );
    }
    stop.store(true, Ordering::Relaxed);
    tokio::time::timeout(DEADLINE, appending).await.expect("the last append ends").unwrap();
    let all: BTreeSet<usize> = (0..appended.load(Ordering::Relaxed)).collect();
    poll("everything was consumed", async || *seen.lock().unwrap() == all).await;
    consumer.stop(DEADLINE).await.unwrap();
    consuming.await.unwrap();

    let mut stored: Vec<usize> = Vec::new();
    for port in ports {
        let mut node = connect(port).await;
        stored.clear();
        for shard in shards(&mut node, "s").await {
            let found = payloads(&read_all(&mut node, shard).await);
            let found: Vec<usize> = found.iter().map(|text| text.parse().unwrap()).collect();
            assert!(found.is_sorted(), "{found:?}");
            stored.extend(found);
        }
        stored.sort_unstable();
        assert!(stored.iter().copied().eq(all.iter().copied()), "each record is stored once: {stored:?}");
    }
    for seat in &seats {
        let log = std::fs::read_to_string(seat.options.log.as_ref().unwrap()).unwrap();
        let refused =
            log.lines().find(|line| line.contains("rejected a packet") && !line.contains("earlier run"));
        assert_eq!(refused, None, "nodes of both releases understand each other");
    }
}

/// A node forwards a consumer to the subscription's owner, with or without a token.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "run by dev/upgrade.sh"]
async fn nodes_of_both_releases_forward_consumers_to_each_other() {
    let old = preceding_server();
    let new = server_binary();
    for token in [None, Some("secret")] {
        let (nats, logs) = (Nats::start(NatsOptions::for_nodes()).unwrap(), tempfile::tempdir().unwrap());
        let mut seats = seats(&nats, logs.path());
        for seat in &mut seats {
            seat.options.flags.extend(token.into_iter().flat_map(|token| ["--token".into(), token.into()]));
        }
        std::thread::scope(|scope| {
            for (seat, release) in seats.iter_mut().zip([&old, &new, &new]) {
                scope.spawn(move || seat.start(release));
            }
        });
        let mut nodes = Vec::new();
        for seat in &seats {
            let address = format!("http://127.0.0.1:{}", seat.options.port);
            let channel = Channel::from_shared(address).unwrap().connect().await.unwrap();
            nodes.push(HStreamApiClient::with_interceptor(channel, move |mut request: Request<()>| {
                if let Some(token) = token {
                    let value = format!("Basic {token}").parse().unwrap();
                    request.metadata_mut().insert("authorization", value);
                }
                Ok(request)
            }));
        }
        for node in &mut nodes {
            poll("every node sees three", async || {
                node.describe_cluster(()).await.is_ok_and(|seen| seen.into_inner().server_nodes.len() == 3)
            })
            .await;
        }
        let stream =
            Stream { stream_name: "s".into(), replication_factor: 1, shard_count: 1, ..Default::default() };
        nodes[0].create_stream(stream).await.unwrap();
        let listed = nodes[0].list_shards(ListShardsRequest { stream_name: "s".into() }).await.unwrap();
        let shard_id = listed.into_inner().shards[0].shard_id;
        let records = Some(batch(vec![record("", "first")]));
        let append = AppendRequest { stream_name: "s".into(), shard_id, records };
        nodes[0].append(append).await.unwrap();
        let mut owners = BTreeSet::new();
        for number in 0.. {
            let id = format!("sub{number}");
            nodes[0].create_subscription(subscription(&id, "s", 600)).await.unwrap();
            let lookup = LookupSubscriptionRequest { subscription_id: id.clone() };
            let owner = nodes[0].lookup_subscription(lookup).await.unwrap().into_inner().server_node.unwrap();
            for (at, node) in nodes.iter_mut().enumerate() {
                poll("the node knows the subscription", async || {
                    let exists = CheckSubscriptionExistRequest { subscription_id: id.clone() };
                    node.check_subscription_exist(exists).await.unwrap().into_inner().exists
                })
                .await;
                let requests = tokio_stream::iter([fetch_request(&id, &format!("at-{at}"), vec![])])
                    .chain(futures::stream::pending());
                let fetched = node.streaming_fetch(requests).await;
                let mut fetched =
                    fetched.unwrap_or_else(|error| panic!("node {}: {error}", at + 1)).into_inner();
                if at == 0 {
                    let first =
                        tokio::time::timeout(DEADLINE, fetched.message()).await.expect("it is delivered");
                    assert!(first.unwrap().is_some());
                }
            }
            owners.insert(owner.id);
            if owners.len() == nodes.len() {
                break;
            }
        }
    }
}
