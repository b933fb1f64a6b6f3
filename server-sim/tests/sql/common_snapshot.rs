//! Tests of one `SELECT` over several views, while records arrive.

use crate::sql::lifecycle::{read, run};
use crate::sql::schemas::select;
use crate::sql::with_tokens::{ADMIN, Server};
use hstreamdb::{Parameters, Record, StreamOptions};
use serde_json::json;
use std::sync::atomic::{AtomicBool, Ordering};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn views_of_one_node_are_read_at_the_same_records_and_miss_none() {
    let server = Server::start("");
    let client = server.client(ADMIN).await;
    client.create_stream("s", StreamOptions::new().shard_count(3)).await.unwrap();
    run(&client, &[
        "CREATE VIEW a AS SELECT COUNT(*) AS n FROM s;",
        "CREATE VIEW b AS SELECT COUNT(*) AS n FROM s;",
        // This view reads its shards in order of time.
        "CREATE VIEW c AS SELECT COUNT(*) / 2 AS n FROM (SELECT k FROM s UNION ALL SELECT k FROM s) AS u;",
        "INSERT INTO s (k) VALUES (0);",
    ])
    .await;
    let is_done = AtomicBool::new(false);
    let append = async {
        let (producer, mut count) = (client.producer("s").build().await.unwrap(), 1_u64);
        while !is_done.load(Ordering::Relaxed) {
            let record =
                Record::hrecord_json(&json!({"k": count}).to_string()).unwrap().with_key(count.to_string());
            producer.append(record).await.unwrap().await.unwrap();
            count += 1;
        }
        count
    };
    let compare = async |from: &str| {
        let (sql, mut counts) =
            (format!("SELECT a.n, a.n = b.n AND a.n = c.n AS is_same FROM {from}"), Vec::new());
        // A read that a slow machine delays beyond the hold has a warning.
        while counts.len() < 15 {
            let mut rows = client.select(&sql, &Parameters::default()).await.unwrap();
            let row = rows.next().await.unwrap().unwrap();
            if rows.warnings().is_empty() {
                assert_eq!(row["is_same"], true);
                counts.push(row["n"].as_u64().unwrap());
                counts.dedup();
            }
        }
    };
    let read_all = async {
        tokio::time::timeout(crate::sql::TIMEOUT, async {
            tokio::join!(compare("a, b, c"), compare("c, b, a"))
        })
        .await
        .unwrap();
        is_done.store(true, Ordering::Relaxed);
    };
    let (count, ()) = tokio::join!(append, read_all);
    assert_eq!(read(&client, "a").await.unwrap(), json!([{"n": count}]));
    assert_eq!(
        select(&client, &format!("SELECT b.n FROM b, c WHERE c.n = {count}")).await,
        json!([{"n": count}])
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stored_select_may_name_64_sources() {
    let server = Server::start("");
    let client = server.client(ADMIN).await;
    let names = Vec::from_iter((0..64).map(|number| format!("s{number}")));
    for name in &names {
        run(
            &client,
            &[&format!("CREATE STREAM {name} (n BIGINT);"), &format!("INSERT INTO {name} (n) VALUES (1);")],
        )
        .await;
    }
    let sql = format!("SELECT COUNT(*) AS c FROM {}", names.join(" CROSS JOIN "));
    assert_eq!(select(&client, &sql).await, json!([{"c": 1}]));
    run(&client, &[&format!("EXPLAIN {sql}")]).await;
}
