//! Tests of when partly filled batches are sent.

use super::model::{Faults, Model, producer};
use crate::{
    producer::settings::ProducerSettings,
    record::{Record, RecordBatch},
};
use std::{sync::atomic::Ordering::SeqCst, time::Duration};
use tokio::time::{Instant, sleep};

fn numbered(count: usize) -> RecordBatch {
    let mut batch = RecordBatch::default();
    (0..count).for_each(|number| batch.push("", number.to_string().as_bytes()));
    batch
}

/// The model network has no latency, so all elapsed time is batching delay.
#[tokio::test(start_paused = true)]
async fn awaited_appends_are_sent_without_batching_delay() {
    let narrow = ProducerSettings {
        batch_max_age: Some(Duration::MAX),
        flow_control_records: 1,
        ..ProducerSettings::default()
    };
    for honours_stamps in [true, false] {
        let model = Model::new(1, 3, Faults::default(), honours_stamps);
        let (by_default, full) =
            (producer(&model, ProducerSettings::default()), producer(&model, narrow.clone()));
        let started = Instant::now();
        for number in 0..50 {
            let record = || Record::raw("1").with_key(format!("key{number}"));
            by_default.append(record()).await.unwrap().await.unwrap();
            by_default.append_many(numbered(10)).await.unwrap().await.into_result().unwrap();
            drop(by_default.append(record()).await.unwrap());
            by_default.flush().await.unwrap();
            // Each append waits for the capacity of the previous one, whose batch has no other reason to be
            // sent.
            drop(full.append(record()).await.unwrap());
        }
        assert_eq!(started.elapsed(), Duration::ZERO);
        by_default.close(Duration::from_secs(1)).await.unwrap();
        full.close(Duration::from_secs(1)).await.unwrap();
        assert_eq!(started.elapsed(), Duration::ZERO);
    }
}

#[tokio::test(start_paused = true)]
async fn records_accumulate_while_their_shard_has_a_batch_in_flight() {
    let model = Model::new(1, 1, Faults { slow: 100, ..Faults::default() }, true);
    let producer = producer(&model, ProducerSettings::default());
    let mut receipts = vec![producer.append(Record::raw("0")).await.unwrap()];
    for _ in 0..20 {
        tokio::task::yield_now().await;
    }
    assert_eq!(model.appends.load(SeqCst), 1, "nothing was in flight");
    receipts.extend((1..500).map(|number| producer.try_append(Record::raw(number.to_string())).unwrap()));
    for receipt in receipts {
        receipt.await.unwrap();
    }
    assert_eq!(model.appends.load(SeqCst), 2, "one record, and all that came until it was stored");
}

#[tokio::test(start_paused = true)]
async fn an_idle_shard_sends_a_call_whole_and_full_batches_never_wait() {
    let model = Model::new(1, 1, Faults { hangs: 100, ..Faults::default() }, true);
    let settings = ProducerSettings { batch_max_records: 10, ..ProducerSettings::default() };
    let producer = producer(&model, settings);
    let mut sent = 0;
    // The remainder of the second call waits for the responses to the first.
    for (records, batches) in [(25, 3), (15, 1), (5, 1), (3, 0)] {
        drop(producer.append_many(numbered(records)).await.unwrap());
        sleep(Duration::from_millis(1)).await;
        sent += batches;
        assert_eq!(model.appends.load(SeqCst), sent, "after {records} records");
    }
}
