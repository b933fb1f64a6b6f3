//! Cancel-safe batch delivery, for callers that may stop waiting while a batch is in transit.

mod source;
#[cfg(test)]
mod tests;

use crate::{
    error::{Error, Result},
    lock::Mutex,
    reader::{PolledReader, Reader, StreamPosition},
    record::ReceivedBatch,
};
use source::OnArrival;
pub(crate) use source::Source;
use std::{collections::VecDeque, fmt, pin::pin, sync::Arc, time::Duration};
use tokio::{
    sync::{Notify, OwnedMutexGuard},
    time::{Instant, timeout_at},
};

/// Maximum time that the next call waits for the previous caller to confirm its delivery.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(5);

/// Delivers batches to callers in other languages without losing any when a call is cancelled.
///
/// The source is a [`Reader`], a [`PolledReader`], a [`Consumer`](crate::Consumer) or a
/// [`PushQuery`](crate::bindings::PushQuery).
///
/// A caller can time out or exit after the source has returned a batch but before the batch reaches the caller. The
/// next call then returns that batch, in order. The same applies to a terminal error of a consumer, which reports it
/// only once.
///
/// Cloning is cheap. Calls on all clones are served one at a time.
#[derive(Clone)]
pub struct CancelSafe<S> {
    source: S,
    state: Arc<DeliveryState>,
}

/// The result of one pull from a source.
type PullResult = Result<Vec<ReceivedBatch>>;

/// The delivery state that is independent of the type of source.
#[derive(Default)]
struct DeliveryState {
    returned: Mutex<Returned>,
    batch_returned: Notify,
    /// Held from before a pull until its result is confirmed or returned, so that a later call cannot overtake a
    /// returned batch. Calls acquire it in FIFO order.
    pull_lock: Arc<tokio::sync::Mutex<()>>,
    in_flight: Mutex<Option<InFlight>>,
    /// The position after the last confirmed batch. `None` if the source has no positions.
    position: Option<Mutex<StreamPosition>>,
    on_arrival: Option<OnArrival>,
}

/// The current unconfirmed delivery. It holds the turn, so that the next call can release it after a timeout.
struct InFlight {
    number: u64,
    since: Instant,
    _pull_guard: OwnedMutexGuard<()>,
}

#[derive(Default)]
struct Returned {
    /// Sorted by sequence number.
    queue: VecDeque<(u64, PullResult)>,
    /// Sequence number of the next result from the source. Both batches and errors are numbered.
    next: u64,
    closed: bool,
}

impl DeliveryState {
    /// Waits until the previous delivery is confirmed or returned, or has exceeded [`DELIVERY_TIMEOUT`].
    async fn pull_lock(&self) -> OwnedMutexGuard<()> {
        let mut pull_lock = pin!(self.pull_lock.clone().lock_owned());
        loop {
            let since = self.in_flight.lock().as_ref().map_or_else(Instant::now, |given| given.since);
            if let Ok(taken) = timeout_at(since + DELIVERY_TIMEOUT, &mut pull_lock).await {
                return taken;
            }
            // Releasing the turn wakes the call that has waited longest.
            let lost = self.in_flight.lock().take_if(|given| given.since.elapsed() >= DELIVERY_TIMEOUT);
            drop(lost);
        }
    }

    fn note_arrival(&self, batches: &[ReceivedBatch]) {
        if let Some(on_arrival) = &self.on_arrival {
            batches.iter().for_each(on_arrival);
        }
    }

    fn number(&self, given: &PullResult) -> u64 {
        let mut returned = self.returned.lock();
        let number = returned.next;
        returned.next += given.as_ref().map_or(1, |batches| batches.len().max(1)) as u64;
        number
    }

    /// Takes the oldest returned result, limited to `max_batches`.
    fn take_back(&self, max_batches: usize) -> Option<(u64, PullResult)> {
        let mut returned = self.returned.lock();
        let (number, mut first) = returned.queue.pop_front()?;
        if let Ok(batches) = &mut first
            && batches.len() > max_batches
        {
            let rest = batches.split_off(max_batches);
            returned.queue.push_front((number + max_batches as u64, Ok(rest)));
        }
        Some((number, first))
    }

    fn put_back(&self, number: u64, given: PullResult) {
        let mut returned = self.returned.lock();
        if !returned.closed {
            let index = returned.queue.partition_point(|(other, _)| *other < number);
            returned.queue.insert(index, (number, given));
            drop(returned);
            self.batch_returned.notify_one();
        }
    }
}

impl<S: Source> CancelSafe<S> {
    /// Wraps `source`. Do not read batches from it in any other way afterwards.
    pub fn new(source: S) -> Self {
        let position = source.position().map(Mutex::new);
        let on_arrival = source.on_arrival();
        CancelSafe {
            source,
            state: Arc::new(DeliveryState { position, on_arrival, ..DeliveryState::default() }),
        }
    }

    /// Returns the wrapped source.
    pub fn source(&self) -> &S {
        &self.source
    }

    /// Returns the next batch: an undelivered one if there is one, otherwise a new one from the source. Cancel-safe.
    ///
    /// Calls are served one at a time. The next call waits until this batch has [arrived](PendingDelivery::arrived)
    /// or is dropped, for at most five seconds.
    pub async fn next(&self) -> PendingDelivery {
        self.hand(1).await
    }

    /// Like [`next`](Self::next), for up to `max_batches` batches. A reader returns those that it has already
    /// received; a consumer returns one.
    pub async fn read(&self, max_batches: u32) -> PendingDelivery {
        self.hand(max_batches).await
    }

    /// Like [`next`](Self::next), but returns `None` if no record arrives within `limit`. That time also ends the wait
    /// for a full batch.
    pub async fn next_within(&self, limit: Duration) -> Option<PendingDelivery> {
        let next = tokio::time::timeout(limit, self.next()).await;
        next.ok().or_else(|| self.unfilled())
    }

    /// Returns the records that wait for a full batch, unless they would overtake others.
    fn unfilled(&self) -> Option<PendingDelivery> {
        let pull_lock = self.state.pull_lock.clone().try_lock_owned().ok()?;
        if !self.state.returned.lock().queue.is_empty() {
            return None;
        }
        let given = self.source.pull_unfilled().transpose()?.map(|batch| vec![batch]);
        Some(self.deliver(self.state.number(&given), given, pull_lock))
    }

    async fn hand(&self, max_batches: u32) -> PendingDelivery {
        let max_batches = max_batches.max(S::LEAST);
        let pull_lock = self.state.pull_lock().await;
        let (number, given) = loop {
            // Pass a limit of 0 on to the source, which rejects it.
            let limit = usize::try_from(max_batches).unwrap_or(usize::MAX);
            if let Some(given) = (limit > 0).then(|| self.state.take_back(limit)).flatten() {
                if given.1.iter().flatten().all(|batch| self.source.is_valid(batch)) {
                    break given;
                }
                continue;
            }
            tokio::select! {
                biased;
                () = self.state.batch_returned.notified() => {}
                given = self.source.pull(max_batches) => break (self.state.number(&given), given),
            }
        };
        self.deliver(number, given, pull_lock)
    }

    fn deliver(&self, number: u64, given: PullResult, pull_lock: OwnedMutexGuard<()>) -> PendingDelivery {
        let is_redelivered = match &given {
            Ok(batches) => !batches.is_empty(),
            Err(error) => S::is_reported_once(error),
        };
        *self.state.in_flight.lock() =
            Some(InFlight { number, since: Instant::now(), _pull_guard: pull_lock });
        PendingDelivery { given: Some(given), is_redelivered, number, state: self.state.clone() }
    }

    /// Discards undelivered batches, including those returned later. Call it before closing the source.
    pub fn close(&self) {
        let left = {
            let mut returned = self.state.returned.lock();
            returned.closed = true;
            std::mem::take(&mut returned.queue)
        };
        drop(left);
    }
}

impl CancelSafe<PolledReader> {
    /// Returns the position after the last batch that arrived. The reader's own position is ahead while a batch is
    /// in transit.
    pub fn position(&self) -> StreamPosition {
        self.state.position()
    }
}

impl CancelSafe<Reader> {
    /// Returns the position after the last batch that arrived. The reader's own position is ahead while a batch is
    /// in transit.
    pub fn position(&self) -> StreamPosition {
        self.state.position()
    }
}

impl DeliveryState {
    fn position(&self) -> StreamPosition {
        self.position.as_ref().map(|position| position.lock().clone()).unwrap_or_default()
    }
}

impl<S> fmt::Debug for CancelSafe<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CancelSafe")
            .field("returned", &self.state.returned.lock().queue.len())
            .finish_non_exhaustive()
    }
}

/// A result of [`CancelSafe::next`] that is in transit to the caller. If it is dropped before it has
/// [arrived](Self::arrived), the next call returns it again.
#[must_use = "if dropped, the result goes to the next caller"]
pub struct PendingDelivery {
    given: Option<PullResult>,
    is_redelivered: bool,
    number: u64,
    state: Arc<DeliveryState>,
}

impl PendingDelivery {
    /// Returns the batches. An empty slice means that a reader or consumer has ended, or that a polled reader found
    /// nothing.
    ///
    /// # Errors
    /// The source's error.
    pub fn result(&self) -> Result<&[ReceivedBatch], &Error> {
        match &self.given {
            Some(Ok(batches)) => Ok(batches),
            Some(Err(error)) => Err(error),
            None => Ok(&[]),
        }
    }

    /// Confirms that the caller has the result, which then counts as read. Use [`deliver`](Self::deliver) if the
    /// caller could query the position before this is called.
    pub fn arrived(self) {
        // The caller has already seen the result.
        let _ = self.take();
    }

    /// Calls `send` to pass the result to the caller, and confirms the delivery if `send` returns true.
    ///
    /// The position is locked meanwhile, so a caller that queries it immediately gets the position after this batch.
    pub fn deliver(mut self, send: impl FnOnce(&PendingDelivery) -> bool) {
        let state = self.state.clone();
        let mut position = state.position.as_ref().map(Mutex::lock);
        if send(&self)
            && let Some(Ok(batches)) = self.given.take()
        {
            state.note_arrival(&batches);
            if let Some(position) = &mut position {
                advance(position, &batches);
            }
        }
    }

    /// Confirms the delivery and returns the batches.
    ///
    /// # Errors
    /// The source's error.
    pub fn take(mut self) -> Result<Vec<ReceivedBatch>> {
        let given = self.given.take().unwrap_or_else(|| Ok(Vec::new()));
        self.state.note_arrival(given.as_deref().unwrap_or_default());
        if let (Ok(batches), Some(position)) = (&given, &self.state.position) {
            advance(&mut position.lock(), batches);
        }
        given
    }
}

fn advance(position: &mut StreamPosition, batches: &[ReceivedBatch]) {
    for last in batches.iter().flat_map(ReceivedBatch::last_ids) {
        position.advance(last);
    }
}

impl Drop for PendingDelivery {
    fn drop(&mut self) {
        if let Some(given) = self.given.take().filter(|_| self.is_redelivered) {
            self.state.put_back(self.number, given);
        }
        // Release the turn, unless this delivery timed out and another call holds it.
        let pull_lock = self.state.in_flight.lock().take_if(|given| given.number == self.number);
        drop(pull_lock);
    }
}

impl fmt::Debug for PendingDelivery {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PendingDelivery").field("result", &self.result()).finish_non_exhaustive()
    }
}
