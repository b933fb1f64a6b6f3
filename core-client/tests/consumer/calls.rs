//! Tests of the handler contract, with the test in the place of a binding.

use super::queue::{Queue, TIMEOUT, limit};
use super::{GRACE, soon};
use hstream_testkit::simulated_test;
use hstreamdb::bindings::handlers::{
    UnendedCall, begin_call, keep_call, queue_call, with_reported_calls, with_run_end,
};
use hstreamdb::bindings::{CancelToken, with_worker_spawner};
use hstreamdb::{Consumer, FailureAction, HandlerContext, Order, ReceivedRecord, RecordId, RunOptions};
use hstreamdb_proto::api;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};
use tokio::sync::{oneshot, watch};
use tokio::time::{Instant, sleep, timeout};

/// A call that the core has passed to the binding. Dropping it fails the call.
struct Call {
    id: RecordId,
    context: HandlerContext,
    succeeded: oneshot::Sender<()>,
}

impl Call {
    fn attempt(&self) -> (RecordId, u32) {
        (self.id, self.context.delivery_count().unwrap())
    }

    fn succeed(self) {
        self.succeeded.send(()).unwrap();
    }

    /// Waits for the time limit, and runs on.
    async fn hang(self) -> UnendedCall {
        soon(self.context.cancelled()).await;
        keep_call(&self.context)
    }
}

struct Binding {
    consumer: Consumer,
    calls: UnboundedReceiver<Call>,
}

impl Binding {
    async fn start(queue: &Queue, options: RunOptions) -> Self {
        let (consumer, (sender, calls)) = (queue.consumer(0).await, unbounded_channel());
        let handler = move |record: ReceivedRecord, context| {
            let (succeeded, result) = oneshot::channel();
            queue_call(&context);
            let _ = sender.send(Call { id: record.id, context, succeeded });
            async { result.await.map_err(|_| "no stock") }
        };
        let (running, options) = (consumer.clone(), with_reported_calls(options).report_failures(|_, _| ()));
        tokio::spawn(async move { running.run_records_with(options, handler).await });
        Binding { consumer, calls }
    }

    async fn queued(&mut self) -> Call {
        soon(self.calls.recv()).await.unwrap()
    }

    async fn begin(&mut self) -> Call {
        let call = self.queued().await;
        assert!(begin_call(&call.context));
        call
    }

    async fn assert_no_call_for(&mut self, seconds: u32) {
        assert!(timeout(seconds * TIMEOUT, self.calls.recv()).await.is_err());
    }

    /// Returns the running calls, the overdue ones among them, and the failures so far.
    fn counts(&self) -> (u64, u64, u64) {
        let stats = self.consumer.stats();
        (stats.running_handlers, stats.overdue_handlers, stats.handler_failures)
    }
}

fn limited(on_error: &str) -> RunOptions {
    RunOptions::new().max_ack_extension(TIMEOUT).set("on_error", on_error).unwrap()
}

#[simulated_test]
async fn a_queued_call_has_no_clock_and_uses_no_attempt() {
    let mut queue = Queue::new(1, limit(1)).await;
    let ids = queue.append(1, 2).await;
    let mut first = Binding::start(&queue, limited("reject")).await;
    let call = first.queued().await;
    sleep(5 * TIMEOUT).await;
    assert_eq!(first.counts(), (0, 0, 0));
    assert!(begin_call(&call.context));
    sleep(TIMEOUT / 2).await;
    call.succeed();

    let _never_begun = first.queued().await;
    assert_eq!(first.consumer.stop(TIMEOUT).await.unwrap().unfinished_handlers, 0);
    let call = Binding::start(&queue, limited("reject")).await.begin().await;
    assert_eq!(call.attempt(), (ids[1], 1));
    call.succeed();
    assert_eq!(queue.dead_letters(&ids).await, []);
}

#[simulated_test]
async fn under_strict_order_an_overdue_call_keeps_its_key_until_it_ends() {
    let mut queue = Queue::new(1, limit(2).ack_timeout_secs(10).strict_order(true)).await;
    let ids = [queue.append_keys(1).await, queue.append_keys(2).await].concat();
    let mut binding = Binding::start(&queue, limited("nack")).await;
    let overdue = binding.begin().await.hang().await;
    let other_key = binding.begin().await;
    assert_eq!(other_key.attempt(), (ids[2], 1));
    other_key.succeed();
    binding.assert_no_call_for(45).await;
    assert_eq!(binding.counts(), (1, 1, 1));

    let ended_at = Instant::now();
    drop(overdue);
    for attempt in [(ids[0], 2), (ids[1], 1)] {
        let call = binding.begin().await;
        assert_eq!(call.attempt(), attempt);
        call.succeed();
    }
    assert_eq!(ended_at.elapsed().as_secs(), 1, "the back-off of a nack");
}

#[simulated_test]
async fn under_strict_order_a_stop_waits_for_an_overdue_call_until_its_timeout() {
    for ends in [true, false] {
        let mut queue = Queue::new(1, limit(5).ack_timeout_secs(10).strict_order(true)).await;
        let ids = queue.append_keys(1).await;
        let mut first = Binding::start(&queue, limited("nack")).await;
        let overdue = first.begin().await.hang().await;
        let mut second = Binding::start(&queue, limited("nack")).await;
        let stop = first.consumer.stop(30 * TIMEOUT);
        second.assert_no_call_for(12).await;
        if ends {
            drop(overdue);
        }
        assert_eq!(stop.await.unwrap().unfinished_handlers, u64::from(!ends));
        assert_eq!(second.begin().await.attempt(), (ids[0], 2));
    }
}

#[simulated_test]
async fn without_a_call_timeout_many_overdue_calls_are_replaced() {
    let mut queue = Queue::new(1, limit(5).order(Order::None)).await;
    queue.append(1, 6).await;
    let options = limited("reject");
    let mut binding = Binding::start(&queue, options.set("max_overdue_ms", 3_600_000).unwrap()).await;
    let mut overdue = Vec::new();
    for _ in 0..5 {
        overdue.push(binding.begin().await.hang().await);
    }
    let _running = binding.begin().await;
    assert_eq!(binding.counts(), (6, 5, 5));
}

#[simulated_test]
async fn overdue_calls_are_replaced_up_to_the_concurrency_and_a_stop_reports_them() {
    let mut queue = Queue::new(1, limit(5).order(Order::None)).await;
    let ids = queue.append(1, 5).await;
    let options = RunOptions::new().call_timeout(TIMEOUT).set("on_error", "reject").unwrap();
    let mut binding = Binding::start(&queue, options.concurrency(2)).await;
    let mut overdue = Vec::new();
    for _ in 0..4 {
        overdue.push(binding.begin().await.hang().await);
    }
    binding.assert_no_call_for(5).await;
    assert_eq!(binding.counts(), (4, 4, 4));
    overdue.pop();
    binding.begin().await.succeed();

    let report = timeout(TIMEOUT, binding.consumer.stop(GRACE)).await.unwrap().unwrap();
    assert_eq!(report.unfinished_handlers, 3);
    assert_eq!(queue.dead_letters(&ids).await.len(), 4);
}

#[simulated_test]
async fn a_call_that_never_ends_is_abandoned_and_its_record_runs_beside_it_only_on_request() {
    for reruns in [false, true] {
        let mut queue = Queue::new(1, limit(2).order(Order::None)).await;
        let ids = queue.append(1, 1).await;
        let mut binding =
            Binding::start(&queue, limited("nack").set("rerun_abandoned", reruns).unwrap()).await;
        let overdue = binding.begin().await.hang().await;
        binding.assert_no_call_for(29).await;
        assert_eq!(binding.consumer.stats().redelivered_records, 0);
        if !reruns {
            binding.assert_no_call_for(6).await;
            assert!(binding.consumer.stats().redelivered_records > 0);
            drop(overdue);
        }
        assert_eq!(binding.begin().await.attempt(), (ids[0], 2));
    }
}

#[simulated_test]
async fn a_call_timeout_is_retried_and_excludes_the_waits() {
    let mut queue = Queue::new(1, limit(5)).await;
    let ids = queue.append(1, 1).await;
    let options = RunOptions::new().call_timeout(TIMEOUT).retries(2).retry_pauses(4 * TIMEOUT, 4 * TIMEOUT);
    let mut binding = Binding::start(&queue, options.on_error(FailureAction::Reject)).await;
    drop(binding.begin().await.hang().await);
    let second = binding.begin().await;
    assert_eq!((second.context.tries(), second.context.is_cancelled()), (2, false));
    // The retry of a call that outlasts the wait is a new delivery.
    let overdue = second.hang().await;
    binding.assert_no_call_for(10).await;
    drop(overdue);
    for _ in 0..3 {
        assert_eq!(binding.begin().await.attempt(), (ids[0], 2));
    }
    assert_eq!(queue.reasons(&ids).await, [(ids[0], "no stock".into())]);
}

#[simulated_test]
async fn a_limit_between_retries_keeps_the_last_error() {
    let mut queue = Queue::new(1, limit(5)).await;
    let ids = queue.append(1, 1).await;
    Binding::start(&queue, limited("reject").retries(1).retry_pauses(GRACE, GRACE)).await.begin().await;
    let (_, reason) = queue.reasons(&ids).await.remove(0);
    assert!(reason.ends_with("max_ack_extension_ms (1000) before its next retry: no stock"), "{reason}");
}

#[simulated_test]
async fn a_stop_signals_only_the_calls_that_outlast_its_grace_period() {
    let mut queue = Queue::new(1, limit(1).order(Order::None)).await;
    let ids = queue.append(1, 2).await;
    let options = RunOptions::new().concurrency(2).stop_grace(2 * TIMEOUT);
    let mut binding = Binding::start(&queue, options).await;
    let (short, long) = (binding.begin().await, binding.begin().await);
    let (stop, stopped_at, ended) = (binding.consumer.stop(GRACE), Instant::now(), short.context.clone());
    assert!(timeout(TIMEOUT, ended.cancelled()).await.is_err());
    short.succeed();
    soon(long.context.cancelled()).await;
    assert_eq!((stopped_at.elapsed().as_secs(), ended.is_cancelled()), (2, false));
    long.succeed();
    assert!(stop.await.unwrap().clean);
    assert_eq!(queue.dead_letters(&ids).await, []);
}

#[simulated_test]
async fn a_run_that_is_ended_acknowledges_finished_work_and_returns_the_rest() {
    let mut queue = Queue::new(1, limit(1).order(Order::None).ack_timeout_secs(600)).await;
    let (ids, end) = (queue.append(1, 3).await, CancelToken::new());
    let options = with_run_end(RunOptions::new().concurrency(3), end.clone());
    let mut binding = Binding::start(&queue, options).await;
    let (finished, interrupted, queued) =
        (binding.begin().await, binding.begin().await, binding.queued().await);
    end.cancel();
    assert!(interrupted.context.is_cancelled() && !begin_call(&queued.context));
    finished.succeed();
    drop((interrupted, queued));
    assert!(soon(binding.calls.recv()).await.is_none());
    assert_eq!(super::receive(&binding.consumer, 2).await, ids[1..]);
    binding.consumer.ack(&ids[1..]).unwrap();
    assert_eq!(queue.dead_letters(&ids).await, []);
}

/// Polls the workers only while `is_free` is true, like an event loop. Also returns the number of their polls.
fn on_event_loop(options: RunOptions, is_free: &watch::Sender<bool>) -> (RunOptions, Arc<AtomicUsize>) {
    let (is_free, polls) = (is_free.subscribe(), Arc::new(AtomicUsize::new(0)));
    let counted = Arc::clone(&polls);
    let options = with_worker_spawner(options, move |mut worker| {
        let (is_free, counted) = (is_free.clone(), Arc::clone(&counted));
        tokio::spawn(std::future::poll_fn(move |task| {
            counted.fetch_add(1, Ordering::Relaxed);
            if *is_free.borrow() {
                return worker.as_mut().poll(task);
            }
            let (mut is_free, waker) = (is_free.clone(), task.waker().clone());
            tokio::spawn(async move { is_free.wait_for(|is_free| *is_free).await.map(|_| waker.wake()) });
            std::task::Poll::Pending
        }));
    });
    (options, polls)
}

#[simulated_test]
async fn all_eligible_records_get_a_worker_in_one_turn_and_spare_workers_sleep() {
    let mut queue = Queue::new(1, limit(1).order(Order::None).ack_timeout_secs(600)).await;
    let is_free = watch::Sender::new(false);
    let (options, polls) = on_event_loop(RunOptions::new().concurrency(500), &is_free);
    let mut binding = Binding::start(&queue, options).await;
    for records in [400, 400, 3] {
        queue.append(1, records).await;
        sleep(TIMEOUT).await;
        assert_eq!(polls.load(Ordering::Relaxed), records as usize);
        is_free.send_replace(true);
        for _ in 0..records {
            binding.begin().await.succeed();
        }
        sleep(TIMEOUT).await;
        is_free.send_replace(false);
        polls.store(0, Ordering::Relaxed);
    }
}

#[simulated_test]
async fn calls_on_a_blocked_event_loop_may_catch_up_once() {
    let mut queue = Queue::new(1, limit(1).order(Order::None)).await;
    let (ids, is_free) = (queue.append(1, 2).await, watch::Sender::new(true));
    let (options, _) = on_event_loop(limited("reject").concurrency(2), &is_free);
    let mut binding = Binding::start(&queue, options).await;
    let (quick, slow) = (binding.begin().await, binding.begin().await);
    is_free.send_replace(false);
    sleep(3 * TIMEOUT).await;
    is_free.send_replace(true);
    sleep(TIMEOUT / 2).await;
    quick.succeed();
    drop(slow.hang().await);
    assert_eq!(queue.dead_letters(&ids).await, ids[1..]);
}

#[simulated_test]
async fn an_undecodable_batch_can_be_rejected() {
    let mut queue = Queue::new(1, limit(5).ack_timeout_secs(600)).await;
    let payload = b"\xff".as_slice().into();
    let records = Some(api::BatchedRecord { batch_size: 3, payload, ..Default::default() });
    let request = api::AppendRequest { stream_name: "s".into(), shard_id: queue.shards[0], records };
    queue.node.wire.append(request).await.unwrap();
    let _binding = Binding::start(&queue, RunOptions::new().on_unreadable(FailureAction::Reject)).await;
    let dead = queue.client.stream_reader("dead").open().await.unwrap();
    assert_eq!(soon(dead.next_batch()).await.unwrap().unwrap().len(), 3);
}
