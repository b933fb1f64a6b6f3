//! Tests the pace of creations against a model of the servers, on the simulated clock.

use super::pacer::MAX_IN_FLIGHT;
use super::{Creations, Pacer};
use crate::log::responses::ApiFailure;
use futures::future::join_all;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, sleep_until};

const TIMEOUT: Duration = Duration::from_secs(4);
const FAST: Duration = Duration::from_millis(5);
const SLOW: Duration = Duration::from_secs(1);
/// The number of streams that a node follows.
const STREAMS: u32 = 10;

/// What happens to a request.
enum Fate {
    /// It takes this long, after all earlier ones that were queued.
    Queued(Duration),
    /// It takes this long, and delays no other.
    Late(Duration),
    Lost,
    Refused,
}

struct Servers {
    pacer: Arc<Pacer>,
    /// Decides by the number of the request, from 0.
    fate: Box<dyn Fn(u32) -> Fate + Send + Sync>,
    requests: Mutex<u32>,
    busy_until: Mutex<Instant>,
    /// Each consumer is a clone of this.
    consumer: Arc<()>,
}

impl Servers {
    fn new(fate: impl Fn(u32) -> Fate + Send + Sync + 'static) -> Arc<Servers> {
        Arc::new(Servers {
            pacer: Arc::default(),
            fate: Box::new(fate),
            requests: Mutex::new(0),
            busy_until: Mutex::new(Instant::now()),
            consumer: Arc::new(()),
        })
    }

    fn requests(&self) -> u32 {
        *self.requests.lock()
    }

    async fn respond(self: Arc<Self>) -> Result<Arc<()>, ApiFailure> {
        let number = self.requests();
        *self.requests.lock() += 1;
        let answered_at = match (self.fate)(number) {
            Fate::Queued(cost) => {
                let mut busy_until = self.busy_until.lock();
                *busy_until = Instant::now().max(*busy_until) + cost;
                *busy_until
            }
            Fate::Late(latency) => Instant::now() + latency,
            Fate::Lost => Instant::now() + Duration::from_secs(3600),
            Fate::Refused => return Err(ApiFailure::Transient("refused".into())),
        };
        let consumer = Arc::clone(&self.consumer);
        sleep_until(answered_at).await;
        Ok(consumer)
    }

    fn creations(self: &Arc<Self>) -> Creations<Arc<()>> {
        let servers = Arc::clone(self);
        Creations::new(Arc::clone(&self.pacer), move || Arc::clone(&servers).respond())
    }

    /// Lets each of several callers obtain consumers one after another, with retries. Returns the time taken.
    async fn serve(self: &Arc<Self>, callers: u32, consumers_each: u32) -> Duration {
        let began = Instant::now();
        let caller = |_| async move {
            for _ in 0..consumers_each {
                while self.creations().first(TIMEOUT).await.is_err() {}
            }
        };
        join_all((0..callers).map(caller)).await;
        began.elapsed()
    }
}

#[tokio::test(start_paused = true)]
async fn fast_servers_get_no_surplus_creation_and_no_longer_timeouts() {
    let servers = Servers::new(|_| Fate::Queued(FAST));
    assert_eq!(servers.serve(STREAMS, 3).await, 3 * STREAMS * FAST);
    assert_eq!(servers.requests(), 3 * STREAMS);
    assert_eq!(servers.pacer.slack(), Duration::ZERO);
}

#[tokio::test(start_paused = true)]
async fn slow_servers_get_few_surplus_creations_which_are_deleted() {
    for cost in [SLOW / 4, SLOW, 2 * SLOW] {
        let servers = Servers::new(move |_| Fate::Queued(cost));
        let needed = 5 * STREAMS;
        let took = servers.serve(STREAMS, 5).await;
        assert!(servers.requests() <= needed * 3 / 2, "{} requests of {cost:?}", servers.requests());
        assert!(took <= needed * cost * 3 / 2, "{took:?} for requests of {cost:?}");
        sleep(Duration::from_secs(60)).await;
        assert_eq!(Arc::strong_count(&servers.consumer), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn a_frozen_peer_delays_creations_only_briefly() {
    let servers =
        Servers::new(|number: u32| if number.is_multiple_of(3) { Fate::Lost } else { Fate::Queued(FAST) });
    let first = servers.serve(1, 1).await;
    assert!(first < Duration::from_millis(600), "{first:?}");
    let start = servers.serve(STREAMS, 3).await;
    assert!(start < Duration::from_secs(1), "{start:?}");
    assert_eq!(servers.pacer.slack(), Duration::ZERO);
}

#[tokio::test(start_paused = true)]
async fn a_peer_that_resumes_does_not_lengthen_timeouts() {
    let servers = Servers::new(|number| Fate::Late(if number == 0 { 10 * SLOW } else { FAST }));
    servers.serve(1, 1).await;
    sleep(11 * SLOW).await;
    assert_eq!(servers.pacer.slack(), Duration::ZERO);
}

#[tokio::test(start_paused = true)]
async fn an_outage_gets_few_creations_and_is_not_prolonged() {
    let outage_secs: u32 = 60;
    let outage = Duration::from_secs(outage_secs.into());
    let end = Instant::now() + outage;
    let servers = Servers::new(move |_| if Instant::now() < end { Fate::Lost } else { Fate::Queued(FAST) });
    let took = servers.serve(STREAMS, 1).await;
    assert!(took < outage + Duration::from_millis(1500), "{took:?}");
    assert!(servers.requests() < (MAX_IN_FLIGHT + 1) * outage_secs, "{}", servers.requests());
}

#[tokio::test(start_paused = true)]
async fn timeouts_grow_with_the_latency_until_it_is_forgotten() {
    let servers = Servers::new(|_| Fate::Late(SLOW));
    let (outcome, _) = tokio::join!(servers.pacer.timeout(2 * SLOW, sleep(5 * SLOW)), servers.serve(1, 1));
    assert_eq!(outcome, Some(()));
    sleep(Duration::from_secs(30)).await;
    assert_eq!(servers.pacer.timeout(2 * SLOW, sleep(5 * SLOW)).await, None);
}

#[tokio::test(start_paused = true)]
async fn a_refusal_decides_only_if_no_other_creation_is_pending() {
    let refusing = Servers::new(|_| Fate::Refused);
    assert!(refusing.creations().first(TIMEOUT).await.is_err());
    assert_eq!(refusing.requests(), 1);
    let busy = Servers::new(|number| if number == 0 { Fate::Late(3 * SLOW) } else { Fate::Refused });
    assert!(busy.creations().first(TIMEOUT).await.is_ok());
}
