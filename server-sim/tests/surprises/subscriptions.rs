//! Upstream behaviour of delivery and acknowledgements.

use crate::subscription_faults::Stack;
use crate::support::fetch::{
    Consumer, attach, fetch_request, refused, subscribe, subscription, unsubscribe, wait_for_consumers,
};
use crate::support::*;
use bytes::Bytes;
use hstream_server::store::disk::FaultDisk;
use hstreamdb_proto::api::*;
use hstreamdb_proto::compression::{compress, decompress};
use prost::Message as _;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Code;
use tonic::metadata::MetadataMap;

/// The upstream server assigns shards once a second.
#[tokio::test(start_paused = true)]
async fn surprise_17_is_fixed_the_first_delivery_does_not_wait_for_a_tick() {
    clock::without_timers(async {
        let (stack, shard) = Stack::fresh(&FaultDisk::new()).await;
        let lsn = stack.append(shard).await;
        assert_eq!(stack.attach(vec![]).await.next_id().await.batch_id, lsn);
    })
    .await;
}

#[tokio::test]
async fn surprise_17_extra_consumers_idle_and_leaving_causes_no_redelivery() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = TestNode::start(dir.path()).await;
    let client = &mut node.client;
    let shard = create(client, "s", 1).await[0];
    append(client, shard, "held").await;
    subscribe(client, "sub", "s").await;
    let mut owner = attach(client, "sub", "owner").await;
    let held = owner.next().await;
    let mut idle = attach(client, "sub", "idle").await;
    wait_for_consumers(client, "sub", &["idle", "owner"]).await;
    idle.silent().await;
    owner.finish().await;
    // This consumer now owns the shard, but the other consumer's records are redelivered only after the ack timeout.
    append(client, shard, "fresh").await;
    assert_eq!(idle.take().await, ["fresh"]);
    idle.silent().await;
    // Any consumer can acknowledge a record.
    idle.ack(held.record_ids.clone()).await;
    idle.finish().await;
    let got = client.get_subscription(GetSubscriptionRequest { id: "sub".into() }).await.unwrap();
    let tail = client.get_tail_record_id(GetTailRecordIdRequest { shard_id: shard, ..Default::default() });
    let tail = tail.await.unwrap().into_inner().tail_record_id.unwrap().batch_id;
    assert_eq!(got.into_inner().offsets, [SubscriptionOffset { shard_id: shard, batch_id: tail }]);
    node.stop().await;
}

#[tokio::test]
async fn surprise_18_is_fixed_the_window_is_never_overshot() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = TestNode::start(dir.path()).await;
    let client = &mut node.client;
    let shard = create(client, "s", 1).await[0];
    for number in 0..4 {
        let records = (0..3).map(|index| record("", &format!("{number}.{index}"))).collect();
        client.append(append_request(shard, batch(records))).await.unwrap();
    }
    for window in [2, 3, 5, 6, 7] {
        let id = format!("sub{window}");
        let definition = Subscription { max_unacked_records: window, ..subscription(&id, "s", 600) };
        client.create_subscription(definition).await.unwrap();
        let mut consumer = attach(client, &id, "c").await;
        let mut received = Vec::new();
        while received.len() < window as usize {
            received.extend(consumer.next().await.record_ids);
        }
        consumer.silent().await;
        // Acknowledging one record makes room for one record of the next batch.
        consumer.ack(vec![received[0]]).await;
        received.extend(consumer.next().await.record_ids);
        consumer.silent().await;
        let positions: Vec<u32> = received.iter().map(|id| id.batch_index).collect();
        assert_eq!(positions, (0..=window as u32).map(|record| record % 3).collect::<Vec<_>>());
    }
    let blocked = Subscription { max_unacked_records: 0, ..subscription("blocked", "s", 600) };
    client.create_subscription(blocked).await.unwrap();
    let mut consumer = attach(client, "blocked", "c").await;
    consumer.silent().await;
    consumer.finish().await;
    node.stop().await;
}

#[tokio::test]
async fn surprise_19_redelivery_repacks_unacked_records_in_the_same_compression() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = TestNode::start(dir.path()).await;
    let client = &mut node.client;
    for kind in [CompressionType::None, CompressionType::Gzip, CompressionType::Zstd] {
        let name = format!("{kind:?}");
        let shard = create(client, &name, 1).await[0];
        client.create_subscription(subscription(&name, &name, 1)).await.unwrap();
        let mut records = batch((0..4).map(|number| record("", &number.to_string())).collect());
        records.compression_type = kind as i32;
        records.payload = compress(kind, None, records.payload).unwrap();
        client.append(append_request(shard, records)).await.unwrap();
        let mut consumer = attach(client, &name, "c").await;
        let first = consumer.next().await;
        consumer.ack(vec![first.record_ids[0], first.record_ids[2]]).await;
        let again = consumer.rest_of(&first.record_ids).await;
        assert_eq!(again.record_ids, [first.record_ids[1], first.record_ids[3]]);
        let (first, again) = (first.record.unwrap(), again.record.unwrap());
        assert_eq!((again.compression_type, again.batch_size), (kind as i32, 2));
        assert_eq!(again.publish_time, first.publish_time);
        let content = decompress(kind, &again.payload, 1024).unwrap();
        let payloads: Vec<Bytes> =
            BatchHStreamRecords::decode(content).unwrap().records.into_iter().map(|r| r.payload).collect();
        assert_eq!(payloads, ["1", "3"]);
    }
    node.stop().await;
}

#[tokio::test]
async fn surprise_20_offsets_are_empty_after_startup_until_a_consumer_attaches() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = TestNode::start(dir.path()).await;
    let shard = create(&mut node.client, "s", 1).await[0];
    append(&mut node.client, shard, "x").await;
    subscribe(&mut node.client, "sub", "s").await;
    async fn offsets(client: &mut Client) -> Vec<SubscriptionOffset> {
        let request = GetSubscriptionRequest { id: "sub".into() };
        client.get_subscription(request).await.unwrap().into_inner().offsets
    }
    assert!(offsets(&mut node.client).await.is_empty());
    let mut consumer = attach(&node.client, "sub", "c").await;
    let received = consumer.next().await;
    assert_eq!(offsets(&mut node.client).await, [SubscriptionOffset { shard_id: shard, batch_id: 0 }]);
    let done = received.record_ids[0].batch_id;
    consumer.ack(received.record_ids).await;
    consumer.finish().await;
    let committed = [SubscriptionOffset { shard_id: shard, batch_id: done }];
    assert_eq!(offsets(&mut node.client).await, committed);
    node.stop().await;
    let mut node = TestNode::start(dir.path()).await;
    assert!(offsets(&mut node.client).await.is_empty());
    let consumer = attach(&node.client, "sub", "c").await;
    wait_for_consumers(&mut node.client, "sub", &["c"]).await;
    assert_eq!(offsets(&mut node.client).await, committed);
    consumer.finish().await;
    node.stop().await;
}

#[tokio::test]
async fn surprise_21_attach_is_silent_half_close_is_ok_and_force_delete_aborts() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = TestNode::start(dir.path()).await;
    let client = &mut node.client;
    create(client, "s", 1).await;
    subscribe(client, "sub", "s").await;
    let mut consumer = attach(client, "sub", "c").await;
    consumer.silent().await;
    // The server does not respond to an empty list of acknowledgements either.
    consumer.ack(vec![]).await;
    consumer.silent().await;
    consumer.finish().await;

    let mut consumer = attach(client, "sub", "c").await;
    wait_for_consumers(client, "sub", &["c"]).await;
    let (code, body) = refusal(unsubscribe(client, "sub", false).await);
    assert_eq!((code, body.unwrap().0), (Code::FailedPrecondition, 305));
    unsubscribe(client, "sub", true).await.unwrap();
    let (code, body) = refusal(consumer.end().await);
    let (number, class, _) = body.unwrap();
    assert_eq!((code, number, class.as_str()), (Code::Aborted, 0, "SubscriptionIsDeleting"));
    // Every attempt is rejected promptly.
    for _ in 0..2 {
        let (code, body) = refusal(Err::<(), _>(refused(client, "sub", "c").await));
        assert_eq!((code, body.unwrap().0), (Code::NotFound, 300));
    }
    // The client closes the call before its first request.
    let (requests, receiver) = tokio::sync::mpsc::channel(1);
    drop(requests);
    let outcome = client.streaming_fetch(ReceiverStream::<StreamingFetchRequest>::new(receiver)).await;
    let (code, body) = refusal(outcome.map(|_| ()));
    assert_eq!((code, body.unwrap().1.as_str()), (Code::Cancelled, "StreamReadClose"));
    node.stop().await;
}

#[tokio::test]
async fn surprise_39_some_calls_take_any_text_as_the_id_of_a_subscription() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = TestNode::start(dir.path()).await;
    let client = &mut node.client;
    for id in ["", "1", "a b", "__hidden"] {
        let (code, body) = refusal(client.get_subscription(GetSubscriptionRequest { id: id.into() }).await);
        assert_eq!((code, body.unwrap().0), (Code::NotFound, 300), "{id:?}");
        let request = ListConsumersRequest { subscription_id: id.into() };
        let (code, body) = refusal(client.list_consumers(request).await);
        assert_eq!((code, body.unwrap().0), (Code::NotFound, 300), "{id:?}");
        let (code, body) = refusal(Err::<(), _>(refused(client, id, "c").await));
        assert_eq!((code, body.unwrap().0), (Code::NotFound, 300), "{id:?}");
        let request = CheckSubscriptionExistRequest { subscription_id: id.into() };
        assert!(!client.check_subscription_exist(request).await.unwrap().into_inner().exists);
        let (code, body) = refusal(unsubscribe(client, id, false).await);
        assert_eq!((code, body.unwrap().0), (Code::InvalidArgument, 304), "{id:?}");
    }
    let (code, body) = refusal(unsubscribe(client, "none", false).await);
    assert_eq!((code, body.unwrap().0), (Code::NotFound, 300));
    node.stop().await;
}

#[tokio::test]
async fn surprise_40_is_fixed_acknowledgements_of_foreign_shards_are_ignored() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = TestNode::start(dir.path()).await;
    let client = &mut node.client;
    let shard = create(client, "s", 1).await[0];
    let other = create(client, "other", 1).await[0];
    let foreign = append(client, other, "foreign").await;
    append(client, shard, "a").await;
    subscribe(client, "sub", "s").await;
    let mut consumer = attach(client, "sub", "c").await;
    let received = consumer.next().await;
    let odd = |id: RecordId, batch_index| RecordId { batch_index, ..id };
    consumer
        .ack(vec![
            foreign,
            RecordId { shard_id: 0, batch_id: 0, batch_index: 0 },
            RecordId { shard_id: u64::MAX, batch_id: u64::MAX, batch_index: u32::MAX },
            odd(received.record_ids[0], 1),
            odd(received.record_ids[0], u32::MAX),
        ])
        .await;
    append(client, shard, "b").await;
    assert_eq!(consumer.take().await, ["b"]);
    // The server ignores the subscription and consumer names in later messages.
    consumer.ack(received.record_ids).await;
    consumer.finish().await;
    let late =
        tokio_stream::iter([fetch_request("sub", "d", vec![]), fetch_request("another", "name", vec![])]);
    let mut call = client.streaming_fetch(late).await.unwrap().into_inner();
    assert_eq!(call.message().await.unwrap(), None);
    node.stop().await;
}

#[tokio::test]
async fn consumers_are_listed_with_the_address_and_agent_a_proxy_names() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = TestNode::start(dir.path()).await;
    let client = &mut node.client;
    create(client, "s", 1).await;
    subscribe(client, "sub", "s").await;
    let plain = attach(client, "sub", "a").await;
    let mut keys = MetadataMap::new();
    keys.insert("x-forwarded-for", "203.0.113.9".parse().unwrap());
    keys.insert("proxy-agent", "hstreamdb-java/0.17.0".parse().unwrap());
    let (proxied, _) = Consumer::attach_with(client, "sub", "b", keys).await.unwrap();
    wait_for_consumers(client, "sub", &["a", "b"]).await;
    let mut listed = fetch::consumers(client, "sub").await;
    listed.sort_by(|a, b| a.name.cmp(&b.name));
    let address = listed[0].uri.strip_prefix("ipv4:").expect("gRPC's notation of a peer");
    let address: std::net::SocketAddr = address.parse().unwrap();
    assert!(address.ip().is_loopback() && address.port() > 0, "{address}");
    assert!(listed[0].user_agent.starts_with("tonic/"), "{}", listed[0].user_agent);
    assert_eq!(
        (listed[1].uri.as_str(), listed[1].user_agent.as_str()),
        ("203.0.113.9", "hstreamdb-java/0.17.0")
    );
    plain.finish().await;
    proxied.finish().await;
    node.stop().await;
}
