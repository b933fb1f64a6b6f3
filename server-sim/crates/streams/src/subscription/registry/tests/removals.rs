//! Tests of the count of records that are removed before a subscription has delivered them.

use super::*;
use crate::subscription::Position;
use futures::{StreamExt as _, stream};
use hstream_records::encoder::Batch;
use hstream_testkit::HANG_TIMEOUT;
use hstreamdb_proto::api::{HStreamRecord, RecordId};

/// A node with the subscription `sub`, whose window is ten records.
struct Watched {
    store: EmbeddedStore,
    side: Side,
    shard: ShardId,
}

impl Watched {
    async fn open() -> Watched {
        let store = open_store().await;
        let side = Side::open(&store, FailpointStore::over(store.meta())).await;
        let shard = side.create("s").await.unwrap().shards[0].id;
        side.subscribe("sub", "s").await.unwrap();
        let watched = Watched { store, side, shard };
        assert_eq!(watched.count().await, 0);
        watched
    }

    async fn append(&self, records: usize) -> Lsn {
        let mut batch = Batch::default();
        (0..records).for_each(|_| batch.push(&HStreamRecord::default()));
        self.store.log().append(self.shard, batch.finish()).await.unwrap().lsn
    }

    async fn trim(&self, up_to: Lsn) {
        self.store.log().trim(self.shard, up_to).await.unwrap();
    }

    async fn count(&self) -> u64 {
        self.side.streams.count_removals().await;
        self.side.streams.removed_unread_here()[0].1
    }

    async fn attach(&self) -> Fetch {
        let first = StreamingFetchRequest { subscription_id: "sub".into(), ..Default::default() };
        self.side.subscriptions.fetch(first, stream::pending(), Caller::default()).await.unwrap()
    }

    fn ack(&self, ids: &[RecordId]) {
        self.side.subscriptions.entry("sub").unwrap().live().unwrap().ack(ids, UPSTREAM);
    }
}

async fn receive(consumer: &mut Fetch) -> Vec<RecordId> {
    let message = tokio::time::timeout(HANG_TIMEOUT, consumer.next()).await.unwrap();
    message.unwrap().unwrap().received_records.unwrap().record_ids
}

#[tokio::test]
async fn a_removal_counts_once_without_a_consumer_and_not_again_for_a_consumer_or_a_new_node() {
    let watched = Watched::open().await;
    let (first, second, kept) = (watched.append(3).await, watched.append(4).await, watched.append(5).await);
    watched.trim(first).await;
    assert_eq!((watched.count().await, watched.count().await), (3, 3));
    watched.trim(second).await;
    let mut consumer = watched.attach().await;
    assert_eq!(receive(&mut consumer).await[0].batch_id, kept);
    assert_eq!((watched.count().await, watched.count().await), (7, 7));

    let next = Side::open(&watched.store, FailpointStore::over(watched.store.meta())).await;
    for _ in 0..2 {
        next.streams.count_removals().await;
        assert_eq!(next.streams.removed_unread_here()[0].1, 0);
    }
    let reader = next.subscriptions.get("sub").unwrap().reader_id();
    assert_eq!(next.streams.removed_unread(&reader).await.to_string(), "7 records");
}

#[tokio::test]
async fn a_hold_follows_the_checkpoint_and_seeks_on_every_node_and_ends_with_its_subscription() {
    let watched = Watched::open().await;
    let other = Side::open(&watched.store, FailpointStore::over(watched.store.meta())).await;
    let (subscriptions, stream) = (&watched.side.subscriptions, other.streams.by_name("s").unwrap());
    let held =
        async || other.streams.holds(&stream).await.unwrap().holders.first().map(|holder| holder.records);
    watched.append(4).await;
    for holds in [true, false, true] {
        other.subscriptions.set_hold("sub", holds).await.unwrap();
        assert_eq!(held().await, holds.then_some(4));
    }
    let mut consumer = watched.attach().await;
    let delivered = receive(&mut consumer).await;
    assert_eq!(held().await, Some(4));
    watched.ack(&delivered);
    hstream_testkit::eventually("they are released", HANG_TIMEOUT, || async { held().await == Some(0) })
        .await;
    subscriptions.seek("sub", Position::Earliest, true).await.unwrap();
    assert_eq!(held().await, Some(4));
    // A deletion that stops after its first write.
    watched.store.meta().delete(&Definition::key("sub"), Expect::Any).await.unwrap();
    assert_eq!(held().await, None);
}

#[tokio::test]
async fn acknowledged_and_skipped_records_do_not_count() {
    let watched = Watched::open().await;
    let mut consumer = watched.attach().await;
    for _ in 0..3 {
        let lsn = watched.append(4).await;
        watched.ack(&receive(&mut consumer).await);
        watched.trim(lsn).await;
        assert_eq!(watched.count().await, 0);
    }
    watched.side.subscriptions.seek("sub", Position::Latest, true).await.unwrap();
    let skipped = watched.append(4).await;
    assert_eq!(watched.count().await, 0);
    watched.side.subscriptions.seek("sub", Position::Latest, true).await.unwrap();
    watched.trim(skipped).await;
    assert_eq!(watched.count().await, 0);
    watched.trim(watched.append(2).await).await;
    assert_eq!(watched.count().await, 2);
}

#[tokio::test]
async fn the_rest_of_a_partly_delivered_batch_counts() {
    let watched = Watched::open().await;
    watched.append(25).await;
    let mut consumer = watched.attach().await;
    let mut delivered = Vec::new();
    while delivered.len() < 10 {
        delivered.extend(receive(&mut consumer).await);
    }
    watched.trim(watched.append(6).await).await;
    // The dispatcher may have noticed the trim already.
    assert!([6, 6 + 15].contains(&watched.count().await));
    let kept = watched.append(1).await;
    watched.ack(&delivered);
    assert_eq!(receive(&mut consumer).await[0].batch_id, kept);
    assert_eq!(watched.count().await, 6 + 15);
}

#[tokio::test]
async fn a_delivered_record_counts_if_it_is_gone_when_it_is_due_again() {
    let watched = Watched::open().await;
    let change = PolicyChange { redeliver_on_disconnect: Some(true), ..PolicyChange::default() };
    watched.side.subscriptions.set_policy("sub", change).await.unwrap();
    let lsn = watched.append(4).await;
    let mut consumer = watched.attach().await;
    watched.ack(&receive(&mut consumer).await[..1]);
    assert_eq!(watched.count().await, 0);
    drop(consumer);
    let live = watched.side.subscriptions.entry("sub").unwrap().live().unwrap();
    hstream_testkit::eventually("the consumer leaves", HANG_TIMEOUT, async || {
        (live.consumer_count() == 0).then_some(())
    })
    .await;
    watched.trim(lsn).await;
    let _next = watched.attach().await;
    hstream_testkit::eventually("they count", HANG_TIMEOUT, async || {
        (watched.count().await == 3).then_some(())
    })
    .await;
}
