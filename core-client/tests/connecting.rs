//! Tests of connecting to a cluster, surviving node failures and closing the client.

use crate::node_under_test::{TestNode, WAIT_TIMEOUT, client_builder, closed_address, connect_to, soon};
use hstream_server::{
    auth::Tokens,
    node::{Node, NodeConfig},
};
use hstream_testkit::{Link, eventually, net, simulated_test};
use hstreamdb::{ClientEvent, ErrorKind, StreamOptions};
use std::time::Duration;
use tokio::time::Instant;

#[tokio::test]
async fn refused_connection_is_a_one_line_error_with_advice() {
    let address = closed_address();
    let error = soon(connect_to(&format!("hstream://{address}"))).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Unavailable);
    let text = error.to_string();
    assert!(text.starts_with(&format!("connect to \"{address}\": unavailable: ")), "{text}");
    assert!(text.contains("refused") && text.contains("check the address") && !text.contains('\n'), "{text}");
}

#[simulated_test]
async fn a_silent_server_is_given_up_within_the_connect_timeout() {
    let silent = net::Listener::bind(0).unwrap();
    let started = Instant::now();
    let result = client_builder()
        .url(format!("hstream://{}", silent.address()))
        .connect_timeout(Duration::from_millis(200))
        .unwrap()
        .connect();
    let error = soon(result).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Unavailable);
    assert!(error.to_string().contains("within 200ms"), "{error}");
    assert!(started.elapsed() < Duration::from_secs(5));
}

#[simulated_test]
async fn one_address_that_answers_suffices() {
    let node = TestNode::start().await;
    let silent = net::Listener::bind(0).unwrap();
    let deaf = closed_address();
    let addresses = format!("hstream://{deaf},{},{}", silent.address(), node.address());
    let client = soon(connect_to(&addresses)).await.unwrap();
    assert_eq!(client.echo("hello").await.unwrap(), "hello");
    let nodes = client.nodes();
    assert_eq!(nodes.len(), 1);
    assert_eq!(nodes[0].address.to_string(), node.address().to_string());
}

#[simulated_test]
async fn many_calls_at_once_share_one_connection() {
    let node = TestNode::start().await;
    let client = node.client().await;
    let calls = (0..100).map(|number| {
        let client = client.clone();
        async move { client.echo(&number.to_string()).await.unwrap() }
    });
    let answers = soon(futures::future::join_all(calls)).await;
    assert_eq!(answers, (0..100).map(|number| number.to_string()).collect::<Vec<_>>());
    assert_eq!(client.metrics().get("connects"), Some(1));
    assert_eq!(client.metrics().get("calls"), Some(100));
}

#[tokio::test]
async fn wrong_token_is_unauthenticated_and_not_shown_in_the_error() {
    let directory = tempfile::tempdir().unwrap();
    let config = NodeConfig {
        port: 0,
        data_dir: directory.path().join("data"),
        tokens: Tokens::new(vec!["open-sesame".to_owned()]),
        ..NodeConfig::default()
    };
    let node = Node::start(config).await.unwrap();
    let builder = || client_builder().url(format!("hstream://{}", node.address()));
    assert!(soon(builder().auth_token("open-sesame").unwrap().connect()).await.is_ok());
    let error = soon(builder().auth_token("hunter2").unwrap().connect()).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Unauthenticated);
    assert!(error.to_string().contains("auth_token") && !format!("{error} {error:?}").contains("hunter2"));
    assert_eq!(soon(builder().connect()).await.unwrap_err().kind(), ErrorKind::Unauthenticated);
}

#[simulated_test]
async fn calls_work_again_after_the_node_came_back() {
    let mut node = TestNode::start().await;
    let client = node.client().await;
    node.stop().await;
    let error = client.list_streams().await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Unavailable);
    assert!(error.tries() > 1 && !error.may_have_been_applied(), "{error:?}");
    node.start_again().await;
    assert!(soon(client.list_streams()).await.unwrap().is_empty());
    assert!(client.metrics().get("connects") >= Some(2));
}

#[simulated_test]
async fn on_silence_reads_fail_over_and_writes_have_an_unknown_outcome() {
    let node = TestNode::start().await;
    let link = Link::to(node.address());
    let client = client_builder().url(link.url()).request_timeout(Duration::from_secs(3)).unwrap().connect();
    let client = soon(client).await.unwrap();
    let mut events = client.events();
    client.create_stream("before", StreamOptions::new()).await.unwrap();
    link.freeze();

    // The create call must not be retried, because its outcome is unknown.
    let error =
        soon(client.create_stream("lost", StreamOptions::new().if_not_exists(false))).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::OutcomeUnknown);
    assert!(error.may_have_been_applied() && !error.is_retryable(), "{error:?}");
    assert_eq!(error.resource(), Some("lost"));

    // The node's own address is known from discovery and still works.
    let streams = soon(client.list_streams()).await.unwrap();
    assert!(streams.iter().any(|stream| stream.name == "before"));
    let suspect = soon(async {
        loop {
            if let Some(ClientEvent::NodeSuspect { address, .. }) = events.next().await {
                return address;
            }
        }
    });
    assert_eq!(suspect.await.to_string(), link.address().to_string());
}

#[simulated_test]
async fn close_fails_in_flight_and_later_calls() {
    let node = TestNode::start().await;
    let link = Link::to(node.address());
    let client = connect_to(&link.url()).await.unwrap();
    link.freeze();
    let waiting = tokio::spawn({
        let client = client.clone();
        async move { client.list_streams().await }
    });
    eventually("the call", WAIT_TIMEOUT, async || client.metrics().get("calls") > Some(0)).await;
    soon(client.close(Duration::from_secs(5))).await.unwrap();
    assert_eq!(soon(waiting).await.unwrap().unwrap_err().kind(), ErrorKind::Closed);
    soon(client.close(Duration::from_secs(5))).await.unwrap();
    assert!(client.is_closed());
    assert_eq!(client.echo("x").await.unwrap_err().kind(), ErrorKind::Closed);
}

#[simulated_test]
async fn host_mapping_applies_to_discovered_nodes() {
    let node = TestNode::start().await;
    let link = Link::to(node.address());
    let mapping = vec![(node.address().to_string(), link.address().to_string())];
    let client = client_builder()
        .url(format!("hstream://{}", node.address()))
        .set("host_mapping", mapping)
        .unwrap()
        .connect();
    let client = soon(client).await.unwrap();
    assert_eq!(client.nodes()[0].address.to_string(), link.address().to_string());
}

#[simulated_test]
async fn dropping_the_last_client_ends_its_background_work() {
    let node = TestNode::start().await;
    let client = client_builder()
        .url(format!("hstream://{}", node.address()))
        .discovery_interval(Duration::from_millis(10))
        .unwrap()
        .connect();
    let client = soon(client).await.unwrap();
    let mut events = client.events();
    eventually("refreshes", WAIT_TIMEOUT, async || client.metrics().get("discovery_refreshes") >= Some(3))
        .await;
    drop(client);
    // The event stream ends only when the last reference to the client's shared state is dropped.
    soon(async { while events.next().await.is_some() {} }).await;
}
