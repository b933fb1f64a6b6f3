//! Point 11: idle connections stay open without traffic, and large responses are accepted.

use crate::node_under_test::{TestNode, WAIT_TIMEOUT, client_builder, connect_to, soon};
use crate::wire_peer::{Reply, WirePeer};
use hstream_testkit::{Link, eventually, simulated_test};
use hstreamdb::{ClientBuilder, ErrorKind};
use hstreamdb_proto::api;
use prost::Message as _;
use std::time::Duration;

/// Twice the minimum ping interval of upstream servers.
const IDLE: Duration = Duration::from_secs(600);

/// Counts the HTTP/2 pings that clients have sent through the link, excluding acknowledgements.
fn pings(link: &Link) -> u64 {
    const PREFACE_BYTES: usize = 24;
    const HEADER_BYTES: usize = 9;
    const PING: u8 = 6;
    const ACK: u8 = 1;
    let mut pings = 0;
    for sent in link.recorded() {
        let mut at = PREFACE_BYTES;
        while let Some(&[a, b, c, kind, flags, ..]) = sent.get(at..) {
            pings += u64::from(kind == PING && flags & ACK == 0);
            at += HEADER_BYTES + u32::from_be_bytes([0, a, b, c]) as usize;
        }
    }
    pings
}

/// Leaves a client with two connections, one of them a consumer's, idle for `IDLE`. Returns the number of pings sent.
async fn pings_while_idle(change: impl FnOnce(ClientBuilder) -> ClientBuilder) -> u64 {
    let mut node = TestNode::start().await;
    node.stream("s", 1).await;
    node.subscription("c", "s").await;
    let link = Link::to(node.address());
    link.record();
    let builder = client_builder()
        .url(link.url())
        .host_mapping(node.address().to_string(), link.address().to_string())
        // Periodic discovery would keep the connection active.
        .discovery_interval(Duration::from_secs(86_400))
        .unwrap();
    let client = soon(change(builder).connect()).await.unwrap();
    let consumer = soon(client.consumer("c").start()).await.unwrap();
    eventually("the consumer", WAIT_TIMEOUT, || async {
        let consumers = client.list_consumers("c").await.unwrap();
        (consumers.len() == 1).then_some(())
    })
    .await;
    assert_eq!(link.stats().accepted, 2);
    let before = pings(&link);

    tokio::time::sleep(IDLE).await;
    // A round trip ensures that all earlier frames have arrived.
    soon(client.list_streams()).await.unwrap();
    let pings = pings(&link) - before;
    drop(consumer);
    pings
}

#[simulated_test]
async fn p11_idle_connections_and_consumers_send_no_pings() {
    assert_eq!(pings_while_idle(|builder| builder).await, 0);
}

#[simulated_test]
async fn p11_keepalive_option_enables_pings() {
    let every = Duration::from_secs(10);
    assert!(pings_while_idle(|builder| builder.keepalive(every).unwrap()).await >= 2);
}

fn echo_of(bytes: usize) -> impl Fn(&str) -> Reply {
    move |_| Reply::Message(api::EchoResponse { msg: "x".repeat(bytes) }.encode_to_vec())
}

#[simulated_test]
async fn p11_an_answer_of_ten_mebibytes_passes() {
    let peer = WirePeer::start(echo_of(10 << 20)).await;
    let client = soon(connect_to(&format!("hstream://{}", peer.address()))).await.unwrap();
    assert_eq!(soon(client.echo("x")).await.unwrap().len(), 10 << 20);
}

#[simulated_test]
async fn p11_an_answer_beyond_the_limit_is_refused_with_the_option_to_raise() {
    let peer = WirePeer::start(echo_of(33 << 20)).await;
    let client = soon(connect_to(&format!("hstream://{}", peer.address()))).await.unwrap();
    let error = soon(client.echo("x")).await.unwrap_err();
    assert_eq!((error.kind(), error.tries()), (ErrorKind::Overloaded, 1));
    assert!(error.to_string().contains("raise max_receive_bytes"), "{error}");
    assert!(!error.is_retryable() && !error.may_have_been_applied(), "{error:?}");
    let larger =
        client_builder().url(format!("hstream://{}", peer.address())).max_receive_bytes(40 << 20).unwrap();
    let client = soon(larger.connect()).await.unwrap();
    assert_eq!(soon(client.echo("x")).await.unwrap().len(), 33 << 20);
}
