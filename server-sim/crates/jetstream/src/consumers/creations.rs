//! Repeats the creation of a consumer while the caller waits for one. It performs no I/O itself.

use super::pacer::{Pacer, backoff};
use crate::log::responses::ApiFailure;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use hstream_store::background;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep_until, timeout};
use tokio_util::sync::{CancellationToken, DropGuard};

/// How long a response is awaited, even after the caller has left. A consumer that is created later expires.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);

type Outcome<T> = Result<T, ApiFailure>;

/// The creations of one caller. Dropping it withdraws the one that is not sent yet.
pub struct Creations<T> {
    pacer: Arc<Pacer>,
    create: Box<dyn Fn() -> BoxFuture<'static, Outcome<T>> + Send + Sync>,
    pending: FuturesUnordered<oneshot::Receiver<Outcome<T>>>,
    /// Cancelled once the newest creation is answered or overdue. The next one waits for that.
    settled: CancellationToken,
    /// The next creation also waits until then.
    not_before: Instant,
    /// The number of creations, except those after which the caller has hurried.
    fruitless: u32,
}

impl<T: Send + 'static> Creations<T> {
    pub(super) fn new<F: Future<Output = Outcome<T>> + Send + 'static>(
        pacer: Arc<Pacer>,
        create: impl Fn() -> F + Send + Sync + 'static,
    ) -> Creations<T> {
        let settled = CancellationToken::new();
        settled.cancel();
        Creations {
            pacer,
            create: Box::new(move || create().boxed()),
            pending: FuturesUnordered::new(),
            settled,
            not_before: Instant::now(),
            fruitless: 0,
        }
    }

    /// Returns the next outcome, and starts creations until there is one. Cancelling it loses nothing.
    pub async fn next(&mut self) -> Outcome<T> {
        loop {
            let may_start = async {
                self.settled.cancelled().await;
                // A timer would round up to the next millisecond.
                if Instant::now() < self.not_before {
                    sleep_until(self.not_before).await;
                }
            };
            tokio::select! {
                biased;
                Some(received) = self.pending.next() => {
                    if let Ok(outcome) = received {
                        return outcome;
                    }
                }
                () = may_start => self.start(),
            }
        }
    }

    /// Omits the pause before the next creation, because the last outcome was progress.
    pub fn hurry(&mut self) {
        self.fruitless = self.fruitless.saturating_sub(1);
        self.not_before = Instant::now();
    }

    /// Returns the first consumer.
    ///
    /// # Errors
    /// A failure while no other creation is pending. Otherwise the last failure after `limit` and the pacer's slack.
    pub async fn first(mut self, limit: Duration) -> Outcome<T> {
        let pacer = Arc::clone(&self.pacer);
        let mut last_failure = ApiFailure::Transient("no answer in time".into());
        let decided = async {
            loop {
                match self.next().await {
                    Err(failure) if !self.pending.is_empty() => last_failure = failure,
                    outcome => return outcome,
                }
            }
        };
        let outcome = pacer.timeout(limit, decided).await;
        outcome.unwrap_or(Err(last_failure))
    }

    fn start(&mut self) {
        let (caller, outcome) = oneshot::channel();
        self.pending.push(outcome);
        self.settled = CancellationToken::new();
        self.fruitless = self.fruitless.saturating_add(1);
        self.not_before = Instant::now() + backoff(self.fruitless);
        let unsettled = self.settled.clone().drop_guard();
        background::spawn(run(Arc::clone(&self.pacer), (self.create)(), caller, unsettled));
    }
}

/// Sends one creation when it is its turn. It outlives the caller, so that a late consumer is measured and deleted.
async fn run<T>(
    pacer: Arc<Pacer>,
    creation: BoxFuture<'static, Outcome<T>>,
    mut caller: oneshot::Sender<Outcome<T>>,
    unsettled: DropGuard,
) {
    let permit = tokio::select! {
        biased;
        () = caller.closed() => return,
        permit = pacer.in_flight.acquire() => permit,
    };
    let sent_at = Instant::now();
    pacer.record_request();
    let mut finished = std::pin::pin!(async {
        let Ok(outcome) = timeout(RESPONSE_TIMEOUT, creation).await else { return };
        if outcome.is_ok() {
            pacer.record_success(sent_at, !caller.is_closed());
        } else {
            pacer.record_failure();
        }
        let _ = caller.send(outcome);
    });
    tokio::select! {
        biased;
        () = &mut finished => return,
        () = pacer.overdue(sent_at) => {}
    }
    drop((permit, unsettled));
    finished.await;
}
