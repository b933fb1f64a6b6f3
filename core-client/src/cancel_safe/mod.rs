//! Batches for callers that may have stopped waiting when one arrives.

mod source;
#[cfg(test)]
mod tests;

use crate::{
    error::{Error, Result},
    lock::Mutex,
    reader::{PolledReader, Reader, StreamPosition},
    record::ReceivedBatch,
};
use source::{OnArrival, Source};
use std::{collections::VecDeque, fmt, pin::pin, sync::Arc, time::Duration};
use tokio::{
    sync::{Notify, OwnedMutexGuard},
    time::{Instant, timeout_at},
};

/// How long a batch may be on its way to its caller before the next call goes on without waiting for it.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(5);

/// Gives the batches of a [`Reader`], a [`PolledReader`], a [`Consumer`](crate::Consumer) or a
/// [`PushQuery`](crate::bindings::PushQuery) to callers outside of Rust.
///
/// Between the moment the client gives a batch and the moment a caller in another language has it, the caller may have stopped
/// waiting: its time was over, or its process is gone. Such a batch comes with the next call, in order; so does the error that
/// ended everything, which is told once.
///
/// Cheap to clone; clones take turns.
#[derive(Clone)]
pub struct CancelSafe<S> {
    source: S,
    state: Arc<DeliveryState>,
}

/// What a source gave: up to as many batches as were asked for.
type PullResult = Result<Vec<ReceivedBatch>>;

/// What is handed out, whatever the source.
#[derive(Default)]
struct DeliveryState {
    returned: Mutex<Returned>,
    batch_returned: Notify,
    /// Held from before the source is asked until what it gave has arrived or came back: otherwise a later call could overtake a
    /// batch that comes back. Calls get it in their order.
    turn: Arc<tokio::sync::Mutex<()>>,
    in_flight: Mutex<Option<InFlight>>,
    /// Behind what has arrived; `None` for a source without positions.
    position: Option<Mutex<StreamPosition>>,
    on_arrival: Option<OnArrival>,
}

/// What the caller of this turn has been given and has not confirmed. The turn is kept here, where the next call can end it.
struct InFlight {
    number: u64,
    since: Instant,
    _turn: OwnedMutexGuard<()>,
}

#[derive(Default)]
struct Returned {
    /// By number.
    queue: VecDeque<(u64, PullResult)>,
    /// Number of what the source gives next: batches are counted, and so are errors.
    next: u64,
    closed: bool,
}

impl DeliveryState {
    /// Waits until what was given before has arrived or came back, but for a lost caller no longer than [`DELIVERY_TIMEOUT`].
    async fn turn(&self) -> OwnedMutexGuard<()> {
        let mut turn = pin!(self.turn.clone().lock_owned());
        loop {
            let since = self.in_flight.lock().as_ref().map_or_else(Instant::now, |given| given.since);
            if let Ok(taken) = timeout_at(since + DELIVERY_TIMEOUT, &mut turn).await {
                return taken;
            }
            // Its turn goes to the call that has waited longest.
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

    /// What came back first, as far as it was asked for.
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
            let place = returned.queue.partition_point(|(other, _)| *other < number);
            returned.queue.insert(place, (number, given));
            drop(returned);
            self.batch_returned.notify_one();
        }
    }
}

impl<S: Source> CancelSafe<S> {
    /// Hands out what `source` gives from now on. Nothing else should ask it for batches.
    pub fn new(source: S) -> Self {
        let position = source.position().map(Mutex::new);
        let on_arrival = source.on_arrival();
        CancelSafe {
            source,
            state: Arc::new(DeliveryState { position, on_arrival, ..DeliveryState::default() }),
        }
    }

    /// The reader or consumer.
    pub fn source(&self) -> &S {
        &self.source
    }

    /// The next batch, which came back or which the source gives. Dropping the future loses nothing.
    ///
    /// Calls are served one after the other: until a batch has [arrived](PendingDelivery::arrived), the next call waits, for at most five
    /// seconds where its caller is never heard of again.
    pub async fn next(&self) -> PendingDelivery {
        self.hand(1).await
    }

    /// As [`next`](Self::next), for up to so many batches: a reader gives those that it has received already, a consumer one.
    pub async fn read(&self, max_batches: u32) -> PendingDelivery {
        self.hand(max_batches).await
    }

    async fn hand(&self, max_batches: u32) -> PendingDelivery {
        let max_batches = max_batches.max(S::LEAST);
        let turn = self.state.turn().await;
        let (number, given) = loop {
            // A number that the source refuses is refused.
            let limit = usize::try_from(max_batches).unwrap_or(usize::MAX);
            if let Some(given) = (limit > 0).then(|| self.state.take_back(limit)).flatten() {
                break given;
            }
            tokio::select! {
                biased;
                () = self.state.batch_returned.notified() => {}
                given = self.source.pull(max_batches) => break (self.state.number(&given), given),
            }
        };
        let comes_again = match &given {
            Ok(batches) => !batches.is_empty(),
            Err(error) => S::is_reported_once(error),
        };
        *self.state.in_flight.lock() = Some(InFlight { number, since: Instant::now(), _turn: turn });
        PendingDelivery { given: Some(given), comes_again, number, state: self.state.clone() }
    }

    /// Forgets what came back, now and later. Call it before the source is closed.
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
    /// Behind every batch that has arrived. The reader's own position is ahead while a batch is on its way.
    pub fn position(&self) -> StreamPosition {
        self.state.position()
    }
}

impl CancelSafe<Reader> {
    /// Behind every batch that has arrived. The reader's own position is ahead while a batch is on its way.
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

/// What [`CancelSafe::next`] gives, on its way to the caller. Dropped without having [arrived](Self::arrived), it comes with the
/// next call.
#[must_use = "dropped, it goes to the next caller"]
pub struct PendingDelivery {
    given: Option<PullResult>,
    comes_again: bool,
    number: u64,
    state: Arc<DeliveryState>,
}

impl PendingDelivery {
    /// The batches. None mean the end of a reader or consumer, and that a polled reader found nothing.
    ///
    /// # Errors
    /// What the source failed with.
    pub fn result(&self) -> Result<&[ReceivedBatch], &Error> {
        match &self.given {
            Some(Ok(batches)) => Ok(batches),
            Some(Err(error)) => Err(error),
            None => Ok(&[]),
        }
    }

    /// The caller has it: it counts as read. A caller that can ask for the position before this is called needs
    /// [`deliver`](Self::deliver).
    pub fn arrived(self) {
        // The outcome was looked at on its way.
        let _ = self.take();
    }

    /// Lets `send` give it to the caller and say whether the caller has it. The position of the reader can be asked for only after
    /// that, so a caller that does so at once is told the place behind this batch.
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

    /// The same, for a caller that takes it here.
    ///
    /// # Errors
    /// What the source failed with.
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
    for last in batches.iter().filter_map(|batch| batch.ids().last()) {
        position.advance(*last);
    }
}

impl Drop for PendingDelivery {
    fn drop(&mut self) {
        if let Some(given) = self.given.take().filter(|_| self.comes_again) {
            self.state.put_back(self.number, given);
        }
        // Unless this caller was taken for lost, and another has the turn.
        let turn = self.state.in_flight.lock().take_if(|given| given.number == self.number);
        drop(turn);
    }
}

impl fmt::Debug for PendingDelivery {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PendingDelivery").field("result", &self.result()).finish_non_exhaustive()
    }
}
