//! Tests of the `backup` and `restore` commands on a cluster under load.

use crate::support::DEADLINE;
use hstream_query::test_engine::{TestEngine, check};
use hstream_server::local_cluster::TestCluster;
use hstream_server::node::NodeConfig;
use hstream_server::store::jetstream::JetStreamOptions;
use hstream_testkit::eventually;
use hstream_testkit::nats::{Nats, NatsOptions};
use hstreamdb::{Client, Offset, Record, StartFrom, StreamOptions, SubscriptionOptions};
use serde_json::{Value, json};
use std::io::{BufRead as _, BufReader};
use std::path::Path;
use std::process::{Command, Output, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Barrier;

/// Runs `hstream-server COMMAND FOLDER --store URL`.
async fn run(command: &str, folder: &Path, store: &str) -> Output {
    let mut program = Command::new(env!("CARGO_BIN_EXE_hstream-server"));
    program.arg(command).arg(folder).args(["--store", store]);
    tokio::task::spawn_blocking(move || program.output().unwrap()).await.unwrap()
}

async fn succeeds(command: &str, folder: &Path, store: &str) -> String {
    let Output { status, stdout, stderr } = run(command, folder, store).await;
    let text = String::from_utf8_lossy(&stdout).into_owned();
    assert!(status.success(), "{text}{}", String::from_utf8_lossy(&stderr));
    text
}

/// Starts two nodes with the test query engine.
async fn cluster(store: &str, folder: &Path) -> (TestCluster, Client) {
    let (sql, store) = (Arc::new(TestEngine), Some(JetStreamOptions::new(store.parse().unwrap())));
    let data_dir = folder.join("nodes");
    let config = NodeConfig { port: 0, internal_port: 0, data_dir, sql, store, ..NodeConfig::default() };
    let cluster = TestCluster::builder().config(config).auto_init(true).nodes(2).start().await;
    let cluster = cluster.unwrap_or_else(|error| panic!("a cluster starts: {error}"));
    let client = Client::connect(&cluster.url()).await.unwrap();
    (cluster, client)
}

/// All records of a stream, shard by shard.
async fn read(client: &Client, stream: &str) -> Vec<String> {
    let reader = client.stream_reader(stream).until(Offset::Latest).open().await.unwrap();
    let mut texts = Vec::new();
    while let Some(batch) = reader.next_batch().await.unwrap() {
        let records = batch.records().unwrap();
        texts.extend(records.iter().map(|record| String::from_utf8_lossy(&record.payload).into_owned()));
    }
    texts
}

/// Returns the numbers of the rows with this letter. Rows have the form `LETTER NUMBER` and are ordered per letter.
fn numbers(rows: &[String], letter: &str) -> Vec<usize> {
    rows.iter().filter_map(|row| row.strip_prefix(letter)?.parse().ok()).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cluster_backed_up_under_load_continues_on_new_servers() {
    let (nats, folder) = (Nats::start(NatsOptions::for_nodes()).unwrap(), tempfile::tempdir().unwrap());
    let (cluster_before, client) = cluster(&nats.store_url("before"), folder.path()).await;
    client.create_stream("rows", StreamOptions::new().shard_count(2)).await.unwrap();
    client.create_query("first", "CREATE STREAM numbered AS SELECT * FROM rows;").await.unwrap();
    client.create_query("second", "CREATE STREAM again AS SELECT * FROM numbered;").await.unwrap();
    let earliest = SubscriptionOptions::new().offset(StartFrom::Earliest);
    client.create_subscription("sub", "rows", earliest).await.unwrap();

    // Run one producer per letter and a consumer until the backup completes.
    let (ends, appended) = (Arc::new(AtomicBool::new(false)), [0; 3].map(|_| Arc::new(AtomicUsize::new(0))));
    let producing = ["a", "b", "c"].into_iter().zip(&appended).map(|(letter, appended)| {
        let (client, ends, appended) = (client.clone(), ends.clone(), appended.clone());
        tokio::spawn(async move {
            let producer = client.producer("rows").build().await.unwrap();
            while !ends.load(Ordering::Relaxed) {
                let row = format!("{letter}{}", appended.load(Ordering::Relaxed));
                producer.append(Record::raw(row).with_key(letter)).await.unwrap().await.unwrap();
                appended.fetch_add(1, Ordering::Relaxed);
            }
        })
    });
    let producing: Vec<_> = producing.collect();
    let consumer = client.consumer("sub").start().await.unwrap();
    let consuming = tokio::spawn(async move {
        loop {
            let batch = consumer.next_batch().await.unwrap().expect("the subscription is there");
            consumer.ack_batch(&batch).unwrap();
        }
    });
    let checkpoint = eventually("the consumer has a checkpoint in both shards", DEADLINE, async || {
        let offsets = client.subscription_offsets("sub").await.ok()?;
        (offsets.len() == 2 && appended.iter().all(|appended| appended.load(Ordering::Relaxed) > 50))
            .then_some(offsets)
    })
    .await;
    let before = appended.each_ref().map(|appended| appended.load(Ordering::Relaxed));
    let backup = folder.path().join("backup");
    let said = succeeds("backup", &backup, &nats.store_url("before")).await;
    assert!(said.contains("done: "), "{said}");
    ends.store(true, Ordering::Relaxed);
    for producing in producing {
        producing.await.unwrap();
    }
    consuming.abort();
    let all = read(&client, "rows").await;
    client.close(DEADLINE).await.unwrap();
    cluster_before.shutdown().await;

    let servers = Nats::start(NatsOptions::for_nodes()).unwrap();
    let store = servers.store_url("after");
    succeeds("restore", &backup, &store).await;
    let (cluster_after, client) = cluster(&store, folder.path()).await;
    let restored = read(&client, "rows").await;
    for (letter, before) in ["a", "b", "c"].into_iter().zip(before) {
        let there = numbers(&restored, letter);
        assert!(there.len() >= before, "{letter}: {} of {before}", there.len());
        assert_eq!(there, (0..there.len()).collect::<Vec<_>>(), "{letter}");
    }
    assert!(restored.len() <= all.len());

    // The subscription resumes from its position at the start of the backup and skips nothing.
    let consumer = client.consumer("sub").start().await.unwrap();
    let producer = client.producer("rows").build().await.unwrap();
    let mut rows = restored;
    for letter in ["a", "b", "c"] {
        let row = format!("{letter}{}", numbers(&rows, letter).len());
        producer.append(Record::raw(row.clone()).with_key(letter)).await.unwrap().await.unwrap();
        rows.push(row);
    }
    let mut received = Vec::new();
    while !rows.iter().rev().take(3).all(|row| received.contains(row)) {
        let batch = consumer.next_batch().await.unwrap().expect("the subscription is there");
        for record in batch.records().unwrap() {
            let (_, before) = checkpoint.iter().find(|(shard, _)| *shard == record.id.shard_id).unwrap();
            assert!(record.id.batch_id > *before, "{:?} was acknowledged", record.id);
            received.push(String::from_utf8_lossy(&record.payload).into_owned());
        }
        consumer.ack_batch(&batch).unwrap();
    }
    for letter in ["a", "b", "c"] {
        let (received, last) = (numbers(&received, letter), numbers(&rows, letter).len());
        assert_eq!(received, (last - received.len()..last).collect::<Vec<_>>(), "{letter}");
    }

    // In both chained queries, each input has exactly one result.
    for (from, into) in [("rows", "numbered"), ("numbered", "again")] {
        let from = if from == "rows" { rows.clone() } else { read(&client, from).await };
        let results = eventually("all results are there", DEADLINE, async || {
            let results = read(&client, into).await;
            (results.len() >= from.len()).then_some(results)
        })
        .await;
        check(&results, &from, into);
    }
    client.close(DEADLINE).await.unwrap();
    cluster_after.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_join_with_a_view_that_was_backed_up_under_load_continues_exactly() {
    let (nats, folder) = (Nats::shared().unwrap(), tempfile::tempdir().unwrap());
    let [before, after] =
        ["before", "after"].map(|name| nats.store_url(&format!("{name}_{}", std::process::id())));
    let start = async |store: &str| {
        let cluster = TestCluster::builder().store(JetStreamOptions::new(store.parse().unwrap())).nodes(2);
        let cluster = cluster.start().await.unwrap();
        let client = Client::connect(&cluster.url()).await.unwrap();
        (cluster, client)
    };
    let append = async |client: &Client, n: usize| {
        for stream in ["changes", "orders"] {
            client.execute(&format!("INSERT INTO {stream} (n) VALUES ({n});"), ()).await.unwrap();
        }
    };
    let (cluster, client) = start(&before).await;
    for sql in [
        "CREATE STREAM changes;",
        "CREATE STREAM orders;",
        "CREATE VIEW counts AS SELECT n, COUNT(*) AS c FROM changes GROUP BY n;",
        "INSERT INTO changes (n) VALUES (-1);",
        "CREATE STREAM joined AS SELECT o.n, v.c FROM orders o JOIN counts v ON o.n = v.n;",
        "CREATE TABLE ids (n BIGINT PRIMARY KEY) FROM orders;",
        "CREATE VIEW halves AS SELECT COUNT(*) / 2 AS half FROM ids;",
    ] {
        client.execute(sql, ()).await.unwrap();
    }
    let load = async {
        for n in 0.. {
            append(&client, n).await;
        }
    };
    let backup = folder.path().join("backup");
    tokio::select! {
        () = load => {}
        _ = succeeds("backup", &backup, &before) => {}
    }
    cluster.shutdown().await;

    succeeds("restore", &backup, &after).await;
    let (cluster, client) = start(&after).await;
    let orders = read(&client, "orders").await.len();
    client.execute("INSERT INTO orders (n) VALUES (-1);", ()).await.unwrap();
    let rows = eventually("the last order has its result", DEADLINE, async || {
        let rows = client.execute("SELECT n, c FROM joined;", ()).await.ok()?;
        let rows: Vec<Value> = rows.all_as().await.ok()?;
        (rows.len() > orders).then_some(rows)
    });
    let expected: Vec<Value> = (0..orders as i64).chain([-1]).map(|n| json!({"n": n, "c": 1})).collect();
    assert_eq!(rows.await, expected);
    let halves = client.execute("SELECT HALF AS half FROM halves;", ()).await.unwrap();
    assert_eq!(halves.all().await.unwrap()[0]["half"], expected.len() / 2);
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn failed_backup_and_restore_print_the_reason_and_exit_with_1() {
    let (nats, folder) = (Nats::shared().unwrap(), tempfile::tempdir().unwrap());
    let none = nats.store_url(&format!("none_{}", std::process::id()));
    for (command, reason) in [("backup", "holds no HStreamDB cluster"), ("restore", "has no manifest.json")] {
        let Output { status, stderr, .. } = run(command, folder.path(), &none).await;
        let said = String::from_utf8_lossy(&stderr);
        assert!(status.code() == Some(1) && said.contains(reason), "{status}: {said}");
    }
    let alone = Command::new(env!("CARGO_BIN_EXE_hstream-server")).arg("backup").arg(folder.path()).output();
    let said = String::from_utf8_lossy(&alone.unwrap().stderr).into_owned();
    assert!(
        said.contains("there is no --store") && said.contains("docs/reference/server/backups.md"),
        "{said}"
    );
}

/// Starts a proxy to the server of `store`, and returns the store's URL through it. The proxy holds back the first
/// chunk of the second upload: it waits at `gate` when the chunk arrives, and again before it forwards the chunk.
async fn hold_second_upload(store: &str, gate: Arc<Barrier>) -> String {
    const CHUNK: &[u8] = b"PUB $JS.SNAPSHOT.RESTORE.";
    let server = store.split('/').nth(2).unwrap().to_owned();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = store.replace(&server, &listener.local_addr().unwrap().to_string());
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            let (mut requests, mut to_client) = client.into_split();
            let (mut answers, mut to_server) = TcpStream::connect(&server).await.unwrap().into_split();
            tokio::spawn(async move { tokio::io::copy(&mut answers, &mut to_client).await });
            let mut gate = Some(gate.clone());
            tokio::spawn(async move {
                let mut sent = Vec::new();
                while let Ok(count @ 1..) = requests.read_buf(&mut sent).await {
                    // A small upload has one chunk with data and an empty one.
                    let chunks = sent.windows(CHUNK.len()).filter(|bytes| *bytes == CHUNK).count();
                    if let Some(gate) = gate.take_if(|_| chunks > 2) {
                        gate.wait().await;
                        gate.wait().await;
                    }
                    to_server.write_all(&sent[sent.len() - count..]).await?;
                }
                std::io::Result::Ok(())
            });
        }
    });
    url
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restore_that_gets_a_signal_cleans_up_and_can_be_repeated() {
    let (nats, folder) = (Nats::start(NatsOptions::for_nodes()).unwrap(), tempfile::tempdir().unwrap());
    let (cluster, client) = cluster(&nats.store_url("before"), folder.path()).await;
    client.create_stream("rows", StreamOptions::new().shard_count(8)).await.unwrap();
    let backup = folder.path().join("backup");
    succeeds("backup", &backup, &nats.store_url("before")).await;
    cluster.shutdown().await;

    let store = nats.store_url("after");
    for signal in ["TERM", "INT"] {
        // Keeps the restore from finishing before the signal arrives.
        let gate = Arc::new(Barrier::new(2));
        let held = hold_second_upload(&store, gate.clone()).await;
        let mut program = Command::new(env!("CARGO_BIN_EXE_hstream-server"));
        program.arg("restore").arg(&backup).args(["--store", &held]);
        let mut restore = program.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        let mut lines = BufReader::new(restore.stdout.take().unwrap()).lines().map(Result::unwrap);
        if !lines.any(|line| line.starts_with("stream 2 of")) {
            panic!("the restore ended before SIG{signal}: {:?}", restore.wait_with_output());
        }
        tokio::time::timeout(DEADLINE, gate.wait()).await.expect("the second upload begins");
        assert!(
            Command::new("kill").args(["-s", signal, &restore.id().to_string()]).status().unwrap().success()
        );
        lines.find(|line| *line == format!("SIG{signal} received, cleaning up")).unwrap();
        gate.wait().await;
        let Output { status, stderr, .. } = restore.wait_with_output().unwrap();
        let said = String::from_utf8_lossy(&stderr);
        assert!(
            status.code() == Some(1) && said.contains("interrupted; nothing of the backup is left"),
            "{said}"
        );
    }
    let said = succeeds("restore", &backup, &store).await;
    assert!(said.contains("done: ") && !said.contains("deleting"), "{said}");
    assert!(said.contains("--pause-connectors"), "{said}");
}

#[test]
fn each_command_has_its_own_help_and_flags() {
    let output =
        |words: &[&str]| Command::new(env!("CARGO_BIN_EXE_hstream-server")).args(words).output().unwrap();
    for (command, own, other) in
        [("backup", "--verify", "--store-replicas"), ("restore", "--store-replicas", "--verify")]
    {
        let help = String::from_utf8(output(&[command, "--help"]).stdout).unwrap();
        let usage = format!("hstream-server {command} [OPTIONS] <FOLDER>");
        assert!(
            [&usage, own, "--data-dir", "--store-tls-key-path"].iter().all(|text| help.contains(text)),
            "{help}"
        );
        assert!(!help.contains(other) && !help.contains("--port"), "{help}");
        let said = String::from_utf8(output(&[command]).stderr).unwrap();
        assert!(said.contains("were not provided: <FOLDER>; see --help"), "{said}");
    }
    let empty = tempfile::tempdir().unwrap();
    for (command, reason) in
        [("backup", "has no manifest.json"), ("restore", "--verify belongs to the command `backup`")]
    {
        let Output { status, stderr, .. } = output(&[command, "--verify", empty.path().to_str().unwrap()]);
        let said = String::from_utf8_lossy(&stderr);
        assert!(status.code() == Some(1) && said.contains(reason), "{status}: {said}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn backup_reports_unreachable_streams_and_skips_them_on_request() {
    let nats = Nats::start(NatsOptions { peers: 3, ..NatsOptions::for_nodes() }).unwrap();
    let (folder, store) = (tempfile::tempdir().unwrap(), nats.store_url("before"));
    let (cluster_before, client) = cluster(&store, folder.path()).await;
    client.create_stream("safe", StreamOptions::new()).await.unwrap();
    client.create_stream("single", StreamOptions::new().replication_factor(1)).await.unwrap();
    client.append("safe", Record::raw("kept")).await.unwrap();
    let shard = client.append("single", Record::raw("unreachable")).await.unwrap().shard_id;
    let lane = format!("before_log_r1_{}", shard % 8);
    let peer = nats.only_peer_of(&lane).await.unwrap();
    cluster_before.shutdown().await;
    nats.stop(peer).unwrap();
    nats.ready().await.unwrap();

    let (whole, partial) = (folder.path().join("whole"), folder.path().join("partial"));
    let mut skipping = Command::new(env!("CARGO_BIN_EXE_hstream-server"));
    skipping.arg("backup").arg(&partial).args(["--store", &store, "--skip-unreachable"]);
    let skipping = tokio::task::spawn_blocking(move || skipping.output().unwrap());
    let Output { status, stderr, .. } = run("backup", &whole, &store).await;
    let said = String::from_utf8_lossy(&stderr);
    let is_named = said.contains(&lane)
        && said.contains("these streams: single;")
        && said.contains("--skip-unreachable");
    assert!(status.code() == Some(1) && is_named && !whole.exists(), "{status}: {said}");
    let Output { status, stdout, stderr } = skipping.await.unwrap();
    assert_eq!(status.code(), Some(1), "{}", String::from_utf8_lossy(&stderr));
    let warning = "warning: the backup lacks unreachable or damaged records of these streams: single\n";
    assert!(String::from_utf8_lossy(&stdout).contains(warning));

    let store = Nats::shared().unwrap().store_url(&format!("partial_{}", std::process::id()));
    assert!(succeeds("restore", &partial, &store).await.contains(warning));
    let (cluster_after, client) = cluster(&store, folder.path()).await;
    assert_eq!(read(&client, "safe").await, ["kept"]);
    client.append("single", Record::raw("new")).await.unwrap();
    assert_eq!(read(&client, "single").await, ["new"]);
    cluster_after.shutdown().await;
}
