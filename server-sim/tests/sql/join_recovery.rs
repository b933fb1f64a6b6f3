//! Tests that joins and other pipelines continue exactly after kills, and from the data directory of an earlier
//! release.

use crate::sql::lifecycle::{read, run};
use crate::sql::views_as_sources::expect;
use crate::sql::{TIMEOUT, new_results, results, start};
use hstream_testkit::{Port, ServerOptions, ServerProcess, Store, eventually, sample};
use hstreamdb::{Client, Offset, Record, StreamOptions};
use serde_json::json;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tempfile::TempDir;

const FIXTURE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/sql/fixtures/pipelines-1");
const ITEMS: u64 = 5;

/// Returns the values of two columns for each result, in ascending order, once there are `count` results.
async fn pairs(client: &Client, stream: &str, columns: [&str; 2], count: usize) -> Vec<[u64; 2]> {
    let complete = async || Some(results(client, stream).await).filter(|rows| rows.len() >= count);
    let rows = eventually(&format!("{stream} has {count} results"), TIMEOUT, complete).await;
    let mut pairs: Vec<_> = rows.iter().map(|row| columns.map(|name| row[name].as_u64().unwrap())).collect();
    pairs.sort_unstable();
    pairs
}

/// Returns the append time of each record of a stream, in the order of the field `n`.
async fn append_times(client: &Client, stream: &str) -> Vec<i64> {
    let reader = client.stream_reader(stream).until(Offset::Latest).open().await.unwrap();
    let mut times = Vec::new();
    while let Some(batch) = reader.next_batch().await.unwrap() {
        for record in batch.records().unwrap() {
            let row: serde_json::Value = record.deserialize().unwrap();
            times.push((row["n"].as_u64().unwrap(), batch.publish_time_ms()));
        }
    }
    times.sort_unstable();
    times.into_iter().map(|(_, time)| time).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn joins_are_exact_across_repeated_server_kills() {
    let (folder, port) = (TempDir::new().unwrap(), Port::keep());
    let mut server = start(folder.path(), port.number());
    let client = Client::connect(&server.url()).await.unwrap();
    for stream in ["changes", "orders"] {
        client.create_stream(stream, StreamOptions::new().shard_count(2)).await.unwrap();
    }
    let queries = [
        "CREATE VIEW versions AS SELECT item, COUNT(*) AS version FROM changes GROUP BY item;",
        "CREATE STREAM looked_up AS SELECT o.n, v.version FROM orders o JOIN versions v ON o.item = v.item;",
        "CREATE STREAM matched AS SELECT o.n, c.n AS other FROM orders o JOIN changes c ON o.n = c.n + 3 \
         WITHIN (INTERVAL 1 HOUR);",
    ];
    run(&client, &queries).await;
    let killed = Arc::new(AtomicBool::new(false));
    let appending = tokio::spawn({
        let (client, killed) = (client.clone(), killed.clone());
        async move {
            let changes = client.producer("changes").build().await.unwrap();
            let orders = client.producer("orders").build().await.unwrap();
            let mut n = 0;
            while !killed.load(Ordering::Relaxed) {
                for producer in [&changes, &orders] {
                    let record =
                        Record::hrecord_json(&json!({"n": n, "item": n % ITEMS}).to_string()).unwrap();
                    producer.append(record.with_key(n.to_string())).await.unwrap().await.unwrap();
                }
                n += 1;
            }
            n
        }
    });
    for _ in 0..sample::some_or_all(5, 100) {
        tokio::time::timeout(TIMEOUT, new_results(&client, "looked_up", 10))
            .await
            .expect("the query goes on");
        server.kill().unwrap();
        server = start(folder.path(), port.number());
    }
    killed.store(true, Ordering::Relaxed);
    let count = appending.await.unwrap();

    let expected: Vec<_> = (3..count).map(|n| [n, n - 3]).collect();
    assert_eq!(pairs(&client, "matched", ["n", "other"], expected.len()).await, expected);
    let (changes, orders) = (append_times(&client, "changes").await, append_times(&client, "orders").await);
    let found = pairs(&client, "looked_up", ["n", "version"], orders.len()).await;
    assert_eq!(Vec::from_iter(found.iter().map(|[n, _]| *n)), Vec::from_iter(0..count));
    for ([n, version], time) in found.into_iter().zip(orders) {
        // A later change in the same millisecond may be visible too.
        let of_item = changes.iter().skip((n % ITEMS) as usize).step_by(ITEMS as usize);
        let (acknowledged, not_later) =
            (n / ITEMS + 1, of_item.filter(|change| **change <= time).count() as u64);
        assert!((acknowledged..=not_later).contains(&version), "order {n} saw version {version}");
    }
    client.close(TIMEOUT).await.unwrap();
    server.stop().unwrap();
}

fn start_embedded(folder: &Path) -> ServerProcess {
    let (binary, flags) =
        (env!("CARGO_BIN_EXE_hstream-server").into(), vec!["--http-port".into(), "none".into()]);
    ServerProcess::start(&ServerOptions {
        binary,
        flags,
        store: Store::Embedded,
        ..ServerOptions::new(folder)
    })
    .unwrap()
}

fn copy_folder(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap().map(Result::unwrap) {
        match entry.file_type().unwrap().is_dir() {
            true => copy_folder(&entry.path(), &to.join(entry.file_name())),
            // A killed server leaves its socket behind.
            false if !entry.path().is_file() => {}
            false => drop(std::fs::copy(entry.path(), to.join(entry.file_name())).unwrap()),
        }
    }
}

/// Writes a data directory with the state of a join, a copy of a view, a Top-N and an aggregate of aggregates.
async fn write_pipelines(folder: &Path) {
    let server = start_embedded(folder);
    let client = Client::connect(&server.url()).await.unwrap();
    for stream in ["bids", "asks", "matched", "ranked"] {
        run(&client, &[&format!("CREATE STREAM {stream};")]).await;
    }
    let statements = [
        "CREATE VIEW totals AS SELECT item, SUM(price) AS total FROM bids GROUP BY item;",
        "INSERT INTO matched SELECT b.price AS bid, a.price AS ask FROM bids b JOIN asks a ON b.item = a.item \
         WITHIN (INTERVAL 20000 DAY);",
        "CREATE VIEW best AS SELECT item, price FROM bids \
         QUALIFY ROW_NUMBER() OVER (PARTITION BY item ORDER BY price DESC) <= 2;",
        "CREATE VIEW levels AS SELECT MIN(c) AS low, MAX(c) AS high \
         FROM (SELECT item, COUNT(*) AS c FROM bids GROUP BY item) g;",
        "INSERT INTO bids (item, price) VALUES ('tea', 5), ('tea', 7), ('tea', 6), ('jam', 1);",
        "INSERT INTO ranked SELECT a.item, t.total FROM asks a JOIN totals t ON a.item = t.item;",
        "INSERT INTO asks (item, price) VALUES ('jam', 2);",
    ];
    run(&client, &statements).await;
    expect(&client, "matched", json!([{"bid": 1, "ask": 2}])).await;
    expect(&client, "ranked", json!([{"item": "jam", "total": 1}])).await;
    for view in ["best", "levels"] {
        read(&client, view).await.unwrap();
    }
    client.close(TIMEOUT).await.unwrap();
    server.stop().unwrap();
}

/// Checks that the queries of [`write_pipelines`] continue with their state.
async fn continue_pipelines(folder: &Path) {
    let server = start_embedded(folder);
    let client = Client::connect(&server.url()).await.unwrap();
    run(&client, &["INSERT INTO bids (item, price) VALUES ('jam', 3), ('tea', 8);"]).await;
    run(&client, &["INSERT INTO asks (item, price) VALUES ('tea', 9);"]).await;
    let matched = [[1, 2], [3, 2], [5, 9], [6, 9], [7, 9], [8, 9]];
    assert_eq!(pairs(&client, "matched", ["bid", "ask"], matched.len()).await, matched);
    expect(&client, "ranked", json!([{"item": "jam", "total": 1}, {"item": "tea", "total": 26}])).await;
    let best = [("jam", 1), ("jam", 3), ("tea", 7), ("tea", 8)]
        .map(|(item, price)| json!({"item": item, "price": price}));
    assert_eq!(read(&client, "best").await.unwrap(), json!(best));
    assert_eq!(read(&client, "levels").await.unwrap(), json!([{"low": 2, "high": 4}]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pipelines_continue_after_a_restart() {
    let folder = TempDir::new().unwrap();
    write_pipelines(folder.path()).await;
    continue_pipelines(folder.path()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pipelines_continue_from_their_first_stored_format() {
    let folder = TempDir::new().unwrap();
    copy_folder(Path::new(FIXTURE), folder.path());
    continue_pipelines(folder.path()).await;
}

mod helper {
    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "writes the fixture, which must not change once its format is released"]
    async fn write_the_fixture() {
        assert!(!Path::new(FIXTURE).exists(), "{FIXTURE} exists");
        write_pipelines(Path::new(FIXTURE)).await;
    }
}
