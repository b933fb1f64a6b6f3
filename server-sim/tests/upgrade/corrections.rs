//! Tests the corrected expressions of release 0.9 with the data of the release before it.

use crate::upgrade::release::{Feature, old_server_that};
use crate::upgrade::stored_state::{client_of, start, view};
use hstream_testkit::{Store, server_binary};
use hstreamdb::{Client, Offset};
use serde_json::json;

const STREAM: &str = "CREATE STREAM s (doc JSONB);";
const INSERT: &str = r#"INSERT INTO s VALUES ('{"on": true}');"#;

fn create(name: &str) -> String {
    format!("CREATE OR REPLACE VIEW {name} AS SELECT doc->>'on' AS k, COUNT(*) AS n FROM s GROUP BY 1;")
}

/// Returns the response with its warnings.
async fn run(client: &Client, sql: &str) -> String {
    format!("{:?}", client.execute_query(sql).await.expect(sql))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "run by dev/upgrade.sh"]
async fn stored_queries_and_changes_keep_their_results_and_a_repeat_loses_no_state() {
    let old = old_server_that(&[Feature::ChangeLogs], &[Feature::Cancellations]).await;
    let folder = tempfile::tempdir().unwrap();
    let server = start(&old, folder.path(), Store::Embedded);
    let client = client_of(server.port()).await;
    for sql in [
        STREAM,
        &create("rebuilt"),
        &create("kept"),
        INSERT,
        "CREATE TABLE t (id INT PRIMARY KEY, doc JSONB);",
        r#"INSERT INTO t VALUES (1, '{"on": true}'), (2, '{"on": false}');"#,
        "PAUSE QUERY t;",
        "DELETE FROM t WHERE id = 1 AND doc->>'on' = 'TRUE';",
    ] {
        run(&client, sql).await;
    }
    server.kill().unwrap();

    let server = start(&server_binary(), folder.path(), Store::Embedded);
    let client = client_of(server.port()).await;
    for sql in [INSERT, "RESUME QUERY t;", &create("rebuilt")] {
        run(&client, sql).await;
    }
    assert_eq!(view(&client, "t").await, [json!({"id": 2, "doc": {"on": false}})]);
    assert_eq!(view(&client, "rebuilt").await, [json!({"k": "true", "n": 2})]);
    assert_eq!(view(&client, "kept").await, [json!({"k": "TRUE", "n": 2})]);
    client.trim_stream("s", Offset::Latest).await.unwrap();
    for sql in [create("kept"), create("kept").replace(" FROM", ", COUNT(doc) AS m FROM")] {
        let response = run(&client, &sql).await;
        assert!(response.contains("the plan of an earlier release"), "{response}");
    }
    run(&client, INSERT).await;
    assert_eq!(view(&client, "kept").await, [json!({"k": "TRUE", "n": 3, "m": 1})]);
    run(&client, "PAUSE QUERY t;").await;
    run(&client, "DELETE FROM t WHERE id = 2 AND (doc->>'on')::BOOLEAN = FALSE;").await;
    server.kill().unwrap();

    let server = start(&old, folder.path(), Store::Embedded);
    let client = client_of(server.port()).await;
    run(&client, "RESUME QUERY t;").await;
    assert!(view(&client, "t").await.is_empty());
}
