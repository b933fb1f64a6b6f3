//! Tests of key routing with a stale shard map.

use super::model::{Faults, Model, producer, producer_with_map, shard_map, small_batches};
use crate::{
    error::ErrorKind,
    producer::{WhenFull, settings::ProducerSettings},
    record::{Record, RecordBatch},
    routing::ShardMap,
};
use std::{sync::atomic::Ordering::SeqCst, time::Duration};

#[tokio::test(start_paused = true)]
async fn recreated_stream_fails_stale_appends_and_accepts_new_ones() {
    let model = Model::new(1, 2, Faults::default(), true);
    let producer = producer_with_map(&model, small_batches(), shard_map(2, 50));
    let lost = producer.append(Record::raw("1").with_key("a")).await.unwrap().await.unwrap_err();
    assert_eq!(lost.kind(), ErrorKind::Routing);
    assert!(!lost.may_have_been_applied(), "{lost}");
    let id = producer.append(Record::raw("2").with_key("a")).await.unwrap().await.unwrap();
    assert_eq!(id.shard_id, 1);
    assert_eq!(model.appends.load(SeqCst), 2, "the stream was asked at once instead of trying again");
}

#[tokio::test(start_paused = true)]
async fn a_stream_that_is_gone_is_not_found() {
    let model = Model::new(1, 0, Faults::default(), true);
    let producer = producer_with_map(&model, small_batches(), shard_map(1, 50));
    let lost = producer.append(Record::raw("1")).await.unwrap().await.unwrap_err();
    assert_eq!(lost.kind(), ErrorKind::NotFound, "{lost}");
    assert!(!lost.may_have_been_applied());
    assert_eq!(model.appends.load(SeqCst), 1);
}

#[tokio::test(start_paused = true)]
async fn a_node_that_does_not_know_the_shard_yet_is_asked_again() {
    let model = Model::new(1, 1, Faults::default(), true);
    model.ignorant.store(3, SeqCst);
    let producer = producer(&model, small_batches());
    producer.append(Record::raw("1")).await.unwrap().await.unwrap();
    assert_eq!(model.appends.load(SeqCst), 4);
}

/// A shard that does not know the producer reports it as expired for any batch but the first.
#[tokio::test(start_paused = true)]
async fn batches_that_overtake_the_first_one_still_succeed() {
    for seed in 0..300 {
        let model = Model::new(
            seed,
            1,
            Faults { answer_lost: 20, slow: 40, slow_answer: 40, ..Faults::default() },
            true,
        );
        let producer = producer(&model, small_batches());
        let records: Vec<_> = (0..12).map(|number| Record::raw(number.to_string())).collect();
        let outcome = producer.append_many(records.iter().collect()).await.unwrap().await;
        assert!(outcome.errors.is_empty(), "seed {seed}: {:?}", outcome.errors);
    }
}

/// Nodes learn of a recreated stream at different times, so its shards can appear, vanish and reappear.
#[tokio::test(start_paused = true)]
async fn append_to_a_returned_shard_is_not_treated_as_a_duplicate() {
    let model = Model::new(1, 1, Faults::default(), true);
    let producer = producer(&model, small_batches());
    producer.append(Record::raw("1")).await.unwrap().await.unwrap();
    model.ignorant.store(1, SeqCst);
    model.outdated.store(1, SeqCst);
    for payload in ["2", "3"] {
        let error = producer.append(Record::raw(payload)).await.unwrap().await.unwrap_err();
        assert_eq!((error.kind(), error.may_have_been_applied()), (ErrorKind::Routing, false), "{error}");
    }
    producer.append(Record::raw("4")).await.unwrap().await.unwrap();
    let shards = model.shards.lock().unwrap();
    let stored: Vec<_> = shards[&1].records.iter().map(|(payload, _)| payload.as_str()).collect();
    assert_eq!(stored, ["1", "4"]);
}

#[tokio::test(start_paused = true)]
async fn listed_but_unknown_shard_exhausts_the_retries() {
    let model = Model::new(1, 1, Faults::default(), true);
    model.ignorant.store(u32::MAX, SeqCst);
    let producer = producer(&model, small_batches());
    let error = producer.append(Record::raw("1")).await.unwrap().await.unwrap_err();
    assert_eq!((error.kind(), error.tries()), (ErrorKind::Unavailable, 5), "{error}");
    assert!(!error.may_have_been_applied());
}

#[tokio::test(start_paused = true)]
async fn many_removed_shards_need_few_lookups() {
    let model = Model::new(1, 2, Faults::default(), true);
    let producer = producer_with_map(&model, small_batches(), shard_map(64, 50));
    let records: Vec<_> = (0..500).map(|n| Record::raw("x").with_key(format!("key{n}"))).collect();
    let outcome = producer.append_many(records.iter().collect()).await.unwrap().await;
    assert!(outcome.errors.iter().all(|(_, error)| error.kind() == ErrorKind::Routing));
    assert_eq!(outcome.errors.iter().map(|(range, _)| range.len()).sum::<usize>(), 500);
    assert!(model.lookups.load(SeqCst) <= 2, "{} questions", model.lookups.load(SeqCst));
    assert_eq!(producer.pending().records, 0);
}

/// Returns a map that does not cover the upper half of the hash range, which contains the empty key.
fn half() -> ShardMap {
    ShardMap::new([(1, 0..=u128::MAX / 2)]).unwrap()
}

#[tokio::test(start_paused = true)]
async fn key_without_a_shard_triggers_a_lookup() {
    let model = Model::new(1, 2, Faults::default(), true);
    let single = producer_with_map(&model, small_batches(), half());
    assert_eq!(single.append(Record::raw("1")).await.unwrap().await.unwrap().shard_id, 2);
    let many = producer_with_map(&model, small_batches(), half());
    let batch: RecordBatch = [Record::raw("2"), Record::raw("3").with_key("a")].iter().collect();
    let ids = many.append_many(batch).await.unwrap().await.into_result().unwrap();
    assert_eq!(ids.iter().map(|id| id.shard_id).collect::<Vec<_>>(), [2, 1]);
    assert_eq!(model.lookups.load(SeqCst), 2);
}

#[tokio::test(start_paused = true)]
async fn appends_of_a_key_without_a_shard_keep_their_order() {
    let model = Model::new(1, 2, Faults::default(), true);
    let producer = producer_with_map(&model, small_batches(), half());
    let append = |payload: &'static str| producer.append(Record::raw(payload));
    let (first, second) = tokio::join!(append("1"), append("2"));
    let (first, second) = tokio::join!(first.unwrap(), second.unwrap());
    assert!(first.unwrap() < second.unwrap());
}

#[tokio::test(start_paused = true)]
async fn try_append_succeeds_after_a_background_shard_lookup() {
    let model = Model::new(1, 2, Faults::default(), true);
    let failing = ProducerSettings { when_full: WhenFull::Fail, ..small_batches() };
    let producer = producer_with_map(&model, failing, half());
    let error = producer.try_append(Record::raw("1")).unwrap_err();
    assert_eq!((error.kind(), error.is_retryable()), (ErrorKind::Routing, true), "{error}");
    tokio::time::sleep(Duration::from_millis(5)).await;
    producer.try_append(Record::raw("2")).unwrap().await.unwrap();
    assert_eq!(producer.pending().records, 0, "the room of what was refused came back");

    let producer = producer_with_map(&model, small_batches(), half());
    let (sender, reported) = tokio::sync::oneshot::channel();
    let batch: RecordBatch = [Record::raw("3"), Record::raw("4").with_key("a")].iter().collect();
    producer.append_now(&batch, Box::new(move |outcome| sender.send(outcome).unwrap())).ok().unwrap();
    let outcome = reported.await.unwrap();
    assert_eq!(outcome.errors[0].0, 0..1);
    assert_eq!(outcome.errors[0].1.kind(), ErrorKind::Routing);
    assert!(outcome.ids[1].is_some());
    producer.try_append(Record::raw("5")).unwrap().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn unroutable_key_is_refused_and_releases_its_capacity() {
    let model = Model::new(1, 0, Faults::default(), true);
    let producer = producer_with_map(&model, small_batches(), half());
    assert_eq!(producer.append(Record::raw("1")).await.unwrap_err().kind(), ErrorKind::NotFound);
    assert_eq!(producer.flush_key("").await.unwrap_err().kind(), ErrorKind::Routing);
    assert_eq!(producer.pending().records, 0);
}
