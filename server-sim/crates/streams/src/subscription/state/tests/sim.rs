//! A subscription without its tasks: its log, its dispatcher and its store.

use super::*;
use crate::stream::StreamId;
use crate::subscription::dead_letter::DeadPart;
use crate::subscription::delivery::{self, Outgoing};
use crate::subscription::leases::StoredLeases;
use crate::subscription::outbox::Outbox;
use crate::subscription::part::WHOLE_BATCH;
use crate::subscription::schedule::{RestoredList, StoredList};
use crate::subscription::snapshot::{Snapshot, StoredPages};
use crate::subscription::{Definition, Policy, key_order, live};
use bytes::Bytes;
use hstream_records::decoder::Unpacked;
use hstream_store::{ReadChunk, Versioned};
use hstreamdb_proto::annotations::BatchAnnotations;
use hstreamdb_proto::api::{BatchHStreamRecords, BatchedRecord, HStreamRecord, HStreamRecordHeader};
use prost::Message as _;
use std::collections::HashMap;

const INCARNATION: u64 = 7;

/// The shard, LSN and indexes of a delivered batch.
pub(super) type WatchEvent = (ShardId, Lsn, Vec<u32>);

pub(super) struct Sim {
    pub(super) state: State,
    pub(super) log: BTreeMap<ShardId, Vec<StoredBatch>>,
    pub(super) now: Instant,
    pub(super) outboxes: HashMap<ConsumerId, Arc<Outbox>>,
    /// The shard, LSN, indexes and delivery count of each dead-lettered batch.
    pub(super) dead_lettered: Vec<(ShardId, Lsn, Vec<u32>, u32)>,
    /// The reasons of the dead letters that have one.
    pub(super) reasons: Vec<String>,
    pub(super) stored: Stored,
}

/// The data that outlasts an owner.
#[derive(Default)]
pub(super) struct Stored {
    checkpoints: BTreeMap<ShardId, Lsn>,
    pub(super) snapshots: BTreeMap<String, Bytes>,
    pub(super) lists: BTreeMap<String, Bytes>,
    pages: BTreeMap<ShardId, StoredPages>,
    leases: StoredLeases,
}

fn batch_of(lsn: Lsn, records: Vec<HStreamRecord>) -> StoredBatch {
    let batch_size = u32::try_from(records.len()).unwrap();
    let payload = BatchHStreamRecords { records }.encode_to_vec().into();
    let batch = BatchedRecord { batch_size, payload, ..Default::default() };
    StoredBatch { lsn, time_ms: 1, records: batch_size, bytes: batch.encode_to_vec().into() }
}

fn unkeyed(records: u32, payload: usize) -> Vec<HStreamRecord> {
    vec![HStreamRecord { header: None, payload: Bytes::from(vec![b'x'; payload]) }; records as usize]
}

pub(super) fn batch(lsn: Lsn, records: u32, payload: usize) -> StoredBatch {
    batch_of(lsn, unkeyed(records, payload))
}

fn keys_of(batch: &StoredBatch, indexes: &Range<u32>) -> Vec<key_order::KeyHash> {
    key_order::keys(&Unpacked::open(batch).unwrap(), indexes).unwrap()
}

/// Returns a definition, of which the keys of snapshots use only the incarnation.
fn definition() -> Definition {
    Definition {
        id: "s".into(),
        incarnation: INCARNATION,
        stream: StreamId(1),
        stream_name: "s".into(),
        ack_timeout_secs: 0,
        max_unacked: 0,
        offset: 0,
        created_ms: 0,
        start: BTreeMap::new(),
        policy: Policy::default(),
    }
}

impl Sim {
    pub(super) fn new(max_unacked: u64, shards: u64) -> Self {
        let starts = (1..=shards).map(|shard| Start { shard, ..Start::default() }).collect();
        let rules = Rules {
            subscription: "s".into(),
            ack_timeout: TIMEOUT,
            max_unacked,
            redeliver_on_disconnect: false,
            max_deliveries: 0,
        };
        let now = Instant::now();
        let clock = WallClock { instant: now, ms: 1_800_000_000_000 };
        let restored = Restored { starts, leases: StoredLeases::default(), incarnation: INCARNATION, clock };
        Sim {
            state: State::new(rules, PLAIN, restored, NodeWindowMemory::default()),
            log: (1..=shards).map(|shard| (shard, Vec::new())).collect(),
            now,
            outboxes: HashMap::new(),
            dead_lettered: Vec::new(),
            reasons: Vec::new(),
            stored: Stored::default(),
        }
    }

    pub(super) fn limited(max_deliveries: u32, shards: u64) -> Self {
        let mut sim = Sim::new(10_000, shards);
        sim.set_policy(false, max_deliveries);
        sim
    }

    pub(super) fn with(mut self, settings: QueueSettings) -> Self {
        let starts = self.log.keys().map(|&shard| Start { shard, ..Start::default() }).collect();
        let clock = self.state.clock;
        let restored = Restored { starts, leases: StoredLeases::default(), incarnation: INCARNATION, clock };
        self.state = State::new(self.state.rules.clone(), settings, restored, NodeWindowMemory::default());
        self
    }

    pub(super) fn change_rules(&mut self, change: impl FnOnce(&mut Rules)) {
        let mut rules = self.state.rules.clone();
        change(&mut rules);
        self.state.set_rules(rules, self.now);
    }

    pub(super) fn set_policy(&mut self, redeliver_on_disconnect: bool, max_deliveries: u32) {
        self.change_rules(|rules| {
            (rules.redeliver_on_disconnect, rules.max_deliveries) = (redeliver_on_disconnect, max_deliveries);
        });
    }

    pub(super) fn append(&mut self, shard: ShardId, records: u32) -> Lsn {
        self.append_bytes(shard, records, 1)
    }

    pub(super) fn append_bytes(&mut self, shard: ShardId, records: u32, payload: usize) -> Lsn {
        self.append_records(shard, unkeyed(records, payload))
    }

    /// Appends a batch with one record for each character, which is its key.
    pub(super) fn append_keys(&mut self, shard: ShardId, keys: &str) -> Lsn {
        let header = |key: char| Some(HStreamRecordHeader { key: key.to_string(), ..Default::default() });
        let records = keys.chars().map(|key| HStreamRecord { header: header(key), payload: Bytes::new() });
        self.append_records(shard, records.collect())
    }

    /// Like [`Sim::append_keys`], with a time for each record as in `BatchAnnotations`.
    pub(super) fn append_scheduled(&mut self, shard: ShardId, keys: &str, due_ms: &[i64]) {
        self.append_keys(shard, keys);
        let batch = self.log.get_mut(&shard).unwrap().last_mut().unwrap();
        let annotations = BatchAnnotations { due_ms: due_ms.to_vec(), ..Default::default() };
        batch.bytes = [batch.bytes.to_vec(), annotations.encode_to_vec()].concat().into();
    }

    fn append_records(&mut self, shard: ShardId, records: Vec<HStreamRecord>) -> Lsn {
        let lsn = self.state.shards[&shard].tail + 1;
        let time_ms = self.state.clock.ms_at(self.now);
        self.log.get_mut(&shard).unwrap().push(StoredBatch { time_ms, ..batch_of(lsn, records) });
        self.state.tail(shard, lsn);
        lsn
    }

    /// Removes the batches before `first`, and returns the result of [`State::trim`].
    pub(super) fn trim(&mut self, shard: ShardId, first: Lsn) -> Option<u64> {
        self.log.get_mut(&shard).unwrap().retain(|batch| batch.lsn >= first);
        self.state.trim(shard, first)
    }

    /// Runs the dispatcher's jobs until it would wait, and returns the deadline.
    pub(super) fn run(&mut self) -> Option<Instant> {
        for _ in 0..100_000 {
            match self.state.next_job(self.now) {
                Job::Wait(until) => {
                    assert!(until.is_none_or(|at| at > self.now), "would spin");
                    return until;
                }
                Job::Yield => {}
                Job::Read { shard, from, limits } => {
                    let chunk = self.read(shard, from, limits);
                    self.state.arrived(shard, chunk, self.now);
                }
                Job::Reject(batches) => {
                    for RejectedBatch { shard, lsn, parts } in batches {
                        for DeadPart { indexes, deliveries, reason } in parts {
                            self.dead_lettered.push((shard, lsn, indexes.clone().collect(), deliveries));
                            self.reasons.extend(reason.as_deref().map(str::to_owned));
                            self.state.gone(shard, lsn, indexes);
                        }
                    }
                    self.state.end_rejections(self.now);
                }
                Job::Keys { shard, records, .. } => {
                    let keys = keys_of(self.find(shard, records.lsn).unwrap(), &records.indexes);
                    self.state.admit(shard, &records, &keys);
                }
                Job::RestoreKeys { shard, batches } => {
                    for lsn in batches {
                        match self.find(shard, lsn).map(|batch| keys_of(batch, &(0..batch.records))) {
                            Some(keys) => self.state.restore_keys(shard, lsn, &keys),
                            None => _ = self.state.keys_gone(shard, lsn),
                        }
                    }
                }
                Job::Redeliver(plan) => match self.cut(plan.shard, plan.lsn, &plan.open) {
                    Some(message) => self.state.again(&plan, message, self.now),
                    None => _ = self.state.gone(plan.shard, plan.lsn, WHOLE_BATCH),
                },
                Job::Part { shard, to, records, open, .. } => match self.cut(shard, records.lsn, &open) {
                    Some(message) => self.state.cut_out(shard, to, &records, message, self.now),
                    None => _ = self.state.pass_over(shard, records.lsn),
                },
            }
        }
        panic!("the dispatcher never rests");
    }

    fn read(&self, shard: ShardId, from: Lsn, limits: ReadLimits) -> ReadChunk {
        assert!(limits.max_batches > 0 && limits.max_bytes > 0);
        let (mut chunk, mut bytes) = (ReadChunk { next: from, ..Default::default() }, 0);
        for batch in self.log[&shard].iter().filter(|batch| batch.lsn >= from) {
            bytes += batch.bytes.len();
            let full = chunk.batches.len() >= limits.max_batches || bytes > limits.max_bytes;
            if full && !chunk.batches.is_empty() {
                break;
            }
            chunk.next = batch.lsn + 1;
            chunk.batches.push(batch.clone());
        }
        chunk
    }

    fn find(&self, shard: ShardId, lsn: Lsn) -> Option<&StoredBatch> {
        self.log[&shard].iter().find(|batch| batch.lsn == lsn)
    }

    fn cut(&self, shard: ShardId, lsn: Lsn, open: &[Range<u32>]) -> Option<Outgoing> {
        Some(
            delivery::part(shard, lsn, &Unpacked::open(self.find(shard, lsn)?).unwrap(), open, open).unwrap(),
        )
    }

    /// Returns the number of records in each of these stages.
    pub(super) fn records_in<const N: usize>(&self, stages: [Stage; N]) -> [u64; N] {
        stages.map(|stage| self.state.shards.values().map(|shard| shard.window.records_in(stage)).sum())
    }

    /// Asserts that the subscription's counters agree with its windows.
    pub(super) fn check_counters(&self) {
        assert_eq!([self.state.delayed], self.records_in([Stage::Delayed]));
        let parts: usize = self.state.shards.values().map(|shard| shard.window.parts()).sum();
        let held: u64 = self.records_in([Stage::Sent, Stage::Started]).iter().sum();
        assert_eq!((self.state.parts, self.state.shares.unacked()), (parts, held));
    }

    pub(super) fn save_checkpoints(&mut self) {
        for (shard, lsn) in self.state.unsaved() {
            self.stored.checkpoints.insert(shard, lsn);
            self.state.saved(shard, lsn);
        }
    }

    pub(super) fn save_leases(&mut self) {
        if let Some(leases) = self.state.unsaved_leases() {
            self.stored.leases = leases.clone();
            self.state.saved_leases(leases);
        }
    }

    /// Stores the checkpoints, the snapshots and the leases.
    pub(super) fn save(&mut self) {
        self.save_checkpoints();
        for window in self.state.unsaved_windows() {
            let pages = self.stored.pages.entry(window.shard).or_default();
            self.stored.snapshots.extend(pages.update(&window.snapshot, &definition(), window.shard));
            let (list, prefix) = (&window.schedule, StoredList::prefix(INCARNATION, window.shard));
            self.stored.lists.extend(list.new_pages(prefix.clone()).chain(list.emptied_pages(prefix)));
            self.state.saved_window(&window);
        }
        self.save_leases();
    }

    /// Replaces the state with one that has only the stored data.
    pub(super) fn crash(&mut self) {
        let entry =
            |(key, value): (&String, &Bytes)| (key.clone(), Versioned { value: value.clone(), version: 1 });
        let mut snapshots =
            Snapshot::decode_all(&self.stored.snapshots.iter().map(entry).collect::<Vec<_>>());
        let mut starts = Vec::new();
        for &shard in self.log.keys() {
            let checkpoint = self.stored.checkpoints.get(&shard).copied();
            let (snapshot, pages) = snapshots.remove(&(INCARNATION, shard)).unzip();
            self.stored.pages.insert(shard, pages.unwrap_or_default());
            let list =
                |of| RestoredList::decode(of, &StoredList::prefix(INCARNATION, shard), &self.stored.lists);
            let scheduled = snapshot.as_ref().and_then(list);
            starts.push(Start {
                shard,
                done: checkpoint.unwrap_or(0),
                checkpoint,
                acked: Vec::new(),
                snapshot: snapshot.filter(|_| scheduled.is_some()),
                scheduled: scheduled.unwrap_or_default(),
            });
        }
        let clock = WallClock { instant: self.now, ms: self.state.clock.ms_at(self.now) };
        let restored =
            Restored { starts, leases: self.stored.leases.clone(), incarnation: INCARNATION, clock };
        let next =
            State::new(self.state.rules.clone(), self.state.queue, restored, NodeWindowMemory::default());
        for (id, shard) in &std::mem::replace(&mut self.state, next).shards {
            self.state.tail(*id, shard.tail);
        }
        self.outboxes.clear();
    }

    /// Stops in order, and starts again.
    pub(super) fn restart(&mut self) {
        self.state.end(live::moved("s"));
        self.save();
        self.crash();
    }
}
