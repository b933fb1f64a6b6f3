//! Tests that a backup is complete, or says what it lacks.

use super::*;
use crate::backup::audit::{self, Audit, Copied, Evidence};
use crate::log::expiry::Retention;
use crate::log::frame_header::{Batch, Frame, FrameHeader};
use crate::log::lsn::{self, EMPTY_TAIL};
use std::collections::{BTreeSet, HashMap};

const SHARD: u64 = 8;
const LANE: Part = Part::Lane(LaneId { replicas: 1, number: 0 });
const NOW_MS: u64 = 1_800_000_000_000;
const HOUR_MS: u64 = 3_600_000;

fn message(header: &FrameHeader, seq: u64) -> Stored {
    audit::message(SHARD, header, seq, i64::try_from(NOW_MS).unwrap() * 1_000_000)
}

/// The frame at `seq`, which follows the one at `seq - 1`. Frame 10 is an hour old, and each other one a second apart.
fn frame(seq: u64) -> Stored {
    let time_ms = NOW_MS - HOUR_MS - 10_000 + seq * 1000;
    let frame = Frame {
        id: 1,
        first: false,
        prev: if seq == 1 { EMPTY_TAIL } else { lsn::lsn(seq - 1, 0) },
        prev_ms: time_ms - 1000,
        time_ms,
        stamped: 0,
        batches: vec![Batch { len: 0, crc: 0, records: 1, stamp: None }],
        totals: None,
        keys: Default::default(),
    };
    message(&FrameHeader::Frame(frame), seq)
}

fn frames(seqs: &[u64]) -> Vec<Stored> {
    seqs.iter().copied().map(frame).collect()
}

fn trim(up_to: u64, seq: u64) -> Stored {
    message(&FrameHeader::Trim(lsn::lsn(up_to, 0)), seq)
}

/// Writes a backup of one shard as release 0.9 did, and returns whether its check finds a gap.
fn has_gap(retention_secs: u32, lane: Vec<Stored>, stamps_cover: Option<u64>) -> bool {
    let folder = tempfile::tempdir().unwrap();
    let shards = format!(r#"[{{"first":8,"count":1,"retention_secs":{retention_secs},"replicas":1}}]"#);
    let entry = |subject: String, payload: String| Stored {
        seq: 1,
        subject,
        payload: payload.into(),
        ..Stored::default()
    };
    let stamps = stamps_cover.map(|seq| entry(format!("8.{}.5.0", lsn::lsn(seq, 0)), String::new()));
    let parts = [
        (Part::Metadata, vec![entry("log/shards/8".into(), shards)]),
        (LANE, lane),
        (Part::Producers, Vec::from_iter(stamps)),
    ];
    let files = parts.map(|(part, stored)| {
        let mut file = ArchiveWriter::create(&folder.path().join(part.file())).unwrap();
        stored.iter().for_each(|message| file.write(message).unwrap());
        ManifestEntry::new(part.file(), file.finish().unwrap(), stored.len() as u64, 100)
    });
    let manifest = Manifest::new(String::new(), "s".into(), files.into());
    Manifest { incomplete_shards: None, ..manifest }.write(folder.path()).unwrap();
    let checked = Restore::check(folder.path()).unwrap();
    assert_eq!(checked.has_unreported_gaps(), checked.incomplete_shards().contains(&SHARD));
    checked.has_unreported_gaps()
}

#[test]
fn the_check_of_an_older_backup_finds_missing_frames_unless_they_were_removed() {
    assert!(!has_gap(0, frames(&[1, 2, 3]), Some(3)));
    assert!(has_gap(0, frames(&[1, 3]), None));
    assert!(has_gap(0, frames(&[2, 3]), None));
    assert!(has_gap(0, frames(&[1, 2]), Some(3)));
    assert!(has_gap(0, Vec::new(), None));
    assert!(!has_gap(0, vec![frame(1), frame(4), trim(3, 5)], None));
    assert!(has_gap(0, vec![frame(1), frame(4), trim(2, 5)], None));
    assert!(!has_gap(3600, frames(&[1, 11, 12]), None));
    assert!(has_gap(3600, frames(&[1, 12]), None));
    assert!(!has_gap(3600, Vec::new(), None));
}

/// Compares a copy that ends at sequence 5 with the messages that were read after it, and with a listing.
fn compared(copy: &[u64], later: &[u64], listed: Vec<Stored>) -> Audit {
    let mut copied = Copied::default();
    frames(copy).iter().for_each(|message| copied.add(LANE, message));
    let mut chains = copied.chains.clone();
    frames(later).iter().for_each(|message| chains.add(message));
    let shards = &HashMap::from([(SHARD, Retention { secs: 0, change: None })]);
    Audit::of(&copied, Evidence { part: LANE, last: 5, shards, listed, later: chains, now_ms: NOW_MS })
}

#[test]
fn missing_last_frames_are_wanted_whether_or_not_the_shard_has_moved_on() {
    let idle = compared(&[1, 2], &[], frames(&[4]));
    assert_eq!((idle.wanted, idle.incomplete), (vec![4..=4, 3..=3], BTreeSet::from([SHARD])));
    let busy = compared(&[1, 2], &[6, 7], frames(&[7]));
    assert_eq!((busy.wanted, busy.incomplete), (vec![3..=5], BTreeSet::from([SHARD])));
    let complete = compared(&[1, 2, 3, 4, 5], &[7], frames(&[9]));
    assert!(complete.wanted.is_empty() && complete.incomplete.is_empty(), "{complete:?}");
}

#[test]
fn frames_that_a_later_trim_has_removed_are_recorded_as_trimmed() {
    let audit = compared(&[1, 4], &[7], vec![frame(7), trim(6, 8)]);
    assert!(audit.wanted.is_empty() && audit.incomplete.is_empty(), "{audit:?}");
    assert_eq!(audit.removals, [(SHARD, FrameHeader::Trim(lsn::lsn(3, 0)))]);
}

/// Needs NATS.
mod system {
    use super::*;
    use hstream_store::GapKind;
    use hstream_testkit::nats::BlockDamage;
    use hstream_testkit::{HANG_TIMEOUT, eventually};

    /// Fills two shards of one lane on three peers, and flips a bit in these records on some of them.
    async fn damaged(peers: &[usize], records: &[&str]) -> (Nats, JetStreamOptions) {
        let nats = Nats::start(NatsOptions { peers: 3, ..NatsOptions::for_nodes() }).unwrap();
        let options = options(&nats, "old");
        let store = JetStreamStore::open(options.clone()).await.unwrap();
        store.log().create_shards(&[1, 9].map(|id| ShardSpec { replicas: 3, ..spec(id) })).await.unwrap();
        for number in 0..10 {
            for shard in [1, 9] {
                store.log().append(shard, batch(format!("record {number} of {shard}"))).await.unwrap();
            }
        }
        store.close().await;
        let lane = format!("{}_log_r3_1", options.url.name());
        for peer in peers {
            let block = nats.data(*peer).join(format!("jetstream/$G/streams/{lane}/msgs/1.blk"));
            let has_all =
                async || String::from_utf8_lossy(&std::fs::read(&block).ok()?).find("record 9 of 9");
            eventually("the peer has written every record", HANG_TIMEOUT, has_all).await;
        }
        for peer in peers {
            nats.stop(*peer).unwrap();
        }
        for peer in peers {
            for record in records {
                nats.damage(*peer, &lane, record, BlockDamage::Flip).unwrap();
            }
            nats.restart(*peer).unwrap();
        }
        nats.ready().await.unwrap();
        (nats, options)
    }

    async fn restored(nats: &Nats, backup: &Restore) -> JetStreamStore {
        let new = options(nats, "with_gaps");
        backup.put_into(&new).await.unwrap();
        JetStreamStore::open(new).await.unwrap()
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn the_messages_that_one_replica_lacks_come_from_the_others() {
        let (nats, options) = damaged(&[1], &["record 4 of 9", "record 9 of 1"]).await;
        // NATS picks the replica of each read at random.
        let repaired = eventually("a backup reads the damaged replica", HANG_TIMEOUT, async || {
            let folder = tempfile::tempdir().unwrap();
            let mut backup = Backup::begin(&options, folder.path()).await.unwrap();
            let moment = backup.moment(|_| false).await.unwrap();
            assert!(backup.complete(&moment, &[]).await.unwrap());
            let is_repaired = !backup.repaired_streams().is_empty();
            backup.finish(moment).await.unwrap();
            let checked = Restore::check(folder.path()).unwrap();
            assert_eq!(checked.incomplete_shards(), BTreeSet::new());
            is_repaired.then_some((folder, checked))
        });
        let (_folder, backup) = repaired.await;
        let store = restored(&nats, &backup).await;
        for shard in [1, 9] {
            let appended = Vec::from_iter((0..10).map(|number| format!("record {number} of {shard}")));
            assert_eq!(texts(&read_all(&*store.log(), shard).await.1), appended);
        }
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_backup_names_the_shard_that_every_replica_has_damaged_and_can_be_restored() {
        let (nats, options) = damaged(&[0, 1, 2], &["record 4 of 9"]).await;
        let folder = tempfile::tempdir().unwrap();
        backed_up(&options, folder.path()).await.unwrap();
        let backup = Restore::check(folder.path()).unwrap();
        assert_eq!((backup.incomplete_shards(), backup.has_unreported_gaps()), (BTreeSet::from([9]), false));
        let store = restored(&nats, &backup).await;
        assert_eq!(read_all(&*store.log(), 9).await.1.len(), 9);
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn trims_and_deletions_after_the_snapshot_point_are_no_loss() {
        let nats = Nats::shared().unwrap();
        let old = options(nats, "trimmed");
        let store = JetStreamStore::open(old.clone()).await.unwrap();
        let log = store.log();
        log.create_shards(&[spec(1), spec(2), spec(3), spec(4)]).await.unwrap();
        let mut lsns = Vec::new();
        for number in 0..5 {
            lsns.push(log.append(1, batch(number.to_string())).await.unwrap().lsn);
            log.append(2, batch("trimmed")).await.unwrap();
            log.append(3, batch("deleted")).await.unwrap();
        }
        let folder = tempfile::tempdir().unwrap();
        let mut backup = Backup::begin(&old, folder.path()).await.unwrap();
        let moment = backup.moment(|_| false).await.unwrap();
        log.trim(1, lsns[2]).await.unwrap();
        log.trim(2, log.tail(2).unwrap()).await.unwrap();
        log.delete_shards(&[3]).await.unwrap();
        log.append(4, batch("replaces the first mark")).await.unwrap();
        assert!(backup.complete(&moment, &[]).await.unwrap());
        backup.finish(moment).await.unwrap();

        let backup = Restore::check(folder.path()).unwrap();
        assert_eq!(backup.incomplete_shards(), BTreeSet::new());
        let store = restored(nats, &backup).await;
        for shard in 1..=4 {
            store.log().append(shard, stamped("next", 7, 0, 0)).await.unwrap();
            let (gaps, batches) = read_all(&*store.log(), shard).await;
            assert!(gaps.iter().all(|gap| gap.kind == GapKind::Trimmed), "{shard}: {gaps:?}");
            assert!(
                shard != 1 || texts(&batches).ends_with(&["3", "4", "next"].map(String::from)),
                "{batches:?}"
            );
        }
    }
}
