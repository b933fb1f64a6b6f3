//! Seeded histories that end with damage to one file, checked against a ledger of the acknowledged batches.
//!
//! - A directory without damage opens, has no lost batch, and passes the scrub.
//! - Each batch is read unchanged, lies in a reported gap, or its read fails.
//! - No LSN is assigned twice.
//! - The scrub reports exactly the shards in which readers find a loss.

use super::super::frame::HEADER_LEN;
use super::*;
use crate::GapKind;
use rand::prelude::*;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};

/// The shard with a retention time.
const EXPIRING: ShardId = 3;
const RETENTION_SECS: u32 = 40;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fault {
    None,
    FlipInAnyBatch,
    FlipInNewestBatch,
    CutAnySegment,
    CutNewestSegment,
    RemoveFirstSegment,
    RemoveMiddleSegment,
    RemoveNewestSegment,
}

const FAULTS: [Fault; 8] = [
    Fault::None,
    Fault::FlipInAnyBatch,
    Fault::FlipInNewestBatch,
    Fault::CutAnySegment,
    Fault::CutNewestSegment,
    Fault::RemoveFirstSegment,
    Fault::RemoveMiddleSegment,
    Fault::RemoveNewestSegment,
];

#[derive(Debug, Default)]
struct ShardLedger {
    /// The append time and the content of each acknowledged batch.
    batches: BTreeMap<Lsn, (u64, Bytes)>,
    /// Batches up to this LSN may have been trimmed or have expired.
    removable: Lsn,
}

struct History {
    random: StdRng,
    disk: FaultDisk,
    now_ms: Arc<AtomicU64>,
    compacts: bool,
    ledger: BTreeMap<ShardId, ShardLedger>,
    /// The content of the last acknowledged batch.
    newest: Bytes,
    broken_rules: BTreeSet<&'static str>,
}

impl History {
    fn new(seed: u64) -> History {
        let mut random = StdRng::seed_from_u64(seed);
        History {
            compacts: random.random(),
            random,
            disk: FaultDisk::new(),
            now_ms: Arc::new(AtomicU64::new(1_800_000_000_000)),
            ledger: BTreeMap::new(),
            newest: Bytes::new(),
            broken_rules: BTreeSet::new(),
        }
    }

    fn require(&mut self, holds: bool, rule: &'static str) {
        if !holds {
            self.broken_rules.insert(rule);
        }
    }

    async fn open(&self, serve_damaged: bool) -> Result<EmbeddedStore> {
        open_with(&self.disk, EmbeddedOptions { serve_damaged, ..self.options() }).await
    }

    fn options(&self) -> EmbeddedOptions {
        let now_ms = Arc::clone(&self.now_ms);
        EmbeddedOptions {
            segment_bytes: 2048,
            serve_damaged: false,
            compaction_bytes_per_sec: if self.compacts { 1 << 30 } else { 0 },
            clock: Arc::new(move || now_ms.load(Ordering::Relaxed)),
            ..options()
        }
    }

    async fn create(&mut self, log: &dyn LogStore, shard: ShardId) {
        let retention_secs = if shard == EXPIRING { RETENTION_SECS } else { 0 };
        log.create_shards(&[ShardSpec { retention_secs, ..spec(shard) }]).await.unwrap();
        self.ledger.insert(shard, ShardLedger::default());
    }

    async fn append(&mut self, log: &dyn LogStore, shard: ShardId) -> Result<()> {
        let now_ms = self.now_ms.fetch_add(1000, Ordering::Relaxed);
        let batch = batch(format!("<{now_ms}>{}", "x".repeat(self.random.random_range(0..300))));
        let content = batch.bytes.clone();
        let appended = log.append(shard, batch).await?;
        let last = self.ledger[&shard].batches.keys().next_back().copied();
        self.require(last < Some(appended.lsn), "an id was reused");
        self.newest = content.clone();
        self.ledger.entry(shard).or_default().batches.insert(appended.lsn, (appended.time_ms, content));
        Ok(())
    }

    async fn expire(&mut self, log: &SegmentLog) -> Result<()> {
        let now_ms = self.now_ms.load(Ordering::Relaxed);
        let shard = self.ledger.entry(EXPIRING).or_default();
        for (lsn, (time_ms, _)) in &shard.batches {
            if time_ms + u64::from(RETENTION_SECS) * 1000 < now_ms {
                shard.removable = shard.removable.max(*lsn);
            }
        }
        log.enforce_retention(now_ms).await
    }

    /// Appends, trims and expires batches, until it is done or the power fails.
    async fn work(&mut self, log: &SegmentLog) -> Result<()> {
        for _ in 0..self.random.random_range(1..40) {
            let shard = *self.ledger.keys().choose(&mut self.random).unwrap();
            self.append(log, shard).await?;
            match self.random.random_range(0..12) {
                0 => {
                    let ledger = self.ledger.entry(shard).or_default();
                    let up_to = *ledger.batches.keys().choose(&mut self.random).unwrap();
                    ledger.removable = ledger.removable.max(up_to);
                    log.trim(shard, up_to).await?;
                }
                1 => self.expire(log).await?,
                _ => {}
            }
        }
        Ok(())
    }

    /// Runs and stops the store a few times without damage.
    async fn run_earlier_processes(&mut self) {
        let store = self.open(false).await.unwrap();
        for shard in 1..=EXPIRING {
            self.create(&*store.log, shard).await;
        }
        store.close().await;
        for _ in 0..self.random.random_range(0..4) {
            if self.random.random_ratio(1, 3) {
                // An earlier release changes the log, and leaves the log's records in the metadata as they are.
                let (log, writer) = open_log_alone(&self.disk, self.options()).await.expect("the log opens");
                self.work(&log).await.unwrap();
                log.shared.queue.close();
                writer.join().unwrap();
            } else {
                self.disk.cut_at(self.random.random_range(0..150));
                match self.open(false).await {
                    Ok(store) => {
                        let _ = self.work(&store.log).await;
                        store.close().await;
                    }
                    Err(error) => assert!(self.disk.has_crashed(), "a sound directory is refused: {error}"),
                }
            }
            self.disk = self.disk.crash();
        }
    }

    /// Returns whether the damage is in the last writes of the log.
    fn damage(&mut self, fault: Fault) -> bool {
        let names =
            Vec::from_iter(self.disk.list().unwrap().into_iter().filter(|name| name.ends_with(".log")));
        let newest = names.len() - 1;
        let any = self.random.random_range(0..names.len());
        match fault {
            Fault::None => {}
            Fault::FlipInAnyBatch | Fault::FlipInNewestBatch => {
                let batches = self.ledger.values().flat_map(|shard| shard.batches.values());
                let (_, any) = batches.choose(&mut self.random).unwrap();
                let batch = if fault == Fault::FlipInAnyBatch { any } else { &self.newest };
                for name in &names {
                    let mut content = self.disk.content(name).unwrap();
                    if let Some(at) = content.windows(batch.len()).position(|window| window == batch) {
                        content[self.random.random_range(at - HEADER_LEN..at + batch.len())] ^= 1;
                        self.disk.replace(name, content);
                    }
                }
                return *batch == self.newest;
            }
            Fault::CutAnySegment | Fault::CutNewestSegment => {
                let chosen = if fault == Fault::CutAnySegment { any } else { newest };
                let mut content = self.disk.content(&names[chosen]).unwrap();
                content.truncate(self.random.random_range(0..content.len()));
                self.disk.replace(&names[chosen], content);
                return chosen == newest;
            }
            Fault::RemoveFirstSegment => self.disk.remove(&names[0]).unwrap(),
            Fault::RemoveMiddleSegment => self.disk.remove(&names[newest / 2]).unwrap(),
            Fault::RemoveNewestSegment => self.disk.remove(&names[newest]).unwrap(),
        }
        self.disk = self.disk.copy();
        false
    }

    /// Compares all shards with the ledger, and returns those in which a reader is told of a loss.
    async fn read(&mut self, log: &Arc<dyn LogStore>) -> BTreeSet<ShardId> {
        let mut lossy = BTreeSet::new();
        for shard in Vec::from_iter(self.ledger.keys().copied()) {
            if log.tail(shard).is_err() {
                continue;
            }
            let (gaps, batches) = read_all(log, shard).await;
            let ledger = &self.ledger[&shard];
            let is_reported = |lsn: Lsn| {
                let mut gaps = gaps.iter().filter(|gap| (gap.from..=gap.to).contains(&lsn));
                gaps.any(|gap| gap.kind == GapKind::DataLoss || lsn <= ledger.removable)
            };
            let is_right = ledger.batches.iter().all(|(lsn, (_, content))| {
                let found = batches.iter().find(|batch| batch.lsn == *lsn);
                found.map_or_else(|| is_reported(*lsn), |found| found.bytes == *content)
            });
            self.require(is_right, "a batch is wrong, or its loss was not reported");
            if gaps.iter().any(|gap| gap.kind == GapKind::DataLoss) {
                lossy.insert(shard);
            }
        }
        lossy
    }

    /// Checks a store, and appends to each of its shards. Returns whether it has lost anything.
    async fn check(&mut self, store: &EmbeddedStore) -> bool {
        let log = store.log();
        self.expire(&store.log).await.unwrap();
        let report = scrubbed(&*log).await;
        let lossy = self.read(&log).await;
        let reported =
            report.map(|report| report.damage.into_iter().flat_map(|damage| damage.shards).collect());
        self.require(reported.as_ref() == Ok(&lossy), "the scrub differs from the reads");
        let mut has_loss = !lossy.is_empty();
        for shard in Vec::from_iter(self.ledger.keys().copied()) {
            has_loss |= self.append(&*log, shard).await.is_err();
        }
        has_loss
    }

    async fn run(&mut self, fault: Fault, is_orderly: bool) {
        self.run_earlier_processes().await;
        let store = self.open(false).await.expect("a sound directory opens");
        let has_loss = self.check(&store).await;
        self.require(!has_loss, "a sound directory has a loss");
        self.work(&store.log).await.unwrap();
        self.create(&*store.log, EXPIRING + 1).await;
        self.work(&store.log).await.unwrap();
        if is_orderly {
            store.close().await;
        }
        self.disk = self.disk.crash();
        if self.damage(fault) && !is_orderly {
            // This cannot be told from writes that the crash has interrupted.
            return;
        }
        // The second and third process find what the first has made of the damage.
        for _ in 0..3 {
            let opened = match self.open(false).await {
                Err(StoreError::Corrupt(_)) if fault != Fault::None => self.open(true).await,
                opened => opened,
            };
            let store = match opened {
                Err(StoreError::Corrupt(_)) if fault != Fault::None => return,
                opened => opened.unwrap(),
            };
            if self.random.random() {
                let has_loss = self.check(&store).await;
                self.require(fault != Fault::None || !has_loss, "a sound directory has a loss");
            }
            self.disk = self.disk.crash();
        }
        let store = self.open(true).await.unwrap();
        self.check(&store).await;
    }
}

#[tokio::test]
async fn damage_is_reported_and_no_id_is_reused() {
    let mut failed = BTreeMap::<String, Vec<u64>>::new();
    let first = sample::seed();
    for seed in (0..sample::some_or_all(8, 100)).map(|number| first.wrapping_add(number)) {
        for fault in FAULTS {
            for is_orderly in [true, false] {
                let mut history = History::new(seed);
                history.run(fault, is_orderly).await;
                for rule in history.broken_rules {
                    failed.entry(format!("{fault:?}, orderly: {is_orderly}: {rule}")).or_default().push(seed);
                }
            }
        }
    }
    assert!(failed.is_empty(), "{}", Vec::from_iter(failed.iter().map(|one| format!("{one:?}"))).join("\n"));
}
