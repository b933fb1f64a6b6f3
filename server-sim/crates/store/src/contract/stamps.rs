//! Contract tests for exactly-once appends and fencing.

use super::super::StampError;
use super::*;
use crate::named_producer;
use futures::future::join_all;

fn refused(outcome: Result<Appended>) -> StampError {
    match outcome {
        Err(StoreError::Stamp(refused)) => refused,
        other => panic!("not a refusal: {other:?}"),
    }
}

pub async fn duplicate_append_returns_the_original_ids(subject: Subject) {
    let log = with_shard(&subject).await;
    let first = log.append(1, stamped("a", 5, 0, 0)).await.unwrap();
    let second = log.append(1, stamped("b", 5, 0, 1)).await.unwrap();
    assert!(!first.repeat && !second.repeat);
    for (sequence, stored) in [(0, first), (1, second), (0, first)] {
        let again = NewBatch { records: 9, ..stamped("again", 5, 0, sequence) };
        assert_eq!(log.append(1, again).await, Ok(Appended { repeat: true, ..stored }));
    }
    assert_eq!(texts(&read_all(&*log, 1).await.1), ["a", "b"]);
}

pub async fn repeats_that_arrive_together_are_stored_once(subject: Subject) {
    let log = with_shard(&subject).await;
    let appends = (0..100).map(|number| log.append(1, stamped("x", 5, 0, number / 5)));
    let answers: Vec<Appended> =
        join_all(appends).await.into_iter().map(|answer| answer.expect("appends")).collect();
    for group in answers.chunks(5) {
        assert!(group.iter().all(|answer| answer.lsn == group[0].lsn));
        assert_eq!(group.iter().filter(|answer| !answer.repeat).count(), 1);
    }
    assert_eq!(read_all(&*log, 1).await.1.len(), 20);
}

pub async fn out_of_sequence_stamps_are_refused(subject: Subject) {
    let log = with_shard(&subject).await;
    assert_eq!(refused(log.append(1, stamped("x", 5, 0, 3)).await), StampError::Expired);
    log.append(1, stamped("a", 5, 0, 0)).await.unwrap();
    let gap = refused(log.append(1, stamped("x", 5, 0, 2)).await);
    assert_eq!(gap, StampError::Gap { expected: 1, got: 2 });
    let window = hstreamdb_proto::metadata::PRODUCER_WINDOW;
    for sequence in 1..=window + 2 {
        log.append(1, stamped("y", 5, 0, sequence)).await.unwrap();
    }
    let old = refused(log.append(1, stamped("x", 5, 0, 1)).await);
    assert_eq!(old, StampError::TooOld { oldest: 2, got: 1 });
    assert_eq!(read_all(&*log, 1).await.1.len() as u64, window + 3);
}

pub async fn a_higher_epoch_fences_lower_ones(subject: Subject) {
    let log = with_shard(&subject).await;
    log.append(1, stamped("a", 5, 3, 0)).await.unwrap();
    log.append(1, stamped("b", 5, 4, 0)).await.unwrap();
    let fenced = refused(log.append(1, stamped("x", 5, 3, 1)).await);
    assert_eq!(fenced, StampError::Fenced { current: 4, got: 3 });
    log.append(1, stamped("c", 5, 4, 1)).await.unwrap();
    assert_eq!(texts(&read_all(&*log, 1).await.1), ["a", "b", "c"]);
}

pub async fn stamps_outlive_their_batches(subject: Subject) {
    let log = with_shard(&subject).await;
    let stored = log.append(1, stamped("a", 5, 0, 0)).await.unwrap();
    log.trim(1, u64::MAX).await.unwrap();
    assert_eq!(log.append(1, stamped("a", 5, 0, 0)).await, Ok(Appended { repeat: true, ..stored }));
    log.append(1, stamped("b", 5, 0, 1)).await.unwrap();
    assert_eq!(texts(&read_all(&*log, 1).await.1), ["b"]);
}

pub async fn fence_refuses_lower_epochs_and_is_invisible_to_readers(subject: Subject) {
    let log = with_shard(&subject).await;
    let before = log.tail(1);
    log.fence(1, 5, 3).await.unwrap();
    assert_eq!((log.tail(1), log.trim_point(1)), (before, Ok(FIRST_LSN)));
    let stored = log.append(1, stamped("a", 5, 3, 0)).await.unwrap();
    log.append(1, stamped("b", 6, 0, 0)).await.unwrap();
    let last = log.append(1, stamped("c", 5, 3, 1)).await.unwrap();
    let mut watch = log.watch_tail(1).unwrap();
    for _ in 0..2 {
        log.fence(1, 5, 4).await.unwrap();
    }
    assert_eq!((log.tail(1), watch.latest()), (Ok(last.lsn), last.lsn));
    assert_eq!(
        refused(log.append(1, stamped("x", 5, 3, 2)).await),
        StampError::Fenced { current: 4, got: 3 }
    );
    let taken = log.fence(1, 5, 2).await;
    assert_eq!(taken, Err(StoreError::Stamp(StampError::Fenced { current: 4, got: 2 })));
    // Other producers are unaffected, and the new epoch can append.
    log.append(1, stamped("d", 6, 0, 1)).await.unwrap();
    log.append(1, stamped("e", 5, 4, 0)).await.unwrap();
    // Fencing also works in a fully trimmed shard.
    log.trim(1, u64::MAX).await.unwrap();
    log.fence(1, 5, 5).await.unwrap();
    assert_eq!(
        refused(log.append(1, stamped("x", 5, 4, 1)).await),
        StampError::Fenced { current: 5, got: 4 }
    );
    log.append(1, stamped("f", 5, 5, 0)).await.unwrap();
    let (gaps, batches) = read_all(&*log, 1).await;
    assert_eq!((gaps.len(), texts(&batches)), (1, vec!["f".to_owned()]));
    assert!(log.read(1, stored.lsn, ALL).await.unwrap().batches.len() == 1);
    log.delete_shards(&[1]).await.unwrap();
    not_found(log.fence(1, 5, 6).await);
}

fn named(text: &str, record_sequence: u64, epoch: u32, sequence: u64) -> NewBatch {
    stamped(text, named_producer::id_of(3) | u128::from(record_sequence), epoch, sequence)
}

/// Returns the epoch and record sequence number of each named producer in shard 1.
async fn named_positions(log: &dyn LogStore) -> Vec<(u32, u64)> {
    let positions = log.named_positions(1).await.unwrap();
    positions.iter().map(|position| (position.epoch, position.sequence)).collect()
}

pub async fn a_named_producer_keeps_its_last_sequence_number(subject: Subject) {
    let log = with_shard(&subject).await;
    log.append(1, stamped("unnamed", 5, 0, 0)).await.unwrap();
    assert_eq!(named_positions(&*log).await, []);
    log.fence(1, named_producer::id_of(3), 1).await.unwrap();
    let first = log.append(1, named("a", 17, 1, 0)).await.unwrap();
    log.append(1, named("b", u64::MAX - 1, 1, 1)).await.unwrap();
    assert_eq!(log.append(1, named("a", 17, 1, 0)).await, Ok(Appended { repeat: true, ..first }));
    log.trim(1, u64::MAX).await.unwrap();
    log.fence(1, named_producer::id_of(3), 2).await.unwrap();
    assert_eq!(named_positions(&*log).await, [(1, u64::MAX - 1)]);
    let fenced = refused(log.append(1, named("x", u64::MAX, 1, 2)).await);
    assert_eq!(fenced, StampError::Fenced { current: 2, got: 1 });
    log.append(1, named("c", u64::MAX, 2, 0)).await.unwrap();
    assert_eq!(named_positions(&*log).await, [(2, u64::MAX)]);
    log.delete_shards(&[1]).await.unwrap();
    not_found(log.named_positions(1).await);
}

pub async fn a_position_after_a_fence_includes_the_batches_in_flight(subject: Subject) {
    let log = with_shard(&subject).await;
    let mut stored = 0;
    for epoch in 1..=10 {
        log.fence(1, named_producer::id_of(3), epoch).await.unwrap();
        let appends = join_all((0..20).map(|at| log.append(1, named("x", stored + at + 1, epoch, at))));
        let take_over = async {
            log.fence(1, named_producer::id_of(3), epoch + 1).await.unwrap();
            named_positions(&*log).await
        };
        let (_, positions) = tokio::join!(biased; appends, take_over);
        stored = positions.first().map_or(0, |(_, sequence)| *sequence);
        log.catch_up(&[1]).await.unwrap();
        assert_eq!(read_all(&*log, 1).await.1.len() as u64, stored, "epoch {epoch}");
    }
}
