//! Tests of reads of tables, on their owner and on other nodes.

use crate::sql::large_views::{start_cluster, through_another_node};
use crate::sql::lifecycle::run;
use crate::sql::results::all;
use hstream_server::limits::Limits;
use hstreamdb::{Client, Parameters};
use serde_json::json;
use tempfile::TempDir;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tables_are_paged_and_joined_from_any_node_also_while_paused() {
    let folder = TempDir::new().unwrap();
    let cluster = start_cluster(&folder, Limits::default()).await;
    let client = Client::connect(&cluster.url()).await.unwrap();
    let values = Vec::from_iter((0..300).map(|id| format!("({id}, 'n{id}')"))).join(", ");
    run(
        &client,
        &[
            "CREATE TABLE v (id INT PRIMARY KEY, note TEXT);",
            "CREATE TABLE c (id INT PRIMARY KEY, v_id INT);",
            &format!("INSERT INTO v VALUES {values};"),
            "INSERT INTO c VALUES (1, 77), (2, 999);",
        ],
    )
    .await;
    let (_, forwarded) = through_another_node(&cluster, &client).await;
    let read_all = async || {
        for client in [&client, &forwarded] {
            let select =
                async |sql| all(&mut client.select(sql, &Parameters::default()).await.unwrap()).await;
            let joined = select("SELECT note FROM c LEFT JOIN v ON v.id = c.v_id ORDER BY c.id").await;
            assert_eq!(joined, json!([{"note": "n77"}, {"note": null}]));
            let paged =
                select("SELECT id, REPEAT(note, 1000) AS wide FROM v WHERE id > 9 ORDER BY id DESC").await;
            assert!(
                paged.as_array().unwrap().iter().map(|row| row["id"].as_u64().unwrap()).eq((10..300).rev())
            );
        }
    };
    read_all().await;
    for query in client.list_queries().await.unwrap() {
        run(&client, &[&format!("PAUSE QUERY {};", query.id)]).await;
    }
    read_all().await;
    cluster.shutdown().await;
}
