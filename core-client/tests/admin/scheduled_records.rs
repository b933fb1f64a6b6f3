//! Tests of the lag, the status and the retention of scheduled records.

use crate::node_under_test::{TestNode, WAIT_TIMEOUT, soon};
use hstream_server::store::now_ms;
use hstream_testkit::simulated_test;
use hstreamdb::{
    Client, Consumer, ErrorKind, Offset, ReceivedBatch, Record, RecordId, Result, StreamOptions,
    SubscriptionOptions, admin::AlterStreamOptions, bindings::DueTimes,
};
use std::time::Duration;
use tokio::time::sleep;

const SECOND: Duration = Duration::from_secs(1);

/// Creates the subscription `sub` of the stream `s`, which has two shards and keeps its records for 100 seconds.
async fn queue(options: SubscriptionOptions) -> (TestNode, Client) {
    let mut node = TestNode::start().await;
    node.stream("dead", 1).await;
    let client = node.client().await;
    client.create_stream("s", StreamOptions::new().shard_count(2).backlog_duration_secs(100)).await.unwrap();
    client.create_subscription("sub", "s", options).await.unwrap();
    (node, client)
}

async fn append(client: &Client, delay_secs: u32) -> Result<RecordId> {
    client.append("s", Record::raw("job").with_delay(delay_secs * SECOND)).await
}

async fn receive(consumer: &Consumer) -> ReceivedBatch {
    soon(consumer.next_batch()).await.unwrap().unwrap()
}

/// Returns the lag, its age in seconds, and the number of scheduled records.
async fn numbers(client: &Client) -> (u64, Option<i64>, u64) {
    let (lag, status) =
        (client.subscription_lag("sub").await.unwrap(), client.subscription_status("sub").await.unwrap());
    assert!(!status.is_estimate && status.next_scheduled_ms.is_some() == (status.scheduled_records > 0));
    (lag.records, lag.oldest_ms.map(|ms| (now_ms() as i64 - ms) / 1000), status.scheduled_records)
}

async fn restart(node: &mut TestNode) {
    node.stop().await;
    node.start_again().await;
}

#[simulated_test]
async fn a_record_is_lag_from_its_due_time_whether_it_is_unread_in_memory_or_stored() {
    for (is_read, restarts) in [(false, false), (true, false), (true, true)] {
        let (mut node, client) = queue(SubscriptionOptions::new()).await;
        let (late, _) = (append(&client, 90).await.unwrap(), append(&client, 10).await.unwrap());
        let later = sleep(12 * SECOND);
        let reader = client.stream_reader("s").from(Offset::Earliest).open().await.unwrap();
        assert_eq!(reader.next_batch().await.unwrap().unwrap().ids(), [late], "readers do not wait");
        drop(reader);
        if is_read {
            let consumer = client.consumer("sub").start().await.unwrap();
            sleep(SECOND).await;
            consumer.stop(WAIT_TIMEOUT).await.unwrap();
        }
        if restarts {
            restart(&mut node).await;
        }
        assert_eq!(numbers(&client).await, (0, None, 2));
        assert_eq!(client.subscription_status("sub").await.unwrap().reasons, ["scheduled"]);
        append(&client, 80).await.unwrap();
        later.await;
        append(&client, 0).await.unwrap();
        assert_eq!(numbers(&client).await, (2, Some(2), 2));
    }
}

#[simulated_test]
async fn records_that_cannot_wait_long_enough_are_refused_or_reported() {
    for (is_postponed, restarts) in [(false, false), (false, true), (true, false), (true, true)] {
        let (mut node, client) = queue(SubscriptionOptions::new()).await;
        let error = append(&client, 100).await.unwrap_err();
        assert!(
            error.kind() == ErrorKind::InvalidArgument && error.to_string().contains("retention"),
            "{error}"
        );
        let consumer = client.consumer("sub").start().await.unwrap();
        append(&client, if is_postponed { 0 } else { 90 }).await.unwrap();
        if is_postponed {
            consumer.postpone(receive(&consumer).await.ids(), 90 * SECOND).unwrap();
        }
        sleep(SECOND).await;
        consumer.stop(WAIT_TIMEOUT).await.unwrap();
        if restarts {
            restart(&mut node).await;
        }
        let status = async || client.subscription_status("sub").await.unwrap();
        let warning = "expires_before_due".to_owned();
        assert!(!status().await.reasons.contains(&warning));
        let altered =
            client.alter_stream("s", AlterStreamOptions::new().backlog_duration_secs(50)).await.unwrap();
        assert_eq!(altered.notice.is_some(), !is_postponed);
        assert!(status().await.reasons.contains(&warning));
        client.trim_stream("s", Offset::Latest).await.unwrap();
        let lost = "No records are left. Retention or a trim has removed 1 record before delivery.";
        assert_eq!(status().await.summary, lost);
        let _consumer = client.consumer("sub").start().await.unwrap();
        sleep(SECOND).await;
        assert_eq!(status().await.summary, lost);
    }
}

#[simulated_test]
async fn a_held_record_outlasts_the_retention_and_a_seek_and_its_redrive_does_not_wait() {
    let (_node, client) = queue(SubscriptionOptions::new().hold_records(true).dead_letter("dead", 3)).await;
    let (id, consumer) = (append(&client, 20).await.unwrap(), client.consumer("sub").start().await.unwrap());
    let (due_ms, plain) = (now_ms() + 19_900, append(&client, 0).await.unwrap());
    assert_eq!(receive(&consumer).await.ids(), [plain]);
    consumer.ack(&[plain]).unwrap();
    sleep(2 * SECOND).await;
    client.alter_stream("s", AlterStreamOptions::new().backlog_duration_secs(1)).await.unwrap();
    client.trim_stream("s", Offset::Latest).await.unwrap_err();
    let mut shards =
        client.subscription_lag("sub").await.unwrap().shards.into_iter().map(|shard| shard.shard_id);
    let other = RecordId { shard_id: shards.find(|shard| *shard != id.shard_id).unwrap(), ..id };
    assert!(client.seek_subscription("sub", Offset::Record(other), true).await.unwrap().contains(&id));
    assert_eq!(client.subscription_status("sub").await.unwrap().reasons, ["scheduled"]);
    let plain = append(&client, 0).await.unwrap();
    assert_eq!(receive(&consumer).await.ids(), [plain]);

    let batch = receive(&consumer).await;
    assert_eq!((batch.ids(), batch.is_redelivered()), (&[id][..], false));
    assert!(now_ms() > due_ms);
    consumer.reject(&[id], "invalid").unwrap();
    sleep(SECOND).await;
    client.redrive_subscription("sub").await.unwrap();
    receive(&consumer).await;
    assert!(now_ms() < due_ms + 2000);
}

#[simulated_test]
async fn a_lookup_finds_the_times_of_waiting_records_also_of_later_appends() {
    let (mut node, client) = queue(SubscriptionOptions::new()).await;
    let mut times = DueTimes::new(&client, "s");
    assert_eq!(times.of(append(&client, 0).await.unwrap()).await.unwrap(), None);
    let mut appended = Vec::new();
    // Several requests are needed for these bytes.
    for (delay_secs, expected) in [(90, Some(90)), (1, None), (0, None), (80, Some(80))] {
        let record = Record::raw(vec![0; 300_000]).with_delay(delay_secs * SECOND);
        appended.push((now_ms() as i64, client.append("s", record).await.unwrap(), expected));
    }
    sleep(2 * SECOND).await;
    restart(&mut node).await;
    for (appended_ms, id, expected) in appended {
        assert_eq!(times.of(id).await.unwrap().map(|ms| (ms - appended_ms + 500) / 1000), expected);
    }
}

#[simulated_test]
async fn a_hold_counts_only_unprocessed_records_and_names_the_scheduled_one() {
    let (_node, client) = queue(SubscriptionOptions::new().hold_records(true)).await;
    let (id, consumer) = (append(&client, 90).await.unwrap(), client.consumer("sub").start().await.unwrap());
    for _ in 0..3 {
        append(&client, 0).await.unwrap();
        consumer.ack(receive(&consumer).await.ids()).unwrap();
    }
    consumer.stop(WAIT_TIMEOUT).await.unwrap();
    let refusal = client.trim_stream("s", Offset::Latest).await.unwrap_err().to_string();
    for part in ["(1 unprocessed)", &format!("Record {id} is scheduled"), "3 processed records"] {
        assert!(refusal.contains(part), "{refusal}");
    }
    append(&client, 0).await.unwrap();
    let due_ms = client.subscription_status("sub").await.unwrap().next_scheduled_ms;
    let holder = async || client.stream_storage("s").await.unwrap().holders.remove(0);
    let before = holder().await;
    assert_eq!((before.records, before.scheduled_record, before.scheduled_ms), (2, Some(id), due_ms));
    sleep(90 * SECOND).await;
    let due = holder().await;
    assert_eq!((due.records, due.cause), (2, None));
}
