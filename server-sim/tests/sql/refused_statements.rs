//! Tests of stored queries whose statement an earlier release accepted by mistake.

use crate::sql::lifecycle::{read, run, until_aborted};
use crate::sql::start;
use hstream_server::store::Expect;
use hstream_server::store::disk::LocalDisk;
use hstream_server::store::embedded::{EmbeddedOptions, EmbeddedStore};
use hstreamdb::Client;
use serde_json::json;
use std::path::Path;
use std::sync::Arc;
use tempfile::TempDir;

/// Changes the stored statements in the data directory of a stopped server.
async fn rewrite(folder: &Path, from: &str, to: &str) {
    let disk = Arc::new(LocalDisk::open(folder).unwrap());
    let store = EmbeddedStore::open(disk, EmbeddedOptions::default()).await.unwrap();
    for (key, stored) in store.meta().list("query/def/").await.unwrap() {
        let text = std::str::from_utf8(&stored.value).unwrap().replace(from, to);
        store.meta().put(&key, text.into(), Expect::Any).await.unwrap();
    }
    store.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_query_that_lost_its_correlation_is_aborted_until_it_is_replaced() {
    let folder = TempDir::new().unwrap();
    let server = start(folder.path(), 0);
    let client = Client::connect(&server.url()).await.unwrap();
    // Release 0.6 Joins read `t.k` in this subquery as `x.k`, so it stored the same state for both statements.
    let faulty =
        "SELECT k, MAX(v) AS v FROM t WHERE v >= (SELECT MAX(x.v) FROM t x WHERE x.k = x.k) GROUP BY k";
    run(&client, &["CREATE STREAM t;", "CREATE VIEW total AS SELECT SUM(v) AS v FROM t;"]).await;
    for view in ["rebuilt", "continued", "dropped"] {
        client.create_query(view, &format!("CREATE VIEW {view} AS {faulty};")).await.unwrap();
    }
    run(&client, &["INSERT INTO t (k, v) VALUES (2, 30), (2, 10), (1, 3), (1, 1);"]).await;
    assert_eq!(read(&client, "continued").await.unwrap(), json!([{"k": 2, "v": 30}]));
    server.stop().unwrap();
    rewrite(folder.path(), "x.k = x.k", "x.k = t.k").await;

    let server = start(folder.path(), 0);
    let client = Client::connect(&server.url()).await.unwrap();
    assert_eq!(read(&client, "total").await.unwrap(), json!([{"v": 44}]));
    for view in ["rebuilt", "continued", "dropped"] {
        let trouble = until_aborted(&client, view).await;
        assert!(trouble.contains("this form of subquery"), "{trouble}");
        let refusal = read(&client, view).await.unwrap_err().to_string();
        assert!(refusal.contains("this form of subquery"), "{refusal}");
    }
    let corrected = "SELECT k, MAX(v) AS v FROM t GROUP BY k";
    let statements = [
        "DROP VIEW dropped;",
        &format!("CREATE OR REPLACE VIEW rebuilt AS {corrected};"),
        &format!("CREATE OR REPLACE VIEW continued AS {corrected} WITH (START = LATEST, STATE = WARN);"),
        "INSERT INTO t (k, v) VALUES (1, 2);",
    ];
    run(&client, &statements).await;
    assert_eq!(read(&client, "rebuilt").await.unwrap(), json!([{"k": 1, "v": 3}, {"k": 2, "v": 30}]));
    assert_eq!(read(&client, "continued").await.unwrap(), json!([{"k": 1, "v": 2}]));
    server.stop().unwrap();
}
