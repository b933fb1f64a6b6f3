//! Records of a post that wait for room, and what becomes of them.

use super::outcome::Call;
use crate::{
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

/// Records of one call that are handed over together: all of them, unless flow control never admits so many at once.
#[derive(Debug)]
pub(super) struct Part {
    pub batch: RecordBatch,
    /// Position of the first record in its call.
    pub offset: usize,
    pub call: Arc<Call>,
}

/// A part in the queue.
#[derive(Debug)]
pub(super) struct WaitingPost {
    /// Taken out to be handed over.
    pub part: Option<Part>,
    pub ticket: Arc<Ticket>,
    pub deadline: Option<Instant>,
}

/// A part whose records fail.
#[derive(Debug)]
pub(super) struct Refusal {
    pub part: Part,
    pub error: Error,
    /// Other records of the call were accepted. The caller is told so: who is told of batches, and the next flush, have to say which
    /// were not.
    pub is_rest: bool,
}

impl Refusal {
    pub fn new(part: Part, error: &Error) -> Self {
        Refusal { part, error: error.clone(), is_rest: false }
    }
}

/// Of one call that waits for room.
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

    /// The part of this number was handed over; the last one completes the call.
    pub fn hand_over(&self, number: u64) {
        self.has_begun.store(true, Ordering::Release);
        if number + 1 == self.numbers.end {
            self.notify(Ok(()));
        }
    }

    /// Tells whether the records were accepted; the first word counts.
    pub fn notify(&self, accepted: Result<()>) {
        let accepted = accepted.map_err(|error| error.with_may_have_been_applied(self.has_begun()));
        // An error means that it was told before.
        let _ = self.accepted.set(accepted);
    }

    /// Refuses a part that was taken out of the queue.
    pub fn refuse(&self, part: Part, error: &Error) -> Refusal {
        self.notify(Err(error.clone()));
        Refusal { part, error: error.clone(), is_rest: self.has_begun() }
    }

    fn has_begun(&self) -> bool {
        self.has_begun.load(Ordering::Acquire)
    }
}
