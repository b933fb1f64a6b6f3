//! Tests of subscriptions and polled readers on two nodes that share a store and can each be cut off from it.
//! They use no network.

use crate::support::DEADLINE;
use crate::support::clock;
use crate::support::consumer::{Consumer, fetch_request};
use bytes::Bytes;
use futures::{FutureExt as _, StreamExt as _};
use hstream_server::cluster::ownership::{Kind, Ownership, Session, SessionStart};
use hstream_server::cluster::{Member, MemberState, Members, NodeId, Phase};
use hstream_server::error::{Class, ServerError};
use hstream_server::limits::Budget;
use hstream_server::listener::{Address, Advertised};
use hstream_server::reader::{NewReader, PolledReaders};
use hstream_server::store::disk::FaultDisk;
use hstream_server::store::embedded::{EmbeddedOptions, EmbeddedStore};
use hstream_server::store::{FIRST_LSN, FaultLink, Lsn, NewBatch, ShardId};
use hstream_server::stream::{NewStream, Streams};
use hstream_server::subscription::{
    Caller, Claiming, Fetch, NewSubscription, NotServed, PolicyChange, Position, Subscriptions,
};
use hstream_testkit::eventually;
use hstreamdb_proto::api::*;
use prost::Message as _;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Code;

/// Far longer than the deadline, so that a test fails if it waits for a lease.
const LEASE: Duration = Duration::from_secs(600);

struct Node {
    link: FaultLink,
    members: watch::Sender<Members>,
    ownership: Arc<Ownership>,
    streams: Arc<Streams>,
    subscriptions: Arc<Subscriptions>,
    readers: PolledReaders,
}

struct Stack {
    store: EmbeddedStore,
    shard: ShardId,
    one: Node,
    two: Node,
}

fn members(me: u32, other: MemberState) -> Members {
    let member = |id: u32| Member {
        id: NodeId(id),
        generation: 1,
        internal: ([127, 0, 0, 1], 6571).into(),
        state: if id == me { MemberState::Alive } else { other },
        phase: Phase::Running,
        advertised: Advertised { main: Address { host: "h".into(), port: 1 }, extra: Vec::new() },
        version: String::new(),
        commit: String::new(),
    };
    let nodes: BTreeMap<NodeId, Member> = [1, 2].map(|id| (NodeId(id), member(id))).into();
    Members { me: NodeId(me), nodes: Arc::new(nodes) }
}

impl Node {
    async fn open(store: &EmbeddedStore, id: u32, lease: Duration) -> Node {
        let link = FaultLink::new(store.log(), store.meta(), Some(Duration::from_millis(500)));
        let members = watch::Sender::new(members(id, MemberState::Alive));
        let start =
            SessionStart { meta: link.meta(), node: NodeId(id), address: format!("127.0.0.1:{id}"), lease };
        let session = Arc::new(Session::begin(start).await.unwrap());
        let ownership = Ownership::start(session, link.meta(), members.subscribe()).await.unwrap();
        let streams = Streams::open(link.log(), link.meta()).await.unwrap();
        let subscriptions = Subscriptions::open(link.log(), link.meta(), streams.clone(), ownership.clone());
        let memory = Budget::new(16 << 20, Duration::from_secs(60));
        let readers = PolledReaders::open(link.log(), link.meta(), memory, ownership.clone());
        let (subscriptions, readers) = (subscriptions.await.unwrap(), readers.await.unwrap());
        Node { link, members, ownership, streams, subscriptions, readers }
    }

    async fn attach(&self, how: Claiming) -> Result<Consumer<Fetch>, NotServed> {
        let (requests, receiver) = mpsc::channel(16);
        let serving = self.subscriptions.serve("sub", how).await?;
        let first = fetch_request("sub", "c", vec![]);
        let responses = serving.attach(&first, ReceiverStream::new(receiver).map(Ok), Caller::default())?;
        Ok(Consumer { requests: Some(requests), responses })
    }

    /// Attaches a consumer on this node, regardless of placement.
    async fn consumer(&self) -> Consumer<Fetch> {
        self.attach(Claiming::Anyhow).await.unwrap()
    }

    async fn owner(&self) -> u32 {
        self.ownership.owner_of(Kind::Subscription, "sub").await.unwrap().0
    }

    async fn committed(&self, shard: ShardId) -> Lsn {
        self.subscriptions.lag("sub").await.unwrap().iter().find(|lag| lag.shard == shard).unwrap().committed
    }
}

impl Stack {
    /// Creates a single-shard stream "s" with an unclaimed subscription "sub".
    async fn fresh() -> Stack {
        Stack::with_lease(LEASE).await
    }

    async fn with_lease(lease: Duration) -> Stack {
        let store =
            EmbeddedStore::open(Arc::new(FaultDisk::new()), EmbeddedOptions::default()).await.unwrap();
        let streams = Streams::open(store.log(), store.meta()).await.unwrap();
        let new = NewStream { name: "s".into(), replication_factor: None, backlog_secs: 0, shard_count: 1 };
        let stream = streams.create(new).await.unwrap();
        let alone = Ownership::alone(Arc::new(Session::exclusive(NodeId(1))));
        let subscriptions = Subscriptions::open(store.log(), store.meta(), streams, alone).await.unwrap();
        let new = NewSubscription {
            id: "sub".into(),
            stream_name: "s".into(),
            ack_timeout_secs: 600,
            max_unacked: 100,
            offset: 0,
            policy: PolicyChange::default(),
        };
        subscriptions.create(new).await.unwrap();
        drop(subscriptions);
        let (one, two) = (Node::open(&store, 1, lease).await, Node::open(&store, 2, lease).await);
        Stack { store, shard: stream.shards[0].id, one, two }
    }

    async fn append(&self) -> Lsn {
        let record = BatchedRecord { batch_size: 1, payload: Bytes::from_static(b"x"), ..Default::default() };
        let batch = NewBatch { bytes: record.encode_to_vec().into(), records: 1, producer: None };
        self.store.log().append(self.shard, batch).await.unwrap().lsn
    }

    /// Keys in the metadata with this prefix.
    async fn keys(&self, prefix: &str) -> Vec<String> {
        self.store.meta().list(prefix).await.unwrap().into_iter().map(|(key, _)| key).collect()
    }
}

#[tokio::test]
async fn non_owner_refuses_a_consumer_and_names_the_owner() {
    let stack = Stack::fresh().await;
    let _consumer = stack.two.consumer().await;
    assert_eq!((stack.one.owner().await, stack.two.owner().await), (2, 2));
    for how in [Claiming::IfPlacedHere, Claiming::Anyhow] {
        let refused = stack.one.attach(how).await.err();
        assert_eq!(refused, Some(NotServed::Elsewhere(NodeId(2))));
    }
    let wrong = |error: ServerError| assert_eq!(error.class(), Some(Class::WrongServer), "{error}");
    wrong(stack.one.subscriptions.delete("sub", true).await.unwrap_err());
    wrong(stack.one.subscriptions.seek("sub", Position::Earliest, true).await.unwrap_err());
    wrong(stack.one.subscriptions.set_policy("sub", PolicyChange::default()).await.unwrap_err());
}

#[tokio::test]
async fn exactly_one_node_reports_the_lag_with_or_without_consumers() {
    let stack = Stack::fresh().await;
    for _ in 0..2 {
        stack.append().await;
    }
    let tellers = async || {
        let lags = [stack.one.subscriptions.lags().await, stack.two.subscriptions.lags().await];
        lags.map(|lags| lags.iter().map(|one| (one.lag.records, one.consumers)).collect::<Vec<_>>())
    };
    let placed = stack.one.owner().await;
    let expected = if placed == 1 { [vec![(2, 0)], vec![]] } else { [vec![], vec![(2, 0)]] };
    assert_eq!(tellers().await, expected, "unclaimed: the node that would serve it");
    let other = if placed == 1 { &stack.two } else { &stack.one };
    let _consumer = other.consumer().await;
    let expected = if placed == 1 { [vec![], vec![(2, 1)]] } else { [vec![(2, 1)], vec![]] };
    assert_eq!(tellers().await, expected, "the owner");
}

#[tokio::test]
async fn owner_without_the_store_ends_an_idle_consumer_when_its_lease_expires() {
    let stack = Stack::fresh().await;
    let mut consumer = stack.one.consumer().await;
    stack.one.link.set_meta(false);
    clock::jump(LEASE);
    assert_eq!(consumer.end().await.unwrap_err().code(), Code::Unavailable);
}

#[tokio::test]
async fn queued_batches_are_not_sent_after_a_pause_longer_than_the_lease() {
    let stack = Stack::fresh().await;
    for _ in 0..3 {
        stack.append().await;
    }
    let mut consumer = stack.one.consumer().await;
    consumer.next_id().await;
    // The other two batches are in the outbox.
    let delivered = async || stack.one.subscriptions.lag("sub").await.unwrap()[0].unacked_records;
    eventually("all were delivered", DEADLINE, async || delivered().await == 3).await;
    // The next message is polled before any other task has noticed the expiry.
    clock::jump(LEASE);
    let next = consumer.responses.next().now_or_never().expect("it says so at once").expect("with an error");
    assert_eq!(next.unwrap_err().code(), Code::Unavailable);
}

#[tokio::test]
async fn drain_hands_over_consumers_with_all_their_acks() {
    let stack = Stack::fresh().await;
    for _ in 0..3 {
        stack.append().await;
    }
    let mut old = stack.one.consumer().await;
    let mut last = old.next_id().await;
    old.ack(vec![last]).await;
    last = old.next_id().await;
    old.ack(vec![last]).await;
    eventually("both were taken", DEADLINE, async || {
        stack.one.subscriptions.lag("sub").await.unwrap()[0].committed == last.batch_id
    })
    .await;
    stack.one.ownership.drain(DEADLINE).await;
    let status = old.end().await.unwrap_err();
    assert_eq!(status.code(), Code::Unavailable, "{status}");
    assert_eq!(stack.two.owner().await, 2);
    let mut new = tokio::time::timeout(DEADLINE, stack.two.attach(Claiming::IfPlacedHere))
        .await
        .expect("the takeover waits for no lease")
        .unwrap();
    assert_eq!(new.next_id().await.batch_id, last.batch_id + 1);
    assert_eq!(stack.one.attach(Claiming::Anyhow).await.err(), Some(NotServed::Elsewhere(NodeId(2))));
}

#[tokio::test]
async fn deleting_a_subscription_removes_its_owner_entry() {
    let stack = Stack::fresh().await;
    let _consumer = stack.one.consumer().await;
    assert_eq!(stack.keys("owner/").await, ["owner/subscription/sub"]);
    stack.one.subscriptions.delete("sub", true).await.unwrap();
    assert!(stack.keys("owner/").await.is_empty());
    assert!(stack.keys("subscription/").await.is_empty());
}

#[tokio::test]
async fn owner_ends_the_subscription_of_a_deleted_stream() {
    for is_created_again in [false, true] {
        let stack = Stack::fresh().await;
        let Stack { one, two, .. } = &stack;
        one.subscriptions.end_with_streams();
        two.subscriptions.end_with_streams();
        stack.append().await;
        let mut consumer = two.consumer().await;
        let id = consumer.next_id().await;
        one.streams.delete("s", true, |stream| one.subscriptions.is_read(stream).boxed()).await.unwrap();
        let new = NewStream { name: "s".into(), replication_factor: None, backlog_secs: 0, shard_count: 1 };
        let stream = one.streams.create(new).await.unwrap();
        let create = || {
            one.subscriptions.create(NewSubscription {
                id: "sub".into(),
                stream_name: "s".into(),
                ack_timeout_secs: 600,
                max_unacked: 100,
                offset: 0,
                policy: PolicyChange::default(),
            })
        };
        let refused = create().await.unwrap_err();
        assert_eq!(refused.class(), Some(Class::SubscriptionExists));
        assert!(refused.to_string().contains("which was deleted"), "{refused}");
        consumer.ack(vec![id]).await;
        if is_created_again {
            // The acknowledgement may still be in flight.
            assert_eq!(create().await.unwrap().stream, stream.id);
        }
        let status = consumer.end().await.unwrap_err();
        assert_eq!(status.code(), Code::NotFound, "{status}");
        eventually("nothing is left of the stream", DEADLINE, async || {
            stack.keys("archive/").await.is_empty()
        })
        .await;
        let left = if is_created_again { vec!["subscription/sub"] } else { vec![] };
        assert_eq!(stack.keys("subscription/").await, left);
        // The node removes the subscription's owner entry last.
        eventually("it has no owner", DEADLINE, async || stack.keys("owner/").await.is_empty()).await;
    }
}

#[tokio::test]
async fn polled_reader_is_served_by_its_owner_and_resumes_after_a_move() {
    let stack = Stack::fresh().await;
    for _ in 0..4 {
        stack.append().await;
    }
    let (shard, start) = (stack.shard, FIRST_LSN);
    let reader =
        NewReader { id: "r".into(), stream: "s".into(), shard, start, first_index: 0, timeout_ms: 10 };
    stack.one.readers.create(reader).await.unwrap();
    let owner = stack.one.ownership.owner_of(Kind::ShardReader, "r").await.unwrap();
    let (one, two) = if owner == NodeId(1) { (&stack.one, &stack.two) } else { (&stack.two, &stack.one) };
    let poll = async |node: &Node| {
        let (received, _) = node.readers.poll("r", 1).await?;
        Ok::<_, ServerError>(received[0].record_ids[0].batch_id)
    };
    let wrong = poll(two).await.unwrap_err();
    assert_eq!(wrong.class(), Some(Class::WrongServer), "{wrong}");
    let wrong = two.readers.delete("r").await.unwrap_err();
    assert_eq!(wrong.class(), Some(Class::WrongServer), "{wrong}");
    let read = [poll(one).await.unwrap(), poll(one).await.unwrap()];
    // A poll confirms only the previous response, so the new owner redelivers the second one.
    one.ownership.drain(DEADLINE).await;
    assert_eq!(poll(two).await.unwrap(), read[1]);
    let wrong = poll(one).await.unwrap_err();
    assert_eq!(wrong.class(), Some(Class::WrongServer), "{wrong}");
    two.readers.delete("r").await.unwrap();
    assert!(stack.keys("owner/").await.is_empty() && stack.keys("reader").await.is_empty());
}

#[tokio::test]
async fn node_with_an_exclusive_store_writes_no_owner_entries() {
    let stack = Stack::fresh().await;
    let alone = Ownership::alone(Arc::new(Session::exclusive(NodeId(9))));
    let before = stack.keys("").await;
    let claim = alone.claim(Kind::Subscription, "sub").await.unwrap();
    assert!(claim.is_valid() && claim.guard().is_none());
    assert_eq!(alone.owner_of(Kind::Subscription, "other").await, Ok(NodeId(9)));
    assert_eq!(alone.stateless("key", |_| true), Some(NodeId(9)));
    alone.forget(&claim).await.unwrap();
    alone.session().release().await;
    assert_eq!(stack.keys("").await, before);
}

/// Failovers in real time.
mod system {
    use super::*;

    const SHORT_LEASE: Duration = Duration::from_secs(3);

    #[tokio::test]
    async fn owner_without_the_store_ends_its_consumers_and_another_takes_over() {
        let stack = Stack::with_lease(SHORT_LEASE).await;
        for _ in 0..3 {
            stack.append().await;
        }
        let mut old = stack.one.consumer().await;
        let first = old.next_id().await;
        old.ack(vec![first]).await;
        let written = async || stack.one.subscriptions.checkpoints("sub").await.unwrap();
        eventually("the checkpoint is written", DEADLINE, async || {
            written().await == [(stack.shard, first.batch_id)]
        })
        .await;
        stack.one.link.set_meta(false);
        let status = old.end().await.unwrap_err();
        assert_eq!(status.code(), Code::Unavailable, "{status}");
        stack.two.members.send_replace(members(2, MemberState::Down));
        let mut new = stack.two.consumer().await;
        assert_eq!(new.next_id().await.batch_id, first.batch_id + 1, "from the checkpoint");
        stack.one.link.set_meta(true);
        let refused = async || stack.one.attach(Claiming::Anyhow).await.err();
        eventually("the old owner learns who is", DEADLINE, async || {
            refused().await == Some(NotServed::Elsewhere(NodeId(2)))
        })
        .await;
    }

    #[tokio::test]
    async fn acks_not_written_before_a_takeover_fail_the_call() {
        let stack = Stack::with_lease(SHORT_LEASE).await;
        stack.append().await;
        let mut consumer = stack.one.consumer().await;
        let id = consumer.next_id().await;
        // The second node takes over without the first node noticing.
        stack.one.link.set_meta(false);
        stack.two.members.send_replace(members(2, MemberState::Down));
        let mut new = stack.two.consumer().await;
        assert_eq!(new.next_id().await, id);
        consumer.ack(vec![id]).await;
        stack.one.link.set_meta(true);
        let status = consumer.close().await.unwrap_err();
        assert_eq!(status.code(), Code::Unavailable, "{status}");
        assert_eq!(
            stack.two.committed(stack.shard).await,
            FIRST_LSN - 1,
            "it was never acknowledged to the owner"
        );
    }
}
