//! Tests of the lag, the seek and the policy of a subscription, also on servers that lack them.

use crate::node_under_test::{TestNode, connect_to, soon};
use crate::wire_peer::{Reply, WirePeer};
use hstream_server::store::now_ms;
use hstream_testkit::{Fault, RpcProxy, simulated_test};
use hstreamdb::{
    ErrorKind, Offset, RecordId, SubscriptionOptions,
    admin::{AlterSubscriptionOptions, SubscriptionPolicy},
};
use hstreamdb_proto::{api, management::RedriveSubscriptionResponse};
use prost::Message as _;
use serde_json::{Value, json};
use std::sync::{Arc, OnceLock};

#[simulated_test]
async fn the_lag_has_every_shard_and_the_age_of_the_oldest_record() {
    let mut node = TestNode::start().await;
    let shards = node.stream("s", 2).await;
    node.subscription("sub", "s").await;
    let client = node.client().await;
    let empty = soon(client.subscription_lag("sub")).await.unwrap();
    assert_eq!((empty.records, empty.oldest_ms, empty.is_estimate, empty.shards.len()), (0, None, false, 2));

    let before = now_ms() as i64;
    let ids = node.append_batches("s", shards[0], 3, 4).await;
    node.append_batches("s", shards[1], 1, 5).await;
    let lag = client.subscription_lag("sub").await.unwrap();
    let of_shards: Vec<_> = lag.shards.iter().map(|shard| (shard.shard_id, shard.records)).collect();
    assert_eq!((lag.records, of_shards), (17, vec![(shards[0], 12), (shards[1], 5)]));
    assert!((before..=now_ms() as i64).contains(&lag.oldest_ms.unwrap()), "{lag:?}");

    for (to, records) in [
        (Offset::Record(ids[10]), 7),
        (Offset::Latest, 0),
        (Offset::Timestamp(before), 17),
        (Offset::Timestamp(-5), 17),
    ] {
        assert_eq!(client.seek_subscription("sub", to, false).await.unwrap().len(), 2);
        assert_eq!(client.subscription_lag("sub").await.unwrap().records, records, "{to:?}");
    }
    // Ids on the embedded store have no gaps, so the earliest position is the id of the first record.
    assert_eq!(client.seek_subscription("sub", Offset::Earliest, false).await.unwrap()[0], ids[0]);
}

#[simulated_test]
async fn wrong_arguments_change_nothing() {
    let mut node = TestNode::start().await;
    let shard = node.stream("s", 1).await[0];
    node.subscription("sub", "s").await;
    node.append_batches("s", shard, 1, 3).await;
    let client = node.client().await;
    let elsewhere = Offset::Record(RecordId { shard_id: 7, batch_id: 8, batch_index: 9 });
    for (id, to, kind) in [
        ("sub --force", Offset::Latest, ErrorKind::InvalidArgument),
        ("--help", Offset::Latest, ErrorKind::InvalidArgument),
        ("", Offset::Latest, ErrorKind::InvalidArgument),
        ("missing", Offset::Latest, ErrorKind::NotFound),
        ("sub", Offset::Timestamp(1_769_864_400), ErrorKind::InvalidArgument),
        ("sub", elsewhere, ErrorKind::InvalidArgument),
    ] {
        let error = soon(client.seek_subscription(id, to, false)).await.unwrap_err();
        assert_eq!((error.kind(), error.may_have_been_applied()), (kind, false), "{error}");
    }
    assert_eq!(client.subscription_lag("sub").await.unwrap().records, 3);
    let error = client.redrive_subscription("sub").await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::FailedPrecondition);
    assert!(error.to_string().contains("has no dead-letter stream"), "{error}");
}

#[simulated_test]
async fn an_upstream_server_refuses_the_calls_and_options_that_it_lacks() {
    let mut node = TestNode::start().await;
    node.stream("s", 1).await;
    node.subscription("sub", "s").await;
    let proxy = RpcProxy::start_broken(node.address().port(), Fault::Published).await.unwrap();
    let client = connect_to(&proxy.url()).await.unwrap();
    let strict = SubscriptionOptions::new().strict_order(true);
    let holding = SubscriptionOptions::new().hold_records(true);
    let hold = AlterSubscriptionOptions::new().ack_timeout_secs(5).hold_records(true);
    for (error, says) in [
        (client.subscription_lag("sub").await.unwrap_err(), "an upstream server"),
        (client.seek_subscription("sub", Offset::Latest, false).await.unwrap_err(), "an upstream server"),
        (client.redrive_subscription("sub").await.unwrap_err(), "an upstream server"),
        (client.subscription_policy("sub").await.unwrap_err(), "does not report policies"),
        (client.subscription_status("sub").await.unwrap_err(), "an upstream server"),
        (
            client
                .create_subscription("new", "s", SubscriptionOptions::new().shared(true))
                .await
                .unwrap_err(),
            "shared",
        ),
        (client.create_subscription("new", "s", strict).await.unwrap_err(), "strict_order"),
        (client.create_subscription("new", "s", holding).await.unwrap_err(), "hold_records"),
        (client.alter_subscription("sub", hold).await.unwrap_err(), "an upstream server"),
    ] {
        assert_eq!(
            (error.kind(), error.may_have_been_applied()),
            (ErrorKind::Unimplemented, false),
            "{error}"
        );
        assert!(error.to_string().contains(says), "{error}");
    }
    let listed = Value::from(client.call("list_subscriptions", []).await.unwrap());
    assert_eq!((listed.as_array().unwrap().len(), &listed[0]["policy"]), (1, &Value::Null));
}

#[simulated_test]
async fn a_redrive_continues_until_the_server_has_reached_the_end() {
    let port = Arc::new(OnceLock::new());
    let steps = std::sync::Mutex::new(vec![(2, true), (0, false), (40, false)]);
    let own_port = Arc::clone(&port);
    let peer = WirePeer::start(move |method| match method {
        "RedriveSubscription" => {
            let (records, is_complete) = steps.lock().unwrap().pop().unwrap();
            Reply::Message(RedriveSubscriptionResponse { records, is_complete }.encode_to_vec())
        }
        _ => {
            let (host, port) = ("127.0.0.1".to_owned(), *own_port.get().unwrap());
            let server_node = Some(api::ServerNode { id: 1, host, port, version: None });
            Reply::Message(
                api::LookupSubscriptionResponse { server_node, ..Default::default() }.encode_to_vec(),
            )
        }
    })
    .await;
    port.set(u32::from(peer.address().port())).unwrap();
    let client = connect_to(&format!("hstream://{}", peer.address())).await.unwrap();
    assert_eq!(soon(client.redrive_subscription("sub")).await.unwrap(), 42);
}

#[simulated_test]
async fn create_get_and_list_report_the_policy() {
    let mut node = TestNode::start().await;
    node.stream("s", 1).await;
    node.stream("dead", 1).await;
    let client = node.client().await;
    let call = async |name: &str, arguments: Value| {
        let arguments = arguments.as_object().unwrap().clone().into_iter();
        Value::from(client.call(name, arguments.map(|(name, value)| (name, value.into()))).await.unwrap())
    };
    let policy = json!({"redeliver_on_disconnect": true, "max_deliveries": 3, "dead_letter_stream": "dead",
        "backoff_base_ms": 100, "backoff_max_ms": 0, "order": "key", "strict_order": true, "shared": false, "hold_records": true,
        "job_queue": false});
    let created =
        call("create_subscription", json!({"subscription": "a", "stream": "s", "options": policy})).await;
    assert_eq!(created["policy"], policy);
    let plain = call("create_subscription", json!({"subscription": "ab", "stream": "s"})).await;
    assert_eq!(call("get_subscription", json!({"subscription": "a"})).await["policy"], policy);
    assert_eq!(call("list_subscriptions", json!({})).await, json!([created, plain]));
    assert_eq!(call("list_subscriptions", json!({"prefix": "ab"})).await, json!([plain]));
    assert_eq!(client.subscription_policy("ab").await.unwrap(), SubscriptionPolicy::default());
    assert_eq!(client.subscription_policy("b").await.unwrap_err().kind(), ErrorKind::NotFound);

    let inverted = SubscriptionOptions::new().backoff_base_ms(200).backoff_max_ms(100);
    let error = client.create_subscription("c", "s", inverted).await.unwrap_err();
    assert!(
        error.kind() == ErrorKind::InvalidArgument && error.to_string().contains("backoff_max_ms"),
        "{error}"
    );
}

#[simulated_test]
async fn a_call_that_a_proxy_refuses_fails_without_a_change() {
    let mut node = TestNode::start().await;
    let shard = node.stream("s", 1).await[0];
    node.subscription("sub", "s").await;
    node.append_batches("s", shard, 2, 3).await;
    let proxy = RpcProxy::start(node.address().port()).await.unwrap();
    let client = connect_to(&proxy.url()).await.unwrap();
    for (code, kind) in [
        (tonic::Code::Unimplemented, ErrorKind::Unimplemented),
        (tonic::Code::PermissionDenied, ErrorKind::PermissionDenied),
    ] {
        proxy.answer("SeekSubscription", code as i32, "not on the allow-list");
        let error = client.seek_subscription("sub", Offset::Latest, true).await.unwrap_err();
        assert_eq!((error.kind(), error.may_have_been_applied()), (kind, false), "{error}");
        assert_eq!(client.subscription_lag("sub").await.unwrap().records, 6);
    }
}
