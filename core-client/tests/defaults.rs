//! Tests of the defaults of creations, and of the servers that a client accepts.

use crate::logs::Written;
use crate::node_under_test::{TestNode, client_builder, connect_to};
use crate::wire_peer::{Reply, WirePeer};
use hstream_testkit::simulated_test;
use hstreamdb::{ErrorKind, StartFrom, StreamOptions, SubscriptionOptions};
use hstreamdb_proto::metadata::{CAPABILITY_EDITION_2028, EDITION};

#[simulated_test]
async fn defaults_rank_below_given_options_and_existing_resources() {
    let (written, _listening) = Written::capture();
    let node = TestNode::start().await;
    let client = node.client().await;
    let stream = StreamOptions::new();
    let subscription = SubscriptionOptions::new;
    for (name, options, seconds) in
        [("new", stream, 0), ("given", stream.backlog_duration_secs(600), 600), ("given", stream, 600)]
    {
        assert_eq!(client.create_stream(name, options).await.unwrap().backlog_duration_secs, seconds);
    }
    for (id, options, offset) in [
        ("new", subscription(), StartFrom::Earliest),
        ("given", subscription().offset(StartFrom::Latest), StartFrom::Latest),
        ("given", subscription(), StartFrom::Latest),
    ] {
        assert_eq!(client.create_subscription(id, "new", options).await.unwrap().offset, offset);
    }
    client.call("create_stream", [("name".to_owned(), "new".into())]).await.unwrap();
    let refused = [
        client.create_stream("new", stream.if_not_exists(false)).await.unwrap_err(),
        client.create_subscription("new", "new", subscription().if_not_exists(false)).await.unwrap_err(),
    ];
    assert_eq!(refused.map(|error| error.kind()), [ErrorKind::AlreadyExists; 2]);
    assert_eq!(written.lines(), [""; 0]);
}

#[simulated_test]
async fn a_node_before_1_0_is_refused_with_the_upgrade_step() {
    let peer = WirePeer::announcing(Some("producer-sequence,select,execute"), |_| Reply::Silence).await;
    let url = format!("hstream://{}", peer.address());
    let lazy = client_builder().url(&url).lazy_connect(true).await.unwrap();
    for error in [connect_to(&url).await.unwrap_err(), lazy.execute("DROP STREAM s", ()).await.unwrap_err()] {
        assert_eq!((error.kind(), error.may_have_been_applied()), (ErrorKind::FailedPrecondition, false));
        assert!(error.message().contains("upgrade all nodes to 1.0"), "{error}");
    }
}

#[simulated_test]
async fn a_node_of_1_0_gets_the_header_that_selects_these_defaults() {
    let peer = WirePeer::announcing(Some(CAPABILITY_EDITION_2028), |_| Reply::Message(Vec::new())).await;
    let client = connect_to(&format!("hstream://{}", peer.address())).await.unwrap();
    for (sql, call) in
        [("CREATE STREAM s", "Execute"), ("DELETE FROM t", "Execute"), ("DROP STREAM s", "ExecuteQuery")]
    {
        client.execute(sql, ()).await.unwrap();
        assert_eq!(peer.seen(call).last().unwrap().headers[EDITION], "2028", "{sql}");
    }
    assert_eq!(peer.seen("Execute").len(), 2);
}
