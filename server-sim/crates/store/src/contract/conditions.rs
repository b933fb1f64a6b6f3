//! Contract tests for appends under a condition.

use super::{Subject, batch, read_all, stamped, texts, with_shard};
use crate::condition::{AppendCondition, KeyCondition};
use crate::{Appended, Lsn, Result, StampError, StoreError};
use futures::future::join_all;

pub fn unused_after(lsn: Lsn, fingerprints: &[u32]) -> AppendCondition {
    AppendCondition {
        keys: KeyCondition::UnusedAfter(lsn, fingerprints.into()),
        ..AppendCondition::default()
    }
}

pub fn is_conflict(outcome: &Result<Appended>) -> bool {
    matches!(outcome, Err(StoreError::Conflict { .. }))
}

pub async fn a_key_after_the_checked_position_is_a_conflict(subject: Subject) {
    let log = with_shard(&subject).await;
    let start = log.tail(1).unwrap();
    let plain = log.append(1, batch("plain")).await.unwrap().lsn;
    let keyed = log.append_if(1, batch("keyed"), unused_after(start, &[1, 2])).await.unwrap().lsn;
    assert!(is_conflict(&log.append_if(1, batch("refused"), unused_after(plain, &[3, 2])).await));
    assert!(log.keyless_through(1, start).unwrap() < keyed);
    let last = log.append(1, batch("plain")).await.unwrap().lsn;
    assert_eq!(log.keyless_through(1, keyed), Ok(last));
    log.append_if(1, batch("again"), unused_after(keyed, &[3, 2])).await.unwrap();
    assert_eq!(texts(&read_all(&*log, 1).await.1), ["plain", "keyed", "plain", "again"]);
}

pub async fn one_of_concurrent_batches_with_a_key_is_stored(subject: Subject) {
    let log = with_shard(&subject).await;
    let start = log.tail(1).unwrap();
    let outcomes =
        join_all((1..=20).map(|own| log.append_if(1, batch("a"), unused_after(start, &[own, 0])))).await;
    assert_eq!(outcomes.iter().filter(|outcome| is_conflict(outcome)).count(), 19);
    assert_eq!(texts(&read_all(&*log, 1).await.1), ["a"]);
}

pub async fn a_repeated_stamp_takes_precedence_over_the_keys(subject: Subject) {
    let log = with_shard(&subject).await;
    let keys = unused_after(log.tail(1).unwrap(), &[1]);
    let append = |sequence, condition| log.append_if(1, stamped("a", 7, 0, sequence), condition);
    assert!(is_conflict(&append(3, AppendCondition::ONLY_REPEAT).await));
    let first = append(0, keys.clone()).await.unwrap();
    for condition in [keys, AppendCondition::ONLY_REPEAT] {
        assert_eq!(append(0, condition.clone()).await, Ok(Appended { repeat: true, ..first }));
        assert!(is_conflict(&append(1, condition).await));
    }
    assert!(!append(1, AppendCondition::default()).await.unwrap().repeat);
}

pub async fn skipped_sequences_need_no_batch_and_stay_closed(subject: Subject) {
    let log = with_shard(&subject).await;
    let append = |sequence: u64, skipped_sequences| {
        let condition = AppendCondition { skipped_sequences, ..AppendCondition::default() };
        log.append_if(1, stamped(sequence.to_string(), 7, 0, sequence), condition)
    };
    assert_eq!(append(2, 1).await, Err(StampError::Expired.into()));
    append(2, 2).await.unwrap();
    assert_eq!(append(5, 1).await, Err(StampError::Gap { expected: 3, got: 5 }.into()));
    join_all([append(5, 2), append(6, 0), append(7, 4)]).await;
    assert!(append(5, 2).await.unwrap().repeat);
    assert!(matches!(append(4, 1).await, Err(StoreError::Stamp(StampError::TooOld { .. }))));
    assert_eq!(texts(&read_all(&*log, 1).await.1), ["2", "5", "6", "7"]);
}
