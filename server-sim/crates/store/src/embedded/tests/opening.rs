//! Tests of recovery from index files, and of opening older formats.

use super::super::frame::HEADER_LEN;
use super::*;
use crate::GapKind;
use crate::disk::LocalDisk;

fn quiet() -> EmbeddedOptions {
    EmbeddedOptions { segment_bytes: 1024, compaction_bytes_per_sec: 0, scrub_bytes_per_sec: 0, ..options() }
}

fn with_ending(disk: &FaultDisk, ending: &str) -> Vec<String> {
    disk.list().unwrap().into_iter().filter(|name| name.ends_with(ending)).collect()
}

/// A closed log of several segments, each but the last with an index.
async fn indexed() -> FaultDisk {
    let disk = FaultDisk::new();
    let store = open_with(&disk, quiet()).await.unwrap();
    let log = store.log();
    log.create_shards(&[spec(1), spec(2)]).await.unwrap();
    for n in 0..12 {
        log.append(1, stamped(&format!("one {n} {}", "x".repeat(100)), 9, n)).await.unwrap();
        log.append(2, batch(format!("two {n} {}", "y".repeat(100)))).await.unwrap();
    }
    log.trim(2, lsn(3)).await.unwrap();
    eventually("every full segment has an index", HANG_TIMEOUT, async || {
        with_ending(&disk, ".idx").len() + 1 == with_ending(&disk, ".log").len()
    })
    .await;
    store.close().await;
    let disk = disk.copy();
    disk.remove("meta.redb").unwrap();
    disk.copy()
}

async fn assert_whole(log: &Arc<dyn LogStore>) {
    let (gaps, batches) = read_all(log, 1).await;
    assert_eq!((gaps, batches.len()), (vec![], 12));
    assert!(
        batches.iter().enumerate().all(|(n, batch)| batch.bytes.starts_with(format!("one {n} ").as_bytes()))
    );
    let (gaps, batches) = read_all(log, 2).await;
    assert_eq!(gaps, [Gap { kind: GapKind::Trimmed, from: lsn(0), to: lsn(3) }]);
    assert!(
        batches.iter().zip(4..12).all(|(batch, n)| batch.bytes.starts_with(format!("two {n} ").as_bytes()))
    );
    assert_eq!(batches.len(), 8);
    assert!(log.append(1, stamped("again", 9, 11)).await.unwrap().repeat);
}

#[tokio::test]
async fn full_segments_are_not_read_to_open_the_log() {
    let disk = indexed().await;
    let newest = newest_segment(&disk);
    // Overwrite the older segments, so that any read of them is detected.
    for name in with_ending(&disk, ".log").into_iter().filter(|name| *name != newest) {
        let len = disk.content(&name).unwrap().len();
        disk.replace(&name, vec![0; len]);
    }
    let strict = EmbeddedOptions { serve_damaged: false, ..quiet() };
    let log = open_log(&disk.copy(), strict.clone()).await.unwrap();
    assert_eq!((log.tail(1), log.trim_point(2)), (Ok(lsn(11)), Ok(lsn(4))));
    // The overwritten batches are reported as gaps and never served.
    let (gaps, batches) = read_all(&log, 1).await;
    let lost: u64 = gaps.iter().map(|gap| gap.to - gap.from + 1).sum();
    assert_eq!(lost + batches.len() as u64, 12);
    assert!(lost > 5 && gaps.iter().all(|gap| gap.kind == GapKind::DataLoss));
    let verified = open_log(&disk, EmbeddedOptions { verify_log: true, ..strict }).await;
    assert!(matches!(verified, Err(StoreError::Corrupt(_))), "{verified:?}");
}

#[tokio::test]
async fn damaged_or_missing_index_loses_no_data_and_is_rebuilt() {
    let disk = indexed().await;
    let indexes = with_ending(&disk, ".idx");
    let whole: Vec<Vec<u8>> = indexes.iter().map(|name| disk.content(name).unwrap()).collect();
    let strict = EmbeddedOptions { serve_damaged: false, ..quiet() };
    for (name, content) in indexes.iter().zip(&whole) {
        for at in sample::every(3, 0..content.len()) {
            let mut flipped = content.clone();
            flipped[at] ^= 1 << (at % 8);
            for altered in [flipped, content[..at].to_vec()] {
                let copy = disk.copy();
                copy.replace(name, altered);
                assert_whole(&open_log(&copy, strict.clone()).await.unwrap()).await;
            }
        }
    }
    // Replace each index with that of another segment, or remove it.
    let copy = disk.copy();
    for (name, content) in indexes.iter().zip(whole.iter().cycle().skip(1)) {
        copy.replace(name, content.clone());
    }
    assert_whole(&open_log(&copy, strict.clone()).await.unwrap()).await;
    for name in &indexes {
        disk.remove(name).unwrap();
    }
    let log = open_log(&disk, strict.clone()).await.unwrap();
    assert_whole(&log).await;
    eventually("the indexes are back", HANG_TIMEOUT, async || {
        indexes.iter().all(|name| disk.content(name).is_some_and(|content| !content.is_empty()))
    })
    .await;
    assert_whole(&open_log(&disk.copy(), strict).await.unwrap()).await;
}

#[tokio::test]
async fn index_of_a_truncated_segment_is_not_trusted() {
    let disk = indexed().await;
    let first = with_ending(&disk, ".log")[0].clone();
    let mut content = disk.content(&first).unwrap();
    content.truncate(content.len() - 1);
    disk.replace(&first, content);
    let refused = open_log(&disk.copy(), EmbeddedOptions { serve_damaged: false, ..quiet() }).await;
    assert!(matches!(&refused, Err(StoreError::Corrupt(text)) if text.contains(&first)), "{refused:?}");
    let (gaps, batches) = read_all(&open_log(&disk, quiet()).await.unwrap(), 2).await;
    assert_eq!(gaps.iter().filter(|gap| gap.kind == GapKind::DataLoss).count() + batches.len(), 8);
}

#[tokio::test]
async fn missing_segment_is_refused_unless_serve_damaged_is_set() {
    let disk = indexed().await;
    let second = with_ending(&disk, ".log")[1].clone();
    disk.remove(&second).unwrap();
    let before = disk.list().unwrap();
    let refused = open_log(&disk, EmbeddedOptions { serve_damaged: false, ..quiet() }).await;
    assert!(matches!(&refused, Err(StoreError::Corrupt(text)) if text.contains("missing")), "{refused:?}");
    assert_eq!(disk.list().unwrap(), before, "a refused log is left as it is");
    let (gaps, batches) = read_all(&open_log(&disk, quiet()).await.unwrap(), 1).await;
    let lost: u64 = gaps.iter().map(|gap| gap.to - gap.from + 1).sum();
    assert_eq!(lost + batches.len() as u64, 12);
    assert!(lost > 0);
}

#[tokio::test]
async fn power_loss_during_segment_creation_does_not_count_as_damage() {
    let disk = indexed().await;
    let newest = newest_segment(&disk);
    let start = disk.content(&newest).unwrap();
    let frame = HEADER_LEN + u32::from_le_bytes(*start[12..].first_chunk().unwrap()) as usize;
    for second_is_whole in [true, false] {
        let mut start = start[..2 * frame].to_vec();
        start[..frame / 2].fill(0);
        if !second_is_whole {
            start[2 * frame - 1] ^= 1;
        }
        for verify_log in [false, true] {
            let disk = disk.copy();
            disk.replace(&newest, start.clone());
            let strict = EmbeddedOptions { serve_damaged: false, verify_log, ..quiet() };
            let log = open_log(&disk, strict.clone()).await.unwrap();
            let before = read_all(&log, 1).await;
            assert!(before.0.is_empty() && before.1.len() > 5, "{:?}", before.0);
            log.append(1, batch("next")).await.unwrap();
            let log = open_log(&disk.crash(), strict).await.unwrap();
            assert_eq!(read_all(&log, 1).await.1.len(), before.1.len() + 1);
        }
    }
}

#[tokio::test]
async fn torn_write_does_not_count_as_damage_after_many_shard_deletions() {
    let disk = FaultDisk::new();
    let options = EmbeddedOptions { segment_bytes: 16 << 10, ..quiet() };
    let log = open_log(&disk, options.clone()).await.unwrap();
    log.create_shards(&(1..=200).map(spec).collect::<Vec<_>>()).await.unwrap();
    log.append(1, batch("kept")).await.unwrap();
    for _ in 0..17 {
        log.append(2, batch(vec![7; 1000])).await.unwrap();
    }
    // The deletions are written to the second segment, which the trim removes.
    log.delete_shards(&(3..=200).collect::<Vec<_>>()).await.unwrap();
    log.trim(2, lsn(16)).await.unwrap();
    assert_eq!(with_ending(&disk, ".log").len(), 2);
    disk.sync_dir().unwrap();
    disk.hold_syncs();
    let mut append = log.append(1, batch(vec![7; 10_000]));
    assert!(futures::poll!(&mut append).is_pending());
    eventually("the sync is under way", HANG_TIMEOUT, async || disk.waiting_syncs() == 1).await;
    let disk = disk.crash_keeping(|_, _| Some(8000));
    let strict = EmbeddedOptions { serve_damaged: false, verify_log: true, ..options };
    assert_eq!(texts(&read_all(&open_log(&disk, strict).await.unwrap(), 1).await.1), ["kept"]);
}

#[tokio::test]
async fn a_directory_of_format_1_is_read_and_continued() {
    let fixture = concat!(env!("CARGO_MANIFEST_DIR"), "/src/embedded/tests/fixtures/format-1");
    for verify_log in [false, true] {
        let dir = tempfile::tempdir().unwrap();
        for entry in std::fs::read_dir(fixture).unwrap() {
            let entry = entry.unwrap();
            std::fs::copy(entry.path(), dir.path().join(entry.file_name())).unwrap();
        }
        for round in 0..2 {
            let disk = Arc::new(LocalDisk::open(dir.path()).unwrap());
            let strict = EmbeddedOptions { serve_damaged: false, verify_log, ..quiet() };
            let store = EmbeddedStore::open(disk, strict).await.unwrap();
            let log = store.log();
            assert_eq!(log.shards(), [spec(1), ShardSpec { shard: 2, retention_secs: 86_400, replicas: 1 }]);
            let (gaps, batches) = read_all(&log, 1).await;
            assert!(gaps.is_empty());
            assert_eq!(texts(&batches)[..12], (0..12).map(|n| format!("one {n}")).collect::<Vec<_>>());
            assert_eq!(batches.len(), 12 + round);
            assert_eq!(log.trim_point(2), Ok(lsn(5)));
            assert!(log.append(1, stamped("again", 9, 11)).await.unwrap().repeat);
            log.append(1, batch("new")).await.unwrap();
            store.close().await;
        }
        let format = std::fs::read_to_string(dir.path().join("format")).unwrap();
        assert!(format.ends_with("format 2\n"), "{format}");
    }
}

#[tokio::test]
async fn a_segment_that_was_removed_meanwhile_gets_no_index() {
    let disk = FaultDisk::new();
    let (log, _) = open_log_alone(&disk, quiet()).await.unwrap();
    log.create_shards(&[spec(1)]).await.unwrap();
    for n in 0..20 {
        log.append(1, batch(format!("{n} {}", "x".repeat(200)))).await.unwrap();
    }
    let listed = log.shared.segments.in_order().swap_remove(0);
    log.trim(1, lsn(10)).await.unwrap();
    eventually("the trimmed segment is gone", HANG_TIMEOUT, async || {
        !disk.list().unwrap().contains(&listed.id.name())
    })
    .await;
    super::super::housekeeping::write_index(&log.shared, &listed);
    assert!(!disk.list().unwrap().contains(&listed.id.index_name()));
}

#[tokio::test]
async fn a_shortened_log_is_refused_unchanged_and_only_its_lost_batches_become_gaps() {
    let disk = FaultDisk::new();
    let store = open(&disk).await;
    store.log().create_shards(&[spec(1), spec(2)]).await.unwrap();
    for (shard, text) in [(2, "other"), (1, "kept"), (1, "cut"), (1, "gone")] {
        store.log().append(shard, batch(text)).await.unwrap();
    }
    store.close().await;
    let name = newest_segment(&disk);
    let mut content = disk.content(&name).unwrap();
    content.truncate(content.windows(3).position(|window| window == b"cut").unwrap() - 1);
    disk.replace(&name, content.clone());
    for _ in 0..2 {
        let refused = open_with(&disk, EmbeddedOptions { serve_damaged: false, ..options() }).await;
        assert!(matches!(&refused, Err(StoreError::Corrupt(text)) if text.contains(&name)), "{refused:?}");
    }
    let log = open(&disk).await.log();
    assert_eq!(disk.content(&name), Some(content));
    assert_eq!(read_all(&log, 1).await.0, [Gap { kind: GapKind::DataLoss, from: lsn(1), to: lsn(2) }]);
    assert_eq!(read_all(&log, 2).await.0, []);
}

#[tokio::test]
async fn a_sealed_segment_is_truncated_to_its_length() {
    let disk = FaultDisk::new();
    let log = open_log(&disk, quiet()).await.unwrap();
    log.create_shards(&[spec(1)]).await.unwrap();
    log.append(1, batch(vec![7; 1024])).await.unwrap();
    let name = newest_segment(&disk);
    let content = disk.content(&name).unwrap();
    // The zeros stand for space that the file system has allocated in advance.
    disk.replace(&name, [&content[..], &[0; 100]].concat());
    log.append(1, batch("next")).await.unwrap();
    assert_eq!(disk.content(&name), Some(content));
}
