//! Tests of the withdrawal of unsent appends.

use super::{
    CallOutcome, check,
    model::{Faults, Model, named_producer, producer, small_batches},
};
use crate::{
    error::ErrorKind,
    producer::{outcome::many_receipt, settings::ProducerSettings},
    record::{Record, RecordBatch},
};
use futures::FutureExt as _;
use rand::{Rng as _, SeedableRng as _, rngs::StdRng};
use std::{ops::Range, sync::atomic::Ordering::SeqCst, time::Duration};
use tokio::time::{Instant, sleep};

const SECOND: Duration = Duration::from_secs(1);

fn numbered(numbers: Range<usize>) -> RecordBatch {
    numbers
        .map(|number| Record::raw(number.to_string()).with_key((number % 5).to_string()))
        .collect::<Vec<_>>()
        .iter()
        .collect()
}

fn stored(model: &Model) -> Vec<usize> {
    model.shards.lock().unwrap()[&1].records.iter().map(|(payload, _)| payload.parse().unwrap()).collect()
}

#[tokio::test(start_paused = true)]
async fn withdrawn_records_leave_their_batches_and_dropped_receipts_do_not() {
    for stamps in [true, false] {
        let model = Model::new(1, 1, Faults::default(), stamps);
        let producer = producer(&model, small_batches());
        model.down.store(true, SeqCst);
        let mut receipts: Vec<_> =
            (0..12).map(|n| producer.try_append(Record::raw(n.to_string())).unwrap()).collect();
        sleep(SECOND).await;
        for number in [1, 4, 5, 6, 7, 11] {
            assert!(producer.withdraw(&receipts[number]));
            let error = (&mut receipts[number]).now_or_never().unwrap().unwrap_err();
            assert_eq!((error.kind(), error.may_have_been_applied()), (ErrorKind::Cancelled, false));
        }
        receipts.truncate(3);
        model.down.store(false, SeqCst);
        producer.flush().await.unwrap();
        assert_eq!(stored(&model), [0, 2, 3, 8, 9, 10]);
        assert!(!producer.withdraw(&receipts[2]));
        assert_eq!(receipts.remove(2).await.unwrap().batch_index, 1);
        let report = producer.close_unlogged(SECOND).await;
        assert_eq!((report.acknowledged, report.failed), (6, 6));
        assert!(producer.unseen_failures().take().is_none());
    }
}

#[tokio::test(start_paused = true)]
async fn a_withdrawn_post_frees_the_producer_during_the_outage() {
    let model = Model::new(1, 3, Faults::default(), true);
    let producer = producer(&model, ProducerSettings { flow_control_records: 200, ..small_batches() });
    model.down.store(true, SeqCst);
    let (done, outcome) = many_receipt(300);
    let posted = producer.post(numbered(0..300), done);
    sleep(10 * SECOND).await;
    let start = Instant::now();
    assert!(posted.withdraw());
    producer.flush().await.unwrap();
    assert_eq!(outcome.await.into_result().unwrap_err().kind(), ErrorKind::Cancelled);
    assert_eq!((start.elapsed(), producer.pending().records), (Duration::ZERO, 0));
}

#[tokio::test(start_paused = true)]
async fn withdrawals_are_truthful_under_network_faults_and_other_records_are_stored_in_order() {
    let mut answers = [0, 0];
    for seed in 0..40 {
        let faults = Faults {
            connect_fails: 40,
            request_lost: 5,
            answer_lost: 5,
            late: 5,
            slow: 30,
            ..Faults::default()
        };
        let (model, mut random) = (Model::new(seed, 2, faults, true), StdRng::seed_from_u64(seed));
        let producer = producer(&model, small_batches());
        let (mut calls, mut reported) = (Vec::new(), Vec::new());
        for first in (0..120).step_by(3) {
            calls.push((first, producer.append_many(numbered(first..first + 3)).await.unwrap(), false));
            sleep(Duration::from_millis(random.random_range(0..40))).await;
            if let Some((_, receipt, is_withdrawn)) = calls.iter_mut().nth_back(random.random_range(0..4)) {
                *is_withdrawn |= producer.withdraw_many(receipt);
                answers[usize::from(*is_withdrawn)] += 1;
            }
        }
        for (first, receipt, is_withdrawn) in calls {
            let outcome = receipt.await;
            assert!(outcome.ids.iter().all(|id| id.is_none() == is_withdrawn), "seed {seed}: {outcome:?}");
            reported.push(CallOutcome { first, outcome });
        }
        sleep(10 * SECOND).await;
        check(&model, &reported, true, &format!("seed {seed}"));
    }
    assert!(answers.iter().all(|count| *count > 100), "{answers:?}");
}

#[tokio::test(start_paused = true)]
async fn a_named_producer_stores_nothing_after_a_withdrawn_record() {
    for seed in 0..100 {
        let faults = Faults { slow: 100, ..Faults::default() };
        let (model, withdrawn) = (Model::new(seed, 1, faults, true), seed as usize % 12);
        let producer = named_producer(&model, small_batches());
        let append = |number: u64| producer.append_with_sequence(Record::raw(number.to_string()), number);
        let receipts = futures::future::try_join_all((0..12).map(append)).await.unwrap();
        assert!(producer.withdraw(&receipts[withdrawn]));
        assert_eq!(append(12).await.unwrap_err().kind(), ErrorKind::FailedPrecondition);
        let results = futures::future::join_all(receipts).await;
        let acknowledged = results.iter().filter(|result| result.is_ok()).count();
        // The whole batch fails if a later one has overtaken it, which cannot happen to the last batch.
        assert!(
            acknowledged == withdrawn || (withdrawn < 8 && acknowledged == withdrawn / 4 * 4),
            "{results:?}"
        );
        assert_eq!(stored(&model), Vec::from_iter(0..acknowledged), "seed {seed}");
        assert_eq!(producer.last_sequence(), (acknowledged as u64).checked_sub(1));
    }
}
