//! Tests the move of a busy server with connectors from its data directory to a NATS cluster, and to another directory.

use super::io_node::{IoNode, TIMEOUT, allowed, select};
use super::kills::{check, endless};
use hstream_testkit::nats::{Nats, NatsOptions};
use hstream_testkit::{ServerOptions, ServerProcess, Store, eventually};
use hstreamdb::{Client, Offset, ReceivedRecord, StartFrom, SubscriptionOptions};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

const SERVER: &str = env!("CARGO_BIN_EXE_hstream-server");
/// The number of the order that is appended after a restore.
const LAST: u64 = 1_000_000;

/// Runs `hstream-server COMMAND FOLDER FLAGS`. Returns its output, or its error message if it fails.
async fn run(command: &str, folder: &Path, flags: &[&str]) -> Result<String, String> {
    let mut program = Command::new(SERVER);
    program.arg(command).arg(folder).args(flags);
    let output = tokio::task::spawn_blocking(move || program.output().unwrap()).await.unwrap();
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    if output.status.success() { Ok(text(&output.stdout)) } else { Err(text(&output.stderr)) }
}

async fn records(client: &Client, stream: &str) -> Vec<ReceivedRecord> {
    let reader = client.stream_reader(stream).until(Offset::Latest).open().await.unwrap();
    let mut records = Vec::new();
    while let Some(batch) = reader.next_batch().await.unwrap() {
        records.extend(batch.records().unwrap().iter().cloned());
    }
    records
}

async fn order(client: &Client, n: u64) {
    for stream in ["changes", "orders"] {
        client.execute(&format!("INSERT INTO {stream} (n) VALUES ({n});"), ()).await.unwrap();
    }
}

/// Appends one more order. Checks that the join has one result per order, and that the view of its results is exact.
async fn assert_exact_results(client: &Client, orders: u64) {
    order(client, LAST).await;
    let select = async |sql: &str| select(client, sql).await.ok();
    let joined = eventually("the last order has its result", TIMEOUT, async || {
        select("SELECT n, c FROM joined;").await.filter(|rows| rows.iter().any(|row| row["n"] == LAST))
    });
    assert_eq!(joined.await, Vec::from_iter((0..orders).chain([LAST]).map(|n| json!({"n": n, "c": 1}))));
    let totals = eventually("the view has the last order", TIMEOUT, async || {
        select("SELECT * FROM totals;").await.filter(|rows| rows.iter().any(|row| row["newest"] == LAST))
    });
    assert_eq!(totals.await, [json!({"c": 1, "results": orders + 1, "newest": LAST})]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn busy_server_migrates_to_a_cluster_with_all_its_state() {
    // The cluster has another name than the server.
    let mut node = IoNode::start_with(Store::Embedded, &["--cluster-name=single".to_owned()]).await;
    let [data, busy, last, copy] = ["data", "busy", "last", "copy"].map(|name| node.folder().join(name));
    let from_data = ["--data-dir", data.to_str().unwrap()];
    let client = Client::connect(&node.url()).await.unwrap();
    for sql in [
        "CREATE STREAM changes;",
        "CREATE STREAM orders;",
        "CREATE VIEW counts AS SELECT n, COUNT(*) AS c FROM changes GROUP BY n;",
        "CREATE STREAM joined AS SELECT o.n, v.c FROM orders o JOIN counts v ON o.n = v.n;",
        "CREATE VIEW totals AS SELECT c, COUNT(*) AS results, MAX(n) AS newest FROM joined GROUP BY c;",
    ] {
        client.execute(sql, ()).await.unwrap();
    }
    let earliest = SubscriptionOptions::new().offset(StartFrom::Earliest);
    client.create_subscription("billing", "orders", earliest).await.unwrap();
    node.source("people", endless(), json!({})).await;
    node.until_ids("people_items", 30).await;
    node.sink("lake", "people_items", json!({}), json!({"state_every": {"records": 9, "time": "200ms"}}))
        .await;
    node.until_delivered("lake", 30).await;
    // A pause stores the positions.
    for name in ["people", "lake"] {
        node.pause(name).await;
        node.reaches(name, "STOPPED").await;
        node.resume(name).await;
    }

    // The first backup runs during appends, deliveries, queries and connectors.
    let (orders, is_stopped) = (AtomicU64::new(0), AtomicBool::new(false));
    let consumer = client.consumer("billing").start().await.unwrap();
    let appending = async {
        while !is_stopped.load(Ordering::Relaxed) {
            order(&client, orders.load(Ordering::Relaxed)).await;
            orders.fetch_add(1, Ordering::Relaxed);
            consumer.ack_batch(&consumer.next_batch().await.unwrap().unwrap()).unwrap();
        }
    };
    let backing_up = async {
        let count = async || Some(orders.load(Ordering::Relaxed)).filter(|orders| *orders >= 40);
        let acknowledged = eventually("orders are appended", TIMEOUT, count).await;
        let said = run("backup", &busy, &from_data).await.unwrap();
        assert!(said.contains("from the running server") && said.contains("done: "), "{said}");
        is_stopped.store(true, Ordering::Relaxed);
        acknowledged
    };
    let ((), acknowledged) = tokio::join!(appending, backing_up);

    // The final backup runs after the clients have stopped, with three orders that the consumer has not seen.
    assert!(consumer.stop(TIMEOUT).await.unwrap().clean);
    let consumed = orders.into_inner();
    for n in consumed..consumed + 3 {
        order(&client, n).await;
    }
    let (before, items) = (records(&client, "orders").await, node.ids("people_items").await);
    let offsets = client.subscription_offsets("billing").await.unwrap();
    run("backup", &last, &from_data).await.unwrap();
    node.kill();
    let said = run("backup", &last, &["--verify"]).await.unwrap();
    assert!(said.contains("all files are intact") && said.contains("from a data directory"), "{said}");
    let nats = Nats::start(NatsOptions { peers: 3, ..NatsOptions::for_nodes() }).unwrap();
    let store = nats.store_url("moved");
    run("restore", &last, &["--store", &store]).await.unwrap();
    node.remove_flag("--cluster-name=single");
    node.start_over(Store::At(store)).await;

    let client = Client::connect(&node.url()).await.unwrap();
    assert_eq!(records(&client, "orders").await, before);
    assert_eq!(client.get_stream("orders").await.unwrap().replication_factor, 3);
    assert_exact_results(&client, consumed + 3).await;
    assert_eq!(client.subscription_offsets("billing").await.unwrap(), offsets);
    let (consumer, mut received) = (client.consumer("billing").start().await.unwrap(), Vec::new());
    while received.len() < 4 {
        received.extend(consumer.next_batch().await.unwrap().unwrap().records().unwrap().iter().cloned());
    }
    assert_eq!(received, records(&client, "orders").await[consumed as usize..]);

    let restored = node.ids("people_items").await;
    assert!(restored.starts_with(&items));
    node.until_ids("people_items", restored.len() + 30).await;
    node.pause("people").await;
    node.reaches("people", "STOPPED").await;
    let stored = node.stored("people_items").await;
    let stored: Vec<Value> = stored.iter().map(|record| record.data.parse().unwrap()).collect();
    check(&stored, &node.notes, 2);
    assert_eq!(stored.iter().filter(|record| record["id"] == 1).count(), 1, "the source began again");
    let ids = BTreeSet::from_iter(
        records(&client, "people_items").await.iter().map(|record| record.id.to_string()),
    );
    let delivered = eventually("the sink has every record", TIMEOUT, async || {
        let delivered = node.delivered("lake");
        ids.is_subset(&delivered.iter().map(|record| record.id.clone()).collect()).then_some(delivered)
    });
    let first = delivered.await.into_iter().filter(|record| record.members["id"] == "1");
    assert_eq!(first.count(), 1, "the sink began again");
    node.kill();

    // The first backup restores into a directory, and so does a backup of that directory without a server.
    let to_copy = ["--data-dir", copy.to_str().unwrap()];
    let refused = run("restore", &busy, &from_data).await.unwrap_err();
    assert!(refused.contains("it has data, and nothing was restored"), "{refused}");
    run("restore", &busy, &to_copy).await.unwrap();
    let idle = node.folder().join("idle");
    assert!(run("backup", &idle, &to_copy).await.unwrap().contains("where no server runs"));
    std::fs::remove_dir_all(&copy).unwrap();
    run("restore", &idle, &to_copy).await.unwrap();
    let flags = [allowed(&node.folder().join("tasks")), vec!["--cluster-name=single".to_owned()]].concat();
    let options =
        ServerOptions { binary: SERVER.into(), store: Store::Embedded, flags, ..ServerOptions::new(&copy) };
    let server = ServerProcess::start(&options).unwrap();
    let client = Client::connect(&server.url()).await.unwrap();
    let kept = records(&client, "orders").await;
    assert!(kept.len() as u64 >= acknowledged && before.starts_with(&kept));
    assert_exact_results(&client, kept.len() as u64).await;
    server.stop().unwrap();
}
