//! Tests of seeking while the store responds late or not at all.

use super::*;
use crate::subscription::seek::Position;
use futures::StreamExt as _;
use futures::stream;
use hstreamdb_proto::api::{
    BatchHStreamRecords, BatchedRecord, HStreamRecord, RecordId, StreamingFetchResponse,
};
use prost::Message as _;

/// A batch with one record.
fn one_record() -> NewBatch {
    let records = BatchHStreamRecords { records: vec![HStreamRecord::default()] };
    let batch =
        BatchedRecord { batch_size: 1, payload: records.encode_to_vec().into(), ..Default::default() };
    NewBatch { bytes: batch.encode_to_vec().into(), records: 1, producer: None }
}

/// A node that shares its store.
async fn sharing() -> (EmbeddedStore, Side) {
    let store = open_store().await;
    let staged = FailpointStore::over(store.meta());
    let ownership = Ownership::sharing(staged.clone(), NodeId(1)).await;
    let side = Side::owning(&store, staged, ownership).await;
    (store, side)
}

impl Side {
    fn seeking(&self, id: &'static str, position: Position) -> JoinHandle<Result<Vec<RecordId>>> {
        let this = self.clone();
        tokio::spawn(async move { this.subscriptions.seek(id, position, true).await })
    }

    /// Appends a record that a new consumer of `sub` acknowledges.
    async fn acknowledge_next(&self, store: &EmbeddedStore, shard: ShardId) -> (Arc<LiveSubscription>, Lsn) {
        let lsn = store.log().append(shard, one_record()).await.unwrap().lsn;
        let first = StreamingFetchRequest {
            subscription_id: "sub".into(),
            consumer_name: format!("c{lsn}"),
            ..Default::default()
        };
        let consumer = self.subscriptions.fetch(first, stream::pending(), Caller::default()).await;
        let delivered: StreamingFetchResponse = consumer.unwrap().next().await.unwrap().unwrap();
        let live = self.subscriptions.serve("sub", Claiming::IfPlacedHere).await.unwrap().0;
        live.ack(&delivered.received_records.unwrap().record_ids, UPSTREAM);
        (live, lsn)
    }

    /// Returns a subscription's stored start position.
    async fn stored_start(&self, id: &str) -> BTreeMap<ShardId, Lsn> {
        let key = Definition::key(id);
        let found = self.staged.get(&key).await.unwrap().expect("it is there");
        Definition::decode(&key, &found.value).unwrap().start
    }
}

#[tokio::test]
async fn failed_seek_leaves_the_subscription_readable() {
    let Nodes { store, a, .. } = &Nodes::open().await;
    let stream = a.create("s").await.unwrap();
    a.subscribe("sub", "s").await.unwrap();
    store.log().append(stream.shards[0].id, one_record()).await.unwrap();
    let live = a.subscriptions.serve("sub", Claiming::IfPlacedHere).await.unwrap().0;
    let first = StreamingFetchRequest {
        subscription_id: "sub".into(),
        consumer_name: "c".into(),
        ..Default::default()
    };
    let fetch = |first| a.subscriptions.fetch(first, stream::pending(), Caller::default());
    let mut consumer = fetch(first.clone()).await.unwrap();
    let delivered: StreamingFetchResponse = consumer.next().await.unwrap().unwrap();
    let ids = delivered.received_records.unwrap().record_ids;

    let looks = a.staged.stop(When::Before, Call::List, CHECKPOINTS);
    let mut looks_again = a.staged.stop(When::Before, Call::List, CHECKPOINTS);
    let moving = a.seeking("sub", Position::Latest);
    looks.go();
    looks_again.reached().await;
    // An acknowledgement arrives after the consumers were disconnected and checkpoints sealed.
    live.ack(&ids, UPSTREAM);
    looks_again.lose();
    moving.await.unwrap().unwrap_err();

    let mut consumer = fetch(first).await.unwrap();
    let again: StreamingFetchResponse = consumer.next().await.unwrap().unwrap();
    assert_eq!(again.received_records.unwrap().record_ids, ids);
}

#[tokio::test]
async fn subscription_can_be_deleted_after_an_unanswered_seek() {
    let nodes = Nodes::open().await;
    let unaware = Side::open(&nodes.store, FailpointStore::silent(nodes.store.meta())).await;
    unaware.create("s").await.unwrap();
    unaware.subscribe("sub", "s").await.unwrap();
    let written = unaware.staged.stop(When::After, Call::PutMany, DEFINITIONS);
    let moving = unaware.seeking("sub", Position::Latest);
    written.lose();
    moving.await.unwrap().unwrap_err();
    unaware.subscriptions.delete("sub", false).await.unwrap();
    assert!(nodes.store.meta().list(DEFINITIONS).await.unwrap().is_empty());
    nodes.check().await;
}

#[tokio::test]
async fn late_seek_does_not_undo_the_next_one() {
    comes_late(false).await;
}

/// The storage engine sent the write twice.
#[tokio::test]
async fn late_duplicate_of_a_seek_does_not_undo_the_next_one() {
    comes_late(true).await;
}

async fn comes_late(answered: bool) {
    let (store, side) = sharing().await;
    let stream = side.create("s").await.unwrap();
    side.subscribe("sub", "s").await.unwrap();
    store.log().append(stream.shards[0].id, one_record()).await.unwrap();

    let mut writes = side.staged.stop(When::Before, Call::PutMany, DEFINITIONS);
    let moving = side.seeking("sub", Position::Latest);
    writes.reached().await;
    let late = if answered { writes.repeat() } else { writes.delay() };
    assert_eq!(moving.await.unwrap().is_ok(), answered);
    let first = side.subscriptions.seek("sub", Position::Earliest, true).await.unwrap();
    let refused = late.land().await;
    assert!(matches!(refused, Err(StoreError::Conflict { .. })), "{refused:?}");
    let start = first.into_iter().map(|id| (id.shard_id, id.batch_id)).collect();
    assert_eq!(side.stored_start("sub").await, start);
}

/// Another node reads the checkpoint from the store if the owner seems to be down.
#[tokio::test]
async fn checkpoint_is_reported_as_soon_as_it_is_stored() {
    let store = open_store().await;
    let side = Side::open(&store, FailpointStore::over(store.meta())).await;
    let shards: Vec<ShardId> = side.create("s").await.unwrap().shards.iter().map(|shard| shard.id).collect();
    side.subscribe("sub", "s").await.unwrap();
    let mut written = side.staged.stop(When::After, Call::PutMany, CHECKPOINTS);
    let (_, lsn) = side.acknowledge_next(&store, shards[0]).await;
    written.reached().await;
    let expected: BTreeMap<ShardId, Lsn> = [(shards[0], lsn), (shards[1], 0)].into();
    let reported = async || BTreeMap::from_iter(side.subscriptions.checkpoints("sub").await.unwrap());
    assert_eq!(reported().await, expected, "while the answer is on its way");
    written.lose();
    assert_eq!(reported().await, expected, "without an answer");
}

#[tokio::test]
async fn checkpoint_lookup_times_out_if_the_store_hangs() {
    let store = open_store().await;
    let side = Side::open(&store, FailpointStore::over(store.meta())).await;
    let shard = side.create("s").await.unwrap().shards[0].id;
    side.subscribe("sub", "s").await.unwrap();
    let mut written = side.staged.stop(When::Before, Call::PutMany, CHECKPOINTS);
    side.acknowledge_next(&store, shard).await;
    written.reached().await;
    let mut look = side.staged.stop(When::Before, Call::List, CHECKPOINTS);
    let reported = side.subscriptions.clone();
    let reported = tokio::spawn(async move { reported.checkpoints("sub").await });
    look.reached().await;
    tokio::time::pause();
    assert_eq!(class(reported.await.unwrap()), Class::ServerNotAvailable);
}

#[tokio::test]
async fn late_duplicate_of_a_checkpoint_does_not_undo_the_next_one() {
    checkpoint_comes_late(None).await;
}

/// The node still holds the same claim when delivery restarts.
#[tokio::test]
async fn late_checkpoint_is_refused_after_delivery_restarts() {
    checkpoint_comes_late(Some(When::After)).await;
}

#[tokio::test]
async fn late_checkpoint_written_by_a_delivery_restart_is_refused() {
    checkpoint_comes_late(Some(When::Before)).await;
}

/// `begins_again` selects whether delivery restarts before the first write, after it, or not at all.
async fn checkpoint_comes_late(begins_again: Option<When>) {
    let (store, side) = sharing().await;
    let shard = side.create("s").await.unwrap().shards[0].id;
    side.subscribe("sub", "s").await.unwrap();

    let mut writes = side.staged.stop(When::Before, Call::PutMany, CHECKPOINTS);
    let (live, _) = side.acknowledge_next(&store, shard).await;
    if begins_again == Some(When::Before) {
        live.end(stopping());
        let subscriptions = side.subscriptions.clone();
        tokio::spawn(async move { subscriptions.serve("sub", Claiming::IfPlacedHere).await.map(drop) });
    }
    writes.reached().await;
    let copy = writes.repeat();
    live.flush().await.unwrap();
    if begins_again == Some(When::After) {
        live.end(stopping());
    }
    let (live, newest) = side.acknowledge_next(&store, shard).await;
    live.flush().await.unwrap();
    let refused = copy.land().await;
    assert!(matches!(refused, Err(StoreError::Conflict { .. })), "{refused:?}");
    let stored = read_checkpoints(&live.definition, &*side.staged).await.unwrap();
    assert_eq!(stored.get(&shard), Some(&newest));
}

#[tokio::test]
async fn unanswered_seek_is_refused_once_consumers_have_advanced() {
    let (store, side) = sharing().await;
    let shard = side.create("s").await.unwrap().shards[0].id;
    side.subscribe("sub", "s").await.unwrap();
    let before = side.stored_start("sub").await;
    let mut writes = side.staged.stop(When::Before, Call::PutMany, DEFINITIONS);
    let moving = side.seeking("sub", Position::Latest);
    writes.reached().await;
    let late = writes.delay();
    moving.await.unwrap().unwrap_err();
    side.acknowledge_next(&store, shard).await;
    let refused = late.land().await;
    assert!(matches!(refused, Err(StoreError::Conflict { .. })), "{refused:?}");
    assert_eq!(side.stored_start("sub").await, before);
}

#[tokio::test]
async fn a_deletion_that_loses_its_claim_deletes_nothing() {
    let (store, side) = sharing().await;
    let shard = side.create("s").await.unwrap().shards[0].id;
    side.subscribe("sub", "s").await.unwrap();
    let mut last = side.staged.stop(When::Before, Call::PutMany, CHECKPOINTS);
    side.acknowledge_next(&store, shard).await;
    let subscriptions = side.subscriptions.clone();
    let deletion = tokio::spawn(async move { subscriptions.delete("sub", true).await });
    last.reached().await;
    // Release the claim, as when the subscription moves to another node.
    let ownership = &side.subscriptions.ownership;
    ownership.forget(&ownership.held(Kind::Subscription, "sub").unwrap()).await.unwrap();
    last.go();
    assert_eq!(class(deletion.await.unwrap()), Class::ServerNotAvailable);
    side.stored_start("sub").await;
}

#[tokio::test]
async fn late_response_does_not_restore_an_older_definition() {
    let (store, side) = sharing().await;
    side.create("s").await.unwrap();
    let first = side.subscribe("sub", "s").await.unwrap();
    let mut written = side.staged.stop(When::After, Call::PutMany, DEFINITIONS);
    let subscriptions = side.subscriptions.clone();
    let change = PolicyChange { redeliver_on_disconnect: Some(true), ..PolicyChange::default() };
    let changing = tokio::spawn(async move { subscriptions.set_policy("sub", change).await });
    written.reached().await;
    // The next owner changes the definition while this node is paused.
    let moved = Definition { incarnation: first.incarnation ^ 1, ..(*first).clone() };
    store.meta().put(&Definition::key("sub"), moved.encode().unwrap(), Expect::Any).await.unwrap();
    assert_eq!(*side.subscriptions.get("sub").unwrap(), moved);
    written.go();
    changing.await.unwrap().unwrap();
    assert_eq!(*side.subscriptions.get("sub").unwrap(), moved);
}
