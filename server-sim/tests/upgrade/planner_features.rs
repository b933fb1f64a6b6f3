//! Tests the preceding release with a query whose planner feature it lacks.

use crate::upgrade::stored_state::{client_of, start, view};
use crate::upgrade::{DEADLINE, preceding_server, run, try_run};
use hstream_store::Expect;
use hstream_store::disk::LocalDisk;
use hstream_store::embedded::{EmbeddedOptions, EmbeddedStore};
use hstream_testkit::{Store, eventually, server_binary};
use serde_json::{Value, json};
use std::path::Path;
use std::sync::Arc;

const VIEW: &str = "CREATE OR REPLACE VIEW v AS SELECT SUM(n) AS n FROM s;";
const REASON: &str = "needs a later release";

/// Exchanges the features of the query `v` in the data directory of a stopped server.
async fn swap_features(folder: &Path, features: &mut Value) {
    let disk = Arc::new(LocalDisk::open(folder).unwrap());
    let store = EmbeddedStore::open(disk, EmbeddedOptions::default()).await.unwrap();
    for (key, stored) in store.meta().list("query/def/").await.unwrap() {
        let mut query: Value = serde_json::from_slice(&stored.value).unwrap();
        std::mem::swap(&mut query["features"], features);
        // When it writes a query with features, release 1.0 replaces the dialect with a mark.
        query["dialect"] = json!(2);
        query.as_object_mut().unwrap().retain(|_, value| !value.is_null());
        store.meta().put(&key, query.to_string().into(), Expect::Any).await.unwrap();
    }
    store.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "run by dev/upgrade.sh"]
async fn the_preceding_release_neither_runs_nor_replaces_a_query_with_an_unknown_feature() {
    let (old, folder) = (preceding_server(), tempfile::tempdir().unwrap());
    let server = start(&old, folder.path(), Store::Embedded);
    let client = client_of(server.port()).await;
    for sql in ["CREATE STREAM s (n BIGINT);", VIEW, "INSERT INTO s VALUES (1);"] {
        run(&client, sql).await;
    }
    assert_eq!(view(&client, "v").await, [json!({"n": 1})]);
    server.stop().unwrap();
    let with_feature = json!(["a later feature"]);
    let mut features = with_feature.clone();
    swap_features(folder.path(), &mut features).await;

    let server = start(&old, folder.path(), Store::Embedded);
    let client = client_of(server.port()).await;
    let is_explained = async || {
        format!("{:?}", try_run(&client, "SHOW QUERIES;").await.ok()?).contains(REASON).then_some(())
    };
    eventually("the status has the reason", DEADLINE, is_explained).await;
    try_run(&client, VIEW).await.unwrap_err();
    for sql in ["INSERT INTO s VALUES (2);", "PAUSE QUERY v;"] {
        run(&client, sql).await;
    }
    for sql in ["SELECT * FROM v;", "CREATE VIEW w AS SELECT MAX(n) AS n FROM v;"] {
        let refusal = try_run(&client, sql).await.expect_err(sql).to_string();
        assert!(refusal.contains(REASON), "{sql}: {refusal}");
    }
    server.stop().unwrap();
    swap_features(folder.path(), &mut features).await;
    assert_eq!(features, with_feature);

    let server = start(&server_binary(), folder.path(), Store::Embedded);
    let client = client_of(server.port()).await;
    run(&client, "RESUME QUERY v;").await;
    assert_eq!(view(&client, "v").await, [json!({"n": 3})]);
}
