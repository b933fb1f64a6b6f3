//! Records the events of a test run and checks them against the delivery contract.
//!
//! A test records every append with its outcome, every delivery, acknowledgement and read, and finally the stored
//! records ([`History::keep`]). [`History::check`] then reports all violations. Events are plain data, so a history can
//! also be built by hand or read from another process as JSON lines.
//!
//! ```
//! use hstream_testkit::history::{History, Id, Outcome, Promise};
//!
//! let history = History::default();
//! let lane = history.lane(Promise::ExactlyOnce);
//! let record = history.invoke(lane);
//! let id = Id { shard: 1, batch: 10, index: 0 };
//! history.resolve(record, Outcome::Stored(id));
//! assert!(history.check().is_err(), "acknowledged and not there");
//! history.keep(&[(id, record)]);
//! assert_eq!(history.check().unwrap().stored, 1);
//! ```

mod check;
mod event;
mod idempotency;
mod payload;
mod violation;

pub use check::Summary;
pub use event::{Event, Id, Outcome, Promise};
pub use payload::{payload, record_of};
pub use violation::{Violation, Violations};

use parking_lot::Mutex;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};

/// The events of one run, in the order in which they were observed.
#[derive(Debug, Default)]
pub struct History {
    events: Mutex<Vec<Event>>,
    lanes: AtomicU32,
    records: AtomicU64,
    consumers: AtomicU32,
    readers: AtomicU32,
}

impl From<Vec<Event>> for History {
    fn from(events: Vec<Event>) -> Self {
        History { events: Mutex::new(events), ..History::default() }
    }
}

impl History {
    /// Adds an event.
    pub fn note(&self, event: Event) {
        self.events.lock().push(event);
    }

    /// Returns all events so far.
    pub fn events(&self) -> Vec<Event> {
        self.events.lock().clone()
    }

    /// Starts a lane, which is a caller that appends sequentially, and returns its number.
    pub fn lane(&self, promise: Promise) -> u32 {
        let lane = self.lanes.fetch_add(1, Ordering::Relaxed);
        self.note(Event::Lane { lane, promise });
        lane
    }

    /// Records the start of an append and returns the new record's number. Call it before the append.
    pub fn invoke(&self, lane: u32) -> u64 {
        let record = self.records.fetch_add(1, Ordering::Relaxed);
        self.note(Event::Invoked { record, lane });
        record
    }

    /// Records the outcome of an append.
    pub fn resolve(&self, record: u64, outcome: Outcome) {
        self.note(Event::Resolved { record, outcome });
    }

    /// Records that the receipt of an append was dropped.
    pub fn release(&self, record: u64) {
        self.note(Event::Released { record });
    }

    /// Records a producer's buffer usage after all its records have resolved.
    pub fn idle(&self, producer: u32, records: usize, bytes: usize) {
        self.note(Event::Idle { producer, records, bytes });
    }

    /// Records a new consumer of a subscription and returns its number.
    pub fn attach(&self, subscription: u32, in_order: bool) -> u32 {
        let consumer = self.consumers.fetch_add(1, Ordering::Relaxed);
        self.note(Event::Attached { consumer, subscription, in_order });
        consumer
    }

    /// Records that a consumer received a batch.
    pub fn deliver(&self, consumer: u32, records: &[(Id, u64)]) {
        self.note(Event::Delivered { consumer, records: records.to_vec() });
    }

    /// Records that a consumer acknowledged records.
    pub fn ack(&self, consumer: u32, ids: &[Id]) {
        self.note(Event::Acked { consumer, ids: ids.to_vec() });
    }

    /// Records that a consumer began a graceful close.
    pub fn leave(&self, consumer: u32) {
        self.note(Event::Leaving { consumer });
    }

    /// Records that a consumer closed gracefully.
    pub fn confirm(&self, consumer: u32) {
        self.note(Event::Confirmed { consumer });
    }

    /// Records that a reader was opened at the earliest record of one shard or of all, and returns its number.
    pub fn open(&self, shard: Option<u64>) -> u32 {
        let reader = self.readers.fetch_add(1, Ordering::Relaxed);
        self.note(Event::Opened { reader, shard });
        reader
    }

    /// Records that a reader returned a batch.
    pub fn read(&self, reader: u32, records: &[(Id, u64)]) {
        self.note(Event::Read { reader, records: records.to_vec() });
    }

    /// Records the contents of the stream at the end of the run.
    pub fn keep(&self, records: &[(Id, u64)]) {
        self.note(Event::Kept { records: records.to_vec() });
    }

    /// Checks the history against the delivery contract.
    ///
    /// # Errors
    /// Returns all violations.
    pub fn check(&self) -> Result<Summary, Violations> {
        check::check(&self.events.lock())
    }
}

#[cfg(test)]
mod tests;
