//! Receipts and completions, which report the result of an append exactly once.

pub(super) use super::receipt::closed;
use super::{
    observer::BatchPart,
    receipt::{Receipt, ReceiptGroup},
    unseen::UnseenFailures,
};
use crate::{
    error::{Error, ErrorKind, Result},
    lock::Mutex,
    record::RecordId,
    telemetry::SendSpan,
};
use std::{
    fmt,
    future::Future,
    hint::black_box,
    ops::Range,
    panic::{AssertUnwindSafe, catch_unwind},
    pin::Pin,
    sync::Arc,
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

    /// Returns all ids, or the first error.
    ///
    /// # Errors
    /// The error of the first record that failed.
    pub fn into_result(self) -> Result<Vec<RecordId>> {
        if let Some((_, error)) = self.errors.into_iter().next() {
            return Err(error);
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
/// Dropping the receipt does not cancel the append.
#[must_use = "records may fail: await the receipt, or flush the producer"]
#[derive(Debug)]
pub struct ManyReceipt {
    receiver: oneshot::Receiver<AppendOutcome>,
    records: usize,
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
    (done, ManyReceipt { receiver, records })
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
    end: Option<Instant>,
    state: Mutex<CallState>,
}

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
        Arc::new(Call { tag, end, state: Mutex::new(state) })
    }

    /// The tag of its records.
    pub fn tag(&self) -> u64 {
        self.tag
    }

    /// Fails the records at `positions`, which never entered a batch.
    pub fn fail(&self, positions: Range<usize>, error: Error) {
        self.resolve(Positions::Run(positions), Err(&error));
    }

    /// Resolves the records at `positions`. The ids in `result` are in the same order.
    fn resolve(&self, positions: Positions, result: Result<&[RecordId], &Error>) {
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
enum Positions {
    Run(Range<usize>),
    List(Vec<u32>),
}

impl Positions {
    fn len(&self) -> usize {
        match self {
            Positions::Run(run) => run.len(),
            Positions::List(list) => list.len(),
        }
    }

    fn push(&mut self, position: usize) {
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
    fn split_off(&mut self, count: usize) -> Positions {
        match self {
            Positions::Run(run) => {
                let others = run.start + count..run.end;
                run.end = others.start;
                Positions::Run(others)
            }
            Positions::List(list) => Positions::List(list.split_off(count)),
        }
    }

    fn iter(&self) -> impl Iterator<Item = usize> + '_ {
        let (run, list) = match self {
            Positions::Run(run) => (run.clone(), &[][..]),
            Positions::List(list) => (0..0, list.as_slice()),
        };
        run.chain(list.iter().map(|at| *at as usize))
    }

    /// Returns the positions as contiguous ranges.
    fn runs(&self) -> impl Iterator<Item = Range<usize>> + '_ {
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

#[derive(Debug)]
enum Waiter {
    Singles(ReceiptGroup),
    Many(Arc<Call>, Positions),
}

impl Waiter {
    fn records(&self) -> usize {
        match self {
            Waiter::Singles(group) => group.records(),
            Waiter::Many(_, positions) => positions.len(),
        }
    }

    fn split_off(&mut self, records: usize) -> Waiter {
        match self {
            Waiter::Singles(group) => Waiter::Singles(group.split_off(records)),
            Waiter::Many(call, positions) => Waiter::Many(call.clone(), positions.split_off(records)),
        }
    }

    fn tag(&self) -> u64 {
        match self {
            Waiter::Singles(_) => 0,
            Waiter::Many(call, _) => call.tag,
        }
    }
}

/// The waiters for the records of one batch, in batch order.
#[derive(Debug, Default)]
pub(super) struct Waiters(Vec<Waiter>);

impl Waiters {
    /// Creates a list with capacity for `waiters`.
    pub fn with_capacity(waiters: usize) -> Self {
        Waiters(Vec::with_capacity(waiters))
    }

    /// The number of waiters. One waiter can stand for many records.
    pub fn count(&self) -> usize {
        self.0.len()
    }

    /// Returns a receipt for the batch's next record.
    pub fn push_one(&mut self) -> Receipt {
        if let Some(Waiter::Singles(group)) = self.0.last_mut() {
            return group.issue();
        }
        let mut group = ReceiptGroup::default();
        let receipt = group.issue();
        self.0.push(Waiter::Singles(group));
        receipt
    }

    /// Registers the batch's next record as `position` of `call`. `handle` supplies a clone of `call` if
    /// needed.
    pub fn push_many(&mut self, call: &Arc<Call>, position: usize, mut handle: impl FnMut() -> Arc<Call>) {
        if let Some(Waiter::Many(last, positions)) = self.0.last_mut()
            && Arc::ptr_eq(last, call)
        {
            positions.push(position);
            return;
        }
        // Construct in place: `push` would copy the value, stalling the CPU until earlier writes complete.
        let waiters = self.0.len() + 1;
        self.0.resize_with(waiters, || Waiter::Many(handle(), Positions::Run(position..position + 1)));
    }

    /// Prefetches the last waiter.
    pub fn touch(&self) -> usize {
        match self.0.last() {
            Some(Waiter::Many(_, positions)) => positions.len(),
            Some(Waiter::Singles(_)) | None => 0,
        }
    }

    /// Keeps the waiters of the first `records` records, and returns the others.
    pub fn split_off(&mut self, mut records: usize) -> Waiters {
        let (mut others, mut kept) = (Vec::new(), 0);
        for waiter in &mut self.0 {
            if records == 0 {
                break;
            }
            if waiter.records() > records {
                others.push(waiter.split_off(records));
            }
            records -= waiter.records();
            kept += 1;
        }
        others.extend(self.0.drain(kept..));
        Waiters(others)
    }

    /// Returns the latest deadline of the callers, or `None` if one has no deadline.
    pub fn end(&self) -> Option<Instant> {
        let mut last = None;
        for waiter in &self.0 {
            match waiter {
                Waiter::Singles(_) => return None,
                Waiter::Many(call, _) => last = last.max(Some(call.end?)),
            }
        }
        last
    }

    /// Returns the calls that the records came from, in batch order.
    pub fn parts(&self) -> Vec<BatchPart> {
        let mut parts = Vec::with_capacity(self.0.len());
        for waiter in &self.0 {
            match waiter {
                Waiter::Singles(group) => {
                    parts.extend((0..group.records()).map(|_| BatchPart { tag: 0, positions: 0..1 }));
                }
                Waiter::Many(call, positions) => {
                    parts.extend(positions.runs().map(|positions| BatchPart { tag: call.tag, positions }));
                }
            }
        }
        parts
    }

    /// Notifies all waiters. The caller has checked that `result` holds one id per record.
    ///
    /// A failure is registered in `unseen` under the shard id that comes with it.
    pub fn resolve(&mut self, result: Result<&[RecordId], &Error>, unseen: Option<(&UnseenFailures, u64)>) {
        // Prefetch the calls together instead of taking one cache miss after another.
        black_box(self.0.iter().map(Waiter::tag).fold(0, u64::wrapping_add));
        let mut rest = result;
        for waiter in self.0.drain(..) {
            let (count, per_receipt) = match &waiter {
                Waiter::Singles(group) => (group.records(), 1),
                Waiter::Many(_, positions) => (positions.len(), positions.len()),
            };
            let registered;
            let mine = match rest {
                Ok(ids) => {
                    let (mine, others) = ids.split_at(count.min(ids.len()));
                    rest = Ok(others);
                    Ok(mine)
                }
                Err(error) => {
                    registered =
                        unseen.map(|(unseen, shard)| unseen.add(error, Some(shard), count, per_receipt));
                    Err(registered.as_ref().unwrap_or(error))
                }
            };
            match waiter {
                Waiter::Singles(group) => group.resolve(mine),
                Waiter::Many(call, positions) => call.resolve(positions, mine),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    fn id(batch_index: u32) -> RecordId {
        RecordId { shard_id: 1, batch_id: 2, batch_index }
    }

    #[tokio::test]
    async fn a_call_spread_over_batches_completes_once_with_everything_in_order() {
        let (done, receipt) = many_receipt(6);
        let call = Call::new(6, 0, done);
        let (mut first, mut second) = (Waiters::default(), Waiters::default());
        for position in 0..6 {
            if position % 2 == 0 { &mut first } else { &mut second }
                .push_many(&call, position, || call.clone());
        }
        drop(call);
        second.resolve(Err(&closed()), None);
        first.resolve(Ok(&[id(0), id(1), id(2)]), None);
        let outcome = receipt.await;
        assert_eq!(outcome.ids, [Some(id(0)), None, Some(id(1)), None, Some(id(2)), None]);
        let failed: Vec<_> = outcome.errors.iter().map(|(range, _)| range.clone()).collect();
        assert_eq!(failed, [1..2, 3..4, 5..6]);
        assert_eq!(outcome.into_result().unwrap_err().kind(), ErrorKind::Closed);
    }

    #[tokio::test]
    async fn receipts_and_calls_share_a_batch() {
        let (done, many) = many_receipt(3);
        let call = Call::new(3, 7, done);
        let mut waiters = Waiters::default();
        waiters.push_many(&call, 0, || call.clone());
        let one = waiters.push_one();
        waiters.push_many(&call, 1, || call.clone());
        waiters.push_many(&call, 2, || call.clone());
        let parts: Vec<_> = waiters.parts().into_iter().map(|part| (part.tag, part.positions)).collect();
        assert_eq!(parts, [(7, 0..1), (0, 0..1), (7, 1..3)]);
        waiters.resolve(Ok(&[id(0), id(1), id(2), id(3)]), None);
        assert_eq!(one.await.unwrap(), id(1));
        assert_eq!(many.await.into_result().unwrap(), [id(0), id(2), id(3)]);
    }

    #[tokio::test]
    async fn dropped_call_fails_unresolved_records_as_closed() {
        let (done, many) = many_receipt(3);
        let call = Call::new(3, 7, done);
        call.fail(1..2, Error::new(ErrorKind::InvalidArgument, "append"));
        drop(call);
        let outcome = many.await;
        let kinds: Vec<_> = outcome.errors.iter().map(|(range, e)| (range.clone(), e.kind())).collect();
        assert_eq!(
            kinds,
            [(0..1, ErrorKind::Closed), (1..2, ErrorKind::InvalidArgument), (2..3, ErrorKind::Closed)]
        );
        let one = Waiters::default().push_one();
        assert_eq!(one.await.unwrap_err().kind(), ErrorKind::Closed);
    }

    #[tokio::test]
    async fn batch_deadline_is_the_latest_of_its_callers() {
        let now = Instant::now();
        let call = |seconds| Call::until(Some(now + Duration::from_secs(seconds)), 1, 0, many_receipt(1).0);
        let mut waiters = Waiters::default();
        assert_eq!(waiters.end(), None);
        for seconds in [2, 5, 3] {
            let call = call(seconds);
            waiters.push_many(&call, 0, || call.clone());
        }
        assert_eq!(waiters.end(), Some(now + Duration::from_secs(5)));
        let with_min_timeout = Call::new(1, 0, many_receipt(1).0);
        waiters.push_many(&with_min_timeout, 0, || with_min_timeout.clone());
        assert_eq!(waiters.end(), None);
    }

    #[test]
    fn a_completion_that_panics_is_contained() {
        complete(Box::new(|_| panic!("in user code")), AppendOutcome::default());
    }
}
