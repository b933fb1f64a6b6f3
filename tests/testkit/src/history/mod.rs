//! What happened in a run, and whether it may have.
//!
//! A test records every append with its outcome, every delivery, acknowledgement and read, and at the end what is stored
//! ([`History::keep`]). [`History::check`] compares all of it with the delivery contract. The events are plain data, so a
//! history can also be put together by hand or come from another process as lines of JSON.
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
mod payload;
mod violation;

pub use check::Summary;
pub use event::{Event, Id, Outcome, Promise};
pub use payload::{payload, record_of};
pub use violation::{Violation, Violations};

use parking_lot::Mutex;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};

/// Everything that happened in one run, in the order in which it was noticed.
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

    /// All events so far.
    pub fn events(&self) -> Vec<Event> {
        self.events.lock().clone()
    }

    /// A new caller of appends.
    pub fn lane(&self, promise: Promise) -> u32 {
        let lane = self.lanes.fetch_add(1, Ordering::Relaxed);
        self.note(Event::Lane { lane, promise });
        lane
    }

    /// An append of a new record begins; call it before the append.
    pub fn invoke(&self, lane: u32) -> u64 {
        let record = self.records.fetch_add(1, Ordering::Relaxed);
        self.note(Event::Invoked { record, lane });
        record
    }

    /// An append has ended.
    pub fn resolve(&self, record: u64, outcome: Outcome) {
        self.note(Event::Resolved { record, outcome });
    }

    /// The receipt was dropped.
    pub fn release(&self, record: u64) {
        self.note(Event::Released { record });
    }

    /// What a producer holds when all its records are resolved.
    pub fn idle(&self, producer: u32, records: usize, bytes: usize) {
        self.note(Event::Idle { producer, records, bytes });
    }

    /// A new consumer of a subscription.
    pub fn attach(&self, subscription: u32, in_order: bool) -> u32 {
        let consumer = self.consumers.fetch_add(1, Ordering::Relaxed);
        self.note(Event::Attached { consumer, subscription, in_order });
        consumer
    }

    /// A consumer was shown a batch.
    pub fn deliver(&self, consumer: u32, records: &[(Id, u64)]) {
        self.note(Event::Delivered { consumer, records: records.to_vec() });
    }

    /// A consumer has acknowledged records.
    pub fn ack(&self, consumer: u32, ids: &[Id]) {
        self.note(Event::Acked { consumer, ids: ids.to_vec() });
    }

    /// A consumer begins to leave in order.
    pub fn leave(&self, consumer: u32) {
        self.note(Event::Leaving { consumer });
    }

    /// The consumer has left in order.
    pub fn confirm(&self, consumer: u32) {
        self.note(Event::Confirmed { consumer });
    }

    /// A reader is opened at the earliest record, of one shard or of all.
    pub fn open(&self, shard: Option<u64>) -> u32 {
        let reader = self.readers.fetch_add(1, Ordering::Relaxed);
        self.note(Event::Opened { reader, shard });
        reader
    }

    /// A reader has given a batch.
    pub fn read(&self, reader: u32, records: &[(Id, u64)]) {
        self.note(Event::Read { reader, records: records.to_vec() });
    }

    /// What is stored at the end.
    pub fn keep(&self, records: &[(Id, u64)]) {
        self.note(Event::Kept { records: records.to_vec() });
    }

    /// Compares everything with the contract.
    ///
    /// # Errors
    /// All that must not have happened.
    pub fn check(&self) -> Result<Summary, Violations> {
        check::check(&self.events.lock())
    }
}

#[cfg(test)]
mod tests;
