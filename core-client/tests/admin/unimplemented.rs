//! Tests that unsupported calls fail immediately. Release c9aebe4 has no queries or views, and no release has
//! schemas.

use crate::node_under_test::{TestNode, soon};
use hstream_testkit::simulated_test;
use hstreamdb::{
    Error, ErrorKind, Result,
    admin::{ConnectorKind, Schema},
};

fn unimplemented<T: std::fmt::Debug>(answers: &mut Vec<Error>, answer: Result<T>) {
    answers.push(answer.unwrap_err());
}

#[simulated_test]
async fn unimplemented_errors_name_the_call() {
    let node = TestNode::start_without_sql().await;
    let client = node.client().await;
    let schema = Schema { owner: "s".into(), columns: Vec::new() };
    let mut errors = Vec::new();
    macro_rules! each {
        ($($call:expr => $name:literal,)*) => {
            let names = [$($name),*];
            $(unimplemented(&mut errors, soon($call).await);)*
            for (error, name) in errors.iter().zip(names) {
                assert_eq!((error.kind(), error.status(), error.tries()), (ErrorKind::Unimplemented, Some(12), 1), "{error}");
                assert!(!error.is_retryable() && !error.may_have_been_applied(), "{error}");
                let text = error.to_string();
                assert!(text.starts_with(name), "{text}");
                assert!(text.contains("not offered by the server: this server does not have "), "{text}");
                assert_eq!(error.node(), Some(node.address().to_string().as_str()));
            }
        };
    }
    each! {
        client.create_query("q", "x") => "create query \"q\" at ",
        client.create_query_with_namespace("q", "x", "n") => "create query \"q\" at ",
        client.list_queries() => "list queries at ",
        client.get_query("q") => "get query \"q\" at ",
        client.terminate_query("q") => "terminate query \"q\" at ",
        client.pause_query("q") => "pause query \"q\" at ",
        client.resume_query("q") => "resume query \"q\" at ",
        client.delete_query("q") => "delete query \"q\" at ",
        client.execute("x", ()) => "execute at ",
        client.parse_sql("x") => "parse sql at ",
        client.list_views() => "list views at ",
        client.get_view("v") => "get view \"v\" at ",
        client.delete_view("v", false) => "delete view \"v\" at ",
        client.delete_view("v", true) => "delete view \"v\" at ",
        client.register_schema(&schema) => "register schema \"s\" at ",
        client.get_schema("s") => "get schema \"s\" at ",
        client.unregister_schema("s") => "unregister schema \"s\" at ",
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
