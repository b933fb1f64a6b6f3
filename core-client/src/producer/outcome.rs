//! Receipts and completions, which report the result of an append exactly once.

pub(super) use super::receipt::closed;
use crate::{
    error::{Error, ErrorKind, Result},
    lock::Mutex,
    record::RecordId,
    telemetry::SendSpan,
};
use std::{
    fmt,
    future::Future,
    ops::Range,
    panic::{AssertUnwindSafe, catch_unwind},
    pin::Pin,
    sync::{
        Arc, Weak,
        atomic::{AtomicU8, Ordering},
    },
    task::{Context, Poll, ready},
};
use tokio::{sync::oneshot, time::Instant};

/// The per-record results of one `append_many` call.
#[derive(Debug, Clone, Default)]
pub struct AppendOutcome {
    /// One id per record, in order; `None` for a failed record.
    pub ids: Vec<Option<RecordId>>,
    /// The errors of failed records, by position range. The ranges are ascending and do not overlap.
    pub errors: Vec<(Range<usize>, Error)>,
}

impl AppendOutcome {
    pub(crate) fn first_error(&self) -> Option<&Error> {
        self.errors.first().map(|(_, error)| error)
    }

    /// Records that the application has received the errors.
    pub(crate) fn mark_seen(&self) {
        self.errors.iter().for_each(|(_, error)| error.mark_seen());
    }

    /// Whether any record is stored or may be, so that repeating the whole call could duplicate it.
    pub fn may_have_been_applied(&self) -> bool {
        self.ids.iter().any(Option::is_some)
            || self.errors.iter().any(|(_, error)| error.may_have_been_applied())
    }

    /// Returns all ids, or the first error.
    ///
    /// # Errors
    /// The error of the first record that failed. Its `may_have_been_applied` covers the whole call.
    pub fn into_result(self) -> Result<Vec<RecordId>> {
        if let Some(error) = self.first_error() {
            return Err(error.clone().with_may_have_been_applied(self.may_have_been_applied()));
        }
        let ids: Option<Vec<RecordId>> = self.ids.into_iter().collect();
        ids.ok_or_else(|| {
            Error::new(ErrorKind::Internal, "append").with_message("a record has neither an id nor an error")
        })
    }
}

/// The callback that receives the results of one [`post`](super::Producer::post).
///
/// It is called exactly once, on a runtime thread, when all records are resolved. It must not block.
pub type Completion = Box<dyn FnOnce(AppendOutcome) + Send>;

/// A future that resolves to the outcome of an `append_many` call once all its records are resolved.
///
/// Dropping the receipt does not cancel the append; [`withdraw_many`](super::Producer::withdraw_many) does.
#[must_use = "records may fail: await the receipt, or flush the producer"]
#[derive(Debug)]
pub struct ManyReceipt {
    receiver: oneshot::Receiver<AppendOutcome>,
    records: usize,
    pub(super) call: Weak<Call>,
}

impl Future for ManyReceipt {
    type Output = AppendOutcome;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let outcome = ready!(Pin::new(&mut self.receiver).poll(context));
        Poll::Ready(outcome.inspect(AppendOutcome::mark_seen).unwrap_or_else(|_| AppendOutcome {
            ids: vec![None; self.records],
            errors: vec![(0..self.records, closed())],
        }))
    }
}

/// Creates a completion and the receipt that it resolves.
pub(super) fn many_receipt(records: usize) -> (Completion, ManyReceipt) {
    let (sender, receiver) = oneshot::channel();
    let done: Completion = Box::new(move |outcome| {
        // The receipt may have been dropped; the records are stored regardless.
        let _ = sender.send(outcome);
    });
    (done, ManyReceipt { receiver, records, call: Weak::new() })
}

/// Returns a completion that ends the span of a traced call, and then calls `done`.
#[inline]
pub(super) fn ending(span: Option<SendSpan>, done: Completion) -> Completion {
    let Some(span) = span else { return done };
    Box::new(move |outcome: AppendOutcome| {
        span.end_batch(outcome.first_error());
        done(outcome);
    })
}

/// Wraps a completion of the application, whose call shows the failures to it.
pub(super) fn seeing(done: Completion) -> Completion {
    Box::new(move |outcome: AppendOutcome| {
        outcome.mark_seen();
        done(outcome);
    })
}

/// One multi-record append call, shared by the batches that hold its records.
pub(super) struct Call {
    tag: u64,
    /// The caller's deadline, after which delivery may be abandoned.
    pub end: Option<Instant>,
    /// Changes once, from `UNSENT` to `COMMITTED` or `WITHDRAWN`.
    stage: AtomicU8,
    state: Mutex<CallState>,
}

const UNSENT: u8 = 0;
const COMMITTED: u8 = 1;
const WITHDRAWN: u8 = 2;

struct CallState {
    outcome: AppendOutcome,
    remaining: usize,
    done: Option<Completion>,
}

impl Call {
    pub fn new(records: usize, tag: u64, done: Completion) -> Arc<Self> {
        Call::until(None, records, tag, done)
    }

    /// Creates a call with the deadline `end`.
    pub fn until(end: Option<Instant>, records: usize, tag: u64, done: Completion) -> Arc<Self> {
        let outcome = AppendOutcome { ids: vec![None; records], errors: Vec::new() };
        let state = CallState { outcome, remaining: records, done: Some(done) };
        Arc::new(Call { tag, end, stage: AtomicU8::new(UNSENT), state: Mutex::new(state) })
    }

    /// The tag of its records.
    pub fn tag(&self) -> u64 {
        self.tag
    }

    fn advance(&self, stage: u8) -> bool {
        self.stage.load(Ordering::Acquire) == UNSENT
            && self.stage.compare_exchange(UNSENT, stage, Ordering::AcqRel, Ordering::Acquire).is_ok()
    }

    /// Rules out a later withdrawal, because some of the records are about to be sent.
    pub fn commit(&self) {
        self.advance(COMMITTED);
    }

    pub fn is_withdrawn(&self) -> bool {
        self.stage.load(Ordering::Acquire) == WITHDRAWN
    }

    /// Withdraws an unsent call. Returns a new call that has its completion, and the number of records.
    pub fn withdraw(&self) -> Option<(Arc<Call>, usize)> {
        let mut state = self.state.lock();
        let done = state.done.take_if(|_| self.advance(WITHDRAWN))?;
        state.outcome.mark_seen();
        let records = state.outcome.ids.len();
        Some((Call::new(records, self.tag, done), records))
    }

    /// Fails the records at `positions`, which never entered a batch.
    pub fn fail(&self, positions: Range<usize>, error: Error) {
        self.resolve(Positions::Run(positions), Err(&error));
    }

    /// Resolves the records at `positions`. The ids in `result` are in the same order.
    pub fn resolve(&self, positions: Positions, result: Result<&[RecordId], &Error>) {
        let finished = {
            let mut state = self.state.lock();
            state.remaining = state.remaining.saturating_sub(positions.len());
            match result {
                Ok(ids) => {
                    for (position, id) in positions.iter().zip(ids) {
                        if let Some(slot) = state.outcome.ids.get_mut(position) {
                            *slot = Some(*id);
                        }
                    }
                }
                Err(error) => {
                    state.outcome.errors.extend(positions.runs().map(|run| (run, error.clone())));
                }
            }
            if state.remaining > 0 { None } else { state.finish() }
        };
        if let Some((done, outcome)) = finished {
            complete(done, outcome);
        }
    }
}

impl CallState {
    fn finish(&mut self) -> Option<(Completion, AppendOutcome)> {
        let done = self.done.take()?;
        let mut outcome = std::mem::take(&mut self.outcome);
        outcome.errors.sort_by_key(|(range, _)| range.start);
        Some((done, outcome))
    }
}

impl Drop for Call {
    /// Fails the records that never reached a batch because the producer was dropped.
    fn drop(&mut self) {
        let state = self.state.get_mut();
        if state.done.is_none() {
            return;
        }
        let failed: Vec<bool> = {
            let mut failed = vec![true; state.outcome.ids.len()];
            for (position, id) in state.outcome.ids.iter().enumerate() {
                if id.is_some() {
                    failed[position] = false;
                }
            }
            for position in state.outcome.errors.iter().flat_map(|(range, _)| range.clone()) {
                if let Some(slot) = failed.get_mut(position) {
                    *slot = false;
                }
            }
            failed
        };
        let missing = Positions::List(
            failed.iter().enumerate().filter(|(_, failed)| **failed).map(|(at, _)| at as u32).collect(),
        );
        state.outcome.errors.extend(missing.runs().map(|run| (run, closed())));
        if let Some((done, outcome)) = state.finish() {
            complete(done, outcome);
        }
    }
}

impl fmt::Debug for Call {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Call").field("remaining", &self.state.lock().remaining).finish_non_exhaustive()
    }
}

/// Runs a completion, catching a panic so that the shard's pipeline survives.
pub(super) fn complete(done: Completion, outcome: AppendOutcome) {
    if catch_unwind(AssertUnwindSafe(move || done(outcome))).is_err() {
        tracing::error!("the completion callback of an append panicked");
    }
}

/// Ascending positions of records in their call. A contiguous run needs no allocation.
#[derive(Debug, Clone)]
pub(super) enum Positions {
    Run(Range<usize>),
    List(Vec<u32>),
}

impl Positions {
    pub fn len(&self) -> usize {
        match self {
            Positions::Run(run) => run.len(),
            Positions::List(list) => list.len(),
        }
    }

    pub fn push(&mut self, position: usize) {
        match self {
            Positions::Run(run) if run.end == position => run.end += 1,
            Positions::Run(run) => {
                let mut list: Vec<u32> = run.clone().map(|at| at as u32).collect();
                list.push(position as u32);
                *self = Positions::List(list);
            }
            Positions::List(list) => list.push(position as u32),
        }
    }

    /// Keeps the first `count` positions, and returns the others.
    pub fn split_off(&mut self, count: usize) -> Positions {
        match self {
            Positions::Run(run) => {
                let others = run.start + count..run.end;
                run.end = others.start;
                Positions::Run(others)
            }
            Positions::List(list) => Positions::List(list.split_off(count)),
        }
    }

    pub fn iter(&self) -> impl Iterator<Item = usize> + '_ {
        let (run, list) = match self {
            Positions::Run(run) => (run.clone(), &[][..]),
            Positions::List(list) => (0..0, list.as_slice()),
        };
        run.chain(list.iter().map(|at| *at as usize))
    }

    /// Returns the positions as contiguous ranges.
    pub fn runs(&self) -> impl Iterator<Item = Range<usize>> + '_ {
        let mut positions = self.iter().peekable();
        std::iter::from_fn(move || {
            let start = positions.next()?;
            let mut end = start + 1;
            while positions.next_if_eq(&end).is_some() {
                end += 1;
            }
            Some(start..end)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_completion_that_panics_is_contained() {
        complete(Box::new(|_| panic!("in user code")), AppendOutcome::default());
    }
}
