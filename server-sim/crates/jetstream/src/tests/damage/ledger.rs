//! The record of everything that the store has acknowledged, and the check of a node against it.

use crate::JetStreamStore;
use bytes::Bytes;
use hstream_store::contract::{ALL, batch, spec, stamped};
use hstream_store::{
    Expect, FIRST_LSN, GapKind, Lsn, NewBatch, Result, ShardId, ShardSpec, StoreError, StoredBatch,
};
use hstream_testkit::HANG_TIMEOUT;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

/// The prefix of the ledger's keys in the metadata.
const KEYS: &str = "ledger/";
/// The number of lanes. The ledger's shards are this far apart, so they share one.
const LANES: u64 = 8;

#[derive(Debug, Clone, Default)]
pub struct Ledger {
    pub shards: BTreeMap<ShardId, ShardLedger>,
    pub keys: BTreeMap<String, String>,
    /// The number of texts so far. Each is unique, so that it can be found in a peer's files.
    texts: u64,
    created_shards: u64,
}

#[derive(Debug, Clone, Default)]
pub struct ShardLedger {
    /// The untrimmed batches.
    pub batches: Vec<(Lsn, String)>,
    /// The last batch with a stamp, and its LSN. It may have been trimmed.
    last_stamped: Option<(NewBatch, Lsn)>,
    stamped: u64,
    tail: Lsn,
}

/// Repeats a call while the store is unreachable. An error is a correct answer, but must not last.
pub async fn answered<T, F: Future<Output = Result<T>>>(call: impl Fn() -> F) -> Result<T> {
    let deadline = Instant::now() + HANG_TIMEOUT;
    loop {
        match call().await {
            Err(StoreError::Unreachable(why)) => assert!(Instant::now() < deadline, "no answer: {why}"),
            outcome => return outcome,
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

impl Ledger {
    fn text(&mut self) -> String {
        self.texts += 1;
        format!("<text {:06}>", self.texts)
    }

    pub async fn create_shard(&mut self, node: &JetStreamStore) -> ShardId {
        self.created_shards += 1;
        let shard = self.created_shards * LANES;
        let log = node.log();
        let specs = [ShardSpec { replicas: log.max_replicas(), ..spec(shard) }];
        match answered(|| log.create_shards(&specs)).await {
            Ok(()) | Err(StoreError::ShardExists(_)) => {}
            Err(error) => panic!("creating shard {shard}: {error}"),
        }
        self.shards.insert(shard, ShardLedger::default());
        shard
    }

    pub async fn delete_shard(&mut self, node: &JetStreamStore, shard: ShardId) {
        let log = node.log();
        let shards = [shard];
        answered(|| log.delete_shards(&shards)).await.unwrap();
        self.shards.remove(&shard);
    }

    /// Appends a batch of at least `padding` bytes.
    pub async fn append(&mut self, node: &JetStreamStore, shard: ShardId, padding: usize) {
        let text = self.text();
        let entry = self.shards.get_mut(&shard).unwrap();
        let batch = stamped(format!("{text}{}", " ".repeat(padding)), 1, 0, entry.stamped);
        let log = node.log();
        let lsn = answered(|| log.append(shard, batch.clone())).await.unwrap().lsn;
        assert!(lsn > entry.tail, "shard {shard} reuses an id: {lsn} after {}", entry.tail);
        entry.tail = lsn;
        entry.stamped += 1;
        entry.last_stamped = Some((batch, lsn));
        entry.batches.push((lsn, text));
    }

    /// Removes the oldest `count` batches.
    pub async fn trim(&mut self, node: &JetStreamStore, shard: ShardId, count: usize) {
        let batches = &mut self.shards.get_mut(&shard).unwrap().batches;
        let Some((up_to, _)) = batches.drain(..count.min(batches.len())).next_back() else { return };
        let log = node.log();
        answered(|| log.trim(shard, up_to)).await.unwrap();
    }

    /// Writes a key on condition that it has the version that the node reads.
    pub async fn put(&mut self, node: &JetStreamStore, name: &str) {
        let key = format!("{KEYS}{name}");
        let text = self.text();
        let meta = node.meta();
        let write = async || {
            let found = meta.get(&key).await?;
            if found.as_ref().is_some_and(|found| found.value == text) {
                return Ok(());
            }
            let value = found.as_ref().map(|found| String::from_utf8_lossy(&found.value));
            assert_eq!(value.as_deref(), self.keys.get(&key).map(String::as_str), "{key}");
            let expect = found.map_or(Expect::Absent, |found| Expect::Version(found.version));
            meta.put(&key, text.clone().into(), expect).await.map(drop)
        };
        answered(write).await.unwrap();
        self.keys.insert(key, text);
    }

    pub async fn delete(&mut self, node: &JetStreamStore, name: &str) {
        let key = format!("{KEYS}{name}");
        let meta = node.meta();
        answered(|| meta.delete(&key, Expect::Any)).await.unwrap();
        self.keys.remove(&key);
    }

    /// Checks that a node shows exactly the ledger's keys, shards and batches.
    pub async fn check_reads(&self, node: &JetStreamStore, context: &str) {
        let meta = node.meta();
        let listed = answered(|| meta.list(KEYS)).await.unwrap();
        let text = |value: &Bytes| String::from_utf8_lossy(value).into_owned();
        let keys: BTreeMap<_, _> = listed.into_iter().map(|(key, found)| (key, text(&found.value))).collect();
        assert_eq!(keys, self.keys, "the metadata, {context}");
        let log = node.log();
        for (&shard, entry) in &self.shards {
            let context = format!("shard {shard}, {context}");
            let found =
                answered(|| read(node, shard)).await.unwrap_or_else(|error| panic!("{context}: {error}"));
            let found_texts: Vec<_> = found.iter().map(|batch| (batch.lsn, unpadded(&batch.bytes))).collect();
            assert_eq!(found_texts, entry.batches, "{context}");
            assert_eq!(log.stamps_lost_ms(shard), None, "{context}");
            for (index, batch) in found.iter().enumerate().step_by(3) {
                let before = index.checked_sub(1).map(|before| &found[before]);
                if before.is_some_and(|before| before.time_ms < batch.time_ms) {
                    let at_time = answered(|| log.find_time(shard, batch.time_ms)).await.unwrap();
                    assert_eq!(at_time, batch.lsn, "the position of a time in {context}");
                }
                let Some(before) = before else { continue };
                let lag = answered(|| log.measure(shard, before.lsn)).await.unwrap();
                let records: u64 = found[index..].iter().map(|batch| u64::from(batch.records)).sum();
                assert!(lag.is_estimate || lag.lag.records == records, "{lag:?}, not {records}: {context}");
            }
        }
    }

    /// Checks that a node neither stores a repeated batch again nor creates an existing key.
    pub async fn check_repeats(&self, node: &JetStreamStore, context: &str) {
        let log = node.log();
        for (&shard, entry) in &self.shards {
            let Some((batch, lsn)) = &entry.last_stamped else { continue };
            let repeated = answered(|| log.append(shard, batch.clone())).await;
            assert_eq!(
                repeated.map(|appended| appended.lsn),
                Ok(*lsn),
                "a repeat in shard {shard}, {context}"
            );
        }
        let meta = node.meta();
        for key in self.keys.keys() {
            let created = answered(|| meta.put(key, "new".into(), Expect::Absent)).await;
            assert!(matches!(created, Err(StoreError::Conflict { .. })), "{key}, {context}: {created:?}");
        }
    }
}

/// Reads all batches of a shard. A loss is a wrong answer, because the sound replicas have everything.
async fn read(node: &JetStreamStore, shard: ShardId) -> Result<Vec<StoredBatch>> {
    let log = node.log();
    log.catch_up(&[shard]).await?;
    let mut batches = Vec::new();
    let mut from = FIRST_LSN;
    loop {
        let chunk = log.read(shard, from, ALL).await?;
        if let Some(gap) = chunk.gap.filter(|gap| gap.kind != GapKind::Trimmed) {
            return Err(StoreError::Corrupt(format!("{gap:?}")));
        }
        if chunk.next == from {
            return Ok(batches);
        }
        from = chunk.next;
        batches.extend(chunk.batches);
    }
}

/// Returns the text of a batch. `trim_end` would take seconds for each check in a debug build.
fn unpadded(batch: &[u8]) -> String {
    let text_length = batch.iter().position(|&byte| byte == b'>').expect("the end of the text") + 1;
    let (text, padding) = batch.split_at(text_length);
    let text = String::from_utf8_lossy(text).into_owned();
    assert!(padding == b" ".repeat(padding.len()), "the padding of {text} has changed");
    text
}

/// Keeps appending, trimming, deleting and expiring beside the ledger's shards, in their lane. Errors are ignored.
pub async fn churn(node: &JetStreamStore, round: u64) {
    let log = node.log();
    let meta = node.meta();
    let replicas = log.max_replicas();
    for step in 0.. {
        let shard = ((round + 1) * 1_000_000 + step) * LANES;
        let _ = log.create_shards(&[ShardSpec { shard, retention_secs: 1, replicas }]).await;
        for sequence in 0..4 {
            let Ok(appended) = log.append(shard, stamped("churn", 2, 0, sequence)).await else { break };
            let _ = log.append(shard, batch("churn")).await;
            let _ = log.trim(shard, appended.lsn + sequence % 2 * 10_000).await;
            let _ = meta.put(&format!("churn/{sequence}"), "churn".into(), Expect::Any).await;
        }
        let _ = meta.delete(&format!("churn/{}", step % 4), Expect::Any).await;
        if step % 4 > 0 {
            let _ = log.delete_shards(&[shard]).await;
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}
