//! Tests of `Client::execute`, of rows and records as streams, and of the warnings for first programs.

use crate::logs::Written;
use crate::node_under_test::{TestNode, soon};
use futures::{FutureExt as _, StreamExt, TryStreamExt as _};
use hstream_testkit::simulated_test;
use hstreamdb::{ErrorKind, Offset, Parameters, Rows, bindings::UnreadError};
use serde::{Deserialize, Serialize};

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Item {
    name: String,
    n: i64,
}

#[tokio::test]
async fn every_finite_statement_returns_rows_and_a_count() {
    let node = TestNode::start().await;
    let client = node.client().await;
    let run = async |sql| client.execute(sql, ()).await.unwrap();
    assert_eq!(run("CREATE TABLE t (name TEXT PRIMARY KEY, n BIGINT)").await.row_count(), None);
    let item = Item { name: "lamp".into(), n: i64::MAX };
    let inserted = client.execute("INSERT INTO t VALUES ($name, $n)", &item).await.unwrap();
    assert_eq!(inserted.row_count(), Some(1));
    assert!(inserted.all().await.unwrap().is_empty());
    let selected = client.execute("SELECT * FROM t WHERE name = $1", ("lamp",)).await.unwrap();
    assert_eq!(selected.row_count(), Some(1));
    assert_eq!(selected.all_as::<Item>().await.unwrap(), [item]);
    let mut updated =
        client.execute("UPDATE t SET n = $1 RETURNING name, n", &Parameters::positional([4])).await.unwrap();
    assert_eq!(updated.columns(), ["name", "n"]);
    assert_eq!(updated.next_as::<Item>().await.unwrap().unwrap().n, 4);
    assert_eq!(run("DELETE FROM t WHERE name = 'desk'").await.row_count(), Some(0));
    assert_eq!(run("SHOW VIEWS").await.columns(), ["views"]);
    let failed = client.execute("UPDATE t SET n = n / (n - 4) WHERE name = 'lamp'", ()).await.unwrap_err();
    assert_eq!(failed.sqlstate(), Some("22012"), "{failed}");
    let endless = client.execute("SELECT * FROM t EMIT CHANGES", ()).await.unwrap_err();
    assert!(endless.message().ends_with("run it with query"), "{endless}");
}

#[tokio::test]
async fn rows_are_a_stream_and_silent_mistakes_are_logged() {
    fn is_shareable<T: Send + Sync + Unpin>() {}
    is_shareable::<Rows>();
    let (written, _listening) = Written::capture();
    let logged = |text: &str| written.lines().iter().filter(|line| line.contains(text)).count();
    let mut node = TestNode::start().await;
    node.stream("s", 1).await;
    let client = node.client().await;
    let mut rows = client.query("SELECT n FROM s EMIT CHANGES LIMIT 2").await.unwrap();
    assert!(StreamExt::next(&mut rows).now_or_never().is_none());
    client.execute("INSERT INTO s (n) VALUES (1), (2)", ()).await.unwrap();
    let numbers: Vec<_> = soon(rows.map_ok(|row| row["n"].clone()).try_collect()).await.unwrap();
    assert_eq!(numbers, [1, 2]);
    assert_eq!(logged("add EMIT CHANGES"), 0);
    for _ in 0..2 {
        let rows = client.query("SELECT n FROM s").await.unwrap();
        assert_eq!(rows.all().await.unwrap_err().kind(), ErrorKind::InvalidArgument);
    }
    assert_eq!(logged("add EMIT CHANGES"), 1);

    let sql = "CREATE STREAM IF NOT EXISTS s WITH (SHARDS = 2)";
    let result = client.execute(sql, ()).await.unwrap();
    let warning = result.warnings().remove(0).message;
    assert!(result.all().await.unwrap().is_empty());
    assert_eq!(logged(&warning), 1);

    let error = client.query("DROP STREAM s").await.unwrap_err();
    drop(UnreadError::new(UnreadError::new(error).read()));
    assert_eq!(logged("never read"), 1);
}

#[simulated_test]
async fn an_unintended_start_position_is_logged() {
    let (written, _listening) = Written::capture();
    let mut node = TestNode::start().await;
    let shard = node.stream("s", 1).await[0];
    node.append_batches("s", shard, 1, 3).await;
    let client = node.client().await;
    client.stream_reader("s").from(Offset::Timestamp(-2)).await.unwrap();
    let lines = written.lines();
    assert!(lines.len() == 1 && lines[0].contains("1970"), "{lines:?}");
}

#[simulated_test]
async fn the_records_of_a_reader_resume_within_a_batch() {
    let mut node = TestNode::start().await;
    let shard = node.stream("s", 1).await[0];
    let ids = node.append_batches("s", shard, 2, 3).await;
    let client = node.client().await;
    let mut records = client.stream_reader("s").await.unwrap().records();
    assert_eq!(soon(records.next()).await.unwrap().unwrap().id, ids[0]);
    let rest = client.stream_reader("s").from(records.position()).until(Offset::Latest).await.unwrap();
    let rest: Vec<_> = soon(rest.records().map_ok(|record| record.id).try_collect()).await.unwrap();
    assert_eq!(rest, ids[1..]);
}
