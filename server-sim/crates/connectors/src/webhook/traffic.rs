//! Counts the requests that this node has received for each webhook.

use hstream_store::{LogThrottle, now_ms};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use tokio::sync::Notify;

/// The advice for bodies that were escaped.
pub(super) const ALLOW_CHANGES: &str = "if the sender may delete rows, set \"changes\" to true";

/// The traffic of all webhooks, by task id.
#[derive(Debug, Default)]
pub(crate) struct Traffic(Mutex<HashMap<String, Arc<Counter>>>);

/// The traffic of one webhook.
#[derive(Debug, Default)]
pub(super) struct Counter {
    counts: Mutex<Counts>,
    /// Notified after every request.
    pub changed: Notify,
    /// Notified after this node has stored a loss.
    pub loss_stored: Notify,
    pub loss_writes: LogThrottle,
    warnings: LogThrottle,
    escape_warnings: LogThrottle,
}

/// The requests since the counts were last taken.
#[derive(Debug, Default)]
pub(super) struct Counts {
    pub records: u64,
    pub bytes: u64,
    pub refused: u64,
    /// The stored bodies that had the form of a change.
    pub escaped: u64,
    /// The requests whose delivery id was already stored.
    pub duplicates: u64,
    /// The stored requests that lacked the configured delivery id.
    pub without_id: u64,
    /// The arrays that were stored as one record.
    pub arrays: u64,
    /// The time of the last refusal in milliseconds since the Unix epoch, and its reason.
    pub last_refusal: Option<(u64, String)>,
}

impl Traffic {
    /// Returns the counter of a task. Before it adds one, it drops those whose task no longer `exists`.
    pub(super) fn of(&self, task: &str, exists: impl Fn(&str) -> bool) -> Arc<Counter> {
        let mut counters = self.0.lock();
        if let Some(counter) = counters.get(task) {
            return counter.clone();
        }
        counters.retain(|task, _| exists(task));
        counters.entry(task.to_owned()).or_default().clone()
    }
}

impl Counter {
    /// Counts a durable record.
    pub fn stored(&self, bytes: usize, lacks_delivery_id: bool) {
        let mut counts = self.counts.lock();
        counts.records += 1;
        counts.without_id += u64::from(lacks_delivery_id);
        counts.bytes += bytes as u64;
        self.changed.notify_one();
    }

    /// Counts a request whose delivery id was already stored.
    pub fn skipped_duplicate(&self) {
        self.counts.lock().duplicates += 1;
        self.changed.notify_one();
    }

    /// Counts a body that had the form of a change, and logs it unless another one was logged recently.
    pub fn escaped(&self, connector: &str) {
        if let Some(times) = self.escape_warnings.due() {
            tracing::warn!(
                connector,
                "a body in the form of a change was stored as data{times}; {ALLOW_CHANGES}"
            );
        }
        self.counts.lock().escaped += 1;
    }

    /// Counts a refused request, and logs it unless another one was logged recently.
    pub fn refused(&self, connector: &str, why: String) {
        if let Some(times) = self.warnings.due() {
            tracing::warn!(connector, "a webhook request was refused: {why}{times}");
        }
        let mut counts = self.counts.lock();
        counts.refused += 1;
        counts.last_refusal = Some((now_ms(), why));
        self.changed.notify_one();
    }

    /// Counts an array that was stored as one record.
    pub fn stored_array(&self) {
        self.counts.lock().arrays += 1;
        self.changed.notify_one();
    }

    /// Returns the counts, and starts again at zero.
    pub fn take(&self) -> Counts {
        std::mem::take(&mut *self.counts.lock())
    }
}
