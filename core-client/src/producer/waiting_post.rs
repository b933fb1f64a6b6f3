//! Posted records that wait for capacity, and the tickets that report their acceptance.

use super::outcome::Call;
use crate::{
    declared::Doubt,
    error::{Error, Result},
    record::RecordBatch,
};
use std::{
    ops::Range,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};
use tokio::{sync::SetOnce, time::Instant};

/// Records of one call that are handed over together: the whole call, unless it exceeds the flow-control
/// limits.
#[derive(Debug)]
pub(super) struct Part {
    pub batch: RecordBatch,
    /// Position of the first record in its call.
    pub offset: usize,
    pub call: Arc<Call>,
    /// Set if the records must be checked after a lookup of the declared columns. The part is then the whole call.
    pub doubt: Option<Doubt>,
}

impl Part {
    pub fn new(batch: RecordBatch, offset: usize, call: Arc<Call>) -> Self {
        Part { batch, offset, call, doubt: None }
    }
}

/// A part in the queue.
#[derive(Debug)]
pub(super) struct WaitingPost {
    /// `None` once the part is being handed over.
    pub part: Option<Part>,
    pub ticket: Arc<Ticket>,
    pub deadline: Option<Instant>,
}

/// A rejected part.
#[derive(Debug)]
pub(super) struct Refusal {
    pub part: Part,
    pub error: Error,
    /// Whether other records of the call were accepted. If so, `on_batch` and the next flush must report
    /// these records as failed.
    pub is_rest: bool,
    /// Whether a close has abandoned these records, and has counted them as unresolved instead of failed.
    pub is_unresolved: bool,
}

impl Refusal {
    pub fn new(part: Part, error: &Error) -> Self {
        Refusal { part, error: error.clone(), is_rest: false, is_unresolved: false }
    }
}

/// Tracks the acceptance of one queued call.
#[derive(Debug)]
pub(super) struct Ticket {
    /// The numbers of its parts in the queue.
    pub numbers: Range<u64>,
    pub accepted: SetOnce<Result<()>>,
    has_begun: AtomicBool,
}

impl Ticket {
    pub fn new(numbers: Range<u64>) -> Self {
        Ticket { numbers, accepted: SetOnce::new(), has_begun: AtomicBool::new(false) }
    }

    /// Records that part `number` was handed over. The last part completes the call.
    pub fn hand_over(&self, number: u64) {
        self.has_begun.store(true, Ordering::Release);
        if number + 1 == self.numbers.end {
            self.notify(Ok(()));
        }
    }

    /// Sets whether the records were accepted. The first result wins.
    pub fn notify(&self, accepted: Result<()>) {
        let accepted = accepted.map_err(|error| error.with_may_have_been_applied(self.has_begun()));
        // Fails only if a result is already set.
        let _ = self.accepted.set(accepted);
    }

    /// Rejects a part that was removed from the queue.
    pub fn refuse(&self, part: Part, error: &Error) -> Refusal {
        self.notify(Err(error.clone()));
        Refusal { is_rest: self.has_begun(), ..Refusal::new(part, error) }
    }

    fn has_begun(&self) -> bool {
        self.has_begun.load(Ordering::Acquire)
    }
}
