//! Tests of the status of a subscription, and of changes to its settings.

use crate::node_under_test::{TestNode, WAIT_TIMEOUT, soon};
use hstream_server::store::now_ms;
use hstream_testkit::{eventually, simulated_test};
use hstreamdb::{
    Client, Consumer, DeleteStreamOptions, ErrorKind, QueueOptions, RecordId, SubscriptionOptions,
    admin::{AlterSubscriptionOptions, SubscriptionStatus},
};
use std::time::Duration;

const HOUR: Duration = Duration::from_secs(3600);

/// Creates the streams `s` and `dead` and the subscription `sub`, and appends a record for each key.
async fn queue(options: SubscriptionOptions, keys: &[&str]) -> (TestNode, Client, Vec<RecordId>) {
    let mut node = TestNode::start().await;
    let shard = node.stream("s", 1).await[0];
    node.stream("dead", 1).await;
    let client = node.client().await;
    client.create_subscription("sub", "s", options).await.unwrap();
    let records: Vec<_> = keys.iter().map(|key| (*key, Vec::new())).collect();
    let ids = node.append("s", shard, &records).await;
    (node, client, ids)
}

async fn receive(consumer: &Consumer, records: usize) -> Vec<RecordId> {
    let mut ids = Vec::new();
    while ids.len() < records {
        ids.extend(soon(consumer.next_batch()).await.unwrap().unwrap().ids());
    }
    ids
}

async fn status_with(client: &Client, holds: impl Fn(&SubscriptionStatus) -> bool) -> SubscriptionStatus {
    let matching = || async { client.subscription_status("sub").await.ok().filter(&holds) };
    eventually("the expected status", WAIT_TIMEOUT, matching).await
}

#[simulated_test]
async fn the_blocking_record_holds_back_the_most_also_after_a_restart() {
    let key = format!("\u{1b}{}", "ä".repeat(200));
    let keys = ["a", &key, "a", &key, &key, "done"];
    let (mut node, client, ids) = queue(SubscriptionOptions::new().strict_order(true), &keys).await;
    let consumer = client.consumer("sub").start().await.unwrap();
    assert_eq!(receive(&consumer, 3).await, [ids[0], ids[1], ids[5]]);
    consumer.ack(&ids[5..]).unwrap();
    consumer.nack(&ids[..2], Some(HOUR)).unwrap();
    // A record that is acknowledged while the status is computed counts as waiting.
    let is_settled = |status: &SubscriptionStatus| {
        (status.delayed_records, status.in_flight_records, status.waiting_records) == (2, 0, 0)
    };
    let running = status_with(&client, is_settled).await;
    assert_eq!(running.reasons, ["key_blocked", "delayed"]);
    consumer.stop(WAIT_TIMEOUT).await.unwrap();
    node.stop().await;
    node.start_again().await;
    let stored = status_with(&client, |_| true).await;
    assert_eq!(stored.reasons, ["no_consumers", "key_blocked", "delayed"]);

    for status in [running, stored] {
        assert_eq!((status.delayed_records, status.held_back_records, status.waiting_records), (2, 3, 0));
        assert!(!status.is_estimate && !status.summary.contains('\u{1b}'), "{status:?}");
        let record = status.blocking_record.unwrap();
        assert_eq!(
            (record.id, &*record.state, record.attempts, record.held_back_records),
            (ids[1], "delayed", 1, 2)
        );
        assert_eq!((record.key.as_deref(), record.due_ms), (Some(&key[..255]), status.next_due_ms));
        assert!(record.due_ms.unwrap() > now_ms() as i64 + 3_000_000);
    }
}

#[simulated_test]
async fn a_larger_window_and_a_shorter_timeout_apply_to_a_running_consumer() {
    let (_node, client, ids) = queue(SubscriptionOptions::new().max_unacked_records(2), &["k"; 3]).await;
    let consumer = client.consumer("sub").set("name", "worker").unwrap().start().await.unwrap();
    assert_eq!(receive(&consumer, 2).await, ids[..2]);
    let is_started = |status: &SubscriptionStatus| {
        status.blocking_record.as_ref().is_some_and(|one| one.state == "started")
    };
    let status = status_with(&client, is_started).await;
    assert_eq!(status.reasons, ["window_full"]);
    assert_eq!((status.consumers, status.in_flight_records, status.waiting_records), (1, 2, 1));
    assert_eq!(status.blocking_record.unwrap().consumer.as_deref(), Some("worker"));

    let alter = |options| client.alter_subscription("sub", options);
    let settings = alter(AlterSubscriptionOptions::new().max_unacked_records(3)).await.unwrap();
    assert_eq!((settings.ack_timeout_secs, settings.max_unacked_records), (600, 3));
    assert_eq!(receive(&consumer, 1).await, ids[2..]);
    let limit =
        AlterSubscriptionOptions::new().ack_timeout_secs(1).max_deliveries(1).dead_letter_stream("dead");
    alter(limit).await.unwrap();
    status_with(&client, |status| status.dead_letters == 3 && status.reasons == ["dead_letters"]).await;
}

#[simulated_test]
async fn an_invalid_change_changes_nothing() {
    let (_node, client, _) = queue(SubscriptionOptions::new().shared(true), &["k"]).await;
    let before = client.call("get_subscription", [("subscription".to_owned(), "sub".into())]).await.unwrap();
    let valid = || AlterSubscriptionOptions::new().max_unacked_records(7).backoff_base_ms(100);
    for (options, kind) in [
        (AlterSubscriptionOptions::new(), ErrorKind::InvalidArgument),
        (valid().ack_timeout_secs(0), ErrorKind::InvalidArgument),
        (valid().max_unacked_records(u32::MAX), ErrorKind::InvalidArgument),
        (valid().backoff_max_ms(99), ErrorKind::InvalidArgument),
        (valid().strict_order(true).max_deliveries(3), ErrorKind::InvalidArgument),
        (valid().max_deliveries(3), ErrorKind::InvalidArgument),
        (valid().max_deliveries(3).dead_letter_stream("missing"), ErrorKind::NotFound),
    ] {
        assert_eq!(
            client.alter_subscription("sub", options.clone()).await.unwrap_err().kind(),
            kind,
            "{options:?}"
        );
    }
    let after = client.call("get_subscription", [("subscription".to_owned(), "sub".into())]).await.unwrap();
    assert_eq!(serde_json::Value::from(after), serde_json::Value::from(before));
    assert!(client.alter_subscription("sub", valid()).await.unwrap().policy.shared);
}

#[simulated_test]
async fn dead_letters_are_counted_for_each_subscription_until_a_redrive() {
    let options = SubscriptionOptions::new().dead_letter("dead", 5);
    let (_node, client, ids) = queue(options.clone(), &["k"; 3]).await;
    client.create_subscription("other", "s", options).await.unwrap();
    let consumer = client.consumer("sub").start().await.unwrap();
    receive(&consumer, 3).await;
    consumer.reject(&ids[..2], "bad").unwrap();
    status_with(&client, |status| status.dead_letters == 2).await;
    let other = client.subscription_status("other").await.unwrap();
    assert_eq!(
        (other.dead_letters, &*other.summary),
        (0, "No consumer is attached, and the lag is 3 records.")
    );
    assert_eq!(client.redrive_subscription("sub").await.unwrap(), 2);
    assert_eq!(client.subscription_status("sub").await.unwrap().dead_letters, 0);

    client.delete_stream("dead", DeleteStreamOptions::new().force(true)).await.unwrap();
    consumer.reject(&ids[2..], "bad").unwrap();
    let status = status_with(&client, |status| status.rejected_records == 1).await;
    assert_eq!(status.reasons, ["dead_letters_unwritable"]);
    assert!(status.dead_letter_problem.unwrap().contains("stream dead was deleted"));
}

#[simulated_test]
async fn a_subscription_becomes_shared_with_its_acknowledgements_and_delays() {
    let keys = ["a", "b", "c", "b", "c", "d"];
    let (_node, client, ids) = queue(SubscriptionOptions::new().max_unacked_records(3), &keys).await;
    let share =
        || client.alter_subscription("sub", AlterSubscriptionOptions::new().shared(true).strict_order(true));
    let first = client.consumer("sub").start().await.unwrap();
    assert_eq!(receive(&first, 3).await, ids[..3]);
    let second = client.consumer("sub").start().await.unwrap();
    let status = status_with(&client, |status| status.consumers_without_shard == 1).await;
    assert_eq!(status.reasons, ["window_full", "consumers_without_shard"]);
    assert_eq!(share().await.unwrap_err().kind(), ErrorKind::FailedPrecondition);
    second.stop(WAIT_TIMEOUT).await.unwrap();
    first.nack(&ids[..1], None).unwrap();
    first.nack(&ids[1..2], Some(HOUR)).unwrap();
    first.ack(&ids[2..3]).unwrap();
    first.stop(WAIT_TIMEOUT).await.unwrap();
    let unordered = client.alter_subscription("sub", AlterSubscriptionOptions::new().shared(true)).await;
    assert_eq!(unordered.unwrap_err().kind(), ErrorKind::InvalidArgument);

    let policy = share().await.unwrap().policy;
    assert!(policy.shared && policy.strict_order);
    let first = client.consumer("sub").start().await.unwrap();
    let mut received = receive(&first, 3).await;
    received.sort();
    assert_eq!(received, [ids[0], ids[4], ids[5]]);
    let _second = client.consumer("sub").start().await.unwrap();
    let status = status_with(&client, |status| status.consumers == 2).await;
    assert_eq!((status.consumers_without_shard, status.delayed_records, status.held_back_records), (0, 1, 1));
    share().await.expect("a repeated call changes nothing");
}

#[simulated_test]
async fn the_order_changes_only_after_the_leases_of_the_previous_owner() {
    let (mut node, client, _) = queue(SubscriptionOptions::new(), &["k"]).await;
    let consumer = client.consumer("sub").start().await.unwrap();
    receive(&consumer, 1).await;
    node.stop().await;
    let _ = consumer.stop(Duration::ZERO).await;
    node.start_again().await;
    status_with(&client, |_| true).await;
    let alter = || client.alter_subscription("sub", AlterSubscriptionOptions::new().strict_order(true));
    assert_eq!(alter().await.unwrap_err().kind(), ErrorKind::FailedPrecondition);
    tokio::time::sleep(Duration::from_secs(6)).await;
    assert!(alter().await.unwrap().policy.strict_order);
}

#[simulated_test]
async fn only_new_queues_get_the_back_off_after_lost_workers_by_default() {
    let node = TestNode::start().await;
    let client = node.client().await;
    let backs_off = async |client: &Client, name, options| {
        client.create_queue(name, options).await.unwrap().backoff_on_lost_worker
    };
    let options = QueueOptions::new();
    assert!(backs_off(&client, "new", options).await);
    assert!(!backs_off(&client, "off", options.backoff_on_lost_worker(false)).await);
    assert!(!backs_off(&client, "off", options).await);

    let change = AlterSubscriptionOptions::new;
    client.alter_subscription("off", change().backoff_on_lost_worker(true)).await.unwrap();
    assert!(
        client.alter_subscription("off", change().backoff_base_ms(5)).await.unwrap().backoff_on_lost_worker
    );
    let unshared = client.alter_subscription("off", change().shared(false)).await;
    assert_eq!(unshared.unwrap_err().kind(), ErrorKind::FailedPrecondition);
}
