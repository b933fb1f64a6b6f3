//! Tests that the store calls for many shards, keys or subscriptions do not wait for each other.

use super::*;
use crate::reader::{Offset, ShardRange};
use crate::subscription::live::CheckpointWrite;
use crate::subscription::seek::Position;
use hstream_store::{Layer, Layered};
use hstream_testkit::{HANG_TIMEOUT, eventually};
use std::sync::atomic::AtomicUsize;

/// Counts the asynchronous calls of a log, other than appends and reads.
#[derive(Debug)]
struct CallCounter {
    log: Arc<dyn LogStore>,
    total: AtomicUsize,
    in_flight: AtomicUsize,
    most_in_flight: AtomicUsize,
}

impl CallCounter {
    fn over(log: Arc<dyn LogStore>) -> Arc<Layered<CallCounter>> {
        let (total, in_flight, most_in_flight) = Default::default();
        Arc::new(Layered(CallCounter { log, total, in_flight, most_in_flight }))
    }
}

impl Layer for CallCounter {
    fn log(&self) -> &Arc<dyn LogStore> {
        &self.log
    }

    async fn call<T: Send + 'static>(
        &self,
        call: impl Future<Output = Result<T, StoreError>> + Send + 'static,
    ) -> Result<T, StoreError> {
        self.total.fetch_add(1, Ordering::SeqCst);
        self.most_in_flight.fetch_max(self.in_flight.fetch_add(1, Ordering::SeqCst) + 1, Ordering::SeqCst);
        tokio::task::yield_now().await;
        self.in_flight.fetch_sub(1, Ordering::SeqCst);
        call.await
    }
}

/// Returns a node with the subscriptions `a` and `b` of the stream `s`.
async fn subscribed(store: &EmbeddedStore) -> (Side, Arc<Shards>) {
    let side = Side::open(store, FailpointStore::over(store.meta())).await;
    let stream = side.create("s").await.unwrap();
    for id in ["a", "b"] {
        side.subscribe(id, "s").await.unwrap();
    }
    (side, stream)
}

#[tokio::test]
async fn ranges_of_all_shards_share_one_catch_up() {
    let store = open_store().await;
    let (_side, stream) = subscribed(&store).await;
    assert!(append(&store, &stream).await);
    let (log, first) = (CallCounter::over(store.log()), stream.shards[0].id);
    let from = Some(Offset::Record(hstreamdb_proto::api::RecordId {
        shard_id: first,
        batch_id: FIRST_LSN,
        batch_index: 0,
    }));
    let reads = stream.shards.iter().map(|shard| (shard.id, from, Some(Offset::Latest))).collect();
    let ranges = ShardRange::resolve_all(&*log, reads).await.unwrap();
    assert_eq!(ranges, [(first, ShardRange { start: FIRST_LSN, end: Some(FIRST_LSN) })]);
    assert_eq!(log.0.total.load(Ordering::SeqCst), 1);
}

#[tokio::test]
async fn seek_to_a_time_searches_all_shards_at_once() {
    let store = open_store().await;
    let (side, stream) = subscribed(&store).await;
    assert!(append(&store, &stream).await);
    let (log, ownership) = (CallCounter::over(store.log()), side.subscriptions.ownership.clone());
    let subscriptions =
        Subscriptions::open(log.clone(), store.meta(), side.streams, ownership).await.unwrap();
    let next = subscriptions.seek("a", Position::Time(u64::MAX), false).await.unwrap();
    assert_eq!(Vec::from_iter(next.iter().map(|id| id.batch_id)), [FIRST_LSN + 1, FIRST_LSN]);
    assert_eq!(log.0.most_in_flight.load(Ordering::SeqCst), 2);
}

#[tokio::test]
async fn start_deletes_orphaned_checkpoints_at_once() {
    let store = open_store().await;
    let keys = [1, 2].map(|shard| format!("{CHECKPOINTS}7/{shard}"));
    store.meta().put_many(keys.clone().map(|key| (key, Bytes::from("5"))).into(), None).await.unwrap();
    let staged = FailpointStore::over(store.meta());
    let [first, mut second] = keys.map(|key| staged.stop(When::Before, Call::Delete, &key));
    let resume = async {
        second.reached().await;
        first.go();
        second.go();
    };
    tokio::join!(Side::open(&store, staged), resume);
    assert_eq!(store.meta().list(CHECKPOINTS).await.unwrap(), []);
}

#[tokio::test]
async fn shutdown_saves_a_subscription_while_another_one_waits() {
    let store = open_store().await;
    let (Side { subscriptions, .. }, _) = subscribed(&store).await;
    let Serving(slow) = subscriptions.serve("a", Claiming::Anyhow).await.unwrap();
    let Serving(other) = subscriptions.serve("b", Claiming::Anyhow).await.unwrap();
    let writing = slow.writing.lock().await;
    let resume = async {
        let is_saved = || async { other.writing.lock().await.last == CheckpointWrite::Sealed };
        eventually("the other one is saved", HANG_TIMEOUT, is_saved).await;
        drop(writing);
    };
    tokio::join!(subscriptions.close(), resume);
}

#[tokio::test]
async fn drained_subscriptions_of_a_stream_end_independently() {
    let store = open_store().await;
    let (side, stream) = subscribed(&store).await;
    side.delete("s", true).await.unwrap();
    let slow =
        side.staged.stop(When::Before, Call::List, &side.subscriptions.get("a").unwrap().checkpoints());
    let resume = async {
        let has_ended = || async { !side.subscriptions.exists("b") };
        eventually("the other one ends", HANG_TIMEOUT, has_ended).await;
        slow.go();
    };
    tokio::join!(side.subscriptions.end_finished(), resume);
    assert_eq!((side.subscriptions.count(), side.streams.by_id(stream.id)), (0, None));
}
