//! Tests of the scrub's schedule and reports. `damaged_histories` tests which damage it finds.

use super::super::meta::LogKey;
use super::*;
use std::sync::atomic::{AtomicU64, Ordering};

fn paced(scrub_bytes_per_sec: u64) -> EmbeddedOptions {
    EmbeddedOptions { segment_bytes: 1024, serve_damaged: false, scrub_bytes_per_sec, ..options() }
}

/// Opens a store with one segment for each of the batches "<0>" to "<3>".
async fn filled(disk: &FaultDisk, options: EmbeddedOptions) -> EmbeddedStore {
    let store = open_with(disk, options).await.unwrap();
    store.log.create_shards(&[spec(1)]).await.unwrap();
    for number in 0..4 {
        store.log.append(1, batch(format!("<{number}>{}", "x".repeat(1024)))).await.unwrap();
    }
    let is_indexed = async || store.log.shared.segments.without_index().is_empty();
    eventually("the sealed segments have indexes", HANG_TIMEOUT, is_indexed).await;
    store
}

/// Returns the name and the content of the segment with this text, and the position of the text.
fn find(disk: &FaultDisk, text: &str) -> (String, Vec<u8>, usize) {
    let mut names = disk.list().unwrap().into_iter().filter(|name| name.ends_with(".log"));
    let found = names.find_map(|name| {
        let content = disk.content(&name)?;
        let at = content.windows(text.len()).position(|window| window == text.as_bytes())?;
        Some((name, content, at))
    });
    found.unwrap()
}

fn flip(disk: &FaultDisk, text: &str) {
    let (name, mut content, at) = find(disk, text);
    content[at] ^= 1;
    disk.replace(&name, content);
}

async fn wait_for(store: &EmbeddedStore, what: &str, holds: impl Fn(ScrubReport) -> bool) {
    eventually(what, HANG_TIMEOUT, async || holds(store.log.scrub_report().await.unwrap())).await;
}

#[tokio::test]
async fn a_pass_runs_at_the_start_and_after_a_day_and_a_trim_ends_the_damage() {
    let disk = FaultDisk::new();
    let now_ms = Arc::new(AtomicU64::new(1_800_000_000_000));
    let clock = Arc::clone(&now_ms);
    let options = EmbeddedOptions {
        clock: Arc::new(move || clock.load(Ordering::Relaxed)),
        retention_interval: Duration::from_millis(5),
        ..paced(1 << 30)
    };
    let store = filled(&disk, options).await;
    wait_for(&store, "the first pass ends", |report| report.last.is_some()).await;
    flip(&disk, "<3>x");
    now_ms.fetch_add(24 * 3600 * 1000, Ordering::Relaxed);
    wait_for(&store, "the next pass finds the damage", |report| !report.damage.is_empty()).await;
    store.log.trim(1, lsn(3)).await.unwrap();
    assert_eq!(store.log.scrub_report().await.unwrap().damage, []);
}

#[tokio::test]
async fn a_request_and_known_damage_do_not_wait_for_the_rate_limit() {
    let disk = FaultDisk::new();
    filled(&disk, paced(0)).await.close().await;
    flip(&disk, "<2>x");
    // At this rate, the first batch takes longer than the test may.
    let store = open_with(&disk, paced(1)).await.unwrap();
    let has_begun = |report: ScrubReport| report.running.is_some_and(|pass| pass.checked_bytes > 0);
    wait_for(&store, "the first batch is checked", has_begun).await;
    assert_eq!(store.log.scrub_report().await.unwrap().damage, []);
    let report = scrubbed(&*store.log).await.unwrap();
    assert_eq!(report.damage[0].shards, [1]);
    assert!(report.last.unwrap().checked_bytes > 4 * 1024);
    assert!(store.meta.log_value(LogKey::DamagedSegments).unwrap().is_some());

    let store = open_with(&disk.copy(), paced(1)).await.unwrap();
    wait_for(&store, "the damage is found again", |found| found.damage == report.damage).await;
}

#[tokio::test]
async fn a_deleted_file_is_reported_while_its_batches_can_still_be_read() {
    let disk = FaultDisk::new();
    let store = filled(&disk, paced(0)).await;
    let (name, ..) = find(&disk, "<1>x");
    disk.remove(&name).unwrap();
    let report = scrubbed(&*store.log).await.unwrap();
    assert!(matches!(&report.damage[..], [damage] if damage.text.contains(&name)), "{report:?}");
    assert_eq!(read_all(&store.log(), 1).await.1.len(), 4);
}

#[tokio::test]
async fn a_read_error_leaves_a_segment_unchecked_and_is_not_damage() {
    let disk = FaultDisk::new();
    let store = filled(&disk, paced(0)).await;
    disk.crash();
    let report = scrubbed(&*store.log).await.unwrap();
    assert_eq!(report.damage, []);
    assert_eq!(report.last.unwrap().unchecked.len(), 4);
}
