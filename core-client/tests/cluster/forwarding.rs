//! Tests of consumers on a node that does not own their subscription.

use super::alone;
use hstream_server::local_cluster::TestCluster;
use hstream_testkit::{HANG_TIMEOUT, RpcProxy, eventually};
use hstreamdb::{Client, ConsumerEvent, Record, StreamOptions, SubscriptionOptions};
use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

#[tokio::test(flavor = "multi_thread")]
async fn forwarded_consumer_stays_attached_and_reports_its_owner() {
    let _alone = alone().await;
    let cluster = TestCluster::start(2).await.unwrap();
    let address = |node| cluster.address(node).unwrap();
    let direct = Client::connect(&format!("hstream://{}", address(1))).await.unwrap();
    direct.create_stream("s", StreamOptions::new()).await.unwrap();
    direct.create_subscription("sub", "s", SubscriptionOptions::new()).await.unwrap();
    let owner = direct.lookup_subscription("sub").await.unwrap().address.to_string();
    let other = [1, 2].map(address).into_iter().find(|address| address.to_string() != owner).unwrap();
    // Through the proxy, this node appears to own everything.
    let proxy = RpcProxy::start(other.port()).await.unwrap();
    let client = Client::connect(&format!("hstream://127.0.0.1:{}", proxy.port())).await.unwrap();
    let served = Arc::<Mutex<Option<String>>>::default();
    let reported = served.clone();
    let consumer = client.consumer("sub").probe_interval(Duration::from_millis(50)).on_event(move |event| {
        if let ConsumerEvent::Connected { node, .. } = event {
            *reported.lock().unwrap() = Some(node.clone());
        }
    });
    let consumer = consumer.start().await.unwrap();
    let known = || std::future::ready(served.lock().unwrap().clone());
    assert_eq!(eventually("a node", HANG_TIMEOUT, known).await, owner);
    // A node that is not the owner reports that on every probe.
    let (reconnects, probes) =
        (consumer.stats().reconnects, || client.metrics().get("consumer_probes").unwrap());
    let enough = probes() + 4;
    let asked = || std::future::ready((probes() >= enough).then_some(()));
    eventually("questions", HANG_TIMEOUT, asked).await;
    let producer = direct.producer("s").build().await.unwrap();
    producer.append(Record::raw("a")).await.unwrap().await.unwrap();
    let batch = consumer.next_batch().await.unwrap().unwrap();
    assert_eq!((batch.len(), consumer.stats().reconnects), (1, reconnects));
    consumer.ack_batch(&batch).unwrap();
    consumer.stop(HANG_TIMEOUT).await.unwrap();
    cluster.shutdown().await;
}
