//! The bounded prefetch buffer between the network and the application.
//!
//! Each source has its own queue, or lane: one for a consumer, and one per shard for a stream reader.
//! Non-empty lanes are served round-robin, so a fast shard cannot starve a slow one. A source reads only
//! while its lane has space, so a slow application applies backpressure to the server through HTTP/2.

use super::backlog::{Backlog, QueuedBatch};
use crate::error::{Error, Result};
use crate::lock::Mutex;
use crate::record::{ReceivedBatch, RecordId};
use std::collections::VecDeque;
use std::sync::MutexGuard;
use tokio::sync::Notify;

/// Bounded, cancel-safe queue of batches.
#[derive(Debug)]
pub(crate) struct Prefetch {
    state: Mutex<PrefetchState>,
    items: Notify,
    space_available: Vec<Notify>,
    max_queue_batches: usize,
    max_queue_bytes: usize,
}

#[derive(Debug)]
struct PrefetchState {
    queues: Vec<PrefetchQueue>,
    /// Lanes that are not empty, next one first.
    ready: VecDeque<usize>,
    /// Lanes that may still push.
    open: usize,
    error: Option<Error>,
    /// Whether every later call returns the error again.
    repeats_error: bool,
    closed: bool,
    /// Number of batches that may still be taken.
    budget: Option<u64>,
    /// Multiplier for the batch limit. Raised while an idle caller can use none of the buffered batches.
    limit_factor: usize,
}

#[derive(Debug, Default)]
struct PrefetchQueue {
    backlog: Backlog,
    finished: bool,
    /// Minimum number of free slots at which the source is woken.
    wake_threshold: usize,
}

impl Prefetch {
    /// Creates a buffer whose lanes share `max_batches` and `max_bytes` evenly. A lane may exceed its byte
    /// limit by one batch. The buffer closes after `budget` batches have been taken.
    pub fn new(space_available: usize, max_batches: usize, max_bytes: usize, budget: Option<u64>) -> Self {
        let count = space_available.max(1);
        Prefetch {
            state: Mutex::new(PrefetchState {
                queues: (0..space_available).map(|_| PrefetchQueue::default()).collect(),
                ready: VecDeque::new(),
                open: space_available,
                error: None,
                repeats_error: false,
                closed: budget == Some(0),
                budget,
                limit_factor: 1,
            }),
            items: Notify::new(),
            space_available: (0..space_available).map(|_| Notify::new()).collect(),
            max_queue_batches: (max_batches / count).max(1),
            max_queue_bytes: (max_bytes / count).max(1),
        }
    }

    /// Makes the buffer return its error until it is closed, instead of once.
    pub fn repeat_error(&self) {
        self.state.lock().repeats_error = true;
    }

    /// Whether the buffer is closed.
    pub fn is_closed(&self) -> bool {
        self.state.lock().closed
    }

    /// Waits until the buffer is closed.
    pub async fn closed(&self) {
        loop {
            let notified = self.items.notified();
            tokio::pin!(notified);
            notified.as_mut().enable();
            if self.is_closed() {
                return;
            }
            notified.await;
        }
    }

    /// Whether the lane can accept a batch.
    pub fn has_room(&self, queue_index: usize) -> bool {
        let state = self.state.lock();
        let most = self.max_queue_batches.saturating_mul(state.limit_factor);
        !state.closed
            && state.queues.get(queue_index).is_some_and(|queue_index| {
                queue_index.backlog.batches() < most && queue_index.backlog.bytes() < self.max_queue_bytes
            })
    }

    /// Whether the lane is below its byte limit, ignoring the batch limit.
    pub fn has_room_in_bytes(&self, queue_index: usize) -> bool {
        let state = self.state.lock();
        !state.closed
            && state
                .queues
                .get(queue_index)
                .is_some_and(|queue_index| queue_index.backlog.bytes() < self.max_queue_bytes)
    }

    /// Returns the lane's free batch slots, ignoring the byte limit.
    pub fn vacancies(&self, queue_index: usize) -> usize {
        let state = self.state.lock();
        let most = self.max_queue_batches.saturating_mul(state.limit_factor);
        let waiting = state.queues.get(queue_index).map_or(most, |queue_index| queue_index.backlog.batches());
        if state.closed { 0 } else { most.saturating_sub(waiting) }
    }

    /// Waits for space in the lane. Returns false once the buffer is closed. Supports one waiter per lane.
    pub async fn room(&self, queue_index: usize) -> bool {
        let Some(notify) = self.space_available.get(queue_index) else { return false };
        loop {
            let notified = notify.notified();
            self.wake_for(queue_index, 0);
            if self.is_closed() {
                return false;
            }
            if self.has_room(queue_index) {
                return true;
            }
            notified.await;
        }
    }

    /// Waits until the lane has `batches` free slots. Shares the lane's single waiter with
    /// [`room`](Self::room).
    pub async fn vacant(&self, queue_index: usize, batches: usize) {
        let Some(notify) = self.space_available.get(queue_index) else { return std::future::pending().await };
        loop {
            let notified = notify.notified();
            self.wake_for(queue_index, batches);
            if self.vacancies(queue_index) >= batches {
                return;
            }
            notified.await;
        }
    }

    fn wake_for(&self, queue_index: usize, vacancies: usize) {
        if let Some(queue_index) = self.state.lock().queues.get_mut(queue_index) {
            queue_index.wake_threshold = vacancies;
        }
    }

    /// Adds a received batch, even if the lane is full. After a close, the batch is dropped.
    pub fn push(&self, queue_index: usize, batch: ReceivedBatch) {
        let mut state = self.state.lock();
        if state.closed {
            return;
        }
        let Some(queue) = state.queues.get_mut(queue_index) else { return };
        let bytes = cost(&batch);
        queue.backlog.push(batch, bytes);
        if queue.backlog.batches() == 1 {
            state.ready.push_back(queue_index);
        }
        drop(state);
        // Wake all callers: not every caller can take every batch.
        self.items.notify_waiters();
    }

    /// Handles a redelivery; see [`Backlog::renew`].
    pub fn renew(&self, queue_index: usize, ids: &[RecordId]) -> bool {
        let mut state = self.state.lock();
        let Some(queue) = state.queues.get_mut(queue_index) else { return false };
        let waits = queue.backlog.renew(ids);
        if queue.backlog.batches() == 0 {
            state.ready.retain(|ready| *ready != queue_index);
        }
        waits
    }

    /// Drops the batches of a shard from a lane, and returns the number of their records.
    pub fn remove_shard(&self, queue_index: usize, shard: u64) -> u64 {
        let mut state = self.state.lock();
        let Some(queue) = state.queues.get_mut(queue_index) else { return 0 };
        let records = queue.backlog.remove_shard(shard);
        if queue.backlog.batches() == 0 {
            state.ready.retain(|ready| *ready != queue_index);
        }
        records
    }

    /// Marks the lane as finished. The buffer ends with its last lane.
    pub fn finish(&self, queue_index: usize) {
        let mut state = self.state.lock();
        match state.queues.get_mut(queue_index) {
            Some(queue) if !queue.finished => queue.finished = true,
            _ => return,
        }
        state.open -= 1;
        let ended = state.open == 0;
        drop(state);
        if ended {
            self.items.notify_waiters();
        }
    }

    /// Ends the buffer with an error, which is returned after the buffered batches.
    pub fn fail(&self, error: Error) {
        let mut state = self.state.lock();
        if state.closed || state.error.is_some() || state.open == 0 {
            // Already ended. Skip the wake-ups: thousands of lanes may fail together.
            return;
        }
        state.error = Some(error);
        state.open = 0;
        for queue in &mut state.queues {
            queue.finished = true;
        }
        drop(state);
        self.items.notify_waiters();
        self.wake_sources();
    }

    /// Whether the buffer has failed, is closed, or has no open lane.
    pub fn is_ending(&self) -> bool {
        let state = self.state.lock();
        state.closed || state.open == 0
    }

    /// Closes the buffer and drops its batches.
    pub fn close(&self) {
        let mut state = self.state.lock();
        state.closed = true;
        state.ready.clear();
        for queue in &mut state.queues {
            *queue = PrefetchQueue { finished: true, ..PrefetchQueue::default() };
        }
        state.open = 0;
        drop(state);
        self.items.notify_waiters();
        self.wake_sources();
    }

    /// Wakes the callers that wait for a batch, because other shards may be free now.
    pub fn wake_waiters(&self) {
        self.items.notify_waiters();
    }

    fn wake_sources(&self) {
        for queue_index in &self.space_available {
            queue_index.notify_one();
        }
    }

    /// Returns the error, unless it has been taken.
    pub fn error(&self) -> Option<Error> {
        self.state.lock().error.clone()
    }

    /// Takes the error without waiting for the buffered batches.
    pub fn take_error(&self) -> Option<Error> {
        self.state.lock().error.take()
    }

    /// Returns the number of buffered batches and bytes.
    pub fn buffered(&self) -> (usize, usize) {
        let state = self.state.lock();
        let backlogs = || state.queues.iter().map(|queue_index| &queue_index.backlog);
        (backlogs().map(Backlog::batches).sum(), backlogs().map(Backlog::bytes).sum())
    }

    /// Waits for the next batch. Returns `None` at the end. Cancel safe.
    pub async fn next(&self) -> Result<Option<ReceivedBatch>> {
        Ok(self.next_of(|_| true, || 1).await?.map(|waiting| waiting.batch))
    }

    /// Waits for the next batch of a `free` shard. While only other shards are buffered, the batch limit is
    /// multiplied by `limit_factor`.
    pub(super) async fn next_of(
        &self,
        free: impl Fn(u64) -> bool,
        limit_factor: impl Fn() -> usize,
    ) -> Result<Option<QueuedBatch>> {
        loop {
            let notified = self.items.notified();
            tokio::pin!(notified);
            // Register before checking, so that no notification is missed.
            notified.as_mut().enable();
            if let Some(result) = self.try_next(&free, limit_factor()) {
                return result;
            }
            notified.await;
        }
    }

    /// Returns a buffered batch without waiting. Only [`next`](Self::next) reports errors and the end.
    pub fn take_ready(&self) -> Option<ReceivedBatch> {
        self.take(self.state.lock(), &|_| true).ok().map(|waiting| waiting.batch)
    }

    /// Takes the next batch of a free shard, or returns the lock if there is none.
    fn take<'a>(
        &'a self,
        mut state: MutexGuard<'a, PrefetchState>,
        free: &impl Fn(u64) -> bool,
    ) -> Result<QueuedBatch, MutexGuard<'a, PrefetchState>> {
        for step in 0..state.ready.len() {
            let Some(&queue_index) = state.ready.get(step) else { break };
            let Some(queue) = state.queues.get_mut(queue_index) else { break };
            let Some(taken) = queue.backlog.take(free) else { continue };
            let waiting = queue.backlog.batches();
            let wakes = self.max_queue_batches.saturating_sub(waiting) >= queue.wake_threshold;
            state.ready.remove(step);
            if waiting > 0 {
                state.ready.push_back(queue_index);
            }
            state.limit_factor = 1;
            let spent = match &mut state.budget {
                Some(left) => {
                    *left -= 1;
                    *left == 0
                }
                None => false,
            };
            drop(state);
            if let Some(notify) = self.space_available.get(queue_index)
                && wakes
            {
                notify.notify_one();
            }
            if spent {
                self.close();
            }
            return Ok(taken);
        }
        Err(state)
    }

    fn try_next(
        &self,
        free: &impl Fn(u64) -> bool,
        limit_factor: usize,
    ) -> Option<Result<Option<QueuedBatch>>> {
        let mut state = match self.take(self.state.lock(), free) {
            Ok(taken) => return Some(Ok(Some(taken))),
            Err(state) => state,
        };
        if state.closed {
            return Some(Ok(None));
        }
        if !state.ready.is_empty() {
            // Buffered batches come before the end.
            if state.limit_factor < limit_factor {
                state.limit_factor = limit_factor;
                drop(state);
                self.wake_sources();
            }
            return None;
        }
        if state.open == 0 {
            if state.repeats_error {
                return Some(state.error.clone().map_or(Ok(None), Err));
            }
            return Some(match state.error.take() {
                Some(error) => {
                    state.closed = true;
                    Err(error)
                }
                None => Ok(None),
            });
        }
        None
    }
}

/// Estimates the memory use of an undecoded batch: payload, ids and overhead.
fn cost(batch: &ReceivedBatch) -> usize {
    batch.encoded_bytes() + std::mem::size_of_val(batch.ids()) + 128
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::ErrorKind;
    use futures::FutureExt as _;
    use hstreamdb_proto::api;

    fn batch(shard_id: u64, batch_id: u64, size: usize) -> ReceivedBatch {
        let received = api::ReceivedRecord {
            record_ids: vec![api::RecordId { shard_id, batch_id, batch_index: 0 }],
            record: Some(api::BatchedRecord {
                batch_size: 1,
                payload: vec![0; size].into(),
                ..Default::default()
            }),
        };
        ReceivedBatch::from_wire(received, 1 << 20).unwrap()
    }

    fn ids(batch: Result<Option<ReceivedBatch>>) -> (u64, u64) {
        let batch = batch.unwrap().unwrap();
        (batch.ids()[0].shard_id, batch.ids()[0].batch_id)
    }

    #[tokio::test]
    async fn lanes_are_served_in_turn() {
        let queue = Prefetch::new(2, 100, 1 << 20, None);
        for number in 0..3 {
            queue.push(0, batch(0, number, 1));
        }
        queue.push(1, batch(1, 0, 1));
        let mut order = Vec::new();
        for _ in 0..4 {
            order.push(ids(queue.next().await));
        }
        assert_eq!(order, [(0, 0), (1, 0), (0, 1), (0, 2)]);
    }

    #[tokio::test]
    async fn lane_is_full_at_either_limit_until_a_batch_is_taken() {
        let queue = Prefetch::new(1, 2, 1000, None);
        queue.push(0, batch(0, 0, 1));
        assert!(queue.has_room(0));
        queue.push(0, batch(0, 1, 1));
        assert!(queue.room(0).now_or_never().is_none(), "two batches are the limit");
        queue.next().await.unwrap();
        assert!(queue.room(0).now_or_never().unwrap());
        queue.push(0, batch(0, 2, 5000));
        queue.next().await.unwrap();
        assert!(!queue.has_room(0), "a large batch fills the lane alone");
        queue.next().await.unwrap();
        assert!(queue.has_room(0));
        assert_eq!(queue.buffered(), (0, 0));
    }

    #[tokio::test]
    async fn source_wakes_when_enough_slots_are_vacant() {
        let queue = Prefetch::new(1, 4, 10_000, None);
        for number in 0..4 {
            queue.push(0, batch(0, number, 1));
        }
        let vacant = queue.vacant(0, 2);
        tokio::pin!(vacant);
        assert!(vacant.as_mut().now_or_never().is_none());
        queue.next().await.unwrap();
        assert!(vacant.as_mut().now_or_never().is_none());
        queue.next().await.unwrap();
        vacant.now_or_never().unwrap();
    }

    #[tokio::test]
    async fn error_is_returned_once_after_buffered_batches() {
        let queue = Prefetch::new(1, 10, 10_000, None);
        queue.push(0, batch(0, 0, 1));
        queue.fail(Error::new(ErrorKind::NotFound, "read"));
        assert_eq!(ids(queue.next().await), (0, 0));
        assert_eq!(queue.next().await.unwrap_err().kind(), ErrorKind::NotFound);
        assert!(queue.next().await.unwrap().is_none());
    }

    #[tokio::test]
    async fn take_ready_returns_batches_but_not_the_error() {
        let queue = Prefetch::new(1, 10, 10_000, None);
        assert!(queue.take_ready().is_none());
        queue.push(0, batch(0, 7, 1));
        queue.fail(Error::new(ErrorKind::NotFound, "read"));
        assert_eq!(queue.take_ready().unwrap().ids()[0].batch_id, 7);
        assert!(queue.take_ready().is_none());
        assert_eq!(queue.next().await.unwrap_err().kind(), ErrorKind::NotFound);
    }

    #[tokio::test]
    async fn waiting_takers_end_with_the_last_lane_and_with_close() {
        let queue = Prefetch::new(2, 10, 10_000, None);
        {
            let waiting = queue.next();
            tokio::pin!(waiting);
            assert!(waiting.as_mut().now_or_never().is_none());
            queue.finish(0);
            assert!(waiting.as_mut().now_or_never().is_none());
            queue.finish(1);
            assert!(waiting.await.unwrap().is_none());
        }
        let queue = Prefetch::new(1, 10, 10_000, None);
        queue.push(0, batch(0, 0, 1));
        queue.close();
        assert!(queue.next().await.unwrap().is_none());
        assert!(!queue.room(0).await);
    }

    #[tokio::test]
    async fn a_dropped_taker_loses_nothing() {
        let queue = Prefetch::new(1, 10, 10_000, None);
        let waiting = queue.next();
        {
            tokio::pin!(waiting);
            assert!(waiting.as_mut().now_or_never().is_none());
            queue.push(0, batch(0, 7, 1));
        }
        assert_eq!(ids(queue.next().await), (0, 7));
    }

    #[tokio::test]
    async fn idle_taker_extends_prefetch_past_busy_shards() {
        let queue = Prefetch::new(1, 2, 10_000, None);
        queue.push(0, batch(1, 0, 1));
        queue.push(0, batch(1, 1, 1));
        assert!(!queue.has_room(0) && queue.vacancies(0) == 0);
        let waiting = queue.next_of(|shard| shard != 1, || 3);
        tokio::pin!(waiting);
        assert!(waiting.as_mut().now_or_never().is_none());
        assert!(queue.room(0).now_or_never().unwrap() && queue.vacancies(0) == 4, "three times two");
        queue.push(0, batch(2, 0, 1));
        assert_eq!(waiting.await.unwrap().unwrap().batch.shard_id(), 2);
        assert!(!queue.has_room(0), "it has found one");
        queue.fail(Error::new(ErrorKind::NotFound, "read"));
        assert!(queue.next_of(|shard| shard != 1, || 3).now_or_never().is_none(), "the end comes last");
        assert_eq!(ids(queue.next().await), (1, 0));
        assert_eq!(ids(queue.next().await), (1, 1));
        assert_eq!(queue.next().await.unwrap_err().kind(), ErrorKind::NotFound);
    }

    #[tokio::test]
    async fn renew_matches_only_queued_batches() {
        let queue = Prefetch::new(1, 10, 10_000, None);
        queue.push(0, batch(0, 7, 1));
        assert!(queue.renew(0, batch(0, 7, 1).ids()));
        assert!(!queue.renew(0, batch(0, 8, 1).ids()) && !queue.renew(0, batch(1, 7, 1).ids()));
        queue.next().await.unwrap();
        assert!(!queue.renew(0, batch(0, 7, 1).ids()));
    }

    #[tokio::test]
    async fn queue_closes_exactly_at_its_batch_budget() {
        let queue = Prefetch::new(1, 10, 10_000, Some(2));
        for number in 0..3 {
            queue.push(0, batch(0, number, 1));
        }
        assert_eq!(ids(queue.next().await), (0, 0));
        assert_eq!(ids(queue.next().await), (0, 1));
        assert!(queue.next().await.unwrap().is_none());
        assert!(queue.is_closed());
    }
}
