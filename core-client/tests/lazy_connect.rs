//! Tests of a client that is created before its server is up.

use crate::node_under_test::{TestNode, client_builder, closed_address, soon};
use hstream_testkit::simulated_test;
use hstreamdb::{Client, ErrorKind, Record};
use std::{net::SocketAddr, time::Duration};
use tokio::time::{Instant, sleep};

async fn lazy(address: SocketAddr) -> Client {
    client_builder().url(format!("hstream://{address}")).lazy_connect(true).await.unwrap()
}

#[simulated_test]
async fn every_first_call_waits_for_a_starting_server() {
    let mut node = TestNode::start().await;
    let shard = node.stream("s", 1).await[0];
    node.subscription("g", "s").await;
    node.stop().await;
    let address = node.address();
    let start = async {
        sleep(Duration::from_secs(10)).await;
        node.start_again().await;
    };
    let nodes = async { lazy(address).await.refresh_nodes().await.unwrap() };
    let append = async { lazy(address).await.append("s", Record::raw("x")).await.unwrap() };
    let consume = async {
        let client = lazy(address).await;
        client.consumer("g").await.unwrap().next_batch().await.unwrap().unwrap()
    };
    let read = async {
        let client = lazy(address).await;
        client.shard_reader("s", shard).await.unwrap().next_batch().await.unwrap().unwrap()
    };
    let all = Box::pin(async { tokio::join!(start, nodes, append, consume, read) });
    let ((), nodes, id, consumed, read) = soon(all).await;
    assert_eq!((nodes.len(), consumed.ids()[0], read.ids()[0]), (1, id, id));
}

#[simulated_test]
async fn the_wait_ends_with_the_total_timeout_or_the_client() {
    let (client, started) = (lazy(closed_address()).await, Instant::now());
    let (first, second) = tokio::join!(client.echo("a"), client.echo("b"));
    assert_eq!(started.elapsed().as_secs(), 30);
    for error in [first.unwrap_err(), second.unwrap_err()] {
        assert_eq!((error.kind(), error.may_have_been_applied()), (ErrorKind::Unavailable, false));
        assert!(error.message().contains("check the address"), "{error}");
    }
    let close = async {
        sleep(Duration::from_secs(1)).await;
        client.close(Duration::ZERO).await.unwrap();
    };
    assert_eq!(tokio::join!(client.echo("c"), close).0.unwrap_err().kind(), ErrorKind::Closed);
}
