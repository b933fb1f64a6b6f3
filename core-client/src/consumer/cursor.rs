//! Tracks the application's progress through a batch, without a lock or a timer per record.

use crate::lock::Mutex;
use crate::record::{ReceivedBatch, RecordId};
use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;
use tokio::time::Instant;

/// The application's progress through a batch. The handler's task writes it, and the session samples it.
#[derive(Debug)]
pub(super) struct Cursor {
    pub batch: ReceivedBatch,
    /// Number of records passed to the application.
    pub handed: AtomicUsize,
    /// Whether the server has reassigned the remaining records to another consumer.
    pub revoked: AtomicBool,
    /// Number of records whose handlers have finished.
    finished: AtomicUsize,
    /// How long the ack deadline of running records is extended.
    max_extension: Duration,
    /// The running records that the application has nacked or rejected. They are not extended, retried or returned.
    released: Mutex<HashSet<RecordId>>,
    has_released: AtomicBool,
}

impl Cursor {
    pub fn new(batch: ReceivedBatch, max_extension: Duration) -> Self {
        Cursor {
            batch,
            handed: 0.into(),
            revoked: false.into(),
            finished: 0.into(),
            max_extension,
            released: Mutex::default(),
            has_released: false.into(),
        }
    }

    /// Returns the records that a handler is working on.
    pub fn running(&self) -> &[RecordId] {
        let range = self.finished.load(Ordering::Relaxed)..self.handed.load(Ordering::Relaxed);
        self.batch.ids().get(range).unwrap_or_default()
    }

    /// Records that the handlers of all records so far have finished.
    pub fn finish(&self) {
        self.finished.store(self.handed.load(Ordering::Relaxed), Ordering::Relaxed);
        if self.has_released.load(Ordering::Acquire) {
            let mut released = self.released.lock();
            released.clear();
            self.has_released.store(false, Ordering::Release);
        }
    }

    /// Records that the application has nacked or rejected `ids`.
    pub fn release(&self, ids: &[RecordId]) {
        self.released.lock().extend(ids);
        self.has_released.store(true, Ordering::Release);
    }

    /// Returns the `ids` that the application has not nacked or rejected, or `None` if that is all of them.
    pub fn unreleased(&self, ids: &[RecordId]) -> Option<Vec<RecordId>> {
        if !self.has_released.load(Ordering::Acquire) {
            return None;
        }
        let released = self.released.lock();
        Some(ids.iter().filter(|id| !released.contains(id)).copied().collect())
    }
}

/// The session's view of a cursor: the progress that it has reported.
#[derive(Debug)]
pub(super) struct SampledCursor {
    pub cursor: Arc<Cursor>,
    /// Number of records that are reported as started.
    reported: usize,
    /// When the running records were reported.
    started_at: Instant,
    /// When their ack timeout last started, or `None` if that was in an earlier session.
    pub extended_at: Option<Instant>,
}

impl SampledCursor {
    pub fn new(cursor: Arc<Cursor>) -> Self {
        SampledCursor { cursor, reported: 0, started_at: Instant::now(), extended_at: None }
    }

    /// Returns the records that have started since the last call.
    pub fn started(&mut self, now: Instant) -> &[RecordId] {
        let (from, handed) = (self.reported, self.cursor.handed.load(Ordering::Relaxed));
        if handed > from {
            (self.reported, self.started_at, self.extended_at) = (handed, now, Some(now));
        }
        self.cursor.batch.ids().get(from..handed).unwrap_or_default()
    }

    /// Returns the running records if their ack deadline is due for an extension.
    pub fn due_for_extension(&mut self, now: Instant, interval: Duration) -> Vec<RecordId> {
        let is_due = self.extended_at.is_none_or(|at| now >= at + interval);
        if self.reported == 0 || !is_due || now >= self.started_at + self.cursor.max_extension {
            return Vec::new();
        }
        self.extended_at = Some(now);
        let running = self.cursor.running();
        self.cursor.unreleased(running).unwrap_or_else(|| running.to_vec())
    }
}
