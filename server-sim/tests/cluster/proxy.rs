//! Tests of consumers that connect to a node that does not own their subscription.

use crate::cluster::lookups::{another, clients, owner, subscribe};
use crate::support::consumer::{Consumer, fetch_request};
use crate::support::{Client, append, create, on_chosen_store, payloads, poll, refusal};
use hstream_server::auth::Tokens;
use hstream_server::local_cluster::TestCluster;
use hstream_server::node::NodeConfig;
use hstream_testkit::Link;
use hstreamdb_proto::api::*;
use hstreamdb_proto::internal::node_client::NodeClient;
use hstreamdb_proto::metadata;
use std::time::Duration;
use tokio_stream::wrappers::ReceiverStream;
use tonic::metadata::MetadataMap;
use tonic::transport::Channel;
use tonic::{Code, Request};

/// A three-node cluster with a stream and a subscription, and the ids of its owner and of another node.
struct Fixture {
    cluster: TestCluster,
    clients: Vec<Client>,
    shard: u64,
    owner: u32,
    other: u32,
}

impl Fixture {
    async fn new() -> Self {
        let cluster = crate::cluster::support::cluster(3).await;
        let mut clients = clients(&cluster).await;
        let shard = create(&mut clients[0], "s", 1).await[0];
        subscribe(&mut clients[0], "sub", "s").await;
        let owner = owner(&mut clients[0], "sub").await;
        Fixture { cluster, clients, shard, owner, other: another(owner, 3) }
    }

    fn at(&self, node: u32) -> Client {
        self.clients[node as usize - 1].clone()
    }

    async fn append(&self, texts: &[&str]) {
        for text in texts {
            append(&mut self.at(self.other), self.shard, text).await;
        }
    }

    async fn consumers(&self) -> Vec<hstreamdb_proto::api::Consumer> {
        let request = ListConsumersRequest { subscription_id: "sub".into() };
        self.at(self.owner).list_consumers(request).await.unwrap().into_inner().consumers
    }
}

#[tokio::test]
async fn proxied_consumer_gets_records_metadata_and_ack_confirmations() {
    let scene = Fixture::new().await;
    scene.append(&["a", "b"]).await;
    let mut keys = MetadataMap::new();
    keys.insert(metadata::ACK_CONFIRMATION, "1".parse().unwrap());
    let attached = Consumer::attach_with(&scene.at(scene.other), "sub", "c", keys).await;
    let (mut consumer, keys) = attached.unwrap();
    assert!(keys.contains_key(metadata::SUBSCRIPTION_INCARNATION), "{keys:?}");
    assert!(keys.contains_key(metadata::CAPABILITIES), "{keys:?}");
    let owner = scene.cluster.address(scene.owner).unwrap().to_string();
    assert_eq!(keys.get(metadata::SUBSCRIPTION_OWNER).unwrap(), owner.as_str());
    let (mut texts, mut confirmed) = (Vec::new(), None);
    while texts.len() < 3 || confirmed.is_none() {
        let received = consumer.next().await;
        if received.record.is_none() {
            confirmed = received.record_ids.last().copied();
            continue;
        }
        consumer.ack(received.record_ids.clone()).await;
        texts.extend(crate::support::payloads(&[received]));
        if texts.len() == 2 {
            scene.append(&["c"]).await;
        }
    }
    assert_eq!(texts, ["a", "b", "c"]);
    assert_eq!(confirmed.map(|id| id.shard_id), Some(scene.shard), "told what is durable, as it had asked");
    // The proxy also forwards the half-close, the flush and the final OK status.
    consumer.finish().await;
    let mut next = Consumer::attach(&scene.at(scene.owner), "sub", "d").await.unwrap();
    scene.append(&["d"]).await;
    assert_eq!(next.take().await, ["d"], "everything acknowledged before is done");
    next.finish().await;
    scene.cluster.shutdown().await;
}

#[tokio::test]
async fn owner_lists_the_client_address_and_not_the_proxy() {
    let scene = Fixture::new().await;
    // Connect with an address and a user agent that no node uses.
    let port = scene.cluster.address(scene.other).unwrap().port();
    let endpoint = Channel::from_shared(format!("http://127.0.0.1:{port}")).unwrap();
    let endpoint = endpoint.user_agent("somebody/9").unwrap().local_address(Some([127, 0, 0, 9].into()));
    let client = Client::new(endpoint.connect().await.unwrap());
    let consumer = Consumer::attach(&client, "sub", "c").await.unwrap();
    let listed = scene.consumers().await;
    assert_eq!(listed.len(), 1);
    assert_eq!(listed[0].name, "c");
    assert!(listed[0].uri.starts_with("ipv4:127.0.0.9:"), "{listed:?}");
    assert!(listed[0].user_agent.starts_with("somebody/9"), "{listed:?}");
    consumer.finish().await;

    let mut keys = MetadataMap::new();
    keys.insert("x-forwarded-for", "ipv4:1.2.3.4:5".parse().unwrap());
    keys.insert("proxy-agent", "some-client/1".parse().unwrap());
    let attached = Consumer::attach_with(&scene.at(scene.other), "sub", "c", keys).await;
    let (consumer, _) = attached.unwrap();
    let listed = scene.consumers().await;
    assert_eq!((listed[0].uri.as_str(), listed[0].user_agent.as_str()), ("ipv4:1.2.3.4:5", "some-client/1"));
    consumer.finish().await;
    scene.cluster.shutdown().await;
}

#[tokio::test]
async fn owner_errors_are_forwarded_unchanged() {
    let scene = Fixture::new().await;
    let first = Consumer::attach(&scene.at(scene.owner), "sub", "c").await.unwrap();
    let through = refusal(Consumer::attach(&scene.at(scene.other), "sub", "c").await.map(|_| ()));
    let direct = refusal(Consumer::attach(&scene.at(scene.owner), "sub", "c").await.map(|_| ()));
    assert_eq!(through, direct);
    assert_eq!(through.0, Code::AlreadyExists);
    let missing = refusal(Consumer::attach(&scene.at(scene.other), "none", "c").await.map(|_| ()));
    assert_eq!(missing.0, Code::NotFound);
    first.finish().await;
    // The owner's final status reaches the consumer unchanged.
    let mut second = Consumer::attach(&scene.at(scene.other), "sub", "c").await.unwrap();
    let delete = DeleteSubscriptionRequest { subscription_id: "sub".into(), force: true };
    scene.at(scene.owner).delete_subscription(delete).await.unwrap();
    let end = second.end().await.unwrap_err();
    assert_eq!(end.code(), Code::Aborted, "{end:?}");
    assert!(end.message().contains("SubscriptionIsDeleting"), "{end:?}");
    scene.cluster.shutdown().await;
}

#[tokio::test]
async fn disconnected_proxied_consumer_is_removed_at_the_owner() {
    let scene = Fixture::new().await;
    let consumer = Consumer::attach(&scene.at(scene.other), "sub", "c").await.unwrap();
    assert_eq!(scene.consumers().await.len(), 1);
    drop(consumer);
    poll("the owner knows that it is gone", async || scene.consumers().await.is_empty()).await;
    scene.cluster.shutdown().await;
}

#[tokio::test]
async fn acks_sent_before_a_cancel_reach_the_owner() {
    let scene = Fixture::new().await;
    let texts: Vec<String> = (0..200).map(|number| number.to_string()).collect();
    scene.append(&texts.iter().map(String::as_str).collect::<Vec<_>>()).await;
    let link = Link::start(scene.cluster.address(scene.other).unwrap().port(), 1).await.unwrap();
    let client = crate::support::connect(link.port()).await;
    let mut consumer = Consumer::attach(&client, "sub", "c").await.unwrap();
    let mut ids = Vec::new();
    while ids.len() < texts.len() {
        ids.extend(consumer.next().await.record_ids);
    }
    // The proxy node receives the acknowledgements and the end of the call together.
    link.freeze();
    for id in &ids {
        consumer.ack(vec![*id]).await;
    }
    let requests = consumer.requests.as_ref().unwrap();
    poll("the transport takes them", async || requests.capacity() == requests.max_capacity()).await;
    // Yield so that the connection task writes out the queued messages.
    for _ in 0..1000 {
        tokio::task::yield_now().await;
    }
    drop(consumer);
    link.resume();
    let last = SubscriptionOffset { shard_id: scene.shard, batch_id: ids[ids.len() - 1].batch_id };
    let mut owner = scene.at(scene.owner);
    poll("all of it is acknowledged", async || {
        let request = GetSubscriptionRequest { id: "sub".into() };
        owner.get_subscription(request).await.unwrap().into_inner().offsets == [last]
    })
    .await;
    scene.cluster.shutdown().await;
}

#[tokio::test]
async fn proxied_consumer_gets_unavailable_and_reattaches_if_the_owner_dies() {
    let scene = Fixture::new().await;
    scene.append(&["a", "b"]).await;
    let mut consumer = Consumer::attach(&scene.at(scene.other), "sub", "c").await.unwrap();
    assert_eq!(consumer.take().await, ["a"]);
    scene.cluster.kill(scene.owner).await.unwrap();
    let end = consumer.end().await.unwrap_err();
    assert_eq!(end.code(), Code::Unavailable, "{end:?}");
    assert!(end.message().contains(&format!("node {}", scene.owner)), "{end:?}");
    // Once the cluster detects the failure, a client can reconnect through any node.
    let (mut texts, mut client) = (Vec::new(), scene.at(scene.other));
    poll("it is served again", async || {
        if owner(&mut client, "sub").await == scene.owner {
            return false;
        }
        match Consumer::attach(&client, "sub", "c").await {
            Ok(mut consumer) => {
                while texts.last().is_none_or(|last| last != "b") {
                    texts.extend(consumer.take().await);
                }
                true
            }
            Err(status) => {
                assert_eq!(status.code(), Code::Unavailable, "{status:?}");
                false
            }
        }
    })
    .await;
    scene.cluster.shutdown().await;
}

/// The owner gets no notification: the connection between the two nodes goes silent, like the consumer's connection.
#[tokio::test]
async fn owner_removes_consumers_of_a_dead_proxy_within_seconds() {
    let scene = Fixture::new().await;
    let _consumer = Consumer::attach(&scene.at(scene.other), "sub", "c").await.unwrap();
    assert_eq!(scene.consumers().await.len(), 1);
    scene.cluster.kill(scene.other).await.unwrap();
    let killed = std::time::Instant::now();
    poll("the owner knows that it is gone", async || scene.consumers().await.is_empty()).await;
    // The promised bound. Clusters have no simulated clock.
    assert!(killed.elapsed() < Duration::from_secs(15), "{:?}", killed.elapsed());
    scene.cluster.shutdown().await;
}

#[tokio::test]
async fn consumer_reattaches_at_the_owner_immediately_after_its_proxy_dies() {
    let scene = Fixture::new().await;
    let mut keys = MetadataMap::new();
    keys.insert(metadata::CONSUMER_INSTANCE, "this one".parse().unwrap());
    let (mut lost, _) =
        Consumer::attach_with(&scene.at(scene.other), "sub", "c", keys.clone()).await.unwrap();
    scene.append(&["a"]).await;
    assert_eq!(payloads(&[lost.next().await]), ["a"]);
    scene.cluster.kill(scene.other).await.unwrap();
    // Only the same consumer instance can reuse the name while the owner still considers its first call open.
    let taken = Consumer::attach(&scene.at(scene.owner), "sub", "c").await.map(|_| ()).unwrap_err();
    assert_eq!(taken.code(), Code::AlreadyExists, "{taken:?}");
    let (mut consumer, _) = Consumer::attach_with(&scene.at(scene.owner), "sub", "c", keys).await.unwrap();
    append(&mut scene.at(scene.owner), scene.shard, "b").await;
    assert_eq!(consumer.take().await, ["b"], "what is new does not wait for what the first call had");
    scene.cluster.shutdown().await;
}

#[tokio::test]
async fn stalled_proxied_consumer_does_not_block_others() {
    let scene = Fixture::new().await;
    // Another subscription with the same owner.
    let mut name = 0;
    let twin = loop {
        name += 1;
        let id = format!("twin-{name}");
        if owner(&mut scene.at(1), &id).await == scene.owner {
            break id;
        }
    };
    subscribe(&mut scene.at(1), &twin, "s").await;
    let large = "x".repeat(512 * 1024);
    for _ in 0..24 {
        append(&mut scene.at(scene.other), scene.shard, &large).await;
    }
    let _silent = Consumer::attach(&scene.at(scene.other), "sub", "silent").await.unwrap();
    // Use a separate connection to the same node, or the two consumers would share a flow-control window.
    let own = crate::cluster::node_status::client(&scene.cluster, scene.other).await;
    let mut busy = Consumer::attach(&own, &twin, "busy").await.unwrap();
    for _ in 0..24 {
        assert_eq!(busy.take().await[0].len(), large.len());
    }
    busy.finish().await;
    scene.cluster.shutdown().await;
}

#[tokio::test]
async fn forwarded_call_is_not_forwarded_again() {
    let scene = Fixture::new().await;
    let held = Consumer::attach(&scene.at(scene.owner), "sub", "c").await.unwrap();
    // Simulate a forwarded call that reaches a node other than the owner.
    let address = scene.cluster.internal_address(scene.other).unwrap();
    let mut node = NodeClient::connect(format!("http://{address}")).await.unwrap();
    let (requests, receiver) = tokio::sync::mpsc::channel(1);
    requests.send(fetch_request("sub", "d", vec![])).await.unwrap();
    let mut request = Request::new(ReceiverStream::new(receiver));
    *request.metadata_mut() = scene.cluster.metadata_of_nodes(scene.other);
    let status = node.streaming_fetch(request).await.unwrap_err();
    assert_eq!(status.code(), Code::Unavailable, "{status:?}");
    assert!(status.message().contains("moving"), "{status:?}");
    held.finish().await;
    scene.cluster.shutdown().await;
}

#[tokio::test]
async fn proxy_accepts_client_tokens_and_the_internal_port_does_not() {
    let dir = tempfile::tempdir().unwrap();
    let (tokens, data_dir) = (Tokens::new(["secret".to_owned()]), dir.path().to_owned());
    let config = NodeConfig { tokens, data_dir, ..NodeConfig::default() };
    let cluster = TestCluster::builder()
        .config(on_chosen_store(config))
        .auto_init(true)
        .port(0)
        .nodes(3)
        .start()
        .await
        .unwrap();
    let with_token = |keys: &mut MetadataMap| {
        keys.insert("authorization", "Basic secret".parse().unwrap());
    };
    let mut clients = clients(&cluster).await;
    let mut request = Request::new(crate::support::stream("s", 1));
    with_token(request.metadata_mut());
    clients[0].create_stream(request).await.unwrap();
    let mut request = Request::new(Subscription {
        subscription_id: "sub".into(),
        stream_name: "s".into(),
        ack_timeout_seconds: 60,
        ..Subscription::default()
    });
    with_token(request.metadata_mut());
    clients[0].create_subscription(request).await.unwrap();
    let mut request = Request::new(LookupSubscriptionRequest { subscription_id: "sub".into() });
    with_token(request.metadata_mut());
    let owner = clients[0].lookup_subscription(request).await.unwrap().into_inner().server_node.unwrap().id;
    let other = another(owner, 3);
    let mut keys = MetadataMap::new();
    with_token(&mut keys);
    let attached = Consumer::attach_with(&clients[other as usize - 1], "sub", "c", keys.clone()).await;
    let (consumer, _) = attached.unwrap();
    consumer.finish().await;
    // The internal port accepts calls only from nodes. A client token does not grant access.
    let address = cluster.internal_address(owner).unwrap();
    let mut node = NodeClient::connect(format!("http://{address}")).await.unwrap();
    let call = |keys: MetadataMap| {
        let mut request = Request::new(tokio_stream::iter([fetch_request("sub", "d", vec![])]));
        *request.metadata_mut() = keys;
        request
    };
    for keys in [MetadataMap::new(), keys] {
        let status = node.streaming_fetch(call(keys)).await.unwrap_err();
        assert_eq!(status.code(), Code::Unauthenticated, "{status:?}");
    }
    node.streaming_fetch(call(cluster.metadata_of_nodes(owner))).await.unwrap();
    cluster.shutdown().await;
}

#[tokio::test]
async fn stopping_proxy_ends_its_consumers_with_unavailable() {
    let scene = Fixture::new().await;
    let mut consumer = Consumer::attach(&scene.at(scene.other), "sub", "c").await.unwrap();
    scene.cluster.stop(scene.other).await.unwrap();
    let end = consumer.end().await;
    assert_eq!(end.unwrap_err().code(), Code::Unavailable);
    poll("the owner knows that it is gone", async || scene.consumers().await.is_empty()).await;
    scene.cluster.shutdown().await;
}
