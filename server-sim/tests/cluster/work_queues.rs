//! Tests of delays, delivery counts and strict order across a failover.

use crate::cluster::support::{append, cluster, wire};
use crate::support::fetch::subscription;
use crate::support::worker::{Worker, create_with};
use crate::support::{create, poll};
use hstreamdb_proto::api::LookupSubscriptionRequest;
use hstreamdb_proto::directives::Directive;
use hstreamdb_proto::metadata::STRICT_ORDER;
use std::time::{Duration, Instant};

#[tokio::test]
async fn failover_keeps_the_delay_count_and_order_of_a_nacked_record() {
    let cluster = cluster(3).await;
    let mut node = wire(&cluster, cluster.nodes().next().unwrap()).await;
    let shard = create(&mut node, "s", 1).await[0];
    create_with(&mut node, subscription("sub", "s", 600), &[(STRICT_ORDER, "true")], None).await.unwrap();
    let lookup = LookupSubscriptionRequest { subscription_id: "sub".into() };
    let owner = node.lookup_subscription(lookup).await.unwrap().into_inner().server_node.unwrap().id;
    let first = append(&mut node, shard, "first").await;
    append(&mut node, shard, "second").await;
    // This node relays the consumer.
    let other = wire(&cluster, cluster.nodes().find(|node| *node != owner).unwrap()).await;
    let attach = async || {
        let mut worker = None;
        poll("a node serves the subscription", async || {
            worker = Worker::attach(&other, "sub").await.ok();
            worker.is_some()
        })
        .await;
        worker.unwrap()
    };
    let mut worker = attach().await;
    worker.expect(&["first"], 1).await;
    let nacked = Instant::now();
    worker.report(Directive::Nack(Some(3000)), first, "").await;
    worker.finish().await;

    cluster.kill(owner).await.unwrap();
    let mut worker = attach().await;
    worker.expect(&["first"], 2).await;
    assert!(nacked.elapsed() >= Duration::from_millis(2990), "{:?}", nacked.elapsed());
    worker.consumer.silent().await;
    worker.consumer.ack(vec![first]).await;
    worker.expect(&["second"], 1).await;
}
