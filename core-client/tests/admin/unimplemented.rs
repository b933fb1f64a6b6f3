//! Tests that unsupported calls fail immediately.

use crate::node_under_test::{TestNode, connect_to, soon};
use hstream_testkit::{RpcProxy, simulated_test};
use hstreamdb::{
    ErrorKind,
    admin::{ConnectorKind, Schema},
};

#[simulated_test]
async fn unimplemented_errors_name_the_call() {
    let node = TestNode::start().await;
    let proxy = RpcProxy::start(node.address().port()).await.unwrap();
    let client = connect_to(&proxy.url()).await.unwrap();
    let schema = Schema { owner: "s".into(), columns: Vec::new() };
    macro_rules! each {
        ($($rpc:literal: $call:expr => $name:literal,)*) => {$(
            proxy.answer($rpc, tonic::Code::Unimplemented as i32, "no such call");
            let error = soon($call).await.unwrap_err();
            assert_eq!((error.kind(), error.status(), error.tries()), (ErrorKind::Unimplemented, Some(12), 1), "{error}");
            assert!(!error.is_retryable() && !error.may_have_been_applied(), "{error}");
            let text = error.to_string();
            assert!(text.starts_with($name), "{text}");
            assert!(text.contains("not offered by the server: no such call"), "{text}");
            assert_eq!(error.node(), Some(format!("127.0.0.1:{}", proxy.port()).as_str()));
        )*};
    }
    each! {
        "CreateQuery": client.create_query("q", "x") => "create query \"q\" at ",
        "CreateQueryWithNamespace": client.create_query_with_namespace("q", "x", "n") => "create query \"q\" at ",
        "ListQueries": client.list_queries() => "list queries at ",
        "GetQuery": client.get_query("q") => "get query \"q\" at ",
        "TerminateQuery": client.terminate_query("q") => "terminate query \"q\" at ",
        "PauseQuery": client.pause_query("q") => "pause query \"q\" at ",
        "ResumeQuery": client.resume_query("q") => "resume query \"q\" at ",
        "DeleteQuery": client.delete_query("q") => "delete query \"q\" at ",
        "ExecuteQuery": client.execute("x", ()) => "execute at ",
        "ParseSql": client.parse_sql("x") => "parse sql at ",
        "ListViews": client.list_views() => "list views at ",
        "GetView": client.get_view("v") => "get view \"v\" at ",
        "DeleteView": client.delete_view("v", false) => "delete view \"v\" at ",
        "DeleteView": client.delete_view("v", true) => "delete view \"v\" at ",
        "RegisterSchema": client.register_schema(&schema) => "register schema \"s\" at ",
        "GetSchema": client.get_schema("s") => "get schema \"s\" at ",
        "UnregisterSchema": client.unregister_schema("s") => "unregister schema \"s\" at ",
    }
}

#[simulated_test]
async fn server_without_connector_programs_returns_typed_errors() {
    let node = TestNode::start().await;
    let client = node.client().await;
    assert_eq!(soon(client.list_connectors()).await.unwrap(), []);
    let created = soon(client.create_connector("c", ConnectorKind::Sink, "t", "{}")).await.unwrap_err();
    assert_eq!((created.kind(), created.code()), (ErrorKind::Unimplemented, Some(605)), "{created}");
    assert!(created.to_string().contains("no sink \"t\""), "{created}");
    for error in [
        soon(client.get_connector("c")).await.unwrap_err(),
        soon(client.connector_logs("c", 1, 1)).await.unwrap_err(),
        soon(client.alter_connector_config("c", "{}")).await.unwrap_err(),
        soon(client.pause_connector("c")).await.unwrap_err(),
        soon(client.delete_connector("c")).await.unwrap_err(),
    ] {
        assert_eq!((error.kind(), error.code()), (ErrorKind::NotFound, Some(600)), "{error}");
    }
}
