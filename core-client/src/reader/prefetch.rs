//! The bounded prefetch buffer of a reader, between the network and the application.
//!
//! Each source has its own queue, or lane. A stream reader has one per shard.
//! Non-empty lanes are served round-robin, so a fast shard cannot starve a slow one. A source reads only
//! while its lane has space, so a slow application applies backpressure to the server through HTTP/2.

use crate::error::{Error, Result};
use crate::lock::Mutex;
use crate::record::ReceivedBatch;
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
}

#[derive(Debug, Default)]
struct PrefetchQueue {
    batches: VecDeque<ReceivedBatch>,
    bytes: usize,
    finished: bool,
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

    /// Whether the lane can accept a batch.
    pub fn has_room(&self, queue_index: usize) -> bool {
        let state = self.state.lock();
        let has_room = |queue: &PrefetchQueue| {
            queue.batches.len() < self.max_queue_batches && queue.bytes < self.max_queue_bytes
        };
        !state.closed && state.queues.get(queue_index).is_some_and(has_room)
    }

    /// Waits for space in the lane. Returns false once the buffer is closed. Supports one waiter per lane.
    pub async fn room(&self, queue_index: usize) -> bool {
        let Some(notify) = self.space_available.get(queue_index) else { return false };
        loop {
            let notified = notify.notified();
            if self.is_closed() {
                return false;
            }
            if self.has_room(queue_index) {
                return true;
            }
            notified.await;
        }
    }

    /// Adds a received batch, even if the lane is full. After a close, the batch is dropped.
    pub fn push(&self, queue_index: usize, batch: ReceivedBatch) {
        let mut state = self.state.lock();
        if state.closed {
            return;
        }
        let Some(queue) = state.queues.get_mut(queue_index) else { return };
        queue.bytes += batch.buffered_bytes();
        queue.batches.push_back(batch);
        if queue.batches.len() == 1 {
            state.ready.push_back(queue_index);
        }
        drop(state);
        self.items.notify_waiters();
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

    fn wake_sources(&self) {
        for queue_index in &self.space_available {
            queue_index.notify_one();
        }
    }

    /// Waits for the next batch. Returns `None` at the end. Cancel safe.
    pub async fn next(&self) -> Result<Option<ReceivedBatch>> {
        loop {
            // Created before the check, so that no notification is missed.
            let notified = self.items.notified();
            if let Some(result) = self.try_next() {
                return result;
            }
            notified.await;
        }
    }

    /// Returns a buffered batch without waiting. Only [`next`](Self::next) reports errors and the end.
    pub fn take_ready(&self) -> Option<ReceivedBatch> {
        self.take(self.state.lock()).ok()
    }

    /// Takes the next batch, or returns the lock if there is none.
    fn take<'a>(
        &'a self,
        mut state: MutexGuard<'a, PrefetchState>,
    ) -> Result<ReceivedBatch, MutexGuard<'a, PrefetchState>> {
        let Some(queue_index) = state.ready.pop_front() else { return Err(state) };
        let Some(queue) = state.queues.get_mut(queue_index) else { return Err(state) };
        let Some(batch) = queue.batches.pop_front() else { return Err(state) };
        queue.bytes -= batch.buffered_bytes();
        if !queue.batches.is_empty() {
            state.ready.push_back(queue_index);
        }
        state.budget = state.budget.map(|left| left - 1);
        let is_spent = state.budget == Some(0);
        drop(state);
        self.space_available.get(queue_index).into_iter().for_each(Notify::notify_one);
        if is_spent {
            self.close();
        }
        Ok(batch)
    }

    fn try_next(&self) -> Option<Result<Option<ReceivedBatch>>> {
        let mut state = match self.take(self.state.lock()) {
            Ok(batch) => return Some(Ok(Some(batch))),
            Err(state) => state,
        };
        if state.closed {
            return Some(Ok(None));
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
