//! Tests of appends to a node that falls silent.

use super::{LONG, World};
use crate::members::Script;
use crate::node_under_test::soon;
use hstream_testkit::simulated_test;
use hstreamdb::{ErrorKind, Producer, Receipt, Record};
use std::time::Duration;
use tokio::time::sleep;

async fn producer(world: &World) -> Producer {
    let builder = world.client.producer("s").batch_max_age(Duration::ZERO).batch_max_records(1);
    soon(builder.build()).await.unwrap()
}

async fn begin(producer: &Producer, numbers: std::ops::Range<usize>) -> Vec<Receipt> {
    let mut receipts = Vec::new();
    for number in numbers {
        receipts.push(soon(producer.append(Record::raw(number.to_string()))).await.unwrap());
    }
    receipts
}

fn numbers(range: std::ops::Range<usize>) -> Vec<String> {
    range.map(|number| number.to_string()).collect()
}

#[simulated_test]
async fn appends_fail_over_from_a_silent_node() {
    let world = World::start().await;
    let producer = producer(&world).await;
    for receipt in begin(&producer, 0..3).await {
        soon(receipt).await.unwrap();
    }
    world.silence();
    // Several batches are in flight to the unresponsive node, and more are queued behind them.
    for receipt in begin(&producer, 3..20).await {
        soon(receipt).await.unwrap();
    }
    assert_eq!(world.count("node_suspects"), 1, "one node fell silent, and was given up once");
    // The original requests arrive late, after their retries.
    world.resume();
    for receipt in begin(&producer, 20..25).await {
        soon(receipt).await.unwrap();
    }
    sleep(Duration::from_millis(300)).await;
    assert_eq!(world.stored().await, numbers(0..25));
}

#[simulated_test]
async fn slow_node_that_answers_probes_is_not_suspected() {
    let world = World::start().await;
    let producer = producer(&world).await;
    world.script.slow("Append", Duration::from_secs(2));
    world.script.slow("AppendBatches", Duration::from_secs(2));
    for receipt in begin(&producer, 0..5).await {
        soon(receipt).await.unwrap();
    }
    assert!(world.count("line_checks") >= 1, "it was asked for a sign of life");
    assert_eq!((world.count("node_suspects"), world.count("append_retries")), (0, 0));
    assert_eq!(world.stored().await, numbers(0..5));
}

#[simulated_test]
async fn batch_without_deduplication_is_not_resent_to_another_node() {
    let script = Script::default();
    script.published();
    let world = World::over(script, |client| client).await;
    let producer = producer(&world).await;
    soon(begin(&producer, 0..1).await.remove(0)).await.unwrap();
    world.silence();
    let receipt = begin(&producer, 1..2).await.remove(0);
    // The client suspects the node and sends other batches elsewhere. This batch may be stored, and a retry could not
    // be deduplicated.
    hstream_testkit::eventually("a suspicion", Duration::from_secs(20), || async {
        (world.count("node_suspects") == 1).then_some(())
    })
    .await;
    sleep(Duration::from_millis(700)).await;
    world.resume();
    soon(receipt).await.unwrap();
    assert_eq!(world.count("append_retries"), 0);
    assert_eq!(world.stored().await, numbers(0..2));
}

#[simulated_test]
async fn a_batch_with_one_try_waits_for_its_answer() {
    let world = World::start().await;
    let builder = world.client.producer("s").batch_max_age(Duration::ZERO).retry_max_attempts(1);
    let producer = soon(builder.build()).await.unwrap();
    world.silence();
    let receipt = begin(&producer, 0..1).await.remove(0);
    sleep(Duration::from_millis(1200)).await;
    world.resume();
    soon(receipt).await.unwrap();
}

#[simulated_test]
async fn append_waits_for_a_silent_node_if_it_is_the_only_one() {
    let world = World::start().await;
    world.script.running(&[&world.members[0]]);
    soon(world.client.refresh_nodes()).await.unwrap();
    let producer = producer(&world).await;
    world.silence();
    let receipts = begin(&producer, 0..5).await;
    sleep(Duration::from_millis(1200)).await;
    world.resume();
    for receipt in receipts {
        soon(receipt).await.unwrap();
    }
    assert_eq!(world.count("append_retries"), 0, "a new connection would lead into the same silence");
    assert_eq!(world.stored().await, numbers(0..5));
}

#[simulated_test]
async fn dead_connection_is_replaced_when_its_node_is_alive() {
    let world = World::start().await;
    world.script.running(&[&world.members[0]]);
    soon(world.client.refresh_nodes()).await.unwrap();
    let producer = producer(&world).await;
    // Simulate a proxy that lost its backend: existing connections stay open but dead, and new ones work.
    world.stall_connections();
    for receipt in begin(&producer, 0..5).await {
        soon(receipt).await.unwrap();
    }
    assert_eq!(world.stored().await, numbers(0..5));
}

#[simulated_test]
async fn zero_silence_timeout_waits_for_the_request_timeout() {
    let world = World::with(|client| {
        let client = client.set("silence_timeout_ms", 0).unwrap();
        client.request_timeout(Duration::from_secs(3)).unwrap()
    })
    .await;
    let producer = producer(&world).await;
    world.silence();
    let before = tokio::time::Instant::now();
    soon(begin(&producer, 0..1).await.remove(0)).await.unwrap();
    assert!(before.elapsed() >= Duration::from_secs(3), "{:?}", before.elapsed());
    assert!(before.elapsed() < LONG);
}

#[simulated_test]
async fn silent_cluster_error_shows_whether_the_batch_was_sent() {
    for (knows_the_owner, kind) in [(true, ErrorKind::OutcomeUnknown), (false, ErrorKind::Timeout)] {
        let world = World::start().await;
        let builder = world.client.producer("s").batch_max_age(Duration::ZERO);
        let producer = soon(builder.delivery_timeout(Duration::from_secs(3)).build()).await.unwrap();
        if knows_the_owner {
            soon(begin(&producer, 0..1).await.remove(0)).await.unwrap();
        }
        for member in &world.members {
            member.link.freeze();
        }
        let error = soon(begin(&producer, 1..2).await.remove(0)).await.unwrap_err();
        assert_eq!((error.kind(), error.may_have_been_applied()), (kind, knows_the_owner), "{error}");
    }
}
