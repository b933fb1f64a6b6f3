//! Tests of stream, subscription, lookup and cluster calls against a real node.

use crate::members::{Member, Script};
use crate::node_under_test::{TestNode, connect_to, soon};
use hstream_testkit::{Fault, RpcProxy, simulated_test};
use hstreamdb::{
    DeleteStreamOptions, ErrorKind, NodeState, Record, StartFrom, StreamOptions, SubscriptionOptions,
};
use std::time::Duration;

#[simulated_test]
async fn oversized_name_is_an_invalid_argument() {
    let node = TestNode::start().await;
    let client = node.client().await;
    for length in [300, 100_000, 10_000_000] {
        let error = soon(client.create_stream(&"n".repeat(length), StreamOptions::new())).await.unwrap_err();
        let text = error.to_string();
        assert_eq!(error.kind(), ErrorKind::InvalidArgument, "{length}: {}", text.len());
        assert!(!error.is_retryable() && text.len() < 1000, "{length}: {}", text.len());
    }
}

#[simulated_test]
async fn a_stream_lives_from_create_to_delete() {
    let node = TestNode::start().await;
    let client = node.client().await;
    let options = StreamOptions::new().shard_count(3).backlog_duration_secs(60);
    let created = soon(client.create_stream("orders", options)).await.unwrap();
    assert_eq!(
        (created.name.as_str(), created.shard_count, created.backlog_duration_secs),
        ("orders", 3, 60)
    );
    assert!(created.created_ms > Some(1_600_000_000_000));
    assert_eq!(client.get_stream("orders").await.unwrap(), created);
    assert_eq!(client.list_streams().await.unwrap(), [created]);
    assert_eq!(client.list_streams_with_prefix("ord").await.unwrap().len(), 1);
    assert_eq!(client.list_streams_with_prefix("x").await.unwrap().len(), 0);
    assert!(client.stream_exists("orders").await.unwrap());

    let error = client.create_stream("orders", StreamOptions::new().if_not_exists(false)).await.unwrap_err();
    assert_eq!((error.kind(), error.code(), error.status()), (ErrorKind::AlreadyExists, Some(201), Some(6)));
    assert_eq!(error.node(), Some(node.address().to_string().as_str()));
    assert!(!error.is_retryable() && !error.may_have_been_applied());
    assert!(error.to_string().starts_with("create stream \"orders\" at 127.0.0.1:"), "{error}");

    client.delete_stream("orders", DeleteStreamOptions::new()).await.unwrap();
    assert!(!client.stream_exists("orders").await.unwrap());
    let error = client.delete_stream("orders", DeleteStreamOptions::new()).await.unwrap_err();
    assert_eq!((error.kind(), error.code()), (ErrorKind::NotFound, Some(200)));
    client.delete_stream("orders", DeleteStreamOptions::new().ignore_missing(true)).await.unwrap();
}

#[simulated_test]
async fn shards_cover_the_key_space_in_order() {
    let node = TestNode::start().await;
    let client = node.client().await;
    client.create_stream("s", StreamOptions::new().shard_count(4)).await.unwrap();
    let shards = soon(client.list_shards("s")).await.unwrap();
    assert_eq!(shards.len(), 4);
    assert_eq!((shards[0].start, shards[3].end), (0, u128::MAX));
    assert!(shards.windows(2).all(|pair| pair[0].end + 1 == pair[1].start));
    assert!(shards.iter().all(|shard| shard.active));
    assert_eq!(client.list_shards("none").await.unwrap_err().kind(), ErrorKind::NotFound);
    let owner = client.lookup_shard(shards[2].id).await.unwrap();
    assert_eq!(owner.address.to_string(), node.address().to_string());
}

#[simulated_test]
async fn the_shard_of_a_key_is_the_one_its_records_go_to() {
    let node = TestNode::start().await;
    let client = node.client().await;
    client.create_stream("s", StreamOptions::new().shard_count(3)).await.unwrap();
    let shards = client.list_shards("s").await.unwrap();
    let producer = client.producer("s").batch_max_age(Duration::ZERO).build().await.unwrap();
    // Expected shard indexes from the upstream clients' golden vectors for three shards.
    for (key, index) in [("", 2), ("a", 0), ("key1", 2), ("hello", 1), ("demo-key", 1), ("中文", 1)] {
        let shard = soon(client.shard_for_key("s", key)).await.unwrap();
        assert_eq!(shard, shards[index], "{key}");
        let id = soon(producer.append(Record::raw("r").with_key(key))).await.unwrap().await.unwrap();
        assert_eq!(id.shard_id, shard.id, "{key}");
    }
    assert_eq!(client.shard_for_key("none", "k").await.unwrap_err().kind(), ErrorKind::NotFound);
}

#[simulated_test]
async fn a_subscription_lives_from_create_to_delete() {
    let node = TestNode::start().await;
    let client = node.client().await;
    let error =
        soon(client.create_subscription("sub", "none", SubscriptionOptions::new())).await.unwrap_err();
    assert_eq!((error.kind(), error.code()), (ErrorKind::FailedPrecondition, Some(302)));
    client.create_stream("s", StreamOptions::new()).await.unwrap();
    let options =
        SubscriptionOptions::new().ack_timeout_secs(7).max_unacked_records(99).offset(StartFrom::Earliest);
    let created = client.create_subscription("sub", "s", options).await.unwrap();
    assert_eq!((created.ack_timeout_secs, created.max_unacked_records), (7, 99));
    let (found, _) = client.get_subscription("sub").await.unwrap();
    assert_eq!((found.id.as_str(), found.stream.as_str(), found.offset), ("sub", "s", StartFrom::Earliest));
    assert!(client.subscription_exists("sub").await.unwrap());
    assert_eq!(client.list_subscriptions().await.unwrap().len(), 1);
    assert_eq!(client.list_subscriptions_with_prefix("x").await.unwrap().len(), 0);
    assert_eq!(client.list_consumers("sub").await.unwrap().len(), 0);
    assert_eq!(
        client.subscription_offsets("sub").await.unwrap(),
        client.get_subscription("sub").await.unwrap().1
    );
    assert_eq!(
        client.lookup_subscription("sub").await.unwrap().address.to_string(),
        node.address().to_string()
    );
    client.delete_subscription("sub", false).await.unwrap();
    assert!(!client.subscription_exists("sub").await.unwrap());
    assert_eq!(client.get_subscription("sub").await.unwrap_err().kind(), ErrorKind::NotFound);
}

#[simulated_test]
async fn a_redelivery_policy_reaches_the_server() {
    let mut node = TestNode::start().await;
    let client = node.client().await;
    let shard = node.stream("s", 1).await[0];
    let dead = node.stream("tote-briefe-ü", 1).await[0];
    let options = || SubscriptionOptions::new().offset(StartFrom::Earliest).ack_timeout_secs(1);
    let error = client.create_subscription("sub", "s", options().dead_letter("none", 1)).await.unwrap_err();
    assert_eq!((error.kind(), error.code()), (ErrorKind::NotFound, Some(200)), "{error}");
    let error = client.create_subscription("sub", "s", options().dead_letter("s", 1)).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::InvalidArgument, "{error}");
    let by_name = options()
        .set("max_deliveries", 1)
        .and_then(|options| options.set("dead_letter_stream", "tote-briefe-ü"))
        .and_then(|options| options.set("redeliverOnDisconnect", true))
        .unwrap();
    assert_eq!(by_name, options().dead_letter("tote-briefe-ü", 1).redeliver_on_disconnect(true));
    client.create_subscription("sub", "s", by_name).await.unwrap();
    let ids = node.append_batches("s", shard, 1, 2).await;

    let consumer = client.consumer("sub").start().await.unwrap();
    let batch = soon(consumer.next_batch()).await.unwrap().unwrap();
    consumer.ack(&ids[1..]).unwrap();
    assert_eq!(batch.ids(), ids);
    // The first record is never acknowledged, so it moves to the dead-letter stream after one delivery.
    let reader = client.shard_reader("tote-briefe-ü", dead).open().await.unwrap();
    let buried = soon(reader.next_batch()).await.unwrap().unwrap();
    let records = buried.records().unwrap();
    assert_eq!(records.len(), 1);
    assert!(records[0].attributes.contains(&("dead-letter-record-id".to_owned(), ids[0].to_string())));
}

#[simulated_test]
async fn a_redelivery_policy_is_refused_where_the_server_would_ignore_it() {
    let mut node = TestNode::start().await;
    node.stream("s", 1).await;
    node.stream("dead", 1).await;
    let proxy = RpcProxy::start_broken(node.address().port(), Fault::Published).await.unwrap();
    let client = connect_to(&proxy.url()).await.unwrap();
    for options in [
        SubscriptionOptions::new().dead_letter("dead", 3),
        SubscriptionOptions::new().dead_letter("dead", 3).if_not_exists(false),
        SubscriptionOptions::new().redeliver_on_disconnect(true),
    ] {
        let error = soon(client.create_subscription("sub", "s", options)).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Unimplemented, "{error}");
        assert!(!error.may_have_been_applied() && error.to_string().contains("redelivery"), "{error}");
    }
    assert!(!client.subscription_exists("sub").await.unwrap());
    client.create_subscription("sub", "s", SubscriptionOptions::new()).await.unwrap();
}

#[simulated_test]
async fn the_cluster_describes_itself_and_answers() {
    let node = TestNode::start().await;
    let client = node.client().await;
    let cluster = soon(client.describe_cluster()).await.unwrap();
    assert_eq!(cluster.nodes.len(), 1);
    assert_eq!(cluster.nodes[0].state, NodeState::Running);
    assert_eq!(cluster.nodes, client.nodes());
    assert_eq!(client.echo("h€llo").await.unwrap(), "h€llo");
    let answer = client.admin_command("server status").await.unwrap();
    assert!(serde_json::from_str::<serde_json::Value>(&answer).is_ok(), "{answer}");
    let error = client.admin_command("server dance").await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Internal);
    assert!(error.message().contains("unrecognized subcommand 'dance'"), "{error}");
}

#[simulated_test]
async fn size_limit_at_creation_is_set_or_refused_by_a_server_without_the_call() {
    let node = TestNode::start().await;
    let client = node.client().await;
    let limited = StreamOptions::new().retention_bytes(5000);
    client.create_stream("s", limited).await.unwrap();
    assert_eq!(client.stream_storage("s").await.unwrap().retention_bytes, 5000);
    // An existing stream keeps its limit.
    client.create_stream("s", limited.retention_bytes(1)).await.unwrap();
    assert_eq!(client.stream_storage("s").await.unwrap().retention_bytes, 5000);

    let upstream = RpcProxy::start_broken(node.address().port(), Fault::Published).await.unwrap();
    let client = connect_to(&upstream.url()).await.unwrap();
    let refused = client.create_stream("other", limited).await.unwrap_err();
    assert!(
        refused.kind() == ErrorKind::Unimplemented && refused.message().contains("nothing was created"),
        "{refused}"
    );
    assert!(!client.stream_exists("other").await.unwrap());
    for _ in 0..2 {
        client.create_stream("other", StreamOptions::new()).await.unwrap();
        client.create_subscription("sub", "other", SubscriptionOptions::new()).await.unwrap();
    }
}

#[simulated_test]
async fn subscription_of_a_deleted_stream_does_not_pass_for_one_of_its_successor() {
    let mut node = TestNode::start().await;
    let (shard, client) = (node.stream("s", 1).await[0], node.client().await);
    let options = SubscriptionOptions::new();
    client.create_subscription("sub", "s", options.clone()).await.unwrap();
    node.append_batches("s", shard, 1, 1).await;
    client.delete_stream("s", DeleteStreamOptions::new().force(true)).await.unwrap();
    client.create_stream("s", StreamOptions::new()).await.unwrap();
    let refused = client.create_subscription("sub", "s", options).await.unwrap_err();
    assert_eq!(refused.kind(), ErrorKind::FailedPrecondition, "{refused}");
}

#[simulated_test]
async fn times_out_of_range_are_refused_with_their_limits() {
    let mut node = TestNode::start().await;
    node.stream("s", 1).await;
    let client = node.client().await;
    let century = StreamOptions::new().backlog_duration(Duration::from_secs(3_153_600_000));
    let no_time = SubscriptionOptions::new().ack_timeout(Duration::ZERO);
    for (error, limit) in [
        (client.create_stream("long", century).await.unwrap_err(), "at most 2147483647"),
        (client.create_subscription("sub", "s", no_time).await.unwrap_err(), "at least 1 second"),
    ] {
        assert!(error.kind() == ErrorKind::InvalidArgument && error.to_string().contains(limit), "{error}");
    }
}

#[simulated_test]
async fn idempotent_creation_with_a_policy_outlasts_the_failure_of_its_node() {
    let script = Script::default();
    let first = Member::start(1, &script).await;
    let second = first.another(2, &script, None).await;
    script.running(&[&first, &second]);
    let client = connect_to(&first.link.url()).await.unwrap();
    client.create_stream("s", StreamOptions::new()).await.unwrap();
    script.slow("CreateSubscription", Duration::from_secs(60));
    let fail = async {
        loop {
            if let Some(member) =
                [&first, &second].iter().find(|member| member.calls("CreateSubscription") > 0)
            {
                script.slow("CreateSubscription", Duration::ZERO);
                return member.link.go_down().await;
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    let options = SubscriptionOptions::new().redeliver_on_disconnect(true);
    let (created, ()) =
        soon(async { tokio::join!(client.create_subscription("sub", "s", options), fail) }).await;
    assert_eq!(created.unwrap().id, "sub");
}
