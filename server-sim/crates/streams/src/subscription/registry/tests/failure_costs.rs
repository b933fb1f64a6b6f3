//! Tests that failed records cost few store calls, and do not delay other records.

use super::*;
use futures::StreamExt as _;
use futures::channel::mpsc::UnboundedSender;
use futures::future::BoxFuture;
use hstream_records::encoder::Batch;
use hstream_store::condition::{AppendCondition, Priority};
use hstream_store::{Appended, Layer, Layered, Lsn, NewBatch, ReadChunk, ReadLimits, ShardId};
use hstream_testkit::{HANG_TIMEOUT, eventually};
use hstreamdb_proto::api::{HStreamRecord, RecordId};
use hstreamdb_proto::directives::{self, Directive};
use hstreamdb_proto::id_runs;
use std::sync::atomic::AtomicUsize;

/// Counts appends and the batches that are read, and holds appends back while `gate` is locked.
#[derive(Debug)]
struct Meter {
    log: Arc<dyn LogStore>,
    gate: tokio::sync::Mutex<()>,
    appends: AtomicUsize,
    read_batches: AtomicUsize,
}

impl Layer for Meter {
    fn log(&self) -> &Arc<dyn LogStore> {
        &self.log
    }

    fn append_if(
        &self,
        shard: ShardId,
        batch: NewBatch,
        condition: AppendCondition,
    ) -> BoxFuture<'_, Result<Appended, StoreError>> {
        assert_eq!(condition.priority, Priority::Progress);
        Box::pin(async move {
            drop(self.gate.lock().await);
            self.appends.fetch_add(1, Ordering::SeqCst);
            self.log.append_if(shard, batch, condition).await
        })
    }

    async fn read(&self, shard: ShardId, from: Lsn, limits: ReadLimits) -> Result<ReadChunk, StoreError> {
        let chunk = self.log.read(shard, from, limits).await?;
        self.read_batches.fetch_add(chunk.batches.len(), Ordering::SeqCst);
        Ok(chunk)
    }
}

/// A consumer of a backlog in one shard, on a subscription with a dead-letter stream.
struct Worker {
    log: Arc<Layered<Meter>>,
    dead: ShardId,
    reports: UnboundedSender<Vec<RecordId>>,
    messages: futures::stream::BoxStream<'static, Vec<RecordId>>,
    _subscriptions: Arc<Subscriptions>,
}

impl Worker {
    async fn attach(store: &EmbeddedStore, batches: usize, batch_records: usize, max_unacked: i32) -> Worker {
        let side = Side::open(store, FailpointStore::over(store.meta())).await;
        let shard = side.create("s").await.unwrap().shards[0].id;
        let dead = side.create("dead").await.unwrap().shard_of_key("").unwrap().id;
        let (gate, appends, read_batches) = Default::default();
        let log = Arc::new(Layered(Meter { log: store.log(), gate, appends, read_batches }));
        let appends = (0..batches).map(|_| {
            let mut batch = Batch::default();
            (0..batch_records).for_each(|_| batch.push(&HStreamRecord::default()));
            log.0.log.append(shard, batch.finish())
        });
        futures::future::try_join_all(appends).await.unwrap();
        let ownership = side.subscriptions.ownership.clone();
        let subscriptions =
            Subscriptions::open(log.clone(), store.meta(), side.streams, ownership).await.unwrap();
        let (max_deliveries, dead_letter_stream) = (Some(9), Some("dead".to_owned()));
        let policy = PolicyChange { max_deliveries, dead_letter_stream, ..PolicyChange::default() };
        let (id, stream_name) = ("sub".into(), "s".into());
        let new = NewSubscription { id, stream_name, ack_timeout_secs: 600, max_unacked, offset: 0, policy };
        subscriptions.create_queue(new, QueueSettings::default()).await.unwrap();

        let (reports, received) = futures::channel::mpsc::unbounded();
        let requests = received.map(|ack_ids| Ok(StreamingFetchRequest { ack_ids, ..Default::default() }));
        let first = StreamingFetchRequest { subscription_id: "sub".into(), ..Default::default() };
        let caller = Caller { short_ids: true, reports: 2, ..Caller::default() };
        let messages = subscriptions.fetch(first, requests, caller).await.unwrap().map(|message| {
            let mut ids = message.unwrap().received_records.unwrap().record_ids;
            ids.truncate(directives::start(&ids));
            id_runs::expanded(ids)
        });
        Worker { log, dead, reports, messages: messages.boxed(), _subscriptions: subscriptions }
    }

    async fn receive(&mut self) -> Vec<RecordId> {
        tokio::time::timeout(HANG_TIMEOUT, self.messages.next()).await.unwrap().unwrap()
    }

    fn report(&self, directive: Directive, id: RecordId) {
        self.reports.unbounded_send(vec![directive.entry(), id]).unwrap();
    }
}

#[tokio::test]
async fn dead_letters_are_appended_in_bulk_while_delivery_continues() {
    let store = open_store().await;
    let mut worker = Worker::attach(&store, 101, 1, 1).await;
    let log = worker.log.clone();
    let closed = log.0.gate.lock().await;
    for _ in 0..100 {
        let id = worker.receive().await[0];
        worker.report(Directive::Reject, id);
    }
    worker.receive().await;
    drop(closed);
    let dead = worker.dead;
    eventually("all are dead letters", HANG_TIMEOUT, || async { log.lag(dead, 0).unwrap().records == 100 })
        .await;
    assert_eq!(log.0.appends.load(Ordering::SeqCst), 2, "the first, and all that have waited for it");
}

#[tokio::test]
async fn scattered_retries_read_each_batch_once_more() {
    // More than the cache holds as whole batches.
    const BATCHES: usize = 300;
    let store = open_store().await;
    let mut worker = Worker::attach(&store, BATCHES, 10, 10_000).await;
    let mut unsettled = Vec::new();
    for _ in 0..BATCHES {
        let mut ids = worker.receive().await;
        unsettled.push([ids.remove(7), ids.remove(2)]);
        worker.reports.unbounded_send(ids).unwrap();
    }
    worker.log.0.read_batches.store(0, Ordering::SeqCst);
    for id in [0, 1, 0].into_iter().flat_map(|at| unsettled.iter().map(move |ids| ids[at])) {
        worker.report(Directive::Nack(None), id);
        assert_eq!(worker.receive().await, [id]);
    }
    assert_eq!(worker.log.0.read_batches.load(Ordering::SeqCst), BATCHES);
}
