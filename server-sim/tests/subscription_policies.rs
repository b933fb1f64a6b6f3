//! Tests of the subscription features that extend the upstream protocol.

use crate::http::{shorten_ack_timeout, with_http};
use crate::support::consumer::Consumer;
use crate::support::fetch::subscription;
use crate::support::management::{alteration, manage, policy_of, shard_lag};
use crate::support::worker::create_with;
use crate::support::*;
use hstreamdb_proto::api::*;
use hstreamdb_proto::management::{
    AlterSubscriptionRequest, GetSubscriptionLagRequest, RedeliveryPolicy, SeekSubscriptionRequest,
    seek_subscription_request::To,
};
use hstreamdb_proto::metadata::{
    ACK_CONFIRMATION, CAPABILITIES, MAX_DELIVERIES, REDELIVER_ON_DISCONNECT, SUBSCRIPTION_INCARNATION,
};
use prost::Message as _;
use tonic::Code;
use tonic::metadata::MetadataMap;

fn records_of(received: &[ReceivedRecord]) -> Vec<HStreamRecord> {
    let batches = received.iter().map(|received| received.record.as_ref().unwrap().payload.clone());
    batches.flat_map(|payload| BatchHStreamRecords::decode(payload).unwrap().records).collect()
}

#[tokio::test]
async fn records_delivered_too_often_go_to_the_dead_letter_stream_once() {
    let dir = tempfile::tempdir().unwrap();
    let TestNode { node, mut client } = TestNode::start_with(with_http(dir.path())).await;
    let shard = create(&mut client, "s", 1).await[0];
    let dead = create(&mut client, "totenbriefkasten-ü", 2).await;
    let keys = [(MAX_DELIVERIES, "2")];
    create_with(&mut client, subscription("sub", "s", 600), &keys, Some("totenbriefkasten-ü".as_bytes()))
        .await
        .unwrap();
    let records = batch(vec![record("a", "poison"), record("b", "fine"), record("c", "poison too")]);
    let id = client.append(append_request(shard, records)).await.unwrap().into_inner().record_ids[0];

    let mut consumer = Consumer::attach(&client, "sub", "c").await.unwrap();
    let first = consumer.next().await;
    consumer.ack(vec![first.record_ids[1]]).await;
    poll("the acknowledgement arrives", async || shard_lag(node.address(), "sub").await.unacked_records == 2)
        .await;
    shorten_ack_timeout(node.http_address().unwrap(), "sub", &[]).await;
    assert_eq!(payloads(&[consumer.next().await]), ["poison", "poison too"]);
    let mut dead_lettered = Vec::new();
    poll("the records are put aside", async || {
        dead_lettered.clear();
        for shard in &dead {
            dead_lettered.extend(records_of(&read_all(&mut client, *shard).await));
        }
        dead_lettered.len() == 2
    })
    .await;
    let mut reported: Vec<_> = dead_lettered
        .iter()
        .map(|record| {
            let header = record.header.clone().unwrap();
            let attribute = |name: &str| header.attributes[name].clone();
            assert_eq!(attribute("dead-letter-subscription"), "sub");
            assert_eq!(attribute("dead-letter-deliveries"), "2");
            (header.key.clone(), attribute("dead-letter-record-id"), record.payload.clone())
        })
        .collect();
    reported.sort();
    let from = |index: u32| RecordId { batch_index: index, ..id }.to_string();
    assert_eq!(
        reported,
        [("a".into(), from(0), "poison".into()), ("c".into(), from(2), "poison too".into())]
    );
    consumer.silent().await;
    poll("the checkpoint passes them", async || {
        let request = GetSubscriptionRequest { id: "sub".into() };
        let answer = client.get_subscription(request).await.unwrap().into_inner();
        answer.offsets[0].batch_id == id.batch_id
    })
    .await;
    drop(node);
}

/// Request metadata, dead-letter stream, and the expected status code and message.
type Case<'a> = (&'a [(&'static str, &'a str)], Option<&'a [u8]>, Code, &'a str);

#[tokio::test]
async fn invalid_policy_is_refused_and_creates_no_subscription() {
    let dir = tempfile::tempdir().unwrap();
    let TestNode { node: _node, mut client } = TestNode::start(dir.path()).await;
    create(&mut client, "s", 1).await;
    create(&mut client, "dead", 1).await;
    let cases: [Case<'_>; 7] = [
        (&[(MAX_DELIVERIES, "3")], None, Code::InvalidArgument, "never dropped"),
        (&[(MAX_DELIVERIES, "3")], Some(b"s"), Code::InvalidArgument, "own subscription"),
        (&[(MAX_DELIVERIES, "3")], Some(b"nobody"), Code::NotFound, "nobody"),
        (&[(MAX_DELIVERIES, "-3")], Some(b"dead"), Code::InvalidArgument, "below 2^32"),
        (&[(MAX_DELIVERIES, "4294967296")], Some(b"dead"), Code::InvalidArgument, "below 2^32"),
        (&[(MAX_DELIVERIES, "3")], Some(b"\xff"), Code::InvalidArgument, "UTF-8"),
        (&[(REDELIVER_ON_DISCONNECT, "yes")], None, Code::InvalidArgument, "true or false"),
    ];
    for (keys, dead_letter, code, said) in cases {
        let refused = create_with(&mut client, subscription("sub", "s", 600), keys, dead_letter).await;
        let (status, body) = refusal(refused);
        let (_, _, extra) = body.expect("a JSON body");
        assert_eq!(status, code, "{keys:?}");
        assert!(extra.as_str().is_some_and(|extra| extra.contains(said)), "{extra}");
    }
    let exists = CheckSubscriptionExistRequest { subscription_id: "sub".into() };
    assert!(!client.check_subscription_exist(exists).await.unwrap().into_inner().exists);
}

#[tokio::test]
async fn redeliver_on_disconnect_passes_records_to_another_consumer() {
    let dir = tempfile::tempdir().unwrap();
    let TestNode { node, mut client } = TestNode::start(dir.path()).await;
    let shard = create(&mut client, "s", 1).await[0];
    let patient = subscription("sub", "s", 600);
    create_with(&mut client, patient, &[(REDELIVER_ON_DISCONNECT, "true")], None).await.unwrap();
    append(&mut client, shard, "precious").await;
    let other = connect(node.address().port()).await;
    let mut lost = Consumer::attach(&other, "sub", "lost").await.unwrap();
    assert_eq!(payloads(&[lost.next().await]), ["precious"]);
    let mut next = Consumer::attach(&client, "sub", "next").await.unwrap();
    next.silent().await;
    // Drop the connection without a half-close or an acknowledgement.
    drop((lost, other));
    assert_eq!(payloads(&[next.next().await]), ["precious"]);
}

#[tokio::test]
async fn consumer_gets_ack_confirmations_on_request() {
    let dir = tempfile::tempdir().unwrap();
    let TestNode { node: _node, mut client } = TestNode::start(dir.path()).await;
    let shard = create(&mut client, "s", 1).await[0];
    client.create_subscription(subscription("sub", "s", 600)).await.unwrap();
    let id = append(&mut client, shard, "x").await;
    let mut asks = MetadataMap::new();
    asks.insert(ACK_CONFIRMATION, "1".parse().unwrap());
    let (mut consumer, keys) = Consumer::attach_with(&client, "sub", "asks", asks.clone()).await.unwrap();
    let names = keys.get(CAPABILITIES).unwrap().to_str().unwrap();
    assert!(names.split(',').any(|name| name == "ack-confirmation"), "{names}");
    assert!(keys.get(SUBSCRIPTION_INCARNATION).unwrap().to_str().unwrap().parse::<u64>().is_ok());
    let received = consumer.next().await;
    assert!(received.record.is_some());
    consumer.ack(received.record_ids).await;
    let confirmed = consumer.next().await;
    assert_eq!((confirmed.record, &confirmed.record_ids[..]), (None, &[id][..]));
    let request = GetSubscriptionRequest { id: "sub".into() };
    let answer = client.get_subscription(request).await.unwrap().into_inner();
    assert_eq!(answer.offsets[0].batch_id, id.batch_id, "it is what the store has");
    consumer.finish().await;

    let (mut again, _) = Consumer::attach_with(&client, "sub", "again", asks).await.unwrap();
    assert_eq!(again.next().await.record_ids, [id], "who attaches later hears it first");
    let mut published = Consumer::attach(&client, "sub", "published").await.unwrap();
    published.silent().await;
}

#[tokio::test]
async fn operators_see_the_lag_and_move_a_subscription() {
    let dir = tempfile::tempdir().unwrap();
    let TestNode { node, mut client } = TestNode::start(dir.path()).await;
    let shard = create(&mut client, "s", 1).await[0];
    client.create_subscription(subscription("sub", "s", 600)).await.unwrap();
    let mut ids = Vec::new();
    for payload in ["a", "b", "c"] {
        ids.push(append(&mut client, shard, payload).await);
    }
    let lag = shard_lag(node.address(), "sub").await;
    let committed = lag.committed_batch_id;
    assert_eq!((lag.records, lag.is_estimate), (3, false));
    assert_eq!((lag.shard_id, lag.tail_batch_id, lag.unacked_records), (shard, ids[2].batch_id, 0));
    assert!(committed == lag.delivered_batch_id && committed < ids[0].batch_id, "{lag:?}");
    // If the LSNs have gaps, the batch count is an upper bound.
    let dense = committed == ids[0].batch_id - 1;
    assert!(if dense { lag.batches == 3 } else { lag.batches >= 3 }, "{lag:?}");

    let mut consumer = Consumer::attach(&client, "sub", "c").await.unwrap();
    assert_eq!(consumer.take().await, ["a"]);
    assert_eq!(payloads(&[consumer.next().await]), ["b"]);
    poll("the acknowledgement shows", async || {
        let lag = shard_lag(node.address(), "sub").await;
        (lag.batches == 2 || !dense) && lag.unacked_records == 2 && lag.committed_batch_id == ids[0].batch_id
    })
    .await;

    let seek = |to, force| {
        manage(node.address(), SeekSubscriptionRequest { subscription_id: "sub".into(), to: Some(to), force })
    };
    let (code, body) = refusal(seek(To::SpecialOffset(SpecialOffset::Earliest.into()), false).await);
    assert_eq!((code, body.unwrap().0), (Code::FailedPrecondition, 305));
    let foreign = RecordId { shard_id: shard + 1, ..ids[0] };
    let (code, body) = refusal(seek(To::RecordId(foreign), true).await);
    assert_eq!((code, body.unwrap().0), (Code::InvalidArgument, 210));
    assert_eq!(payloads(&[consumer.next().await]), ["c"], "a refused seek disconnects no consumer");

    assert_eq!(seek(To::RecordId(ids[1]), true).await.unwrap().next, [ids[1]]);
    assert_eq!(consumer.end().await.unwrap_err().code(), Code::Unavailable);
    let mut consumer = Consumer::attach(&client, "sub", "c").await.unwrap();
    assert_eq!((consumer.take().await, consumer.take().await), (vec!["b".into()], vec!["c".into()]));
    consumer.finish().await;
    let missing = GetSubscriptionLagRequest { subscription_id: "nobody".into() };
    let (code, body) = refusal(manage(node.address(), missing).await);
    assert_eq!((code, body.unwrap().0), (Code::NotFound, 300));
}

#[tokio::test]
async fn policy_changes_apply_to_attached_consumers_and_are_durable() {
    let dir = tempfile::tempdir().unwrap();
    let TestNode { node, mut client } = TestNode::start(dir.path()).await;
    let shard = create(&mut client, "s", 1).await[0];
    create(&mut client, "dead", 1).await;
    client.create_subscription(subscription("sub", "s", 600)).await.unwrap();
    append(&mut client, shard, "precious").await;
    let other = connect(node.address().port()).await;
    let mut lost = Consumer::attach(&other, "sub", "lost").await.unwrap();
    lost.next().await;
    let mut next = Consumer::attach(&client, "sub", "next").await.unwrap();
    next.silent().await;
    let address = node.address();
    let alter = async |change: AlterSubscriptionRequest| {
        manage(address, change).await.map(|set| set.policy.unwrap().redelivery.unwrap())
    };
    assert_eq!(policy_of(address, "sub").await.redelivery, Some(RedeliveryPolicy::default()));
    let redelivers = RedeliveryPolicy { redeliver_on_disconnect: true, ..Default::default() };
    let change = AlterSubscriptionRequest { redeliver_on_disconnect: Some(true), ..alteration("sub") };
    assert_eq!(alter(change).await.unwrap(), redelivers);
    drop((lost, other));
    assert_eq!(payloads(&[next.next().await]), ["precious"]);
    let limit =
        |deliveries| AlterSubscriptionRequest { max_deliveries: Some(deliveries), ..alteration("sub") };
    let dead_letter_stream = Some("dead".to_owned());
    let change = AlterSubscriptionRequest { dead_letter_stream: dead_letter_stream.clone(), ..limit(2) };
    let limited = RedeliveryPolicy { max_deliveries: 2, dead_letter_stream, ..redelivers };
    assert_eq!(alter(change).await.unwrap(), limited);
    assert_eq!(alter(limit(0)).await.unwrap(), redelivers);
    let (code, body) = refusal(alter(limit(2)).await);
    assert_eq!((code, body.unwrap().1), (Code::InvalidArgument, "InvalidRequest".into()));
    drop(next);
    TestNode { node, client }.stop().await;
    let restarted = TestNode::start(dir.path()).await;
    assert_eq!(
        policy_of(restarted.node.address(), "sub").await.redelivery,
        Some(redelivers),
        "it is durable"
    );
}
