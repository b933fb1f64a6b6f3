//! Tests of consumers whose node falls silent.

use super::World;
use crate::node_under_test::{WAIT_TIMEOUT, connect_to, soon};
use futures::future::join_all;
use hstream_testkit::{eventually, simulated_test};
use hstreamdb::{Consumer, ConsumerState, Record, StartFrom, SubscriptionOptions};
use std::time::Duration;
use tokio::time::sleep;

async fn subscribe(world: &World, id: &str) {
    let options = SubscriptionOptions::new().offset(StartFrom::Earliest).redeliver_on_disconnect(true);
    soon(world.client.create_subscription(id, "s", options)).await.unwrap();
}

async fn append(world: &World, payload: &str) {
    soon(world.client.append("s", Record::raw(payload.to_owned()))).await.unwrap();
}

async fn next(consumer: &Consumer) -> String {
    let batch = soon(consumer.next_batch()).await.unwrap().unwrap();
    let records = batch.records().unwrap();
    let text = String::from_utf8(records[0].payload.to_vec()).unwrap();
    consumer.ack_batch(&batch).unwrap();
    text
}

#[simulated_test]
async fn a_consumer_follows_its_subscription_away_from_a_silent_node() {
    let world = World::start().await;
    subscribe(&world, "sub").await;
    let consumer = soon(world.client.consumer("sub").reconnect_max_attempts(1).start()).await.unwrap();
    append(&world, "one").await;
    assert_eq!(next(&consumer).await, "one");
    soon(consumer.flush_acks()).await.unwrap();
    world.kill();
    let failover = async {
        // Failover is slow. Owner lookups in the meantime do not count as attempts.
        sleep(Duration::from_secs(5)).await;
        world.script.owner(&world.members[1]);
    };
    let goes_on = async {
        append(&world, "two").await;
        next(&consumer).await
    };
    let ((), payload) = soon(async { tokio::join!(failover, goes_on) }).await;
    assert!(matches!(payload.as_str(), "one" | "two"), "{payload}");
    assert!(world.members[1].calls("StreamingFetch") >= 1);
}

/// Simulates a proxy that lost its backend. The node considers the old call alive and has sent records on it.
#[simulated_test]
async fn consumer_reattaches_under_its_name_after_a_dead_connection() {
    let world = World::start().await;
    let options = SubscriptionOptions::new().offset(StartFrom::Earliest).ack_timeout_secs(600);
    soon(world.client.create_subscription("sub", "s", options)).await.unwrap();
    let consumer = soon(world.client.consumer("sub").start()).await.unwrap();
    append(&world, "one").await;
    assert_eq!(next(&consumer).await, "one");
    soon(consumer.flush_acks()).await.unwrap();
    let name = consumer.name();
    world.stall_connections();
    append(&world, "lost").await;
    eventually("a new session", WAIT_TIMEOUT, || async {
        let attached = world.members[0].calls("StreamingFetch") >= 2;
        (attached && consumer.state() == ConsumerState::Connected).then_some(())
    })
    .await;
    append(&world, "two").await;
    let came = next(&consumer).await;
    assert!(came == "two" || came == "lost" && next(&consumer).await == "two", "{came}");
    assert_eq!(consumer.name(), name);
}

#[simulated_test]
async fn stop_flushes_acks_over_a_new_connection_if_the_old_is_dead() {
    let world = World::start().await;
    let options = SubscriptionOptions::new().offset(StartFrom::Earliest).ack_timeout_secs(600);
    soon(world.client.create_subscription("sub", "s", options)).await.unwrap();
    let hour = Duration::from_secs(3600);
    let builder = world.client.consumer("sub").ack_max_records(1_000_000).ack_max_age(hour);
    let consumer = soon(builder.start()).await.unwrap();
    append(&world, "one").await;
    assert_eq!(next(&consumer).await, "one");
    world.stall_connections();
    let report = soon(consumer.stop(hour)).await.unwrap();
    assert_eq!((report.clean, report.unsent_acks), (true, 0));
    append(&world, "two").await;
    let consumer = soon(world.client.consumer("sub").start()).await.unwrap();
    assert_eq!(next(&consumer).await, "two");
}

#[simulated_test]
async fn a_short_pause_of_a_node_costs_no_session() {
    let world = World::start().await;
    subscribe(&world, "sub").await;
    // The heartbeats of a lease would replace the probes.
    let consumer = soon(world.client.consumer("sub").lease(Duration::ZERO).start()).await.unwrap();
    append(&world, "one").await;
    assert_eq!(next(&consumer).await, "one");
    // The connection is already idle when the pause starts, so the probe falls within the pause.
    let asked = world.count("consumer_probes");
    eventually("a question", WAIT_TIMEOUT, || async {
        (world.count("consumer_probes") > asked).then_some(())
    })
    .await;
    sleep(Duration::from_millis(1500)).await;
    world.silence();
    sleep(Duration::from_millis(1000)).await;
    world.resume();
    append(&world, "two").await;
    assert_eq!(next(&consumer).await, "two");
    assert_eq!((consumer.stats().reconnects, consumer.stats().redelivered_records), (0, 0));
}

#[simulated_test]
async fn idle_consumers_share_liveness_probes() {
    let world = World::start().await;
    subscribe(&world, "sub").await;
    let consumers = join_all((0..20).map(|_| world.client.consumer("sub").lease(Duration::ZERO).start()));
    let consumers: Vec<_> = soon(consumers).await.into_iter().map(Result::unwrap).collect();
    let before = world.members[0].calls("Echo");
    eventually("three questions", WAIT_TIMEOUT, || async {
        (world.members[0].calls("Echo") >= before + 3).then_some(())
    })
    .await;
    let asked = world.count("consumer_probes");
    assert!(asked <= 5, "{asked} questions of {} consumers", consumers.len());
}

#[simulated_test]
async fn consumers_share_the_detection_of_a_silent_node() {
    let world = World::start().await;
    let ids: Vec<String> = (0..10).map(|number| format!("sub{number}")).collect();
    let mut consumers = Vec::new();
    for id in &ids {
        subscribe(&world, id).await;
        consumers.push(soon(world.client.consumer(id).start()).await.unwrap());
    }
    let asked = world.count("consumer_probes");
    world.kill();
    world.script.owner(&world.members[2]);
    append(&world, "x").await;
    for consumer in &consumers {
        assert_eq!(next(consumer).await, "x");
    }
    let asked = world.count("consumer_probes") - asked;
    assert!(asked <= 5, "{asked} questions of {} consumers: one asks for all", consumers.len());
}

#[simulated_test]
async fn a_pause_that_is_shorter_than_the_lease_costs_no_session() {
    let world = World::start().await;
    subscribe(&world, "sub").await;
    let consumer = soon(world.client.consumer("sub").lease(Duration::from_secs(20)).start()).await.unwrap();
    append(&world, "one").await;
    assert_eq!(next(&consumer).await, "one");
    world.silence();
    sleep(Duration::from_millis(1000)).await;
    world.resume();
    append(&world, "two").await;
    assert_eq!(next(&consumer).await, "two");
    assert_eq!((consumer.stats().reconnects, consumer.stats().redelivered_records), (0, 0));
}

#[simulated_test]
async fn records_in_transit_at_a_cut_arrive_in_order_in_the_next_session() {
    let world = World::start().await;
    let options = SubscriptionOptions::new().offset(StartFrom::Earliest);
    soon(world.client.create_subscription("sub", "s", options)).await.unwrap();
    let consumer = soon(world.client.consumer("sub").start()).await.unwrap();
    let other = soon(connect_to(&format!("hstream://{}", world.members[1].address()))).await.unwrap();
    world.script.owner(&world.members[1]);
    soon(other.append("s", Record::raw("0"))).await.unwrap();
    assert_eq!(next(&consumer).await, "0");
    world.stall_connections();
    for number in 1..4 {
        soon(other.append("s", Record::raw(number.to_string()))).await.unwrap();
    }
    // The ack timeout is 600 s.
    assert_eq!([next(&consumer).await, next(&consumer).await, next(&consumer).await], ["1", "2", "3"]);
    assert!(consumer.stats().reconnects > 0);
}
