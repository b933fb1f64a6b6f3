//! Tests of the failover of queries that read views.

use crate::cluster::support::{DEADLINE, cluster};
use hstream_testkit::eventually;
use hstreamdb::admin::ResourceKind;
use hstreamdb::bindings::plain_row;
use hstreamdb::{Client, Offset};
use serde_json::{Value, json};

const COUNTS: [&str; 3] = [
    "CREATE STREAM changes WITH (SHARDS = 2);",
    "CREATE STREAM orders;",
    "CREATE VIEW counts AS SELECT k, COUNT(*) AS c FROM changes GROUP BY k;",
];
const JOIN: &str = "SELECT o.n, v.c FROM orders o JOIN counts v ON o.n = v.k";

async fn results(client: &Client, stream: &str) -> Vec<Value> {
    let reader = client.stream_reader(stream).until(Offset::Latest).open().await.unwrap();
    let mut rows = Vec::new();
    while let Some(batch) = reader.next_batch().await.unwrap() {
        for record in batch.records().unwrap() {
            rows.push(plain_row(serde_json::from_str(&record.to_json().unwrap()).unwrap()).into());
        }
    }
    rows
}

#[tokio::test]
async fn join_with_a_remote_view_sees_all_earlier_changes_across_failovers() {
    let cluster = cluster(3).await;
    let client = Client::connect(&cluster.url()).await.unwrap();
    for sql in COUNTS {
        client.execute(sql, ()).await.unwrap();
    }
    client.execute("INSERT INTO changes (k) VALUES (0), (1), (2), (3);", ()).await.unwrap();
    let owner = async |query: &str| client.lookup_resource(ResourceKind::Query, query).await.unwrap().id;
    let mut name = String::new();
    for number in 0.. {
        name = format!("joined{number}");
        client.create_query(&name, &format!("CREATE STREAM {name} AS {JOIN};")).await.unwrap();
        if owner(&name).await != owner("counts").await {
            break;
        }
    }
    let changes = client.producer("changes").build().await.unwrap();
    let orders = client.producer("orders").build().await.unwrap();
    let record = |row: Value| hstreamdb::Record::hrecord_json(&row.to_string()).unwrap();
    let mut expected = Vec::new();
    for round in 0..4 {
        let killed = owner(&name).await;
        for n in round * 10..round * 10 + 10 {
            if n % 10 == 5 {
                cluster.kill(killed).await.unwrap();
            }
            changes.append(record(json!({"k": n})).with_key(n.to_string())).await.unwrap().await.unwrap();
            orders.append(record(json!({"n": n}))).await.unwrap().await.unwrap();
            expected.push(json!({"n": n, "c": if n < 4 { 2 } else { 1 }}));
        }
        let complete =
            async || Some(results(&client, &name).await).filter(|rows| rows.len() >= expected.len());
        assert_eq!(eventually("each order has its result", DEADLINE, complete).await, expected);
        cluster.restart(killed).await.unwrap();
    }
    cluster.shutdown().await;
}
