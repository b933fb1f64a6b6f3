//! Tests of batch delivery to callers that cancel.

use super::*;
use crate::error::ErrorKind;
use futures::poll;
use hstreamdb_proto::api;
use rand::{Rng as _, SeedableRng as _, rngs::StdRng};
use std::pin::pin;
use tokio::time::{sleep, timeout};

/// A source that returns numbered batches, then an error, then ends.
struct Numbers {
    next: Mutex<u64>,
    end: u64,
    pause: Duration,
    asked: tokio::sync::Mutex<()>,
}

impl Source for Numbers {
    async fn pull(&self, max_batches: u32) -> Result<Vec<ReceivedBatch>> {
        let _asked = self.asked.try_lock().expect("one call asks at a time");
        sleep(self.pause).await;
        let mut next = self.next.lock();
        let first = *next;
        *next = match first {
            first if first < self.end => self.end.min(first + u64::from(max_batches)),
            first => self.end.max(first) + 1,
        };
        match first {
            first if first < self.end => Ok((first..*next).map(batch).collect()),
            first if first == self.end => Err(Error::new(ErrorKind::NotFound, "read")),
            _ => Ok(Vec::new()),
        }
    }

    fn is_reported_once(_: &Error) -> bool {
        true
    }

    fn position(&self) -> Option<StreamPosition> {
        Some(StreamPosition::new())
    }
}

fn batch(batch_id: u64) -> ReceivedBatch {
    let received = api::ReceivedRecord {
        record_ids: vec![api::RecordId { shard_id: 1, batch_id, batch_index: 0 }],
        record: Some(api::BatchedRecord { batch_size: 1, ..Default::default() }),
    };
    ReceivedBatch::from_wire(received, 1000).unwrap()
}

fn numbers(end: u64, pause: Duration) -> CancelSafe<Numbers> {
    CancelSafe::new(Numbers { next: Mutex::new(0), end, pause, asked: Default::default() })
}

fn ids(handed: &PendingDelivery) -> Vec<u64> {
    handed.result().unwrap().iter().map(|batch| batch.ids()[0].batch_id).collect()
}

#[tokio::test(start_paused = true)]
async fn batches_arrive_once_and_in_order_despite_cancellations() {
    for seed in 0..50 {
        let mut random = StdRng::seed_from_u64(seed);
        let source = numbers(60, Duration::from_millis(3));
        let mut got = Vec::new();
        let error = loop {
            let wanted = random.random_range(1..4);
            let wait = Duration::from_millis(random.random_range(0..8));
            // The caller cancels before a batch is available, or while it is in transit.
            let Ok(handed) = timeout(wait, source.hand(wanted)).await else { continue };
            if random.random_range(0..3) == 0 {
                continue;
            }
            assert_eq!(source.state.position().last_read(1).map(|id| id.batch_id), got.last().copied());
            match handed.take() {
                Ok(batches) => {
                    assert!((1..=wanted as usize).contains(&batches.len()), "seed {seed}");
                    got.extend(batches.iter().map(|batch| batch.ids()[0].batch_id));
                }
                Err(error) => break error,
            }
        };
        assert_eq!(got, (0..60).collect::<Vec<_>>(), "seed {seed}");
        assert_eq!(error.kind(), ErrorKind::NotFound);
        assert!(source.next().await.take().unwrap().is_empty(), "the error is told once");
    }
}

#[tokio::test(start_paused = true)]
async fn next_call_waits_for_an_in_flight_batch_until_the_timeout() {
    let source = numbers(10, Duration::ZERO);
    let first = source.next().await;
    let mut second = pin!(source.next());
    assert!(poll!(&mut second).is_pending());
    drop(first);
    assert_eq!(ids(&second.await), [0], "it came back");
    assert_eq!(ids(&source.read(0).await), [0], "a reader gives one at least");

    let lost = source.next().await;
    let started = Instant::now();
    let third = source.next().await;
    assert_eq!((ids(&lost), ids(&third)), (vec![0], vec![1]));
    assert!(
        started.elapsed() >= DELIVERY_TIMEOUT
            && started.elapsed() < 2 * DELIVERY_TIMEOUT + Duration::from_secs(1)
    );
    third.arrived();
    let started = Instant::now();
    source.next().await.arrived();
    assert_eq!(started.elapsed(), Duration::ZERO, "it is waited for once");
    drop(lost);
    assert_eq!(ids(&source.next().await), [0], "it was heard of again");
}

#[tokio::test(start_paused = true)]
async fn slow_source_does_not_trigger_the_delivery_timeout() {
    let source = numbers(10, 4 * DELIVERY_TIMEOUT);
    let (first, second) = tokio::join!(
        async {
            let handed = source.next().await;
            let got = ids(&handed);
            sleep(DELIVERY_TIMEOUT / 2).await;
            handed.arrived();
            got
        },
        async { ids(&source.next().await) }
    );
    assert_eq!((first, second), (vec![0], vec![1]));
}

#[tokio::test(start_paused = true)]
async fn calls_stay_in_order_with_a_slow_source() {
    let source = numbers(10, DELIVERY_TIMEOUT * 13 / 10);
    let call = async |after| {
        sleep(Duration::from_secs(after)).await;
        let handed = source.next().await;
        let got = ids(&handed);
        handed.arrived();
        got
    };
    assert_eq!(tokio::join!(call(0), call(1), call(2)), (vec![0], vec![1], vec![2]));
}

#[tokio::test(start_paused = true)]
async fn late_confirmation_does_not_reorder_batches() {
    let source = numbers(10, Duration::ZERO);
    let lost = source.next().await;
    let mut second = pin!(source.next());
    assert!(poll!(&mut second).is_pending());
    sleep(DELIVERY_TIMEOUT / 2).await;
    let mut third = pin!(source.next());
    assert!(poll!(&mut third).is_pending());
    let second = second.await;
    assert_eq!(ids(&second), [1]);
    lost.arrived();
    assert!(poll!(&mut third).is_pending(), "another batch is on its way");
    drop(second);
    assert_eq!(ids(&third.await), [1]);

    let (lost, late) = (source.next().await, source.next().await);
    assert_eq!((ids(&lost), ids(&late)), (vec![1], vec![2]));
    drop(lost);
    drop(late);
    assert_eq!(ids(&source.next().await), [1]);
}

#[tokio::test]
async fn batch_dropped_after_close_is_not_put_back() {
    let source = numbers(10, Duration::ZERO);
    let in_flight = source.next().await;
    source.close();
    drop(in_flight);
    assert_eq!(ids(&source.next().await), [1]);
}

#[tokio::test]
async fn position_includes_a_batch_as_soon_as_it_is_delivered() {
    let source = numbers(3, Duration::ZERO);
    for last in 0..3 {
        let (state, (begun, has_begun)) = (source.state.clone(), std::sync::mpsc::channel());
        let mut asking = None;
        source.next().await.deliver(|_| {
            asking = Some(std::thread::spawn(move || {
                begun.send(()).unwrap();
                state.position()
            }));
            has_begun.recv().is_ok()
        });
        let position = asking.unwrap().join().unwrap();
        assert_eq!(position.last_read(1).map(|id| id.batch_id), Some(last));
    }
    source.next().await.deliver(|_| false);
    assert!(source.next().await.result().is_err(), "what was not delivered comes again");
}
