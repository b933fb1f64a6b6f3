//! Cluster tests with one kind of fault at a time.

use super::{alone, load::Load};
use futures::future::join_all;
use hstream_server::local_cluster::{TestCluster, TestClusterError};
use hstream_server::store::now_ms;
use hstream_testkit::{HANG_TIMEOUT, eventually};
use hstreamdb::{Client, Consumer, Record, RecordBatch, StartFrom, StreamOptions, SubscriptionOptions};
use hstreamdb_proto::api::{
    GetSubscriptionRequest, LookupSubscriptionRequest, h_stream_api_client::HStreamApiClient,
};
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// Checks that the load makes progress before, during and after a fault on each node in turn.
async fn goes_on_through(
    mut begin: impl AsyncFnMut(&TestCluster, u32) -> Result<(), TestClusterError>,
    mut end: impl AsyncFnMut(&TestCluster, u32) -> Result<(), TestClusterError>,
) {
    let _alone = alone().await;
    let cluster = TestCluster::start(3).await.unwrap();
    let load = Load::start(&cluster).await;
    load.goes_on().await;
    for node in cluster.nodes().collect::<Vec<_>>() {
        load.note_fault();
        begin(&cluster, node).await.unwrap();
        load.goes_on().await;
        end(&cluster, node).await.unwrap();
        cluster.await_ready(HANG_TIMEOUT).await.unwrap();
        load.note_fault();
        load.goes_on().await;
    }
    let summary = load.end().await;
    assert!(summary.stored > 0 && summary.failed + summary.unknown == 0, "{summary:?}");
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn load_continues_when_a_node_is_killed() {
    goes_on_through(
        async |cluster, node| cluster.kill(node).await,
        async |cluster, node| cluster.restart(node).await,
    )
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn load_continues_while_a_node_is_frozen() {
    goes_on_through(
        async |cluster, node| cluster.pause(node).await,
        async |cluster, node| cluster.resume(node).await,
    )
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn load_continues_through_a_short_node_pause() {
    goes_on_through(
        async |cluster, node| {
            cluster.pause(node).await?;
            sleep(Duration::from_secs(1)).await;
            cluster.resume(node).await
        },
        async |_, _| Ok(()),
    )
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn load_continues_when_a_node_is_partitioned() {
    goes_on_through(
        async |cluster, node| cluster.partition(node).await,
        async |cluster, _| cluster.heal().await,
    )
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn load_continues_when_a_node_loses_the_store() {
    goes_on_through(
        async |cluster, node| cluster.cut_off_store(node).await,
        async |cluster, node| cluster.heal_store(node).await,
    )
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn load_continues_through_a_rolling_restart() {
    goes_on_through(
        async |cluster, node| cluster.stop(node).await,
        async |cluster, node| cluster.restart(node).await,
    )
    .await;
}

/// A client that receives no node states relies on the nodes' responses.
#[tokio::test(flavor = "multi_thread")]
async fn appends_avoid_a_node_that_lost_the_store() {
    let _alone = alone().await;
    let cluster = TestCluster::start(3).await.unwrap();
    let builder = Client::builder().url(cluster.url());
    let client = builder.discovery_interval(Duration::from_secs(3600)).unwrap().connect().await.unwrap();
    client.create_stream("t", StreamOptions::new().shard_count(12)).await.unwrap();
    let producer = client.producer("t").delivery_timeout(HANG_TIMEOUT).build().await.unwrap();
    let append_to_all = async |round: u32| {
        let records = (0..60).map(|key| Record::raw(format!("{round}")).with_key(format!("{key}")));
        for appended in join_all(records.map(|record| producer.append(record))).await {
            appended.unwrap().await.unwrap();
        }
    };
    append_to_all(0).await;
    cluster.cut_off_store(1).await.unwrap();
    for other in [2, 3] {
        let address = cluster.address(other).unwrap();
        eventually("the node says that it cannot serve", HANG_TIMEOUT, || async move {
            let mut other = HStreamApiClient::connect(format!("http://{address}")).await.ok()?;
            let seen = other.describe_cluster(()).await.ok()?.into_inner();
            seen.server_nodes.iter().all(|node| node.id != 1).then_some(())
        })
        .await;
    }
    append_to_all(1).await;
    client.close(HANG_TIMEOUT).await.unwrap();
    cluster.shutdown().await;
}

/// Appends and consumes records, then waits for a checkpoint above `before` and returns it.
async fn move_on(client: &Client, consumer: &Consumer, before: u64) -> u64 {
    for number in 0..5 {
        client.append("t", Record::raw(format!("{number}"))).await.unwrap();
        let batch = consumer.next_batch().await.unwrap().unwrap();
        consumer.ack_batch(&batch).unwrap();
    }
    eventually("a checkpoint", HANG_TIMEOUT, || async {
        let (_, checkpoints) = client.get_subscription("t").await.ok()?;
        checkpoints.first().map(|(_, batch)| *batch).filter(|batch| *batch > before)
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn resumed_node_reports_no_stale_checkpoint() {
    let _alone = alone().await;
    let cluster = TestCluster::start(3).await.unwrap();
    let client = Client::connect(&cluster.url()).await.unwrap();
    client.create_stream("t", StreamOptions::new()).await.unwrap();
    let options = SubscriptionOptions::new().offset(StartFrom::Earliest);
    client.create_subscription("t", "t", options).await.unwrap();
    let consumer = client.consumer("t").start().await.unwrap();
    let before = move_on(&client, &consumer, 0).await;
    let wire = |address| HStreamApiClient::connect(format!("http://{address}"));
    let owner = owner_of(&cluster, "t").await;
    let old = wire(cluster.address(owner).unwrap()).await.unwrap();
    cluster.pause(owner).await.unwrap();
    // Send the requests while the node is frozen, so that it answers as soon as it resumes.
    let asked = tokio::spawn(join_all((0..20).map(move |_| {
        let mut old = old.clone();
        async move { old.get_subscription(GetSubscriptionRequest { id: "t".into() }).await }
    })));
    let after = move_on(&client, &consumer, before).await;
    cluster.resume(owner).await.unwrap();
    for answer in asked.await.unwrap() {
        // A rejection is also valid.
        let Ok(answer) = answer else { continue };
        let reported: Vec<u64> = answer.into_inner().offsets.iter().map(|offset| offset.batch_id).collect();
        assert!(reported.iter().all(|batch| *batch >= after), "{reported:?} after {after} had been told");
    }
    client.close(HANG_TIMEOUT).await.unwrap();
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn scheduled_records_keep_their_times_and_order_when_their_owner_is_killed() {
    let _alone = alone().await;
    let cluster = TestCluster::start(3).await.unwrap();
    let client = Client::connect(&cluster.url()).await.unwrap();
    client.create_stream("t", StreamOptions::new()).await.unwrap();
    client.create_subscription("t", "t", SubscriptionOptions::new().strict_order(true)).await.unwrap();
    let (mut batch, times) =
        (RecordBatch::with_capacity(4, 0), [3_600_000, 4000, 3000, 0].map(|ms| now_ms() + ms));
    for (index, time) in times.into_iter().enumerate() {
        batch.push("key", b"job");
        batch.set_deliver_at_ms(index, time as i64);
    }
    client.append_batch("t", batch).await.unwrap().into_result().unwrap();
    let mut received = Vec::new();
    let mut receive = async |consumer: &Consumer| {
        let batch = timeout(HANG_TIMEOUT, consumer.next_batch()).await.unwrap().unwrap().unwrap();
        let index = batch.ids()[0].batch_index as usize;
        assert!(now_ms() >= times[index], "record {index} is early");
        // A time that has passed before the append counts as the append time.
        received.push((times[index].max(batch.publish_time_ms() as u64), index));
        consumer.ack_batch(&batch).unwrap();
    };
    let consumer = client.consumer("t").start().await.unwrap();
    receive(&consumer).await;
    consumer.stop(HANG_TIMEOUT).await.unwrap();

    cluster.kill(owner_of(&cluster, "t").await).await.unwrap();
    let consumer = client.consumer("t").start().await.unwrap();
    receive(&consumer).await;
    receive(&consumer).await;
    assert!(received.is_sorted_by(|one, next| one < next), "{received:?}");
    eventually("only the distant record is left", HANG_TIMEOUT, || async {
        client.subscription_status("t").await.is_ok_and(|status| {
            (status.scheduled_records, status.waiting_records + status.in_flight_records) == (1, 0)
        })
    })
    .await;
    client.close(HANG_TIMEOUT).await.unwrap();
    cluster.shutdown().await;
}

async fn owner_of(cluster: &TestCluster, subscription: &str) -> u32 {
    let mut any = HStreamApiClient::connect(format!("http://{}", cluster.addresses()[0])).await.unwrap();
    let request = LookupSubscriptionRequest { subscription_id: subscription.into() };
    any.lookup_subscription(request).await.unwrap().into_inner().server_node.unwrap().id
}
