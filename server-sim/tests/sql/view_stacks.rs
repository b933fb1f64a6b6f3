//! Tests of views over views: their rows, failures, limits and status.

use crate::sql::lifecycle::{read, refusal, result_of, run, shown};
use crate::sql::schemas::{select, warnings};
use crate::sql::tables::{assert_warns, read_warnings};
use crate::sql::with_tokens::{ADMIN, Server};
use hstreamdb::{Client, Record, StreamOptions};
use serde_json::json;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copy_orders_the_shards_of_one_append_like_its_view() {
    let server = Server::start("");
    let client = server.client(ADMIN).await;
    client.create_stream("s", StreamOptions::new().shard_count(8)).await.unwrap();
    let views = [
        "CREATE VIEW l AS SELECT id, ARRAY_AGG(v) AS v FROM s GROUP BY id",
        "CREATE VIEW u AS SELECT id, v FROM l",
        "PAUSE QUERY u",
    ];
    run(&client, &views).await;
    for id in 0..20 {
        let record = |v| Record::raw(json!({"id": id, "v": v}).to_string()).with_key(format!("{id} {v}"));
        client.append_batch("s", Vec::from_iter((0..16).map(record)).iter().collect()).await.unwrap();
        // The second read outlasts the pause after a step, so that the view is idle at the next append.
        for _ in 0..2 {
            read(&client, "l").await.unwrap();
        }
    }
    run(&client, &["RESUME QUERY u"]).await;
    assert_eq!(
        select(&client, "SELECT * FROM u ORDER BY id").await,
        select(&client, "SELECT * FROM l ORDER BY id").await
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_view_has_the_failed_rows_of_its_views_until_they_are_corrected() {
    let server = Server::start("");
    let client = server.client(ADMIN).await;
    let statements = [
        "CREATE TABLE t (id INT PRIMARY KEY, b INT)",
        "INSERT INTO t VALUES (1, 0), (2, 3)",
        "CREATE VIEW low AS SELECT id, 6 / b AS q FROM t",
        "CREATE VIEW lax AS SELECT SUM(q)::INT AS q FROM low WITH (STRICT = FALSE)",
        "CREATE VIEW top AS SELECT q FROM lax",
        "CREATE VIEW counted AS SELECT COUNT(id) AS n FROM low",
    ];
    run(&client, &statements).await;
    assert!(refusal(&client, "SELECT * FROM top").await.contains("division by zero"));
    assert_warns(&read_warnings(&client, "lax").await, "division by zero");
    assert_eq!(read(&client, "counted").await.unwrap(), json!([{"n": 2}]));
    run(&client, &["UPDATE t SET b = 1 WHERE id = 1"]).await;
    assert_eq!(read(&client, "top").await.unwrap(), json!([{"q": 8}]));
    assert_eq!(read_warnings(&client, "lax").await, [""; 0]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_view_repeats_the_warnings_of_views_over_streams() {
    let server = Server::start("");
    let client = server.client(ADMIN).await;
    run(&client, &["CREATE STREAM s", "INSERT INTO s (b) VALUES (0)"]).await;
    for (name, value, warning) in [
        ("input", "SUM(1 / b)", "division by zero"),
        ("field", "SUM(c)", "had the field c"),
        ("result", "1 / SUM(b)", "division by zero"),
    ] {
        run(&client, &[&format!("CREATE VIEW {name}0 AS SELECT {value} AS q FROM s")]).await;
        for level in 1..3 {
            run(&client, &[&format!("CREATE VIEW {name}{level} AS SELECT q FROM {name}{}", level - 1)]).await;
            assert_warns(&read_warnings(&client, &format!("{name}{level}")).await, warning);
        }
    }
    run(&client, &["INSERT INTO s (b) VALUES (1)"]).await;
    for view in ["result1", "result2"] {
        assert_eq!(read_warnings(&client, view).await, [""; 0]);
    }
    run(&client, &["CREATE VIEW drawn AS SELECT SUM(RANDOM()) AS r FROM s"]).await;
    let created = warnings(&client, "CREATE VIEW copied AS SELECT r FROM drawn").await;
    assert!(created.concat().contains("its copy computes other values"), "{created:?}");
}

mod extended {
    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "plans hundreds of copies"]
    async fn a_view_that_is_used_twice_counts_once_and_the_status_has_each_copy() {
        let server = Server::start("");
        let client = Client::builder().url(server.url()).auth_token(ADMIN).unwrap();
        let client =
            client.statement_timeout(hstream_testkit::HANG_TIMEOUT).unwrap().connect().await.unwrap();
        run(&client, &["CREATE TABLE t (id INT PRIMARY KEY)", "CREATE VIEW base AS SELECT id FROM t"]).await;
        for number in 0..16 {
            run(&client, &[&format!("CREATE VIEW v{number} AS SELECT id FROM base")]).await;
        }
        let union = |name: &str, prefix: &str, count| {
            let members = Vec::from_iter((0..count).map(|number| format!("SELECT id FROM {prefix}{number}")));
            format!(
                "CREATE VIEW {name} AS SELECT SUM(id)::INT AS id FROM ({}) u",
                members.join(" UNION ALL ")
            )
        };
        assert!(refusal(&client, &union("wide", "v", 16)).await.contains("at most 16 views"));
        run(&client, &[&union("wide", "v", 15), "INSERT INTO t VALUES (1)"]).await;
        assert_eq!(read(&client, "wide").await.unwrap(), json!([{"id": 15}]));
        let status = shown(&client, "wide").await;
        let copy = &status["recomputes"][14];
        assert_eq!((&copy["view"], &copy["includes"]), (&json!("v14"), &json!(["base"])));
        assert!(
            (1..status["heldBytes"].as_u64().unwrap() / 15).contains(&copy["heldBytes"].as_u64().unwrap()),
            "{status}"
        );
        let plan = result_of(&client, &format!("EXPLAIN {}", union("x", "v", 1))).await;
        assert!(plan.to_string().contains("includes its copies of base"), "{plan:?}");
        for number in 0..5 {
            run(&client, &[&union(&format!("w{number}"), "v", 9)]).await;
        }
        assert!(refusal(&client, &union("x", "w", 5)).await.contains("at most 128 times"));
    }
}
