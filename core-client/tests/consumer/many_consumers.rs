//! Tests of one client with many concurrent consumers and calls.

use super::{GRACE, soon};
use crate::node_under_test::{TestNode, client_builder};
use crate::simulation;
use futures::future::{join_all, try_join_all};
use hstream_server::node::NodeConfig;
use hstream_testkit::simulated_test;
use hstreamdb::{Client, Record, StreamOptions, SubscriptionOptions};
use std::time::Duration;

/// Connects to a node on which a metadata write takes 10 ms.
async fn connect() -> (TestNode, Client) {
    let node = TestNode::simulate(NodeConfig::default(), simulation::stores(Duration::from_millis(10))).await;
    let builder = client_builder()
        .url(format!("hstream://{}", node.address()))
        .request_timeout(Duration::from_secs(5))
        .unwrap();
    (node, soon(builder.connect()).await.unwrap())
}

/// The last creations queue for longer than the request timeout.
#[simulated_test]
async fn many_streams_created_at_once_are_all_created() {
    let (_node, client) = connect().await;
    let names: Vec<String> = (0..600).map(|number| format!("s{number}")).collect();
    let created =
        soon(join_all(names.iter().map(|name| client.create_stream(name, StreamOptions::new())))).await;
    let failed: Vec<_> = created.into_iter().filter_map(Result::err).collect();
    assert!(failed.is_empty(), "{} of them: {}", failed.len(), failed[0]);
}

#[simulated_test]
async fn many_consumers_opened_at_once_lose_no_session_and_hold_up_no_append() {
    const COUNT: usize = 300;
    let (_node, client) = connect().await;
    let names: Vec<String> = (0..COUNT).map(|number| format!("s{number}")).collect();
    soon(try_join_all(names.iter().map(|name| client.create_stream(name, StreamOptions::new()))))
        .await
        .unwrap();
    let subscriptions =
        names.iter().map(|name| client.create_subscription(name, name, SubscriptionOptions::new()));
    soon(try_join_all(subscriptions)).await.unwrap();
    let consumers = soon(try_join_all(names.iter().map(|name| client.consumer(name).start()))).await.unwrap();
    soon(try_join_all(names.iter().map(|name| client.append(name, Record::raw("x"))))).await.unwrap();
    let received = soon(join_all(consumers.iter().map(|consumer| consumer.next_batch()))).await;
    assert!(received.into_iter().all(|batch| batch.unwrap().unwrap().len() == 1));
    let metrics = client.metrics();
    let count = |name| metrics.get(name).unwrap();
    assert_eq!((count("node_suspects"), count("consumer_reconnects"), count("append_retries")), (0, 0, 0));
    // One connection for each consumer and one for the calls.
    assert_eq!(count("connects"), COUNT as u64 + 1);
    client.close(GRACE).await.unwrap();
}
