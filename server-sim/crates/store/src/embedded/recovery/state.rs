//! The state of all shards, rebuilt from frames during recovery.

use super::super::entry::Entry;
use super::super::frame::{FramePosition, Header, Kind};
use super::super::segment_index::ShardEntries;
use super::super::segments::Segments;
use super::super::shard::Shard;
use super::super::snapshot::{
    ShardSnapshot, decode_ids, decode_snapshot, decode_specs, decode_trims, encode_snapshot, snapshot_len_v1,
};
use super::super::writer::segment_start_len;
use crate::producer_table::{ProducerLimits, ProducerTable};
use crate::{FIRST_LSN, Lsn, ShardId, ShardSpec};
use std::collections::{BTreeMap, HashMap, HashSet, VecDeque};
use std::sync::Arc;

/// The state accumulated from the frames read so far.
#[derive(Debug, Default)]
pub struct RecoveryState {
    limits: ProducerLimits,
    shards: BTreeMap<ShardId, RecoveredShard>,
    deleted: HashSet<ShardId>,
    /// For each unparsable range, in log order, the maximum number of batches that it could hold.
    holes: Vec<u64>,
    /// Intact frames.
    pub frames: u64,
    /// Intact snapshots.
    pub snapshots: u64,
    /// The newest snapshot was written by format 1.
    old_snapshots: bool,
    /// A description of the first damage found.
    pub damage: Option<String>,
    /// Damaged segments.
    pub damaged: HashSet<u32>,
}

#[derive(Debug)]
struct RecoveredShard {
    shard: ShardSnapshot,
    index: VecDeque<Entry>,
    /// LSN of the last batch in the log, whether it can be read or not.
    seen: Lsn,
    /// Index of the first hole that may hide batches of this shard not yet known to be missing.
    settled: usize,
}

impl RecoveredShard {
    fn new(spec: ShardSpec, settled: usize) -> RecoveredShard {
        let nothing = FIRST_LSN - 1;
        let producers = ProducerTable::default();
        let shard = ShardSnapshot { spec, trimmed: nothing, tail: nothing, time_ms: 0, producers };
        RecoveredShard { shard, index: VecDeque::new(), seen: nothing, settled }
    }

    fn trim(&mut self, up_to: Lsn) {
        self.shard.trimmed = self.shard.trimmed.max(up_to);
        self.shard.tail = self.shard.tail.max(up_to);
    }

    /// Returns the number of untrimmed batches that cannot be read, and the LSN of the first.
    fn lost(&self) -> (u64, Lsn) {
        let first = self.shard.trimmed + 1;
        let kept = self.index.partition_point(|entry| entry.lsn < first);
        let readable = (self.index.len() - kept) as u64;
        let lost = (self.shard.tail - self.shard.trimmed).saturating_sub(readable);
        let mut next = first;
        for entry in self.index.range(kept..).take_while(|_| lost > 0) {
            if entry.lsn != next {
                break;
            }
            next += 1;
        }
        (lost, next)
    }

    /// The last of the batches that [`RecoveredShard::lost`] counts.
    fn last_lost(&self) -> Lsn {
        let mut last = self.shard.tail;
        for entry in self.index.iter().rev() {
            if entry.lsn != last {
                break;
            }
            last -= 1;
        }
        last
    }
}

impl RecoveryState {
    /// Creates an empty state.
    pub fn new(limits: &ProducerLimits) -> RecoveryState {
        RecoveryState { limits: *limits, ..RecoveryState::default() }
    }

    /// Applies an intact frame, or a batch of which only the header is intact.
    pub fn apply(&mut self, header: &Header, body: Option<&[u8]>, position: FramePosition, slot: u32) {
        let decoded = match (header.kind, body) {
            (Kind::Batch, body) => {
                self.apply_batch(header, body.is_some(), position, slot);
                true
            }
            (Kind::Trim, _) => {
                self.apply_trims(&[(header.shard, header.lsn)]);
                true
            }
            (_, None) => false,
            (Kind::Trims, Some(body)) => decode_trims(body).map(|trims| self.apply_trims(&trims)).is_some(),
            (Kind::Create, Some(body)) => decode_specs(body).map(|specs| self.apply_create(specs)).is_some(),
            (Kind::Delete, Some(body)) => decode_ids(body).map(|ids| self.apply_delete(ids)).is_some(),
            (kind @ (Kind::Snapshot | Kind::SnapshotV1), Some(body)) => {
                self.old_snapshots = kind == Kind::SnapshotV1;
                decode_snapshot(kind, body).map(|shards| self.apply_snapshot(shards)).is_some()
            }
        };
        if !decoded {
            tracing::error!(
                segment = position.segment, offset = position.offset, kind = ?header.kind,
                "cannot read a control frame; a creation, deletion or trim of shards may be lost"
            );
        }
    }

    fn apply_batch(&mut self, header: &Header, intact: bool, position: FramePosition, slot: u32) {
        if self.deleted.contains(&header.shard) {
            return;
        }
        let settled = self.holes.len();
        let found = self.shards.entry(header.shard).or_insert_with(|| {
            tracing::error!(
                shard = header.shard,
                "the creation of a shard is lost; its retention is now unlimited"
            );
            RecoveredShard::new(ShardSpec { shard: header.shard, retention_secs: 0, replicas: 1 }, settled)
        });
        let shard = &mut found.shard;
        // Compare with `seen`, not the tail: a compacted segment starts with the snapshot from its end.
        if header.lsn <= found.seen {
            tracing::error!(
                shard = header.shard,
                lsn = header.lsn,
                "a batch is in the log twice; one is ignored"
            );
            return;
        }
        if intact {
            found.index.push_back(Entry {
                lsn: header.lsn,
                time_ms: header.time_ms,
                segment: slot,
                offset: position.offset,
                body_len: header.body_len,
                records: header.records,
            });
        }
        found.seen = header.lsn;
        if header.lsn >= shard.tail {
            (shard.tail, shard.time_ms) = (header.lsn, header.time_ms);
        }
        if let Some(stamp) = &header.producer {
            shard.producers.record(stamp, header.lsn, header.records, header.time_ms);
            shard.producers.shrink(&self.limits, header.time_ms);
        }
        found.settled = settled;
    }

    fn apply_trims(&mut self, trims: &[(ShardId, Lsn)]) {
        for (shard, up_to) in trims {
            if let Some(found) = self.shards.get_mut(shard) {
                found.trim(*up_to);
            }
        }
    }

    fn apply_create(&mut self, specs: Vec<ShardSpec>) {
        let settled = self.holes.len();
        for spec in specs {
            self.deleted.remove(&spec.shard);
            self.shards.entry(spec.shard).or_insert_with(|| RecoveredShard::new(spec, settled));
        }
    }

    fn apply_delete(&mut self, ids: Vec<ShardId>) {
        for id in ids {
            self.shards.remove(&id);
            self.deleted.insert(id);
        }
    }

    /// Applies a snapshot. Shards that it omits were deleted. A shard behind its snapshot has lost batches.
    pub fn apply_snapshot(&mut self, snapshots: Vec<ShardSnapshot>) {
        self.snapshots += 1;
        let settled = self.holes.len();
        let listed: HashSet<ShardId> = snapshots.iter().map(|shard| shard.spec.shard).collect();
        let gone: Vec<ShardId> = self.shards.keys().copied().filter(|id| !listed.contains(id)).collect();
        self.apply_delete(gone);
        for snapshot in snapshots {
            let id = snapshot.spec.shard;
            let found =
                self.shards.entry(id).or_insert_with(|| RecoveredShard::new(snapshot.spec.clone(), settled));
            found.settled = settled;
            // Take the time of the last batch written, not the maximum, because times can decrease.
            let (tail, time_ms) = if snapshot.tail >= found.shard.tail {
                (snapshot.tail, snapshot.time_ms)
            } else {
                (found.shard.tail, found.shard.time_ms)
            };
            let trimmed = found.shard.trimmed.max(snapshot.trimmed);
            found.shard = ShardSnapshot { trimmed, tail, time_ms, ..snapshot };
            self.deleted.remove(&id);
        }
    }

    /// Adds the batches of a segment that precedes the initial snapshot. Returns false if they are
    /// inconsistent.
    pub fn load(&mut self, segment: Vec<ShardEntries>) -> bool {
        for (shard, entries) in segment {
            // What the snapshot does not list was deleted.
            let Some(found) = self.shards.get_mut(&shard) else { continue };
            let live = entries.partition_point(|entry| entry.lsn <= found.shard.trimmed);
            for entry in entries.get(live..).unwrap_or_default() {
                if entry.lsn <= found.seen || entry.lsn > found.shard.tail {
                    return false;
                }
                found.seen = entry.lsn;
                found.index.push_back(*entry);
            }
        }
        true
    }

    /// Records an unparsable range that held up to `batches` batches of unknown shards.
    pub fn add_hole(&mut self, batches: u64) {
        self.holes.push(batches);
    }

    /// Advances the shards to their state at an orderly stop. The holes hide no further batches of theirs.
    ///
    /// Other shards stay, because an earlier release may have created them since.
    pub fn apply_final_state(&mut self, shards: &[ShardSnapshot]) {
        let settled = self.holes.len();
        for last in shards.iter().filter(|last| !self.deleted.contains(&last.spec.shard)) {
            let found = self
                .shards
                .entry(last.spec.shard)
                .or_insert_with(|| RecoveredShard::new(last.spec.clone(), settled));
            found.trim(last.trimmed);
            found.shard.spec = last.spec.clone();
            found.shard.tail = found.shard.tail.max(last.tail);
            found.settled = settled;
        }
    }

    /// Marks a segment as damaged. Only the first description is kept.
    pub fn add_damage(&mut self, slot: u32, what: impl FnOnce() -> String) {
        self.damaged.insert(slot);
        self.damage.get_or_insert_with(what);
    }

    /// Returns the size of the initial snapshots of a segment created at this point.
    pub fn start_len(&self) -> u64 {
        let shards = || self.shards.values().map(|found| &found.shard);
        if self.old_snapshots {
            return 2 * (snapshot_len_v1(shards()) + super::super::frame::HEADER_LEN) as u64;
        }
        segment_start_len(&encode_snapshot(shards()))
    }

    /// Advances each shard's tail past any batches that holes may hide.
    ///
    /// A hole may belong to any shard. Reporting a possible loss is safer than reusing LSNs.
    pub fn settle_holes(&mut self) {
        for (id, found) in &mut self.shards {
            let hidden: u64 = self.holes.get(found.settled..).unwrap_or_default().iter().sum();
            if hidden > 0 {
                let after = found.shard.tail;
                tracing::error!(shard = id, after, "up to {hidden} batches at the end may be lost");
                found.shard.tail += hidden;
            }
            found.settled = self.holes.len();
        }
    }

    /// Describes the first shard that has missing batches.
    pub fn missing(&self) -> Option<String> {
        self.shards.iter().find_map(|(id, found)| {
            let (lost, first) = found.lost();
            (lost > 0)
                .then(|| format!("{lost} batches of shard {id} are missing, the first with LSN {first}"))
        })
    }

    /// Builds the shards and registers their live batches with `segments`.
    pub fn finish(self, segments: &Segments) -> HashMap<ShardId, Arc<Shard>> {
        let mut shards = HashMap::with_capacity(self.shards.len());
        for (id, mut found) in self.shards {
            let (lost, first) = found.lost();
            if lost > 0 {
                tracing::error!(
                    shard = id,
                    lost,
                    first,
                    "stored batches cannot be read; readers will see a gap"
                );
                // Any damaged segment may hold the lost batches. Keep them all for manual recovery.
                let last = found.last_lost();
                self.damaged.iter().for_each(|slot| segments.keep_for(*slot, id, last));
            }
            let trimmed = found.shard.trimmed;
            let dead = found.index.partition_point(|entry| entry.lsn <= trimmed);
            found.index.drain(..dead);
            found.index.shrink_to_fit();
            segments.hold(&found.index);
            shards.insert(id, Arc::new(Shard::new(found.shard, found.index)));
        }
        shards
    }
}
