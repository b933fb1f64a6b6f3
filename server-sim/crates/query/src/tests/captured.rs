//! Tests that tables and their followers show whole transactions of a capture source, or have a notice.

use super::bank::{Bank, COMMITS, FOLLOWER, INPUTS, LOGS};
use super::counter_table::Counters;
use super::*;
use hstream_records::is_continued;
use hstreamdb_proto::change::TableState;

async fn play(seed: u64) {
    let (mut chance, mut bank, mut total) = (StdRng::seed_from_u64(seed), Bank::open().await, 4);
    for _ in 0..20 {
        // The batches of the next entry precede this one.
        let entry = bank.seal();
        if chance.random_bool(0.6) {
            bank.begin_transfer().await;
            total += 2;
        } else {
            bank.write(INPUTS[0][0], "x+1").await;
        }
        bank.harness.log.append(COMMITS, entry).await.unwrap();
        match chance.random_range(0..8) {
            run @ 0..=FOLLOWER => bank.restart(run).await,
            3 => assert!(matches!(bank.read(0).await, (a, 0) if a == total || a == total - 2), "seed {seed}"),
            _ => tokio::time::sleep(Duration::from_micros(chance.random_range(0..2000))).await,
        }
    }
    bank.transfer().await;
    bank.expect(total + 2, total + 2, &[]).await;
    let is_fed = async || (last_fed_commit(&*bank.harness.log).await == total + 2).then_some(());
    eventually("the feed has the last commit", HANG_TIMEOUT, is_fed).await;
}

/// Applies the follower's results, and checks the counters at the end of each commit.
async fn last_fed_commit(log: &dyn LogStore) -> u64 {
    let (mut rows, mut last) = (Counters::default(), 0);
    for batch in log
        .read(RESULTS, FIRST_LSN, ReadLimits { max_batches: 1000, max_bytes: 1 << 20 })
        .await
        .unwrap()
        .batches
    {
        Unpacked::open(&batch)
            .unwrap()
            .records()
            .iter()
            .for_each(|text| drop(rows.apply(str::from_utf8(text).unwrap())));
        if !is_continued(&batch) {
            last = rows.get(b"a");
            assert_eq!(last, rows.get(b"b"));
        }
    }
    last
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reads_results_and_commits_of_a_feed_fall_between_transactions_despite_crashes() {
    for round in 0..sample::some_or_all(6, 300) {
        play(sample::seed().wrapping_add(round)).await;
    }
}

#[tokio::test]
async fn neither_an_idle_table_nor_an_unfinished_transaction_delays_the_others() {
    let mut bank = Bank::open().await;
    bank.expect(4, 4, &[]).await;
    let idle_tail = bank.harness.log.tail(LOGS[1]);
    bank.entry.tables[0].state = TableState::Stale;
    bank.write(INPUTS[0][0], "a+1").await;
    bank.commit().await;
    bank.expect(5, 4, &["a"]).await;
    assert_eq!(bank.harness.log.tail(LOGS[1]), idle_tail);
    bank.write(INPUTS[0][1], "a+1").await;
    let entry = bank.seal();
    bank.write(INPUTS[1][0], "b+2").await;
    assert_eq!([bank.read(0).await, bank.read(1).await], [(5, 1), (4, 0)]);
    bank.harness.log.append(COMMITS, entry).await.unwrap();
    bank.expect(6, 4, &["a"]).await;
    bank.entry.tables[0].state = TableState::InSync;
    bank.commit().await;
    assert_eq!(bank.read(1).await, (6, 0));
    bank.expect(6, 6, &[]).await;
}

#[tokio::test]
async fn notices_come_without_records_and_survive_restarts() {
    let mut bank = Bank::open().await;
    bank.entry.tables[1].state = TableState::Failed;
    bank.commit().await;
    bank.expect(4, 4, &["b"]).await;
    bank.restart(1).await;
    bank.restart(FOLLOWER).await;
    bank.write(INPUTS[0][0], "a+1").await;
    bank.commit().await;
    assert_eq!(bank.read(1).await, (4, 1));
    bank.expect(5, 4, &["b"]).await;
}

#[tokio::test]
async fn a_stopped_table_is_left_behind_and_catches_up_without_the_trimmed_entries() {
    let mut bank = Bank::open().await;
    bank.expect(4, 4, &[]).await;
    bank.kill(1).await;
    bank.transfer().await;
    let last = bank.transfer().await;
    bank.is_stopped.store(true, Ordering::Relaxed);
    bank.expect(8, 4, &["b"]).await;
    bank.harness.log.trim(COMMITS, last - 1).await.unwrap();
    bank.is_stopped.store(false, Ordering::Relaxed);
    bank.restart(FOLLOWER).await;
    bank.restart(1).await;
    bank.expect(8, 8, &[]).await;
}

#[tokio::test]
async fn parts_other_writers_and_a_deleted_source_expose_a_transaction_with_a_notice() {
    let mut bank = Bank::open().await;
    let (log, foreign) = (bank.harness.log.clone(), || batch_of(&["b+10".into()]));
    log.append(INPUTS[1][0], foreign()).await.unwrap();
    assert_eq!(bank.read(1).await, (14, 0));
    bank.begin_transfer().await;
    log.append(INPUTS[1][0], foreign()).await.unwrap();
    assert_eq!(bank.read(1).await, (26, 1));
    bank.entry.is_partial = true;
    bank.commit().await;
    assert_eq!(bank.read(0).await, (6, 1));
    bank.entry.is_partial = false;
    bank.transfer().await;
    bank.begin_transfer().await;
    assert_eq!(bank.read(1).await, (28, 0));
    log.delete_shards(&[COMMITS]).await.unwrap();
    assert_eq!(bank.read(1).await, (30, 1));
    log.append(INPUTS[1][0], foreign()).await.unwrap();
    assert_eq!(bank.read(1).await, (40, 0));
}

#[tokio::test]
async fn a_hold_stops_a_table_at_an_entry() {
    let mut bank = Bank::open().await;
    bank.expect(4, 4, &[]).await;
    let held = bank.holds[0].begin().await;
    let allowed = bank.transfer().await;
    bank.transfer().await;
    held.allow(&[(COMMITS, allowed)].into());
    assert_eq!(bank.read(1).await, (8, 0));
    bank.expect(6, 6, &[]).await;
    assert!(held.is_intact());
    drop(held);
    bank.expect(8, 8, &[]).await;
}
