//! Tests of media corruption: altered data is never served, and every loss is reported.

use super::super::frame::HEADER_LEN;
use super::*;
use crate::GapKind;
use proptest::prelude::*;

/// The shard and text of each batch of a small log, in log order.
const BATCHES: [(ShardId, &str); 9] = [
    (1, "alpha"),
    (2, "beta"),
    (1, "gamma"),
    (2, "delta"),
    (1, "epsilon"),
    (1, "zeta"),
    (2, "eta"),
    (1, "theta"),
    (2, "iota"),
];

fn small() -> EmbeddedOptions {
    EmbeddedOptions { segment_bytes: 1024, ..options() }
}

fn expected(shard: ShardId) -> Vec<&'static str> {
    BATCHES.iter().filter(|(of, _)| *of == shard).map(|(_, text)| *text).collect()
}

/// Writes a log without metadata, and closes it cleanly if `close` is set.
async fn written(segment_bytes: u32, close: bool) -> FaultDisk {
    let disk = FaultDisk::new();
    let store = open_with(&disk, EmbeddedOptions { segment_bytes, ..options() }).await.unwrap();
    let log = store.log();
    log.create_shards(&[spec(1), spec(2)]).await.unwrap();
    for (shard, text) in BATCHES {
        log.append(shard, batch(text)).await.unwrap();
    }
    if close {
        store.close().await;
    }
    let disk = disk.copy();
    disk.remove("meta.redb").unwrap();
    disk.copy()
}

/// Asserts that every batch equals the one stored under its LSN.
fn assert_unaltered(shard: ShardId, batches: &[StoredBatch]) {
    let expected = expected(shard);
    for batch in batches {
        let at = usize::try_from(batch.lsn - FIRST_LSN).unwrap();
        assert_eq!(Some(&&*batch.bytes), expected.get(at).map(|text| text.as_bytes()).as_ref());
    }
}

/// Returns the stored batches that were neither read nor reported as a gap.
fn silently_lost(shard: ShardId, gaps: &[Gap], batches: &[StoredBatch]) -> Vec<u64> {
    (0..expected(shard).len() as u64)
        .filter(|n| {
            let reported = gaps
                .iter()
                .any(|gap| gap.kind == GapKind::DataLoss && (gap.from..=gap.to).contains(&lsn(*n)));
            !reported && batches.iter().all(|batch| batch.lsn != lsn(*n))
        })
        .collect()
}

/// Reads a damaged log and returns its unreported losses, or `None` if it does not open.
async fn examine(disk: &FaultDisk) -> Option<Vec<(ShardId, u64)>> {
    let log = match open_log(disk, small()).await {
        Ok(log) => log,
        Err(StoreError::Corrupt(_)) => return None,
        Err(error) => panic!("{error}"),
    };
    let mut lost = Vec::new();
    for shard in [1, 2] {
        if !log.shards().contains(&spec(shard)) {
            return Some(vec![(shard, 0)]);
        }
        let (gaps, batches) = read_all(&log, shard).await;
        assert_unaltered(shard, &batches);
        lost.extend(silently_lost(shard, &gaps, &batches).into_iter().map(|n| (shard, n)));
        // The log accepts new batches and does not reuse LSNs.
        let appended = log.append(shard, batch("new")).await.unwrap();
        assert!(batches.iter().all(|batch| batch.lsn < appended.lsn));
        let chunk = log.read(shard, appended.lsn, ALL).await.unwrap();
        assert_eq!(texts(&chunk.batches), ["new"]);
    }
    Some(lost)
}

fn segments(disk: &FaultDisk) -> Vec<String> {
    disk.list().unwrap().into_iter().filter(|name| name.ends_with(".log")).collect()
}

#[tokio::test]
async fn flipped_bit_anywhere_is_reported_and_never_served() {
    for segment_bytes in [400, 1 << 20] {
        let disk = written(segment_bytes, true).await;
        for name in segments(&disk) {
            let content = disk.content(&name).unwrap();
            let last = name == newest_segment(&disk);
            // The closing snapshot is the last frame; nothing follows that could prove it was durable.
            let end = if last { content.len() - 256 } else { content.len() };
            for at in sample::every(7, 0..content.len()) {
                let mut damaged = content.clone();
                damaged[at] ^= 1 << (at % 8);
                let copy = disk.copy();
                copy.replace(&name, damaged);
                let lost = examine(&copy).await;
                assert!(at >= end || lost.is_none_or(|lost| lost.is_empty()), "{name} at {at}");
            }
        }
    }
}

#[tokio::test]
async fn a_log_cut_anywhere_loses_its_end_only() {
    let disk = written(1 << 20, false).await;
    let name = newest_segment(&disk);
    let content = disk.content(&name).unwrap();
    for len in sample::every(3, 0..content.len()) {
        let copy = disk.copy();
        copy.replace(&name, content[..len].to_vec());
        let Some(lost) = examine(&copy).await else { continue };
        for shard in [1, 2] {
            let of_shard: Vec<u64> = lost.iter().filter(|(of, _)| *of == shard).map(|(_, n)| *n).collect();
            let sent = expected(shard).len() as u64;
            let tail: Vec<u64> = (sent - of_shard.len() as u64..sent).collect();
            assert!(of_shard == tail || of_shard == [0], "cut at {len}: {of_shard:?}");
        }
    }
}

#[tokio::test]
async fn a_damaged_batch_in_the_middle_is_reported_and_the_rest_is_served() {
    let disk = written(1 << 20, false).await;
    let name = newest_segment(&disk);
    let mut content = disk.content(&name).unwrap();
    let at = content.windows(5).position(|window| window == b"gamma").unwrap();
    content[at] ^= 1;
    disk.replace(&name, content);
    let log = open(&disk).await.log();
    let (gaps, batches) = read_all(&log, 1).await;
    assert_eq!(gaps, [Gap { kind: GapKind::DataLoss, from: lsn(1), to: lsn(1) }]);
    assert_eq!(texts(&batches), ["alpha", "epsilon", "zeta", "theta"]);
    assert_eq!(texts(&read_all(&log, 2).await.1), expected(2));
}

#[tokio::test]
async fn batches_lost_after_a_damaged_one_are_reported_and_keep_their_lsns() {
    let disk = written(1 << 20, false).await;
    let name = newest_segment(&disk);
    let mut content = disk.content(&name).unwrap();
    let headers = content.windows(4).enumerate().filter(|(_, window)| *window == b"hsfr");
    let frames: Vec<usize> = headers.map(|(at, _)| at).collect();
    // From the body of "eta" into the header of "theta", the last of shard 1.
    let [.., eta, theta, _] = frames[..] else { panic!("{frames:?}") };
    content[eta + HEADER_LEN..theta + 20].fill(0);
    disk.replace(&name, content);
    assert_eq!(examine(&disk).await, Some(vec![]));
}

#[tokio::test]
async fn log_with_a_damaged_end_accepts_batches_once_a_full_disk_has_room() {
    let disk = written(400, false).await;
    let names = segments(&disk);
    let [.., previous, newest] = &names[..] else { panic!("{names:?}") };
    // The newest segment was never finished, and the end of the one before it is damaged.
    disk.replace(newest, Vec::new());
    let mut content = disk.content(previous).unwrap();
    *content.last_mut().unwrap() ^= 1;
    disk.replace(previous, content);
    let log = open_log(&disk, small()).await.unwrap();
    disk.set_capacity(Some(disk.used()));
    assert!(matches!(log.append(1, batch("refused")).await, Err(StoreError::DiskFull(_))));
    disk.set_capacity(None);
    log.append(1, batch("stored")).await.unwrap();
}

#[tokio::test]
async fn damaged_segment_is_kept_until_all_its_batches_are_trimmed() {
    let disk = FaultDisk::new();
    let log = open_with(&disk, small()).await.unwrap().log();
    log.create_shards(&[spec(1), spec(2)]).await.unwrap();
    let first = newest_segment(&disk);
    log.append(1, batch("precious")).await.unwrap();
    for _ in 0..4 {
        log.append(2, batch(vec![7; 1000])).await.unwrap();
    }
    let disk = disk.crash();
    let mut content = disk.content(&first).unwrap();
    let at = content.windows(8).position(|window| window == b"precious").unwrap();
    content[at] ^= 1;
    disk.replace(&first, content);
    let log = open_with(&disk, EmbeddedOptions { verify_log: true, ..small() }).await.unwrap().log();
    log.trim(2, lsn(3)).await.unwrap();
    assert!(disk.list().unwrap().contains(&first));
    log.trim(1, lsn(0)).await.unwrap();
    assert!(!disk.list().unwrap().contains(&first));
}

#[tokio::test]
async fn referenced_lsns_beyond_the_end_of_the_log_are_not_reused() {
    let disk = FaultDisk::new();
    let log = open(&disk).await.log();
    log.create_shards(&[spec(1)]).await.unwrap();
    log.append(1, batch("left")).await.unwrap();
    let disk = disk.crash();
    let remembered = [(1, lsn(0)), (9, lsn(7)), (1, lsn(3))];
    let strict = EmbeddedOptions { serve_damaged: false, ..options() };
    let refused = open_with(&disk.copy(), strict).await.unwrap().log().outgrow(&remembered).await;
    assert!(matches!(refused, Err(StoreError::Corrupt(_))), "{refused:?}");
    let log = open(&disk).await.log();
    log.outgrow(&remembered).await.unwrap();
    assert_eq!(log.append(1, batch("new")).await.unwrap().lsn, lsn(4));
    for log in [log, open(&disk.copy()).await.log()] {
        let (gaps, batches) = read_all(&log, 1).await;
        assert_eq!(gaps, [Gap { kind: GapKind::DataLoss, from: lsn(1), to: lsn(3) }]);
        assert_eq!(texts(&batches), ["left", "new"]);
    }
}

#[tokio::test]
async fn damage_that_appears_while_running_is_reported_by_the_read() {
    let disk = FaultDisk::new();
    let log = open(&disk).await.log();
    log.create_shards(&[spec(1)]).await.unwrap();
    for text in ["alpha", "beta", "gamma"] {
        log.append(1, batch(text)).await.unwrap();
    }
    let name = newest_segment(&disk);
    let mut content = disk.content(&name).unwrap();
    let at = content.windows(4).position(|window| window == b"beta").unwrap();
    content[at] ^= 1;
    disk.replace(&name, content);
    let (gaps, batches) = read_all(&log, 1).await;
    assert_eq!(gaps, [Gap { kind: GapKind::DataLoss, from: lsn(1), to: lsn(1) }]);
    assert_eq!(texts(&batches), ["alpha", "gamma"]);
}

#[tokio::test]
async fn a_missing_segment_is_a_reported_loss() {
    let disk = written(300, true).await;
    let names = segments(&disk);
    assert!(names.len() >= 3, "{names:?}");
    disk.remove(&names[1]).unwrap();
    assert_eq!(examine(&disk).await, Some(vec![]));
}

#[tokio::test]
async fn payload_bytes_are_never_mistaken_for_a_frame() {
    let disk = FaultDisk::new();
    let store = open(&disk).await;
    let log = store.log();
    log.create_shards(&[spec(1), spec(2)]).await.unwrap();
    log.append(1, batch("secret")).await.unwrap();
    // Append a batch that contains a copy of the log, including its frame headers.
    let copy = disk.content(&newest_segment(&disk)).unwrap();
    log.append(2, batch(copy)).await.unwrap();
    log.append(2, batch("after")).await.unwrap();
    let name = newest_segment(&disk);
    let mut content = disk.content(&name).unwrap();
    let at = content.windows(6).rposition(|window| window == b"secret").unwrap();
    // Break the header of the batch that holds the copy, so that the search for the next frame runs through it.
    let header = content[..at].windows(4).enumerate().filter(|(_, window)| *window == b"hsfr");
    let frames: Vec<usize> = header.map(|(at, _)| at).collect();
    let outer = frames[frames.len() - 5];
    content[outer + 20] ^= 1;
    disk.replace(&name, content);
    let log = open(&disk.copy()).await.log();
    assert_eq!(texts(&read_all(&log, 1).await.1), ["secret"]);
    let (gaps, batches) = read_all(&log, 2).await;
    assert_eq!((gaps.len(), texts(&batches)), (1, vec!["after".to_owned()]));
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: sample::some_or_all(50, 150),
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    /// Runs random operations on three shards, then a power loss that keeps arbitrary parts of unsynced writes.
    #[test]
    fn power_loss_keeps_acknowledged_batches_and_a_prefix_of_the_rest(
        work in prop::collection::vec((1u64..4, 1usize..300), 1..60),
        unacked in prop::collection::vec((1u64..4, 1usize..300), 0..20),
        spared in prop::collection::vec(prop::option::of(0usize..4000), 1..8),
    ) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(async {
            let disk = FaultDisk::new();
            let log = open_log(&disk, EmbeddedOptions { segment_bytes: 2048, ..options() }).await.unwrap();
            log.create_shards(&[spec(1), spec(2), spec(3)]).await.unwrap();
            let mut sent: Vec<Vec<Vec<u8>>> = vec![Vec::new(); 4];
            for (n, (shard, len)) in work.iter().enumerate() {
                let bytes = vec![n as u8; *len];
                log.append(*shard, batch(bytes.clone())).await.unwrap();
                sent[*shard as usize].push(bytes);
            }
            let acked: Vec<usize> = sent.iter().map(Vec::len).collect();
            disk.hold_syncs();
            let mut waiting = Vec::new();
            for (n, (shard, len)) in unacked.iter().enumerate() {
                let bytes = vec![100 + n as u8; *len];
                let mut append = log.append(*shard, batch(bytes.clone()));
                assert!(futures::poll!(&mut append).is_pending());
                waiting.push(append);
                sent[*shard as usize].push(bytes);
            }
            if !waiting.is_empty() {
                eventually("the sync is under way", HANG_TIMEOUT, async || disk.waiting_syncs() == 1).await;
            }
            let after = disk.crash_keeping(|number, len| spared[number % spared.len()].map(|n| n.min(len)));
            for append in waiting {
                assert!(append.await.is_err());
            }
            let log = open_log(&after, options()).await.unwrap();
            for shard in 1..=3 {
                let (gaps, batches) = read_all(&log, shard).await;
                let (sent, acked) = (&sent[shard as usize], acked[shard as usize]);
                assert!(gaps.is_empty(), "{gaps:?}");
                assert!(batches.len() >= acked, "{} of {acked}", batches.len());
                assert!(batches.iter().map(|batch| &batch.bytes[..]).eq(sent[..batches.len()].iter().map(|b| &b[..])));
                let next = log.append(shard, batch("next")).await.unwrap();
                assert_eq!(next.lsn, lsn(batches.len() as u64));
            }
        });
    }
}
