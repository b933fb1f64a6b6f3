//! Tests of the edition in creations and statements, also with nodes that lack it.

use crate::logs::Written;
use crate::node_under_test::{TestNode, client_builder};
use hstream_testkit::{Fault, RpcProxy, simulated_test};
use hstreamdb::{
    Client, ErrorKind, Record, StartFrom, StreamOptions, SubscriptionOptions, admin::ConnectorKind,
};

async fn with_edition(port: u16) -> Client {
    client_builder().url(format!("hstream://127.0.0.1:{port}")).edition(2027).await.unwrap()
}

#[simulated_test]
async fn the_edition_ranks_below_given_options_and_existing_resources() {
    let (written, _listening) = Written::capture();
    let node = TestNode::start().await;
    let (plain, client) = (node.client().await, with_edition(node.address().port()).await);
    let (stream, subscription) = (StreamOptions::new(), SubscriptionOptions::new);
    plain.create_stream("old", stream).await.unwrap();
    plain.create_subscription("old", "old", subscription()).await.unwrap();
    for (name, options, seconds) in
        [("new", stream, 0), ("old", stream, 86_400), ("given", stream.backlog_duration_secs(600), 600)]
    {
        assert_eq!(client.create_stream(name, options).await.unwrap().backlog_duration_secs, seconds);
    }
    for (id, options, offset) in [
        ("new", subscription(), StartFrom::Earliest),
        ("old", subscription(), StartFrom::Latest),
        ("given", subscription().offset(StartFrom::Latest), StartFrom::Latest),
    ] {
        assert_eq!(client.create_subscription(id, "old", options).await.unwrap().offset, offset);
    }
    client.call("create_stream", [("name".to_owned(), "old".into())]).await.unwrap();
    let refused = [
        client.create_stream("old", stream.if_not_exists(false)).await.unwrap_err(),
        client.create_subscription("old", "old", subscription().if_not_exists(false)).await.unwrap_err(),
    ];
    assert_eq!(refused.map(|error| error.kind()), [ErrorKind::AlreadyExists; 2]);
    assert_eq!(written.lines(), [""; 0]);
}

#[tokio::test]
async fn without_a_node_of_the_edition_only_statements_that_need_it_fail() {
    let node = TestNode::start().await;
    let plain = node.client().await;
    for sql in [
        "CREATE STREAM s",
        "CREATE TABLE t (k BIGINT PRIMARY KEY)",
        "CREATE VIEW of_s AS SELECT COUNT(*) AS n FROM s",
        "CREATE VIEW of_t AS SELECT COUNT(*) AS n FROM t",
    ] {
        plain.execute(sql, ()).await.unwrap();
    }
    let older = RpcProxy::start_broken(node.address().port(), Fault::Published).await.unwrap();
    let client = with_edition(older.port()).await;
    for (sql, option) in [
        ("CREATE STREAM n", "DURATION = UNLIMITED"),
        ("CREATE VIEW v AS SELECT COUNT(*) AS n FROM s", "START = EARLIEST"),
        ("INSERT INTO n SELECT * FROM s WITH (START = EARLIEST)", "IF_NOT_EXISTS"),
        ("WITH c AS (SELECT k FROM t) SELECT * FROM c", "STRICT = TRUE"),
        ("SELECT n / 2 FROM of_t", "STRICT = TRUE"),
        ("INSERT INTO t VALUES (1)", "STRICT = TRUE"),
        ("INSERT INTO t VALUES (1) WITH (STRICT = FALSE)", "WAIT"),
        ("CREATE SINK CONNECTOR c TO sqlite WITH (\"stream\" = 's')", "keep_position"),
    ] {
        let error = client.execute(sql, ()).await.unwrap_err();
        assert!(
            error.kind() == ErrorKind::Unimplemented && error.message().contains(option),
            "{sql}: {error}"
        );
        assert!(!error.may_have_been_applied(), "{sql}");
    }
    let error = client.create_connector("c", ConnectorKind::Sink, "sqlite", "{}").await.unwrap_err();
    assert!(error.message().contains("keep_position"), "{error}");
    client.execute("CREATE STREAM n WITH (DURATION = UNLIMITED)", ()).await.unwrap();
    assert_eq!(client.execute("INSERT INTO s (t) VALUES (1)", ()).await.unwrap().row_count(), Some(1));
    assert_eq!(client.execute("SELECT n FROM of_s", ()).await.unwrap().row_count(), Some(1));
    assert_eq!(client.execute_query("SELECT t FROM s").await.unwrap().len(), 1);
}

#[tokio::test]
async fn a_later_edition_imitates_nothing_for_an_older_node() {
    let mut node = TestNode::start().await;
    node.stream("s", 1).await;
    let older = RpcProxy::start_broken(node.address().port(), Fault::Published).await.unwrap();
    let client = client_builder().url(older.url()).edition(2028).await.unwrap();
    client.append("s", Record::hrecord_json("{}").unwrap()).await.unwrap();
    let of_statement = client.execute("SHOW STREAMS", ()).await.unwrap_err();
    let of_source = client.create_connector("c", ConnectorKind::Source, "generator", "{}").await.unwrap_err();
    for error in [of_statement, of_source] {
        assert_eq!(error.kind(), ErrorKind::Unimplemented, "{error}");
        assert!(error.message().contains("upgrade the server to 1.0"), "{error}");
        assert!(!error.may_have_been_applied());
    }
}

#[tokio::test]
async fn a_statement_goes_to_the_node_that_has_the_edition() {
    let mut node = TestNode::start().await;
    node.stream("s", 1).await;
    let port = node.address().port();
    let older = RpcProxy::start_broken(port, Fault::Published).await.unwrap();
    let newer = RpcProxy::start(port).await.unwrap();
    // The client first gets to know only the older node.
    newer.answer("DescribeCluster", tonic::Code::Unavailable as i32, "starting");
    let client = client_builder().url(older.url()).url(newer.url()).edition(2027).await.unwrap();
    newer.answer("Echo", tonic::Code::Unavailable as i32, "replaces the answer above");
    older.answer("CreateQuery", tonic::Code::Internal as i32, "the older node got the call");
    node.client().await.append("s", Record::hrecord_json(r#"{"a": 1}"#).unwrap()).await.unwrap();
    client.create_query("q", "CREATE VIEW v AS SELECT a, COUNT(*) AS n FROM s GROUP BY a;").await.unwrap();
    assert_eq!(client.execute("SELECT n FROM v", ()).await.unwrap().all().await.unwrap()[0]["n"], 1);
}
