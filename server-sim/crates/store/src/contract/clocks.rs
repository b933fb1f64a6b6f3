//! Contract tests for clocks that are temporarily wrong.

use super::*;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

const DAY: u64 = 86_400_000;

/// Returns the real time. An engine may compare it with the time of its servers.
fn now() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).expect("the clock is set").as_millis() as u64
}

/// Returns a real time that is later than all earlier ones.
async fn later() -> u64 {
    let before = now();
    while now() == before {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    now()
}

/// Appends with the clock set to the real time.
async fn append_now(subject: &Subject, text: &'static str) -> Appended {
    subject.at(later().await);
    subject.log.append(1, batch(text)).await.expect("appends")
}

pub async fn fast_clock_does_not_affect_the_times_of_later_batches(subject: Subject) {
    let log = with_shard(&subject).await;
    let began = now();
    let before = append_now(&subject, "before").await;
    subject.at(later().await + 3650 * DAY);
    let ahead = log.append(1, batch("ahead")).await.unwrap();
    let after = [append_now(&subject, "after").await, append_now(&subject, "later").await];
    subject.at(now());
    let right = began..=now();
    assert!(after.iter().all(|after| right.contains(&after.time_ms)), "{after:?} in {right:?}");
    assert!(before.time_ms < after[0].time_ms && after[0].time_ms < after[1].time_ms);

    log.catch_up(&[1]).await.unwrap();
    assert_eq!(log.find_time(1, before.time_ms).await, Ok(before.lsn));
    assert_eq!(log.find_time(1, before.time_ms + 1).await, Ok(ahead.lsn), "it came behind that");
    assert_eq!(log.find_time(1, after[1].time_ms).await, Ok(after[1].lsn));
    assert_eq!(log.find_time(1, after[1].time_ms + 1).await, Ok(after[1].lsn + 1), "nothing is younger");
    let lag = log.lag(1, before.lsn).unwrap();
    assert_eq!(lag.records, 3);
    assert!(lag.oldest_ms.is_some_and(|oldest_ms| right.contains(&oldest_ms)), "{lag:?} in {right:?}");
    assert_eq!(texts(&read_all(&*log, 1).await.1), ["before", "ahead", "after", "later"]);
}

pub async fn slow_clock_does_not_make_earlier_batches_look_older(subject: Subject) {
    let log = with_shard(&subject).await;
    let before = append_now(&subject, "before").await;
    subject.at(now() - DAY);
    log.append(1, batch("behind")).await.unwrap();
    let after = append_now(&subject, "after").await;
    for (time_ms, found) in [(0, before.lsn), (before.time_ms, before.lsn), (after.time_ms, after.lsn)] {
        assert_eq!(log.find_time(1, time_ms).await, Ok(found), "{time_ms}");
    }
}
