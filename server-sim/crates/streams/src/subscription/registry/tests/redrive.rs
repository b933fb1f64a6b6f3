//! Tests of redrives: which dead letters return, and what remains of them afterwards.

use super::*;
use crate::subscription::Position;
use futures::{StreamExt as _, stream};
use hstream_records::encoder::Batch;
use hstream_store::{NewBatch, now_ms};
use hstream_testkit::HANG_TIMEOUT;
use hstreamdb_proto::api::{BatchHStreamRecords, HStreamRecord, HStreamRecordHeader, RecordId};
use prost::Message as _;

const HOUR_MS: u64 = 3_600_000;

/// A node with the subscription `sub` to the stream `s`, and its dead-letter stream.
struct Queue {
    store: EmbeddedStore,
    side: Side,
    source: Arc<Shards>,
    dead: Arc<Shards>,
}

impl Queue {
    async fn open() -> Queue {
        let store = open_store().await;
        let side = Side::open(&store, FailpointStore::over(store.meta())).await;
        let (source, dead) = (side.create("s").await.unwrap(), side.create("dead").await.unwrap());
        side.subscribe("sub", "s").await.unwrap();
        let (max_deliveries, dead_letter_stream) = (Some(3), Some("dead".to_owned()));
        let change = PolicyChange { max_deliveries, dead_letter_stream, ..PolicyChange::default() };
        side.subscriptions.set_policy("sub", change).await.unwrap();
        Queue { store, side, source, dead }
    }

    /// Returns the text of a record id in the subscription's stream.
    fn id(&self) -> String {
        RecordId { shard_id: self.source.shards[0].id, batch_id: FIRST_LSN, batch_index: 0 }.to_string()
    }

    /// Appends a record to a shard of the dead-letter stream.
    async fn put(&self, shard: usize, payload: &str, attributes: &[(&str, &str)]) {
        let attributes =
            attributes.iter().map(|&(name, value)| (name.to_owned(), value.to_owned())).collect();
        let header = Some(HStreamRecordHeader { attributes, ..Default::default() });
        let mut batch = Batch::default();
        batch.push(&HStreamRecord { header, payload: payload.to_owned().into() });
        self.store.log().append(self.dead.shards[shard].id, batch.finish()).await.unwrap();
    }

    async fn dead_letter(&self, shard: usize, payload: &str) {
        self.put(
            shard,
            payload,
            &[("dead-letter-subscription", "sub"), ("dead-letter-record-id", &self.id())],
        )
        .await;
    }

    async fn redrive(&self) -> u64 {
        self.side.subscriptions.redrive("sub", |_| Ok(())).await.unwrap().records
    }

    async fn lag(&self) -> u64 {
        self.side.subscriptions.lag("sub").await.unwrap().iter().map(|shard| shard.lag.records).sum()
    }

    async fn attach(&self, name: &str) -> Fetch {
        let (subscription_id, consumer_name) = ("sub".to_owned(), name.to_owned());
        let first = StreamingFetchRequest { subscription_id, consumer_name, ..Default::default() };
        self.side.subscriptions.fetch(first, stream::pending(), Caller::default()).await.unwrap()
    }

    /// Receives a batch and acknowledges it durably.
    async fn take(&self, consumer: &mut Fetch) -> Vec<HStreamRecord> {
        let message = tokio::time::timeout(HANG_TIMEOUT, consumer.next()).await.unwrap();
        let received = message.unwrap().unwrap().received_records.unwrap();
        let live = self.side.subscriptions.serve("sub", Claiming::IfPlacedHere).await.unwrap().0;
        live.ack(&received.record_ids, UPSTREAM);
        live.flush().await.unwrap();
        BatchHStreamRecords::decode(received.record.unwrap().payload).unwrap().records
    }

    fn hidden_streams(&self) -> usize {
        self.side.streams.with_prefix(".").len()
    }
}

#[tokio::test]
async fn a_search_that_reaches_its_limit_does_not_call_the_job_finished() {
    let queue = Queue::open().await;
    let log = queue.store.log();
    let mut job = Batch::default();
    job.push(&HStreamRecord::default());
    log.append(queue.source.shards[0].id, job.finish()).await.unwrap();
    queue.take(&mut queue.attach("a").await).await;
    let id = queue.id().parse().unwrap();
    let subscriptions = &queue.side.subscriptions;
    assert_eq!(subscriptions.get_job("sub", id, |_| true).await.unwrap(), None);

    // Each of these batches uses the records of a whole page.
    for _ in 0..11 {
        let batch = NewBatch { bytes: "x".into(), records: 200_000, producer: None };
        log.append(queue.dead.shards[0].id, batch).await.unwrap();
    }
    let of_get = subscriptions.get_job("sub", id, |_| true).await.unwrap_err();
    for refusal in [of_get, subscriptions.cancel_job("sub", id, true, |_| Ok(())).await.unwrap_err()] {
        assert!(refusal.to_string().contains("too many dead letters"), "{refusal}");
    }
}

#[tokio::test]
async fn only_the_own_dead_letters_return_with_their_original_attributes_and_id() {
    let queue = Queue::open().await;
    let (id, of, from) = (queue.id(), "dead-letter-subscription", "dead-letter-record-id");
    queue.put(0, "own", &[(of, "sub"), (from, &id), ("dead-letter-reason", "no"), ("tenant", "x")]).await;
    queue.put(0, "of another subscription", &[(of, "other"), (from, &id)]).await;
    queue.put(0, "of an earlier stream", &[(of, "sub"), (from, "7-8-9")]).await;
    queue.put(0, "no dead letter", &[]).await;
    assert!(append(&queue.store, &queue.dead).await);
    queue.put(0, "failed twice", &[(of, "sub"), (from, "7-8-9"), ("redriven-record-id", &id)]).await;
    let mut consumer = queue.attach("c").await;
    assert_eq!((queue.redrive().await, queue.redrive().await), (2, 0));
    let records = queue.take(&mut consumer).await;
    assert_eq!(records.iter().map(|record| &record.payload).collect::<Vec<_>>(), ["own", "failed twice"]);
    let attributes = BTreeMap::from_iter(records[0].header.clone().unwrap().attributes);
    assert_eq!(attributes, [("redriven-record-id".into(), id), ("tenant".into(), "x".into())].into());
}

#[tokio::test]
async fn the_copies_survive_seeks_and_are_removed_once_they_are_acknowledged() {
    let queue = Queue::open().await;
    let subscriptions = &queue.side.subscriptions;
    queue.dead_letter(0, "a").await;
    queue.redrive().await;
    assert_eq!(subscriptions.seek("sub", Position::Latest, false).await.unwrap().len(), 2);
    subscriptions.retire_redrives(now_ms() + HOUR_MS).await;
    assert_eq!((queue.lag().await, queue.hidden_streams()), (1, 1));

    queue.take(&mut queue.attach("c").await).await;
    subscriptions.seek("sub", Position::Earliest, true).await.unwrap();
    assert_eq!(queue.lag().await, 0);
    subscriptions.retire_redrives(now_ms()).await;
    assert_eq!((queue.hidden_streams(), subscriptions.get("sub").unwrap().start.len()), (0, 2));
}

#[tokio::test]
async fn the_consumer_of_the_copies_gets_a_shard_of_the_stream_afterwards() {
    let queue = Queue::open().await;
    queue.dead_letter(0, "a").await;
    queue.redrive().await;
    // The second consumer takes only the newest of the three shards. No delivery starts before it has attached.
    let live = queue.side.subscriptions.serve("sub", Claiming::IfPlacedHere).await.unwrap();
    let attach = |name: &str| {
        let first = StreamingFetchRequest { consumer_name: name.to_owned(), ..Default::default() };
        Serving(live.0.clone()).attach(&first, stream::pending(), Caller::default()).unwrap()
    };
    let (_first, mut second) = (attach("first"), attach("second"));
    queue.take(&mut second).await;
    queue.side.subscriptions.retire_redrives(now_ms()).await;
    assert_eq!(queue.hidden_streams(), 0);
    for shard in &queue.source.shards {
        let mut batch = Batch::default();
        batch.push(&HStreamRecord::default());
        queue.store.log().append(shard.id, batch.finish()).await.unwrap();
    }
    assert_eq!(queue.take(&mut second).await.len(), 1);
}

#[tokio::test]
async fn a_redrive_that_runs_out_of_time_is_continued_by_the_next() {
    let queue = Queue::open().await;
    queue.dead_letter(0, "a").await;
    queue.dead_letter(1, "b").await;
    let (entry, claim) = queue.side.subscriptions.to_change("sub").await.unwrap();
    for is_complete in [false, true] {
        let redriven =
            queue.side.subscriptions.redrive_for(Duration::ZERO, &entry, &claim, &queue.dead).await.unwrap();
        assert_eq!((redriven.records, redriven.is_complete), (1, is_complete));
    }
    assert_eq!(queue.lag().await, 2);
}

#[tokio::test]
async fn concurrent_redrives_return_a_record_once_and_unused_copies_are_removed() {
    let queue = Queue::open().await;
    let subscriptions = &queue.side.subscriptions;
    queue.dead_letter(0, "a").await;
    let mut copying = queue.side.staged.stop(When::Before, Call::Put, "stream/.redrive-");
    let slow = tokio::spawn({
        let subscriptions = subscriptions.clone();
        async move { subscriptions.redrive("sub", |_| Ok(())).await }
    });
    copying.reached().await;
    let fast = queue.redrive();
    let (fast, slow) = tokio::join!(fast, async {
        copying.go();
        slow.await.unwrap().unwrap().records
    });
    assert_eq!((fast + slow, queue.lag().await), (1, 1));
    subscriptions.retire_redrives(now_ms() + HOUR_MS).await;
    assert_eq!(queue.hidden_streams(), 1);

    subscriptions.delete("sub", false).await.unwrap();
    subscriptions.retire_redrives(now_ms()).await;
    assert_eq!(queue.hidden_streams(), 1, "a redrive may still be copying");
    subscriptions.retire_redrives(now_ms() + HOUR_MS).await;
    assert_eq!(queue.hidden_streams(), 0);
}

#[tokio::test]
async fn a_recreated_dead_letter_stream_is_read_from_its_beginning() {
    let mut queue = Queue::open().await;
    queue.dead_letter(0, "a").await;
    queue.redrive().await;
    queue.side.delete("dead", false).await.unwrap();
    assert_eq!(class(queue.side.subscriptions.redrive("sub", |_| Ok(())).await), Class::StreamNotFound);
    queue.dead = queue.side.create("dead").await.unwrap();
    queue.dead_letter(0, "b").await;
    assert_eq!(queue.redrive().await, 1);
    assert_eq!(queue.store.meta().list("redriven/").await.unwrap().len(), 1);
}
