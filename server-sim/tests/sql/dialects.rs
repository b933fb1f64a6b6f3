//! Tests of `--sql-dialect` and of the option `DIALECT`. The results in dialect 1 are those of release 0.6 Views.

use crate::sql::lifecycle::result_of;
use crate::sql::unary_calls::{UnaryCalls, plain};
use crate::sql::with_tokens::{ADMIN, Server};
use crate::sql::{TIMEOUT, results};
use hstream_testkit::eventually;
use hstreamdb::{Client, Parameters, Row};
use serde_json::{Value, json};
use tokio::time::timeout;

const FIRST: &str = "WITH (DIALECT = 1)";
const STANDARD: &str = "WITH (DIALECT = 2)";
/// Has two elements in dialect 1, and three in dialect 2.
const SLICE: &str = "SELECT e[0:2] AS e";

/// A server, and the text with which a statement gets dialect 1 or 2 on it.
struct Setup {
    server: Server,
    client: Client,
    first: &'static str,
    standard: &'static str,
}

impl Setup {
    /// Starts a server with the flag, or one on which statements need the option.
    async fn start(has_flag: bool) -> Setup {
        let server = Server::with_flags("", if has_flag { &["--sql-dialect", "1"] } else { &[] });
        let (first, standard) = if has_flag { ("", STANDARD) } else { (FIRST, "") };
        let setup = Setup { client: server.client(ADMIN).await, server, first, standard };
        setup.run("CREATE STREAM s;").await;
        setup
    }

    async fn run(&self, sql: &str) -> Value {
        result_of(&self.client, sql).await
    }

    async fn refusal(&self, sql: &str) -> String {
        self.client.execute(sql, ()).await.expect_err(sql).to_string()
    }

    async fn insert(&self, stream: &str, row: Value) {
        self.run(&format!("INSERT INTO {stream} VALUES CAST ('{row}' AS JSONB);")).await;
    }

    /// Waits until a stream has the expected number of records, and compares them.
    async fn expect(&self, stream: &str, expected: Value) {
        let count = expected.as_array().unwrap().len();
        let complete = async || Some(results(&self.client, stream).await).filter(|rows| rows.len() >= count);
        let rows: Vec<Row> = eventually(&format!("{stream} has its results"), TIMEOUT, complete).await;
        assert_eq!(json!(rows), expected, "{stream}");
    }

    async fn dialect_of(&self, name: &str) -> Value {
        self.run(&format!("DESCRIBE {name};")).await[0]["description"]["settings"]["dialect"].clone()
    }
}

async fn statements_give_the_results_of_the_first_release(setup: Setup) {
    let first = setup.first;
    setup.run("CREATE STREAM old;").await;
    for sql in [
        "CREATE STREAM alias AS SELECT id, login AS country FROM s WHERE country IS NULL",
        "CREATE STREAM slice AS SELECT e[0:2] AS e FROM s",
        "CREATE VIEW weeks AS SELECT COUNT(*) AS n FROM TUMBLE(s, at, INTERVAL 1 WEEK) WHERE id = 2 GROUP BY id",
        "CREATE VIEW constant AS SELECT COUNT(*) AS n FROM s GROUP BY 1",
        "CREATE VIEW hops AS SELECT COUNT(*) AS n FROM HOP(s, at, INTERVAL 1 DAY, INTERVAL 2 DAY) GROUP BY id",
        "CREATE STREAM quiet AS SELECT COUNT(*) AS n FROM TUMBLE(old, at, INTERVAL 1 MINUTE) GROUP BY id EMIT FINAL \
         WITH (GRACE = INTERVAL 1 SECOND)",
    ] {
        setup.run(&format!("{sql} {first};")).await;
    }
    setup.insert("old", json!({"id": 1, "at": "2024-01-10T12:00:59.500Z"})).await;
    let e = [1, 2, 3, 4];
    setup
        .insert("s", json!({"id": 1, "login": "a", "country": "x", "e": e, "at": "2024-01-09T12:00:00Z"}))
        .await;
    setup
        .insert("s", json!({"id": 2, "login": "b", "country": null, "e": e, "at": "2024-01-10T12:00:00Z"}))
        .await;
    setup.insert("s", json!({"id": 3, "login": "c", "e": e, "at": "2024-01-11T12:00:00Z"})).await;

    let window = |start: &str, end: &str| json!([{"n": 1, "window_start": format!("2024-01-{start}:00Z"), "window_end": format!("2024-01-{end}:00Z")}]);
    setup.expect("alias", json!([{"id": 2, "country": "b"}, {"id": 3, "country": "c"}])).await;
    setup.expect("slice", json!([{"e": [1, 2]}, {"e": [1, 2]}, {"e": [1, 2]}])).await;
    assert_eq!(setup.run("SELECT * FROM weeks;").await, window("04T00:00", "11T00:00"));
    assert_eq!(setup.run("SELECT * FROM constant;").await, json!([{"n": 3}]));
    assert_eq!(setup.run("SELECT * FROM hops;").await, window("10T00:00", "11T00:00"));
    setup.expect("quiet", window("10T12:00", "10T12:01")).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_flag_gives_the_results_of_the_first_release() {
    statements_give_the_results_of_the_first_release(Setup::start(true).await).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_option_gives_the_results_of_the_first_release() {
    statements_give_the_results_of_the_first_release(Setup::start(false).await).await;
}

/// Submits a slice through every call that takes a statement.
async fn check_every_call(setup: &Setup, option: &str, dialect: u32) {
    let (server, client) = (&setup.server, &setup.client);
    let row = if dialect == 1 { json!({"e": [1, 2]}) } else { json!({"e": [1, 2, 3]}) };
    let [source, view, named, inserted, posted, values] =
        ["source", "view", "named", "inserted", "posted", "values"].map(|name| format!("{name}{dialect}"));
    for stream in [&source, &inserted, &values] {
        setup.run(&format!("CREATE STREAM {stream};")).await;
    }
    let select = format!("{SLICE} FROM {source}");
    setup
        .run(&format!("CREATE VIEW {view} AS SELECT e, COUNT(*) AS n FROM {source} GROUP BY e {option};"))
        .await;
    setup.run(&format!("INSERT INTO {inserted} {select} {option};")).await;
    setup.run(&format!("INSERT INTO {values} (e) VALUES ([1, 2, 3, 4][0:2]) {option};")).await;
    client.create_query(&named, &format!("CREATE STREAM {named} AS {select} {option};")).await.unwrap();
    let sql = format!("CREATE STREAM {posted} AS {select} {option};");
    let created =
        server.post_json(ADMIN, "/v1/queries", &json!({"name": posted, "sql": sql})).await.rest().await;
    assert_eq!(serde_json::from_str::<Value>(&created).unwrap()["dialect"], dialect);
    let push = format!("{select} EMIT CHANGES {option};");
    let mut pushed = client.query(&push).await.unwrap();
    let mut followed = server.http(ADMIN, "POST /v1/sql", &push).await;

    setup.insert(&source, json!({"e": [1, 2, 3, 4]})).await;
    for stream in [&named, &inserted, &posted, &values] {
        setup.expect(stream, json!([row])).await;
    }
    assert_eq!(json!(timeout(TIMEOUT, pushed.next()).await.unwrap().unwrap()), row);
    assert_eq!(followed.line().await.unwrap(), row.to_string());

    let read = format!("{SLICE} FROM {view} {option};");
    client.parse_sql(&read).await.unwrap();
    let unary = UnaryCalls::connect(&server.url()).await;
    assert_eq!(plain(unary.execute_view_query(&read).await.unwrap()), json!([row]));
    assert_eq!(plain(unary.execute_query(&read).await.unwrap()), json!([{"SELECTVIEW": row}]));
    let mut selected = client.select(&read, &Parameters::default()).await.unwrap();
    assert_eq!(json!(selected.next().await.unwrap()), row);
    let posted = server.http(ADMIN, "POST /v1/sql", &read).await.rest().await;
    assert_eq!(serde_json::from_str::<Value>(&posted).unwrap(), json!([row]));

    let explain = format!("EXPLAIN SELECT COUNT(*) FROM {source} GROUP BY 1 EMIT CHANGES {option};");
    assert_eq!(client.execute(&explain, ()).await.is_ok(), dialect == 1);
    assert_eq!(setup.dialect_of(&view).await, dialect);
    assert_eq!(setup.dialect_of(&format!("QUERY {named}")).await, dialect);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_call_has_both_dialects_with_and_without_the_flag() {
    for has_flag in [true, false] {
        let setup = Setup::start(has_flag).await;
        check_every_call(&setup, setup.first, 1).await;
        check_every_call(&setup, setup.standard, 2).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn later_features_are_refused_under_the_flag_with_the_option_to_add() {
    let setup = Setup::start(true).await;
    setup.run("CREATE VIEW v AS SELECT a, COUNT(*) AS n FROM s GROUP BY a;").await;
    for sql in [
        "SELECT * FROM s",
        "SELECT 1",
        "SELECT a FROM v ORDER BY n",
        "INSERT INTO s (a) VALUES (1), (2)",
        "CREATE STREAM r AS SELECT CASE WHEN a THEN 1 END AS b FROM s",
        "CREATE STREAM t AS SELECT a FROM v",
    ] {
        let refusal = setup.refusal(&format!("{sql};")).await;
        assert!(refusal.contains("end the statement with WITH (DIALECT = 2)"), "{sql}: {refusal}");
        setup.run(&format!("{sql} {STANDARD};")).await;
    }
    let refusal = setup.client.query("SELECT a FROM s EMIT CHANGES LIMIT 1;").await.unwrap_err();
    assert!(refusal.to_string().contains(STANDARD), "{refusal}");
    let unary = UnaryCalls::connect(&setup.server.url()).await;
    let unfinished = unary.execute_query("SELECT * FROM v").await.unwrap_err();
    assert!(unfinished.message().contains(r#"dialect 1 needs a \";\""#), "{unfinished}");
    assert!(setup.refusal("SELECT 1 WITH (DIALECT = 3);").await.contains("DIALECT must be 1 or 2"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn statements_of_tools_and_sinks_work_under_the_flag() {
    let setup = Setup::start(true).await;
    setup.run("CREATE VIEW v AS SELECT a, COUNT(*) AS n FROM s GROUP BY a;").await;
    for sql in [
        "SHOW FUNCTIONS;",
        "SHOW QUERIES",
        "DESCRIBE s;",
        "CREATE STREAM IF NOT EXISTS s;",
        "ALTER STREAM s SET (DURATION = INTERVAL '3' DAY);",
    ] {
        setup.run(sql).await;
    }
    setup.run(&setup.server.create_sink("export", "v").replace(r#""stream" ="#, r#""view" ="#)).await;
    setup.insert("s", json!({"a": "exported"})).await;
    let written = async || std::fs::read_to_string(setup.server.sink_file("export")).ok();
    eventually("the sink has the row", TIMEOUT, async || {
        written().await.filter(|text| text.contains("exported"))
    })
    .await;
    // A join reads the view with a statement of its own.
    let joined = setup.run(&format!("SELECT v.n FROM s JOIN v ON s.a = v.a {STANDARD};")).await;
    assert_eq!(joined, json!([{"n": 1}]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replacement_moves_a_query_only_to_a_later_dialect() {
    for has_flag in [true, false] {
        let setup = Setup::start(has_flag).await;
        let replace = |more: &str, option: &str| {
            format!("CREATE OR REPLACE VIEW v AS SELECT a, COUNT(*) AS n{more} FROM s GROUP BY a {option};")
        };
        setup.run(&replace("", setup.first)).await;
        setup.insert("s", json!({"a": 1})).await;
        for (more, option, dialect) in [
            ("", "", 1),
            (", MIN(b) AS b", setup.first, 1),
            (", MIN(b) AS b", STANDARD, 2),
            (", MIN(b) AS b", "", 2),
        ] {
            setup.run(&replace(more, option)).await;
            assert_eq!(setup.dialect_of("v").await, dialect, "{more} {option}");
            assert_eq!(setup.run("SELECT n FROM v;").await, json!([{"n": 1}]));
        }
        let refusal = setup.refusal(&replace("", setup.first)).await;
        assert!(refusal.contains("gets dialect 1 only if you drop it first"), "{refusal}");
        // An earlier release must be able to parse the stored statement.
        let views = setup.run("SHOW VIEWS;").await;
        assert!(!views[0]["views"][0]["sql"].as_str().unwrap().contains("DIALECT"), "{views}");
    }
}
