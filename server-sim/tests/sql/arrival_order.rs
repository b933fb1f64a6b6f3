//! Tests that aggregates without `ORDER BY` see a backlog in several shards in the order of its appends.

use crate::sql::TIMEOUT;
use crate::sql::lifecycle::run;
use crate::sql::schemas::select;
use crate::sql::with_tokens::{ADMIN, Server};
use hstream_server::store::now_ms;
use hstream_testkit::eventually;
use hstreamdb::{Record, StreamOptions};
use serde_json::json;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_latest_value_does_not_depend_on_the_backlog() {
    let server = Server::start("");
    let client = server.client(ADMIN).await;
    client.create_stream("s", StreamOptions::new().shard_count(4)).await.unwrap();
    let query = |from: &str| {
        format!("SELECT id, FIRST(v) AS a, LAST_VALUE(v) AS z, ARRAY_AGG(v) AS vs FROM {from} GROUP BY id")
    };
    let view = |name: &str, from: &str| format!("CREATE VIEW {name} AS {};", query(from));
    run(&client, &[&view("paused", "s"), "PAUSE QUERY paused;"]).await;
    for version in 0..4 {
        let record =
            |id| Record::raw(json!({"id": id, "v": version}).to_string()).with_key(format!("{id} {version}"));
        client.append_batch("s", Vec::from_iter((0..100).map(record)).iter().collect()).await.unwrap();
        let appended_ms = now_ms();
        eventually("the next millisecond", TIMEOUT, async || (now_ms() > appended_ms).then_some(())).await;
    }
    run(
        &client,
        &["RESUME QUERY paused;", &view("late", "s"), &view("nested", "(SELECT id, v FROM s) AS t")],
    )
    .await;
    for rows in ["paused", "late", "nested", &format!("({}) AS t", query("s"))] {
        let found =
            select(&client, &format!("SELECT a, z, vs, COUNT(*) AS n FROM {rows} GROUP BY a, z, vs")).await;
        assert_eq!(found, json!([{"a": 0, "z": 3, "vs": [0, 1, 2, 3], "n": 100}]), "{rows}");
    }
}
