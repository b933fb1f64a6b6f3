//! Tests of `client.query` and REST with every kind of result: values, parameters, warnings and new statements.

use crate::sql::TIMEOUT;
use crate::sql::lifecycle::result_of;
use crate::sql::unary_calls::{UnaryCalls, plain};
use crate::sql::with_tokens::{ADMIN, Server};
use hstream_testkit::eventually;
use hstreamdb::{Client, DeleteStreamOptions, ErrorKind, Offset, Parameters, Record, Rows, SqlValue};
use serde_json::{Value, json};
use tokio::time::timeout;
use tonic::Code;

/// Returns the remaining rows as a JSON array.
pub async fn all(rows: &mut Rows) -> Value {
    let mut all = Vec::new();
    while let Some(batch) = timeout(TIMEOUT, rows.next_batch()).await.expect("the rows end").unwrap() {
        all.extend(batch);
    }
    json!(all)
}

async fn post(server: &Server, body: &Value) -> Vec<Value> {
    let text = server.post_json(ADMIN, "/v1/sql", body).await.rest().await;
    text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

/// Starts a server with the stream `orders`, three orders and the view `totals`.
async fn with_orders(tokens: &str) -> (Server, Client) {
    let server = Server::start(tokens);
    let client = server.client(ADMIN).await;
    for sql in [
        "CREATE STREAM orders",
        "CREATE VIEW totals AS SELECT city, SUM(n) AS total, COUNT(*) AS amount FROM orders GROUP BY city",
        "INSERT INTO orders (city, n) VALUES ('Ulm', 9007199254740992), ('Ulm', 1), ('O''Fallon', 5)",
    ] {
        result_of(&client, sql).await;
    }
    (server, client)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rows_are_plain_or_typed_and_upstream_calls_keep_their_shapes() {
    let (server, client) = with_orders("").await;
    let sql = "SELECT * FROM totals WHERE city = 'Ulm'";
    let expected = json!({"city": "Ulm", "total": 9_007_199_254_740_993_i64, "amount": 2});
    let mut rows = client.query(sql).await.unwrap();
    assert_eq!(
        (rows.columns(), rows.is_push()),
        (["city", "total", "amount"].map(String::from).into(), false)
    );
    assert_eq!((all(&mut rows).await, rows.warnings()), (json!([expected]), Vec::new()));
    assert_eq!(post(&server, &json!({"sql": sql})).await, [json!([expected])]);
    let unary = UnaryCalls::connect(&server.url()).await;
    assert_eq!(unary.execute_view_query(sql).await.unwrap()[0]["amount"], json!({"$numberLong": "2"}));
    assert_eq!(plain(unary.execute_query(sql).await.unwrap()), json!([{"SELECTVIEW": expected}]));

    let sql = "SELECT 1 AS z, DATE '2024-02-29' AS day, CAST('12.50' AS DECIMAL(10, 2)) AS price";
    let typed = client.query(sql).await.unwrap().next_typed().await.unwrap().unwrap();
    let day = SqlValue::Date("2024-02-29".parse().unwrap());
    assert_eq!(
        typed,
        [("z".into(), 1.into()), ("day".into(), day), ("price".into(), SqlValue::Decimal("12.50".into()))]
    );
    assert_eq!(
        post(&server, &json!({"sql": sql})).await,
        [json!([{"z": 1, "day": "2024-02-29", "price": 12.5}])]
    );
    assert_eq!(unary.execute_view_query(sql).await.unwrap()[0]["z"], json!({"$numberLong": "1"}));

    let mut none = client.query("SELECT city FROM totals WHERE amount > 9").await.unwrap();
    assert_eq!((all(&mut none).await, none.columns()), (json!([]), vec!["city".to_owned()]));
    assert_eq!(post(&server, &json!({"sql": "SELECT city FROM totals WHERE amount > 9"})).await, [json!([])]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_kind_of_source_decides_between_a_push_query_and_a_read() {
    let (server, client) = with_orders("").await;
    assert!(client.query("SELECT n FROM orders").await.unwrap().is_push());
    assert_eq!(client.query("SELECT n FROM nowhere").await.unwrap_err().kind(), ErrorKind::NotFound);
    let error = client.query("SELECT n FROM orders ORDER BY n").await.unwrap_err();
    assert!(
        error.kind() == ErrorKind::InvalidArgument && error.to_string().contains("orders is a stream"),
        "{error}"
    );
    let unary = UnaryCalls::connect(&server.url()).await;
    let status = unary.execute_query("SELECT * FROM totals EMIT CHANGES").await.unwrap_err();
    assert!(status.code() == Code::InvalidArgument && status.message().contains("never ends"), "{status}");
    assert!(client.query("SELECT * FROM totals EMIT CHANGES").await.unwrap().is_push());
    // Released programs read the stream of this name.
    result_of(&client, "CREATE STREAM totals").await;
    assert!(client.query("SELECT * FROM totals").await.unwrap().is_push());
    assert!(!client.select("SELECT * FROM totals", &Parameters::default()).await.unwrap().is_push());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn parameters_stay_data() {
    let (server, client) = with_orders("").await;
    for (sql, parameters, expected) in [
        ("city = $1", Parameters::positional(["O'Fallon"]), json!([{"total": 5}])),
        ("city = ?", Parameters::positional(["x' OR 'a' = 'a"]), json!([])),
        ("total < :max", Parameters::named([("max", 9_007_199_254_740_993_i64)]), json!([{"total": 5}])),
    ] {
        let mut rows =
            client.query_with(&format!("SELECT total FROM totals WHERE {sql}"), &parameters).await.unwrap();
        assert_eq!(all(&mut rows).await, expected, "{sql}");
    }
    let missing = client.query("SELECT total FROM totals WHERE city = $1").await.unwrap_err();
    assert_eq!(missing.kind(), ErrorKind::InvalidArgument, "{missing}");

    let insert = json!({"sql": "INSERT INTO orders (city, n) VALUES ($1, $2)", "params": ["a'); --", 7]});
    assert!(post(&server, &insert).await[0][0]["record_id"].is_string());
    let sql = "SELECT n FROM orders WHERE city = $city EMIT CHANGES LIMIT 1 WITH (START = EARLIEST)";
    let mut rows = client.query_with(sql, &Parameters::named([("city", "a'); --")])).await.unwrap();
    assert_eq!(all(&mut rows).await, json!([{"n": 7}]));
    assert_eq!(post(&server, &json!({"sql": sql, "params": {"city": "a'); --"}})).await, [json!({"n": 7})]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_push_query_ends_at_its_limit_and_removes_itself() {
    let (server, client) = with_orders("").await;
    let mut rows = client.query("SELECT n, city FROM orders EMIT CHANGES LIMIT 2").await.unwrap();
    assert_eq!(rows.columns(), ["n", "city"]);
    result_of(&client, "INSERT INTO orders (city, n) VALUES ('a', 1), ('b', 2), ('c', 3)").await;
    assert_eq!(all(&mut rows).await, json!([{"n": 1, "city": "a"}, {"n": 2, "city": "b"}]));
    let is_removed = async || (crate::sql::push_queries::push_queries(&server).await == 0).then_some(());
    eventually("the query is removed", TIMEOUT, is_removed).await;
    rows.close().await.unwrap();
    let mut none = client.query("SELECT * FROM orders EMIT CHANGES LIMIT 0").await.unwrap();
    assert_eq!((all(&mut none).await, none.columns()), (json!([]), Vec::new()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn warnings_name_dropped_rows_failed_expressions_and_a_paused_view() {
    let (server, client) = with_orders("").await;
    let push = client.query("SELECT n FROM orders EMIT CHANGES").await.unwrap();
    client.append("orders", Record::raw("not an order")).await.unwrap();
    let counts = |rows: &Rows| rows.warnings().iter().map(|warning| warning.rows).collect::<Vec<_>>();
    eventually("the push query warns", TIMEOUT, async || (counts(&push) == [1]).then_some(())).await;
    let mut rows = client.query("SELECT total / (amount - amount) AS x FROM totals").await.unwrap();
    assert_eq!((all(&mut rows).await, counts(&rows)), (json!([{"x": null}, {"x": null}]), vec![1, 2]));

    result_of(&client, "PAUSE QUERY totals").await;
    let mut rows = client.query("SELECT amount FROM totals WHERE city = 'Ulm'").await.unwrap();
    assert_eq!(all(&mut rows).await, json!([{"amount": 2}]));
    let paused = rows.warnings().remove(0);
    assert!(paused.reason == "paused" && paused.message.contains("RESUME QUERY totals"), "{paused}");
    let response = server.http(ADMIN, "POST /v1/sql", "SELECT * FROM totals").await;
    let warnings: Value = serde_json::from_str(response.header("hstream-warnings").unwrap()).unwrap();
    assert_eq!(warnings, json!(rows.warnings()));

    result_of(&client, "INSERT INTO orders (n) VALUES (8)").await;
    let sql = "SELECT n FROM orders WHERE n = 8 EMIT CHANGES LIMIT 1 WITH (START = EARLIEST)";
    let lines = post(&server, &json!({"sql": sql, "warnings": true})).await;
    assert!(
        lines.contains(&json!({"n": 8})) && lines.iter().any(|line| line["warnings"][0]["rows"] == 1),
        "{lines:?}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_deleted_source_fails_every_loop_over_a_push_query() {
    let (_server, client) = with_orders("").await;
    let mut rows = client.query("SELECT n FROM orders WHERE n = 5 WITH (START = EARLIEST)").await.unwrap();
    client.delete_stream("orders", DeleteStreamOptions::new().force(true)).await.unwrap();
    result_of(&client, "CREATE STREAM orders").await;
    assert_eq!(timeout(TIMEOUT, rows.next()).await.unwrap().unwrap().unwrap()["n"], 5);
    for _ in 0..2 {
        let error = timeout(TIMEOUT, rows.next()).await.unwrap().unwrap_err();
        assert!(error.kind() == ErrorKind::NotFound && error.to_string().contains("was deleted"), "{error}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn several_rows_are_one_batch_per_shard_and_existing_names_can_be_skipped() {
    let (server, client) = with_orders("").await;
    result_of(&client, "CREATE STREAM IF NOT EXISTS keyed WITH (SHARDS = 4)").await;
    let values: Vec<_> = (0..40).map(|n| format!("('k{n}', {n})")).collect();
    let insert = format!("INSERT INTO keyed (@key, n) VALUES {}", values.join(", "));
    let ids = UnaryCalls::connect(&server.url()).await.execute_query(&insert).await.unwrap();
    let reader = client.stream_reader("keyed").until(Offset::Latest).open().await.unwrap();
    let mut sizes = Vec::new();
    while let Some(batch) = reader.next_batch().await.unwrap() {
        sizes.push(batch.len());
        for record in batch.decoded().unwrap() {
            let n = record.to_plain().unwrap()["n"].as_u64().unwrap();
            assert_eq!(ids[n as usize]["record_id"], record.id.to_string());
        }
    }
    assert_eq!((sizes.len(), sizes.iter().sum::<usize>()), (4, 40));

    for sql in [
        "CREATE STREAM IF NOT EXISTS keyed",
        "CREATE STREAM IF NOT EXISTS keyed AS SELECT n FROM orders",
        "CREATE VIEW IF NOT EXISTS totals AS SELECT n, COUNT(*) FROM orders GROUP BY n",
    ] {
        assert_eq!(result_of(&client, sql).await, json!([]), "{sql}");
    }
    assert_eq!(client.list_queries().await.unwrap().len(), 1);
    let functions = result_of(&client, "SHOW FUNCTIONS").await;
    assert!(functions[0]["functions"].as_array().unwrap().iter().any(|function| function["name"] == "UPPER"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_statements_with_if_not_exists_all_succeed() {
    let (_server, client) = with_orders("").await;
    for sql in [
        "CREATE STREAM IF NOT EXISTS copied AS SELECT n FROM orders",
        "CREATE VIEW IF NOT EXISTS counted AS SELECT n, COUNT(*) FROM orders GROUP BY n",
    ] {
        let results = futures::future::join_all((0..4).map(|_| result_of(&client, sql))).await;
        assert_eq!(results.iter().filter(|rows| **rows != json!([])).count(), 1, "{sql}");
    }
    assert_eq!(client.list_queries().await.unwrap().len(), 3);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_insert_takes_parameters_and_needs_the_right_to_write() {
    let (server, admin) = with_orders("board read:orders\n").await;
    let (insert, values) =
        ("INSERT INTO orders (n, note) VALUES ($1, $2)", Parameters::from_json(r#"[77, "'); --"]"#).unwrap());
    let refused = server.client("board").await.execute(insert, &values).await.unwrap_err();
    assert_eq!(refused.kind(), ErrorKind::PermissionDenied, "{refused}");
    assert_eq!(admin.execute(insert, &values).await.unwrap().row_count(), Some(1));
    let mut rows =
        admin.select("SELECT note FROM orders WHERE n = 77", &Parameters::default()).await.unwrap();
    assert_eq!(all(&mut rows).await, json!([{"note": "'); --"}]));

    let stored = "CREATE STREAM found AS SELECT n FROM orders WHERE n = $1 AND note = $2";
    let refused = admin.execute(stored, &values).await.unwrap_err();
    assert!(refused.to_string().contains("this kind of statement takes no parameters"), "{refused}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn describing_and_reading_show_values_only_to_readers_of_the_source() {
    let (server, admin) = with_orders("board read:orders\nwatcher describe\nother read:elsewhere\n").await;
    admin.append("orders", Record::raw(r#"{"n": null, "at": {"$date": "2024-02-29"}}"#)).await.unwrap();
    let (board, watcher) = (server.client("board").await, server.client("watcher").await);
    let stream = &result_of(&board, "DESCRIBE orders").await[0]["description"];
    let fields = json!([
        {"name": "at", "types": ["DATE"], "records": 1},
        {"name": "city", "types": ["STRING"], "records": 3},
        {"name": "n", "types": ["INTEGER", "NULL"], "records": 4},
    ]);
    assert_eq!((&stream["fields"], &stream["sampledRecords"]), (&fields, &json!(4)));
    let stream = &result_of(&watcher, "DESCRIBE STREAM orders").await[0]["description"];
    assert_eq!((&stream["settings"]["shardCount"], stream.get("fields")), (&json!(1), None));
    for (sql, kind) in [("DESCRIBE totals", "view"), ("DESCRIBE QUERY totals", "query")] {
        let found = &result_of(&board, sql).await[0]["description"];
        assert_eq!((&found["kind"], &found["columns"][1]["name"]), (&json!(kind), &json!("total")));
    }
    result_of(&admin, &server.create_sink("export", "orders")).await;
    assert_eq!(result_of(&admin, "DESCRIBE export").await[0]["description"]["settings"]["target"], "fixture");
    assert_eq!(admin.execute("DESCRIBE nothing", ()).await.unwrap_err().kind(), ErrorKind::NotFound);

    let sql = "SELECT amount FROM totals WHERE city = 'Ulm'";
    assert_eq!(all(&mut board.query(sql).await.unwrap()).await, json!([{"amount": 2}]));
    let other = server.client("other").await;
    for refused in [
        watcher.query(sql).await.unwrap_err(),
        other.query(sql).await.unwrap_err(),
        other.execute("DESCRIBE totals", ()).await.unwrap_err(),
    ] {
        assert_eq!(refused.kind(), ErrorKind::PermissionDenied, "{refused}");
    }
}
