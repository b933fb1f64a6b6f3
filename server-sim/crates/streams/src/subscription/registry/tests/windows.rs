//! Tests of ack windows across restarts, seeks and trims.

use super::lagging_log::LaggingLog;
use super::*;
use crate::subscription::Position;
use futures::StreamExt as _;
use futures::channel::mpsc::{self, UnboundedSender};
use hstream_records::encoder::Batch;
use hstream_testkit::HANG_TIMEOUT;
use hstream_testkit::sample::some_or_all;
use hstreamdb_proto::api::{HStreamRecord, HStreamRecordHeader, RecordId};
use hstreamdb_proto::directives::{self, Directive};
use hstreamdb_proto::id_runs;
use tokio::time::timeout;

const NACK_FOR_AN_HOUR: Directive = Directive::Nack(Some(3_600_000));

/// A node with the subscription `sub`, whose dead letters go to the stream `dead`.
struct Queue {
    store: EmbeddedStore,
    subscriptions: Arc<Subscriptions>,
    shards: [ShardId; 2],
    dead: [ShardId; 2],
}

struct Worker {
    fetch: Fetch,
    requests: UnboundedSender<Result<StreamingFetchRequest, tonic::Status>>,
}

impl Queue {
    async fn open(strict_order: bool, max_unacked: i32, ack_timeout_secs: i32) -> Queue {
        let store = open_store().await;
        let side = Side::open(&store, FailpointStore::over(store.meta())).await;
        let shards_of = |stream: Arc<Shards>| [stream.shards[0].id, stream.shards[1].id];
        let shards = shards_of(side.create("s").await.unwrap());
        let dead = shards_of(side.create("dead").await.unwrap());
        let (max_deliveries, dead_letter_stream) = (Some(100), Some("dead".to_owned()));
        let policy = PolicyChange { max_deliveries, dead_letter_stream, ..PolicyChange::default() };
        let (id, stream_name) = ("sub".into(), "s".into());
        let new = NewSubscription { id, stream_name, ack_timeout_secs, max_unacked, offset: 0, policy };
        side.subscriptions
            .create_queue(new, QueueSettings { strict_order, ..QueueSettings::default() })
            .await
            .unwrap();
        Queue { store, subscriptions: side.subscriptions, shards, dead }
    }

    /// Appends batches of up to 1,000 records with these keys, and returns their ids.
    async fn append(&self, shard: usize, keys: impl IntoIterator<Item = u32>) -> Vec<RecordId> {
        let (shard_id, mut ids) = (self.shards[shard], Vec::new());
        for keys in keys.into_iter().collect::<Vec<_>>().chunks(1000) {
            let mut batch = Batch::default();
            for key in keys {
                let header = Some(HStreamRecordHeader { key: key.to_string(), ..Default::default() });
                batch.push(&HStreamRecord { header, ..Default::default() });
            }
            let batch_id = self.store.log().append(shard_id, batch.finish()).await.unwrap().lsn;
            ids.extend((0..).zip(keys).map(|(batch_index, _)| RecordId { shard_id, batch_id, batch_index }));
        }
        ids
    }

    async fn attach(&self) -> Worker {
        let (requests, received) = mpsc::unbounded();
        let first = StreamingFetchRequest { subscription_id: "sub".into(), ..Default::default() };
        let caller = Caller { short_ids: true, reports: 2, ..Caller::default() };
        Worker { fetch: self.subscriptions.fetch(first, received, caller).await.unwrap(), requests }
    }

    async fn restart(&mut self) {
        self.restart_on(self.store.log()).await;
    }

    async fn restart_on(&mut self, log: Arc<dyn LogStore>) {
        self.subscriptions.close().await;
        let streams = Streams::open(self.store.log(), self.store.meta()).await.unwrap();
        let ownership = Ownership::alone(Arc::new(Session::exclusive(NodeId(1))));
        self.subscriptions = Subscriptions::open(log, self.store.meta(), streams, ownership).await.unwrap();
    }

    async fn lag(&self) -> u64 {
        self.subscriptions.lag("sub").await.unwrap().iter().map(|shard| shard.lag.records).sum()
    }

    /// Asserts that the first shard has no further record to deliver, by appending one with a new key.
    async fn assert_nothing_due(&self, worker: &mut Worker) {
        let marker = self.append(0, [u32::MAX]).await;
        assert_eq!(worker.next().await, (marker, 1));
    }
}

impl Worker {
    /// Returns the ids of the next batch, and its delivery count.
    async fn next(&mut self) -> (Vec<RecordId>, u32) {
        let message = timeout(HANG_TIMEOUT, self.fetch.next()).await.unwrap().unwrap().unwrap();
        let mut ids = message.received_records.unwrap().record_ids;
        let entries = ids.split_off(directives::start(&ids));
        let count = directives::parse(&entries).find_map(|(directive, _)| match directive {
            Directive::Deliveries(count) => Some(count),
            _ => None,
        });
        (id_runs::expanded(ids), count.unwrap_or(1))
    }

    fn send(&self, ack_ids: Vec<RecordId>) {
        self.requests.unbounded_send(Ok(StreamingFetchRequest { ack_ids, ..Default::default() })).unwrap();
    }

    /// Receives `records` records, and acknowledges those for which `outcome` returns no directive.
    async fn handle(&mut self, mut records: usize, outcome: impl Fn(RecordId) -> Option<Directive>) {
        while records > 0 {
            let (ids, _) = self.next().await;
            records -= ids.len();
            let acked = ids.iter().copied().filter(|id| outcome(*id).is_none());
            let reports = ids.iter().filter_map(|id| Some([outcome(*id)?.entry(), *id]));
            self.send(acked.chain(reports.flatten()).collect());
        }
    }

    /// Leaves in order.
    async fn finish(mut self) {
        self.send(Vec::new());
        self.requests.close_channel();
        while let Some(message) = timeout(HANG_TIMEOUT, self.fetch.next()).await.unwrap() {
            message.unwrap();
        }
    }
}

#[tokio::test]
async fn after_a_restart_only_the_failing_record_returns_and_keeps_its_count() {
    let mut queue = Queue::open(false, 20_000, 1).await;
    let first = queue.append(0, 0..20_000).await[0];
    let mut worker = queue.attach().await;
    let mut received = Vec::new();
    while received.len() < 20_000 {
        received.extend(worker.next().await.0);
    }
    worker.send([&received[1..], &[Directive::Started.entry(), first]].concat());
    assert_eq!(worker.next().await, (vec![first], 2));
    worker.send(vec![Directive::Started.entry(), first]);
    worker.finish().await;
    queue.restart().await;
    assert_eq!(queue.lag().await, 1);
    let mut worker = queue.attach().await;
    assert_eq!(worker.next().await, (vec![first], 3));
    queue.assert_nothing_due(&mut worker).await;
}

#[tokio::test]
async fn a_restart_repeats_neither_acknowledged_nor_delayed_records() {
    for (records, every) in [(some_or_all(10_000, 100_000), 50), (30_000, 10)] {
        let mut queue = Queue::open(false, 1000, 600).await;
        queue.append(0, 0..records).await;
        let mut worker = queue.attach().await;
        worker.handle(records as usize, |id| (id.batch_index % every == 0).then_some(NACK_FOR_AN_HOUR)).await;
        worker.finish().await;
        queue.restart().await;
        assert_eq!(queue.lag().await, u64::from(records / every));
        queue.assert_nothing_due(&mut queue.attach().await).await;
    }
}

#[tokio::test]
async fn a_restart_repeats_nothing_beside_a_blocked_key() {
    let records = some_or_all(4000, 40_000);
    let mut queue = Queue::open(true, 10_000, 600).await;
    let first = queue.append(0, (0..records).map(|number| number % 20)).await[0];
    let mut worker = queue.attach().await;
    worker.handle(records as usize / 20 * 19 + 1, |id| (id == first).then_some(NACK_FOR_AN_HOUR)).await;
    worker.finish().await;
    queue.restart().await;
    assert_eq!(queue.lag().await, u64::from(records / 20));
    queue.assert_nothing_due(&mut queue.attach().await).await;
}

#[tokio::test]
async fn a_restart_with_an_attached_consumer_repeats_neither_records_nor_dead_letters() {
    for strict_order in [false, true] {
        let mut queue = Queue::open(strict_order, 10_000, 600).await;
        let first = queue.append(0, 0..1000).await[0];
        let mut worker = queue.attach().await;
        let outcome = |id: RecordId| match id.batch_index {
            0 => Some(Directive::Started),
            index => (index % 100 == 1).then_some(Directive::Reject),
        };
        worker.handle(1000, outcome).await;
        let settled = async {
            while queue.lag().await > 1 {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        };
        timeout(HANG_TIMEOUT, settled).await.unwrap();
        queue.restart().await;
        let mut worker = queue.attach().await;
        assert_eq!(worker.next().await, (vec![first], 2));
        queue.assert_nothing_due(&mut worker).await;
        let dead_letters = queue.dead.map(|shard| queue.store.log().lag(shard, 0).unwrap().records);
        assert_eq!(dead_letters.iter().sum::<u64>(), 10);
    }
}

#[tokio::test]
async fn a_seek_to_a_record_keeps_the_windows_of_the_other_shards() {
    let queue = Queue::open(false, 10_000, 600).await;
    let first = queue.append(0, 0..10_000).await[0];
    let last = queue.append(1, 0..10_000).await[9999];
    let mut worker = queue.attach().await;
    worker.handle(20_000, |id| (id == first).then_some(NACK_FOR_AN_HOUR)).await;
    worker.finish().await;
    assert_eq!(queue.subscriptions.seek("sub", Position::Record(last), false).await.unwrap(), [first, last]);
    assert_eq!(queue.lag().await, 2);
    let mut worker = queue.attach().await;
    assert_eq!(worker.next().await, (vec![last], 1));
    queue.assert_nothing_due(&mut worker).await;
}

#[tokio::test]
async fn trimmed_records_neither_block_nor_count_as_lag() {
    // The order, the window, the records of one key, how many of them are delivered, and the records after the trim.
    let cases = [(false, 100, 100, 100, 10), (false, 10, 10, 10, 1), (true, 10_000, 10, 1, 1)];
    for ((strict_order, window, records, nacked, later), restarts) in
        cases.into_iter().flat_map(|case| [(case, false), (case, true)])
    {
        let mut queue = Queue::open(strict_order, window, 600).await;
        let trimmed = queue.append(0, vec![7; records]).await[0];
        let mut worker = queue.attach().await;
        worker.handle(nacked, |_| Some(NACK_FOR_AN_HOUR)).await;
        worker.finish().await;
        if restarts {
            queue.restart().await;
        }
        let attached = if restarts { None } else { Some(queue.attach().await) };
        queue.store.log().trim(trimmed.shard_id, trimmed.batch_id).await.unwrap();
        let later = queue.append(0, vec![7; later]).await;
        let mut worker = match attached {
            Some(worker) => worker,
            None => {
                assert_eq!(queue.lag().await, later.len() as u64);
                queue.attach().await
            }
        };
        assert_eq!(worker.next().await, (later.clone(), 1));
        assert_eq!(queue.lag().await, later.len() as u64);
    }
}

#[tokio::test]
async fn restored_records_are_not_given_up_by_a_node_that_has_not_seen_them_yet() {
    for strict_order in [false, true] {
        let mut queue = Queue::open(strict_order, 10, 600).await;
        let first = queue.append(0, 0..2).await[0];
        let mut worker = queue.attach().await;
        worker.handle(2, |id| (id == first).then_some(Directive::Started)).await;
        worker.finish().await;
        let log = Arc::new(LaggingLog { log: queue.store.log(), lags: false.into() });
        queue.restart_on(log.clone()).await;
        log.lags.store(true, Ordering::SeqCst);
        assert_eq!(queue.attach().await.next().await, (vec![first], 2));
    }
}
