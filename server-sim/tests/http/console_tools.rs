//! Tests of the console's search, previews, charts and rights.

use super::console::get;
use super::{ask, with_http};
use crate::support::fetch::subscribe;
use crate::support::*;
use axum::http::Method;
use hstream_server::auth::Tokens;
use hstream_server::local_cluster::TestCluster;
use hstream_server::node::NodeConfig;
use hstream_server::store::now_ms;
use serde_json::{Value, json};
use std::net::SocketAddr;

/// Sends a request with a token, and returns the status and the JSON body.
async fn call(address: SocketAddr, token: &str, request: &str, body: Value) -> (u16, Value) {
    let (method, path) = request.split_once(' ').unwrap();
    let token = format!("Bearer {token}");
    let headers = [("authorization", &*token), ("content-type", "application/json")];
    let body = if body.is_null() { String::new() } else { body.to_string() };
    let answer = ask(address, method.parse::<Method>().unwrap(), path, &headers, &body).await;
    (answer.status.as_u16(), serde_json::from_str(&answer.body).unwrap_or_default())
}

async fn post(address: SocketAddr, path: &str, body: Value) -> Value {
    let (status, body) = call(address, "admin", &format!("POST {path}"), body).await;
    assert_eq!(status, 200, "{path}: {body}");
    body
}

/// Appends the numbers to the stream `s` as text, with seven keys. Returns a time after them and before any later
/// record.
async fn append_numbers(address: SocketAddr, numbers: std::ops::Range<u64>) -> u64 {
    let record = |number| json!({"key": format!("k{}", number % 7), "data": format!("{number}")});
    post(address, "/v1/streams/s/records", numbers.map(record).collect()).await;
    let between = now_ms() + 1;
    poll("the clock advances", async || now_ms() > between).await;
    between
}

/// Follows a search of the stream `s` to its end.
async fn search(address: SocketAddr, mut search: Value) -> Vec<Value> {
    let mut records = Vec::new();
    while search["next"] != json!([]) {
        let found = post(address, "/console/streams/s/search", search.clone()).await;
        assert!(found["records"].as_array().unwrap().len() <= 50);
        records.extend(found["records"].as_array().unwrap().iter().cloned());
        search["next"] = found["next"].clone();
    }
    records
}

fn numbers(records: &[Value]) -> Vec<u64> {
    let mut numbers: Vec<u64> =
        records.iter().map(|one| one["text"].as_str().unwrap().parse().unwrap()).collect();
    numbers.sort_unstable();
    numbers
}

#[tokio::test]
async fn a_search_returns_each_match_once_in_order_of_time() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = TestNode::start_with(with_http(dir.path())).await;
    let address = node.node.http_address().unwrap();
    create(&mut node.client, "s", 3).await;
    assert!(search(address, json!({})).await.is_empty());
    let first = append_numbers(address, 0..200).await;
    for number in 200..260 {
        append_numbers(address, number..number + 1).await;
    }
    let second = append_numbers(address, 260..400).await;
    append_numbers(address, 400..410).await;
    let all = search(address, json!({})).await;
    assert_eq!(numbers(&all), Vec::from_iter(0..410));
    assert!(all.iter().map(|record| record["time_ms"].as_u64().unwrap()).is_sorted());
    let between = search(address, json!({"from_ms": first, "until_ms": second})).await;
    assert_eq!(numbers(&between), Vec::from_iter(200..400));
    let of_key = search(address, json!({"key": "k3"})).await;
    assert_eq!(numbers(&of_key), Vec::from_iter((3..410).step_by(7)));
    assert!(search(address, json!({"key": "other"})).await.is_empty());
    assert_eq!(get(address, "streams/s").await["traffic"]["records_out"], 0.0);
    // A position cannot lead into another stream.
    let other = create(&mut node.client, "other", 1).await[0];
    let forged = json!({"next": [format!("{other}-0-0")]});
    assert_eq!(call(address, "", "POST /console/streams/s/search", forged).await.0, 400);
    let chosen = [&all[0], &all[1], &all[409]];
    let by_id = post(
        address,
        "/console/streams/s/records-by-id",
        chosen.map(|one| one["id"].clone()).to_vec().into(),
    )
    .await;
    assert_eq!(by_id, json!(chosen));
    for ids in [json!([format!("{other}-1-0")]), json!(vec![&all[0]["id"]; 51])] {
        assert_eq!(call(address, "", "POST /console/streams/s/records-by-id", ids).await.0, 400);
    }
    node.stop().await;
}

#[tokio::test]
async fn a_search_covers_more_shards_than_it_merges_at_once() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = TestNode::start_with(with_http(dir.path())).await;
    let address = node.node.http_address().unwrap();
    let shards = create(&mut node.client, "s", 70).await;
    for number in [0, 63, 64, 69] {
        append(&mut node.client, shards[number], &number.to_string()).await;
    }
    assert_eq!(numbers(&search(address, json!({})).await), [0, 63, 64, 69]);
    node.stop().await;
}

#[tokio::test]
async fn previews_match_the_seek_and_the_trim_that_follow() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = TestNode::start_with(with_http(dir.path())).await;
    let address = node.node.http_address().unwrap();
    create(&mut node.client, "s", 1).await;
    subscribe(&mut node.client, "sub", "s").await;
    let time = append_numbers(address, 0..30).await.to_string();
    append_numbers(address, 30..40).await;
    let fifth = search(address, json!({})).await[4]["id"].as_str().unwrap().to_owned();
    let lag = async || get(address, "subscriptions/sub").await["records_behind"].clone();
    for (to, returned, skipped, after) in
        [("latest", 0, 40, 0), (&*time, 10, 0, 10), (&*fifth, 26, 0, 36), ("earliest", 4, 0, 40)]
    {
        let preview = get(address, &format!("subscriptions/sub/seek-preview?to={to}")).await;
        let expected = json!({"returned": returned, "skipped": skipped, "lag_before": lag().await,
            "lag_after": after, "is_estimate": false, "consumers": 0});
        assert_eq!(preview, expected, "{to}");
        post(address, "/v1/subscriptions/sub/seek", json!({"to": to})).await;
        assert_eq!(lag().await, after, "{to}");
    }
    for to in ["soon", "1-1000000000000000001-0"] {
        let request = format!("GET /console/subscriptions/sub/seek-preview?to={to}");
        assert_eq!(call(address, "", &request, Value::Null).await.0, 400, "{to}");
    }
    for (before, deleted, kept) in [(&*time, 30, 10), ("latest", 10, 0)] {
        let preview = get(address, &format!("streams/s/trim-preview?before={before}")).await;
        assert_eq!((&preview["deleted"], &preview["kept"]), (&json!(deleted), &json!(kept)), "{before}");
        post(address, "/v1/streams/s/trim", json!({"before": before})).await;
        poll("the records are trimmed", async || get(address, "streams/s").await["records"] == kept).await;
    }
    node.stop().await;
}

#[tokio::test]
async fn rest_errors_name_the_fields_of_the_route() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = TestNode::start_with(with_http(dir.path())).await;
    let address = node.node.http_address().unwrap();
    create(&mut node.client, "s", 1).await;
    subscribe(&mut node.client, "sub", "s").await;
    let new = json!({"subscription_id": "new", "stream_name": "s"});
    for (request, mut body, field, value) in [
        ("PATCH /v1/subscriptions/sub", json!({}), "ack_timeout_seconds", 0),
        ("POST /v1/subscriptions", new.clone(), "ack_timeout_seconds", -1),
        ("POST /v1/subscriptions", new, "max_unacked_records", -1),
        ("POST /v1/streams", json!({"stream_name": "new"}), "shard_count", 1_000_000),
    ] {
        body[field] = value.into();
        let (status, problem) = call(address, "", request, body).await;
        let names_field = problem["message"].as_str().unwrap().contains(&format!(" {field} is {value}"));
        assert!(status == 400 && names_field, "{request}: {problem}");
    }
    node.stop().await;
}

mod system {
    use super::*;

    #[tokio::test]
    async fn charts_and_rights_follow_the_token_on_every_node() {
        let dir = tempfile::tempdir().unwrap();
        let tokens = Tokens::new(["admin".to_owned(), "guest name=guest read:open".to_owned()]);
        let config = NodeConfig { internal_port: 0, tokens, ..with_http(dir.path()) };
        let cluster = TestCluster::builder().config(config).auto_init(true).nodes(2).start().await.unwrap();
        let [first, second] = [1, 2].map(|node| cluster.http_address(node).unwrap().unwrap());
        for name in ["s", "open"] {
            post(first, "/v1/streams", json!({"stream_name": name})).await;
        }
        post(first, "/v1/subscriptions", json!({"subscription_id": "sub", "stream_name": "s"})).await;
        let read =
            async |token, path: &str| call(second, token, &format!("GET /console/{path}"), Value::Null).await;
        let is_positive = |series: &Value| {
            series.as_array().is_some_and(|all| all.iter().any(|value| value.as_f64() > Some(0.0)))
        };
        // Each wait covers at most one interval between samples.
        poll("the other node has taken a sample", async || {
            append_numbers(first, 0..1).await;
            read("admin", "charts").await.1["times_ms"][0].is_u64()
        })
        .await;
        poll("the other node has sampled the appends", async || {
            append_numbers(first, 0..1).await;
            is_positive(&read("admin", "subscriptions/sub/charts").await.1["series"]["records_behind"])
        })
        .await;
        assert!(is_positive(&read("admin", "streams/s/charts").await.1["series"]["records_in"]));
        let (all, restricted) = (read("admin", "charts").await.1, read("guest", "charts").await.1);
        assert!(is_positive(&all["series"]["bytes_in"]), "{all}");
        assert!(
            restricted["series"]["bytes_in"][0] == 0.0 && !is_positive(&restricted["series"]["bytes_in"])
        );
        let overview = read("guest", "overview").await.1;
        assert_eq!((&overview["token"], &overview["nodes"][0]["queries"]), (&json!("guest"), &json!(0)));
        if cfg!(target_os = "linux") {
            assert!(is_positive(&all["nodes"][0]["resident_bytes"]), "{all}");
            assert!(overview["nodes"][0]["resident_bytes"].as_u64() > Some(1 << 20), "{overview}");
        }
        let open = read("guest", "streams/open").await.1;
        assert_eq!(
            ["can_read", "can_write", "can_manage"].map(|can| open[can] == true),
            [true, false, false]
        );
        for (token, can_create) in [("admin", true), ("guest", false)] {
            assert_eq!(read(token, "streams").await.1["can_create"], can_create);
            for list in ["overview", "streams", "subscriptions", "queries", "connectors"] {
                assert_eq!(read(token, list).await.1["is_restricted"], token == "guest", "{list}");
            }
        }
        for (token, path) in [("guest", "records/1-1-0"), ("admin", "connectors/missing/log")] {
            assert_eq!(read(token, path).await.0, 404, "{path}");
        }
        for path in
            ["streams/s/charts", "subscriptions/sub/charts", "streams/open/trim-preview?before=latest"]
        {
            assert_eq!(read("guest", path).await.0, 403, "{path}");
        }
        for (stream, total) in [("s", 1), ("open", 0)] {
            assert_eq!(read("admin", &format!("subscriptions?stream={stream}")).await.1["total"], total);
        }
        let largest = read("admin", "streams?sort=bytes&descending=true").await.1;
        assert!(
            largest["rows"][0]["name"] == "s" && largest["rows"][0]["bytes"].as_u64() > Some(0),
            "{largest}"
        );
        cluster.shutdown().await;
    }
}

#[tokio::test]
async fn requests_set_the_defaults_of_statements() {
    let dir = tempfile::tempdir().unwrap();
    let node = TestNode::start_with(with_http(dir.path())).await;
    let sql = async |body| call(node.node.http_address().unwrap(), "", "POST /v1/sql", body).await;
    sql(json!({"sql": "CREATE TABLE t (k INT PRIMARY KEY, price DECIMAL(5,2))"})).await;
    let insert = "INSERT INTO t VALUES ($1, 1.5)";
    assert!(sql(json!({"sql": insert, "params": [1], "wait": false})).await.1[0]["record_id"].is_string());
    assert_eq!(sql(json!({"sql": insert, "params": [2]})).await.1, json!([{"row_count": 1}]));
    assert_eq!(sql(json!({"sql": "SELECT 1 / (k - 1) FROM t", "strict": true})).await.0, 400);
    assert_eq!(
        sql(json!({"sql": "DELETE FROM t RETURNING *"})).await.1,
        json!([{"k": 1, "price": 1.5}, {"k": 2, "price": 1.5}])
    );
    sql(json!({"sql": "INSERT INTO t (k) SELECT n FROM GENERATE_SERIES(1, 200) n"})).await;
    let long = "SELECT SUM(a.k + b.k + c.k) FROM t a, t b, t c";
    assert_eq!(sql(json!({"sql": long, "timeout_ms": 1})).await.0, 504);
    node.stop().await;
}

#[tokio::test]
async fn the_lineage_and_the_tables_are_those_that_the_token_may_see() {
    let dir = tempfile::tempdir().unwrap();
    let tokens =
        Tokens::new(["admin name=ops read write manage", "guest name=guest read-only:t"].map(str::to_owned));
    let node = TestNode::start_with(NodeConfig { tokens, ..with_http(dir.path()) }).await;
    let address = node.node.http_address().unwrap();
    for sql in [
        "CREATE STREAM unused",
        "CREATE STREAM s (k INT)",
        "CREATE TABLE t (k INT PRIMARY KEY) FROM s",
        "CREATE TABLE u (k INT PRIMARY KEY)",
        "CREATE VIEW v AS SELECT COUNT(*) AS n FROM t",
        "CREATE VIEW w AS SELECT k FROM u JOIN v ON k = n",
    ] {
        post(address, "/v1/sql", json!({"sql": sql})).await;
    }
    let read =
        async |token, path: &str| call(address, token, &format!("GET /console/{path}"), Value::Null).await;
    for (token, selection, expected) in [
        ("admin", "", json!([["s", []], ["t", [0]], ["u", []], ["v", [1]], ["w", [2, 3]]])),
        ("admin", "kind=view&name=v", json!([["v", [1]], ["t", [3]], ["w", [0]], ["s", []]])),
        ("admin", "kind=stream&name=u", json!([["u", []], ["w", [0]]])),
        ("guest", "", json!([["t", []], ["v", [0]]])),
        ("guest", "filter=s", json!([])),
    ] {
        let lineage = read(token, &format!("lineage?{selection}")).await.1;
        let found =
            lineage["resources"].as_array().unwrap().iter().map(|one| json!([one["name"], one["inputs"]]));
        assert_eq!(found.collect::<Value>(), expected, "{token} {selection}");
    }
    let table = read("guest", "tables/t").await.1;
    assert!(table["query"]["owner"] == "ops" && table["columns"][0]["is_key"] == true, "{table}");
    assert_eq!(read("guest", "tables").await.1["total"], 1);
    assert_eq!((read("guest", "tables/u").await.0, read("admin", "tables/v").await.0), (403, 404));
    assert_eq!(read("admin", "streams/s").await.1["columns"][0]["data_type"], "INTEGER");
    node.stop().await;
}
