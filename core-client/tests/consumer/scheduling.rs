//! Tests of how records are spread over handlers, and over the consumers of a shared subscription.

use super::queue::Queue;
use super::{GRACE, soon};
use hstream_testkit::{eventually, simulated_test};
use hstreamdb::{Consumer, Order, ReceivedRecord, RecordId, RunOptions, SubscriptionOptions};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use tokio::sync::{Barrier, Semaphore};

/// Handlers that record their calls, and return only after the test allows it.
struct Gate {
    /// The worker, key and id of each call.
    calls: Mutex<Vec<(usize, String, RecordId)>>,
    running_keys: Mutex<Vec<String>>,
    /// The number of calls that began while their key had a running call.
    overlaps: Mutex<usize>,
    permits: Semaphore,
}

impl Gate {
    fn closed() -> Arc<Gate> {
        let (calls, running_keys, overlaps) = Default::default();
        Arc::new(Gate { calls, running_keys, overlaps, permits: Semaphore::new(0) })
    }

    fn run(self: &Arc<Self>, worker: usize, consumer: Consumer, options: RunOptions) {
        let gate = Arc::clone(self);
        let handler = move |record: ReceivedRecord, _| Arc::clone(&gate).handle(worker, record);
        tokio::spawn(async move { consumer.run_records_with(options, handler).await });
    }

    async fn handle(self: Arc<Self>, worker: usize, record: ReceivedRecord) -> hstreamdb::Result<()> {
        let key = record.key.to_string();
        {
            let mut running = self.running_keys.lock().unwrap();
            *self.overlaps.lock().unwrap() += usize::from(running.contains(&key));
            running.push(key.clone());
            self.calls.lock().unwrap().push((worker, key.clone(), record.id));
        }
        self.permits.acquire().await.unwrap().forget();
        tokio::task::yield_now().await;
        self.running_keys.lock().unwrap().retain(|other| *other != key);
        Ok(())
    }

    async fn reach(&self, count: usize) -> Vec<(usize, String, RecordId)> {
        let calls = || async { Some(self.calls.lock().unwrap().clone()).filter(|all| all.len() >= count) };
        eventually("the handler calls", GRACE, calls).await
    }

    /// Lets all handlers return, and checks that each record ran once and each key in order.
    async fn finish_in_key_order(&self, ids: &[RecordId]) {
        self.permits.add_permits(ids.len());
        let mut by_key: BTreeMap<String, Vec<RecordId>> = BTreeMap::new();
        for (_, key, id) in self.reach(ids.len()).await {
            by_key.entry(key).or_default().push(id);
        }
        assert!(by_key.values().all(|ids| ids.is_sorted()), "{by_key:?}");
        assert_eq!(by_key.into_values().flatten().collect::<BTreeSet<_>>(), ids.iter().copied().collect());
        assert_eq!(*self.overlaps.lock().unwrap(), 0);
    }
}

#[simulated_test]
async fn the_records_of_one_batch_run_concurrently() {
    let mut queue = Queue::new(1, SubscriptionOptions::new().order(Order::None)).await;
    let ids = queue.append(1, 40).await;
    let (consumer, together) = (queue.consumer(0).await, Arc::new(Barrier::new(20)));
    let handler = move |_, _| {
        let together = Arc::clone(&together);
        async move {
            together.wait().await;
            Ok::<_, String>(())
        }
    };
    let options = RunOptions::new().concurrency(20);
    tokio::spawn(async move { consumer.run_records_with(options, handler).await });
    assert_eq!(queue.dead_letters(&ids).await, []);
}

#[simulated_test]
async fn concurrent_handlers_run_one_record_of_each_key() {
    let (mut queue, mut ids, gate) =
        (Queue::new(1, SubscriptionOptions::new()).await, Vec::new(), Gate::closed());
    ids.extend(queue.append(3, 50).await);
    for _ in 0..10 {
        ids.extend(queue.append_keys(4).await);
    }
    gate.run(0, queue.consumer(0).await, RunOptions::new().concurrency(8));
    // The 150 records of the first key do not hold back the other four keys.
    assert_eq!(gate.reach(5).await.len(), 5);
    gate.finish_in_key_order(&ids).await;
}

#[simulated_test]
async fn workers_of_a_shared_subscription_share_one_batch() {
    let mut queue = Queue::new(1, SubscriptionOptions::new().shared(true)).await;
    let (ids, gate) = (queue.append_keys(200).await, Gate::closed());
    for worker in 0..4 {
        gate.run(worker, queue.consumer(0).await, RunOptions::new().concurrency(5));
        let calls = gate.reach(5 * (worker + 1)).await;
        assert_eq!(calls.iter().filter(|call| call.0 == worker).count(), 5);
    }
    gate.finish_in_key_order(&ids).await;
}

#[simulated_test]
async fn a_new_worker_gets_the_records_that_a_busy_worker_has_prefetched() {
    let mut queue = Queue::new(1, SubscriptionOptions::new().shared(true)).await;
    let (ids, gate) = (queue.append_keys(4).await, Gate::closed());
    let first = queue.consumer(0).await;
    gate.run(0, first.clone(), RunOptions::new().concurrency(2));
    gate.reach(2).await;
    eventually("prefetching", GRACE, || async { (first.stats().buffered_bytes > 0).then_some(()) }).await;
    gate.run(1, queue.consumer(0).await, RunOptions::new().concurrency(2));
    assert_eq!(gate.reach(4).await.iter().map(|call| call.0).collect::<Vec<_>>(), [0, 0, 1, 1]);
    gate.finish_in_key_order(&ids).await;
}

#[simulated_test]
async fn a_shared_subscription_with_strict_order_keeps_each_key_in_order_across_a_restart() {
    let mut queue = Queue::new(1, SubscriptionOptions::new().shared(true).strict_order(true)).await;
    let (mut ids, gate, mut consumers) = (Vec::new(), Gate::closed(), Vec::new());
    for _ in 0..10 {
        ids.extend(queue.append_keys(20).await);
    }
    for worker in 0..3 {
        consumers.push(queue.consumer(0).await);
        gate.run(worker, consumers[worker].clone(), RunOptions::new().concurrency(4));
    }
    gate.permits.add_permits(50);
    gate.reach(62).await;
    queue.node.stop().await;
    queue.node.start_again().await;
    gate.finish_in_key_order(&ids).await;
    for consumer in consumers {
        assert!(soon(consumer.stop(GRACE)).await.unwrap().clean);
    }
    assert_eq!(gate.reach(0).await.len(), ids.len());
}
