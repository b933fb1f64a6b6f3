//! Tests of the REST endpoints that test, list, run and reset connectors, and of their rights.

use super::{ask, with_http};
use crate::support::*;
use axum::http::Method;
use hstream_server::auth::Tokens;
use hstream_server::io::{ConnectorKind, Program, Registry};
use hstream_server::node::NodeConfig;
use hstream_testkit::eventually;
use serde_json::{Value, json};

/// A source with one stream and no records, which is also a destination that accepts any configuration.
const PROGRAM: &str = r#"case $1 in
spec) echo '{"type":"SPEC","spec":{"connectionSpecification":{"type":"object"}}}';;
check) echo '{"type":"CONNECTION_STATUS","connectionStatus":{"status":"SUCCEEDED"}}';;
discover) echo '{"type":"CATALOG","catalog":{"streams":[{"name":"users","json_schema":{"properties":{"id":{"type":"integer"}}}}]}}';;
esac"#;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn connector_test_list_run_and_reset_require_the_rights_to_create_it() {
    let dir = tempfile::tempdir().unwrap();
    let program = |kind| {
        let mut program = Program::new(kind, "script", "/bin/sh");
        program.arguments = ["-c", PROGRAM, "script"].map(str::to_owned).into();
        program
    };
    let connectors =
        Registry::default().with(program(ConnectorKind::Source)).with(program(ConnectorKind::Sink));
    let tokens =
        Tokens::new(["owner", "guest name=guest read:open* write:open* manage:open*"].map(str::to_owned));
    let node = TestNode::start_with(NodeConfig { tokens, connectors, ..with_http(dir.path()) }).await;
    let port = node.node.http_address().unwrap();
    let call = async |token: &str, method: Method, path: &str, body: Value| {
        let token = format!("Basic {token}");
        let headers = [("authorization", &*token), ("content-type", "application/json")];
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let answer = ask(port, method, path, &headers, &body).await;
        (answer.status.as_u16(), answer.body.parse().unwrap_or(Value::Null))
    };
    let owner = async |method, path: &str, body| {
        let (status, body) = call("owner", method, path, body).await;
        assert_eq!(status, 200, "{path}: {body}");
        body
    };
    owner(
        Method::POST,
        "/v1/connectors",
        json!({"name": "shop", "type": "source", "target": "script", "config": {}}),
    )
    .await;
    owner(Method::POST, "/v1/sql", json!({"sql": "CREATE STREAM rides;"})).await;
    owner(Method::POST, "/v1/sql", json!({"sql": "CREATE VIEW total AS SELECT COUNT(*) AS n FROM rides;"}))
        .await;
    eventually("the end of the run", DEADLINE, || async {
        (owner(Method::GET, "/v1/connectors/shop", Value::Null).await["status"] == "COMPLETED").then_some(())
    })
    .await;

    let streams = |target: Value| {
        json!([{"name": "users", "columns": [{"name": "id", "type": "integer"}], "sync_modes": ["full_refresh"],
            "sync_mode": "full_refresh", "cursor": null, "primary_key": [], "target_stream": target, "has_position": false}])
    };
    let test = |kind: &str, config: Value| json!({"type": kind, "target": "script", "config": config});
    let view = json!({"config": {}, "view": "total"});
    let keeps_all = "the destination cannot replace records by their primary key, so it keeps every version";
    for (method, path, body, expected) in [
        (Method::POST, "/v1/connector-tests", test("source", json!({})), json!({"warnings": []})),
        (Method::POST, "/v1/connector-tests", test("sink", view.clone()), json!({"warnings": [keeps_all]})),
        (Method::POST, "/v1/source-streams", json!({"target": "script", "config": {}}), streams(Value::Null)),
        (Method::POST, "/v1/connectors/shop/test", Value::Null, json!({"warnings": []})),
        (Method::GET, "/v1/connectors/shop/streams", Value::Null, streams(json!("shop_users"))),
        (Method::POST, "/v1/connectors/shop/run", Value::Null, json!({"started": true})),
        (Method::POST, "/v1/connectors/shop/reset", json!({"stream": "users"}), json!({"msg": "success"})),
    ] {
        assert_eq!(call("guest", method.clone(), path, body.clone()).await.0, 403, "{path}");
        assert_eq!(owner(method, path, body).await, expected, "{path}");
    }
    let own_prefix = test("source", json!({"config": {}, "prefix": "open_"}));
    assert_eq!(call("guest", Method::POST, "/v1/connector-tests", own_prefix).await.0, 200);
    let export = json!({"name": "open", "type": "sink", "target": "script", "config": view});
    assert_eq!(
        call("guest", Method::POST, "/v1/connectors", export).await.0,
        403,
        "it may not read the view"
    );
    let (status, problem) = call("owner", Method::POST, "/v1/connector-tests", test("sink", json!({}))).await;
    assert_eq!((status, &problem["code"]), (409, &json!(604)));
    node.stop().await;
}
