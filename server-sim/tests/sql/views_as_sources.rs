//! Tests of continuous queries that read views or several streams: their rights, and changes to their sources.

use crate::sql::lifecycle::{read, refusal, result_of, run, shown, trim, until_aborted};
use crate::sql::schemas::warnings;
use crate::sql::with_tokens::{ADMIN, Server};
use crate::sql::{TIMEOUT, results};
use hstream_testkit::eventually;
use hstreamdb::{Client, DeleteStreamOptions, ErrorKind};
use hstreamdb_proto::api::CreateQueryWithNamespaceRequest;
use hstreamdb_proto::api::h_stream_api_client::HStreamApiClient;
use serde_json::{Value, json};
use tokio::time::timeout;

const PRICES: [&str; 4] = [
    "CREATE STREAM changes;",
    "CREATE STREAM orders;",
    "CREATE VIEW prices AS SELECT item, LAST_VALUE(price) AS price FROM changes GROUP BY item;",
    "INSERT INTO changes (item, price) VALUES ('tea', 1);",
];
const PRICED: &str = "STREAM priced AS SELECT o.n, p.price FROM orders o JOIN prices p ON o.item = p.item";

/// Asserts that a stream gets exactly these rows.
pub(crate) async fn expect(client: &Client, stream: &str, expected: Value) {
    let count = expected.as_array().unwrap().len();
    let complete = async || Some(results(client, stream).await).filter(|rows| rows.len() >= count);
    assert_eq!(json!(eventually(&format!("{stream} has {expected}"), TIMEOUT, complete).await), expected);
}

async fn order(client: &Client, n: u32) {
    run(client, &[&format!("INSERT INTO orders (n, item) VALUES ({n}, 'tea');")]).await;
}

/// Runs a statement and returns its warning.
async fn warning(client: &Client, sql: &str) -> Option<String> {
    warnings(client, sql).await.into_iter().next()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_push_query_gives_the_rows_of_a_view_and_its_changes_until_the_view_changes() {
    let server = Server::start("");
    let client = server.client(ADMIN).await;
    let replace =
        "CREATE OR REPLACE VIEW prices AS SELECT item, MAX(price) AS price FROM changes GROUP BY item;";
    run(&client, &PRICES).await;
    for (price, change, verb) in [(2, replace, "replaced"), (3, "DROP VIEW prices;", "dropped")] {
        run(&client, &[&format!("INSERT INTO changes (item, price) VALUES ('tea', {price}0);")]).await;
        let select = "SELECT item, price FROM prices EMIT CHANGES";
        let mut pushed = client.query(select).await.unwrap();
        let mut transient = server.http(ADMIN, "POST /v1/sql", select).await;
        for price in [price * 10, price * 10 + 1] {
            let row = json!({"item": "tea", "price": price});
            assert_eq!(json!(timeout(TIMEOUT, pushed.next()).await.unwrap().unwrap()), row);
            assert_eq!(serde_json::from_str::<Value>(&transient.line().await.unwrap()).unwrap(), row);
            if price % 10 == 0 {
                run(&client, &[&format!("INSERT INTO changes (item, price) VALUES ('tea', {});", price + 1)])
                    .await;
            }
        }
        run(&client, &[change]).await;
        let ended = timeout(TIMEOUT, pushed.next()).await.unwrap().unwrap_err().to_string();
        for ended in [ended, transient.rest().await] {
            assert!(ended.contains(&format!("view prices was {verb}")), "{ended}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_query_copies_a_paused_view_whose_source_was_trimmed() {
    let server = Server::start("");
    let client = server.client(ADMIN).await;
    run(&client, &PRICES).await;
    assert_eq!(read(&client, "prices").await.unwrap(), json!([{"item": "tea", "price": 1}]));
    run(&client, &["PAUSE QUERY prices;"]).await;
    trim(&server, "changes").await;
    run(&client, &["INSERT INTO changes (item, price) VALUES ('jam', 5);", &format!("CREATE {PRICED};")])
        .await;
    run(&client, &["INSERT INTO orders (n, item) VALUES (1, 'tea'), (2, 'jam');"]).await;
    expect(&client, "priced", json!([{"n": 1, "price": 1}, {"n": 2, "price": 5}])).await;
    let query = shown(&client, "priced").await;
    assert_eq!((&query["sources"], &query["rowsDropped"]), (&json!(["orders", "changes"]), &json!([])));
    let caught_up = async || (shown(&client, "priced").await["rowsBehind"] == 0).then_some(());
    eventually("the query has no lag", TIMEOUT, caught_up).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn query_and_its_view_read_a_shared_stream_from_separate_starts() {
    let server = Server::start("");
    let client = server.client(ADMIN).await;
    run(&client, &["CREATE STREAM orders;"]).await;
    run(&client, &["CREATE VIEW counts AS SELECT item, COUNT(*) AS c FROM orders GROUP BY item;"]).await;
    order(&client, 1).await;
    read(&client, "counts").await.unwrap();
    run(&client, &["PAUSE QUERY counts;"]).await;
    order(&client, 2).await;
    let select = "SELECT o.n, v.c FROM orders o JOIN counts v ON o.item = v.item";
    run(&client, &[&format!("CREATE STREAM new AS {select} WITH (START = LATEST);")]).await;
    run(&client, &[&format!("CREATE VIEW old AS SELECT MAX(c) AS c, COUNT(*) AS n FROM ({select}) j;")])
        .await;
    order(&client, 3).await;
    expect(&client, "new", json!([{"n": 3, "c": 3}])).await;
    assert_eq!(read(&client, "old").await.unwrap(), json!([{"c": 3, "n": 3}]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn readers_keep_the_definition_of_a_replaced_view_and_prevent_its_deletion() {
    let server = Server::start("");
    let client = server.client(ADMIN).await;
    run(&client, &PRICES).await;
    let replace = format!("CREATE OR REPLACE {PRICED};");
    for _ in 0..2 {
        assert_eq!(warning(&client, &replace).await, None);
        assert_eq!(warning(&client, &PRICES[2].replace("CREATE", "CREATE OR REPLACE")).await, None);
    }
    let refused = refusal(&client, "DROP VIEW prices;").await;
    assert!(refused.contains("view prices is read by query priced"), "{refused}");

    let doubled = "CREATE OR REPLACE VIEW prices AS SELECT item, LAST_VALUE(price) * 2 AS price FROM changes GROUP BY item;";
    assert!(warning(&client, doubled).await.unwrap().contains("is still used by query priced"));
    order(&client, 1).await;
    expect(&client, "priced", json!([{"n": 1, "price": 1}])).await;
    run(&client, &["PAUSE QUERY priced;"]).await;
    order(&client, 2).await;
    assert!(warning(&client, &replace).await.unwrap().contains("has discarded its state"));
    let mut expected = vec![json!({"n": 1, "price": 1}), json!({"n": 2, "price": 2})];
    expect(&client, "priced", json!(expected)).await;

    // A terminated query keeps its own copy.
    run(&client, &["TERMINATE QUERY priced;", "DROP VIEW prices;", "RESUME QUERY priced;"]).await;
    run(&client, &["INSERT INTO changes (item, price) VALUES ('tea', 4);"]).await;
    order(&client, 3).await;
    expected.push(json!({"n": 3, "price": 8}));
    expect(&client, "priced", json!(expected)).await;

    // The query stops being a pipeline.
    assert!(warning(&client, "CREATE OR REPLACE STREAM priced AS SELECT n FROM orders;").await.is_some());
    order(&client, 4).await;
    expected.push(json!({"n": 4}));
    expect(&client, "priced", json!(expected)).await;
    assert_eq!(shown(&client, "priced").await["rowsWritten"], 4);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_changed_pipeline_over_one_stream_discards_its_state_with_state_warn() {
    let server = Server::start("");
    let client = server.client(ADMIN).await;
    let view = |column: &str| {
        let groups = format!("SELECT {column}, COUNT(*) AS c FROM orders GROUP BY {column}");
        let options = "START = LATEST, STATE = WARN";
        format!(
            "CREATE OR REPLACE VIEW v AS SELECT COUNT(*) AS kinds, SUM(c) AS c FROM ({groups}) g WITH ({options});"
        )
    };
    run(&client, &["CREATE STREAM orders;", &view("item")]).await;
    order(&client, 1).await;
    assert_eq!(warning(&client, &view("item")).await, None);
    order(&client, 2).await;
    assert_eq!(read(&client, "v").await.unwrap(), json!([{"kinds": 1, "c": 2}]));
    assert!(warning(&client, &view("n")).await.unwrap().contains("has discarded its state"));
    order(&client, 3).await;
    assert_eq!(read(&client, "v").await.unwrap(), json!([{"kinds": 1, "c": 1}]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_query_continues_after_each_of_its_streams_is_deleted_and_created_again() {
    let server = Server::start("");
    let client = server.client(ADMIN).await;
    let (replace, force) =
        (format!("CREATE OR REPLACE {PRICED};"), || DeleteStreamOptions::new().force(true));
    run(&client, &PRICES).await;
    run(&client, &[&replace]).await;
    order(&client, 1).await;
    client.delete_stream("orders", force()).await.unwrap();
    assert!(until_aborted(&client, "priced").await.contains("source stream orders was deleted"));
    run(&client, &["CREATE STREAM orders;"]).await;
    let recreated = warning(&client, &replace).await.unwrap();
    assert!(recreated.contains("stream orders was deleted and created again"), "{recreated}");
    order(&client, 2).await;

    run(&client, &["TERMINATE QUERY prices;"]).await;
    assert!(refusal(&client, "DROP STREAM changes;").await.contains("priced"));
    client.delete_stream("changes", force()).await.unwrap();
    assert!(until_aborted(&client, "priced").await.contains("source stream changes was deleted"));
    run(&client, &["CREATE STREAM changes;"]).await;
    assert!(
        refusal(&client, &replace).await.contains("stream changes, a source of view prices, was deleted")
    );
    run(&client, &[&PRICES[2].replace("CREATE", "CREATE OR REPLACE"), &replace]).await;
    order(&client, 3).await;
    let mut expected = Vec::from([1, 2, 3].map(|n| json!({"n": n, "price": 1})));
    expect(&client, "priced", json!(expected)).await;
    run(&client, &["INSERT INTO changes (item, price) VALUES ('tea', 7);"]).await;
    order(&client, 4).await;
    expected.push(json!({"n": 4, "price": 7}));
    expect(&client, "priced", json!(expected)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn views_nest_but_form_no_cycle() {
    let server = Server::start("");
    let client = server.client(ADMIN).await;
    run(&client, &PRICES).await;
    run(&client, &["CREATE VIEW levels AS SELECT price, COUNT(*) AS items FROM prices GROUP BY price;"])
        .await;
    run(&client, &["INSERT INTO changes (item, price) VALUES ('jam', 1), ('oil', 2);"]).await;
    run(&client, &["CREATE VIEW top AS SELECT MAX(items) AS items FROM levels;"]).await;
    assert_eq!(read(&client, "top").await.unwrap(), json!([{"items": 2}]));
    run(&client, &["INSERT INTO changes (item, price) VALUES ('jam', 3);"]).await;
    assert_eq!(read(&client, "top").await.unwrap(), json!([{"items": 1}]));
    let described = result_of(&client, "DESCRIBE top;").await;
    assert_eq!(described[0]["description"]["columns"][0]["name"], "items");

    for (sql, error) in [
        (
            "CREATE OR REPLACE VIEW prices AS SELECT COUNT(*) AS n FROM prices;",
            "view prices would read itself",
        ),
        ("CREATE OR REPLACE VIEW prices AS SELECT COUNT(*) AS n FROM top;", "itself, through view top"),
        ("INSERT INTO changes SELECT items FROM top;", "would read its own results"),
        ("CREATE STREAM r AS SELECT o.n FROM orders o JOIN changes c ON o.item = c.item;", "WITHIN"),
        ("CREATE STREAM r AS SELECT o.n FROM orders o JOIN nothing c ON o.item = c.item;", "nothing"),
    ] {
        let refused = refusal(&client, sql).await;
        assert!(refused.contains(error), "{sql}: {refused}");
    }
    assert_eq!(client.list_streams().await.unwrap().len(), 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_query_reads_at_most_sixteen_streams_including_those_behind_views() {
    let server = Server::start("");
    let client = server.client(ADMIN).await;
    for number in 0..17 {
        run(&client, &[&format!("CREATE STREAM s{number};")]).await;
    }
    let union = Vec::from_iter((0..16).map(|number| format!("SELECT k FROM s{number}"))).join(" UNION ALL ");
    run(&client, &[&format!("CREATE VIEW v AS SELECT k, COUNT(*) AS n FROM ({union}) u GROUP BY k;")]).await;
    let join = |stream| format!("CREATE STREAM r AS SELECT v.n FROM {stream} s JOIN v ON s.k = v.k;");
    assert!(refusal(&client, &join("s16")).await.contains("at most 16 streams"));
    run(&client, &["INSERT INTO s3 (k) VALUES (1);", &join("s15"), "INSERT INTO s15 (k) VALUES (1);"]).await;
    expect(&client, "r", json!([{"n": 2}])).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_namespace_applies_to_every_source_and_a_stream_hides_a_view() {
    let server = Server::start("");
    let client = server.client(ADMIN).await;
    run(&client, &["CREATE STREAM a_changes;", "CREATE STREAM a_orders;"]).await;
    let mut wire = HStreamApiClient::connect(server.url().replace("hstream://", "http://")).await.unwrap();
    for (name, sql) in [("view", PRICES[2].to_owned()), ("join", format!("CREATE {PRICED};"))] {
        let new = CreateQueryWithNamespaceRequest { sql, query_name: name.into(), namespace: "a_".into() };
        let mut request = tonic::Request::new(new);
        request.metadata_mut().insert("authorization", format!("Basic {ADMIN}").parse().unwrap());
        wire.create_query_with_namespace(request).await.unwrap();
    }
    run(&client, &["CREATE STREAM a_prices;", "CREATE STREAM copy AS SELECT price FROM a_prices;"]).await;
    run(&client, &["INSERT INTO a_changes (item, price) VALUES ('tea', 1);"]).await;
    run(&client, &["INSERT INTO a_prices (item, price) VALUES ('tea', 9);"]).await;
    run(&client, &["INSERT INTO a_orders (n, item) VALUES (1, 'tea');"]).await;
    expect(&client, "a_priced", json!([{"n": 1, "price": 1}])).await;
    expect(&client, "copy", json!([{"price": 9}])).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_query_needs_the_right_to_read_every_stream_behind_its_views() {
    let token = |streams: &str| format!("app-token name=app read:{streams} write:priced manage:priced");
    let others = format!("\n{}", token("changes").replace("app", "other"));
    let server = Server::start(&(token("orders,prices") + &others));
    let (admin, app, other) =
        (server.client(ADMIN).await, server.client("app-token").await, server.client("other-token").await);
    run(&admin, &PRICES).await;
    let (create, push) = (format!("CREATE {PRICED};"), "SELECT * FROM prices EMIT CHANGES");
    let explain = "EXPLAIN SELECT o.n FROM orders o JOIN prices p ON o.item = p.item;";
    for (client, sql) in [(&app, &create[..]), (&app, explain), (&other, &create[..])] {
        assert_eq!(client.execute(sql, ()).await.expect_err(sql).kind(), ErrorKind::PermissionDenied);
    }
    assert_eq!(app.query(push).await.unwrap_err().kind(), ErrorKind::PermissionDenied);
    assert!(server.try_http("app-token", "POST /v1/sql", push).await.is_err_and(|why| why.contains(" 403 ")));

    server.set_tokens(&token("orders,changes"));
    eventually("the query is created", TIMEOUT, async || app.execute(&create, ()).await.ok()).await;
    run(&app, &[explain]).await;
    let mut transient = server.http("app-token", "POST /v1/sql", push).await;
    assert!(transient.line().await.unwrap().contains("tea"));
    order(&admin, 1).await;
    expect(&admin, "priced", json!([{"n": 1, "price": 1}])).await;

    server.set_tokens(&token("orders"));
    assert!(transient.rest().await.contains("may not read changes"));
    let stopped = async || shown(&admin, "priced").await["trouble"].as_str().map(str::to_owned);
    assert!(eventually("the query stops", TIMEOUT, stopped).await.contains("may not read changes"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_record_that_fails_on_both_sides_of_a_join_is_one_dead_letter() {
    let server = Server::start("");
    let client = server.client(ADMIN).await;
    let join = "CREATE STREAM pairs AS SELECT a.n FROM orders a JOIN orders b ON 6 / a.n = 6 / b.n \
                WITHIN (INTERVAL 1 HOUR) WITH (DEAD_LETTER_STREAM = wrong);";
    run(&client, &["CREATE STREAM orders;", "CREATE STREAM wrong;", join]).await;
    order(&client, 0).await;
    order(&client, 2).await;
    expect(&client, "pairs", json!([{"n": 2}])).await;
    expect(&client, "wrong", json!([{"n": 0, "item": "tea"}])).await;
}
