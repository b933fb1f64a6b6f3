//! Scrubbing: verifies the checksums of all stored batches, ideally while a backup still has them.
//!
//! A pass begins at startup, then daily, and on request. A damaged batch becomes a gap, as it does in a read. Recovery
//! does not read older segments, so the numbers of the damaged ones are stored, and the next process checks them first.

use super::entry::Entry;
use super::log::load;
use super::meta::LogKey;
use super::segments::{SegmentUse, frame_len};
use super::shared::Shared;
use crate::scrub::{Damage, DamageKind, FinishedScrub, ScrubProgress, ScrubReport};
use crate::{Result, ShardId, background};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};

/// Bytes verified per step, unless a single batch is larger.
const CHUNK_BYTES: u64 = 1 << 20;
/// Time from the start of one pass to the start of the next.
const INTERVAL_MS: u64 = 24 * 3600 * 1000;

/// The state that the scrub's task shares with the callers of the log.
#[derive(Debug, Default)]
pub struct Scrub {
    status: Mutex<ScrubStatus>,
    wake: Notify,
}

#[derive(Debug, Default)]
struct ScrubStatus {
    /// The start time of a requested pass that the task has not begun yet.
    requested_ms: Option<u64>,
    running: Option<ScrubProgress>,
    last: Option<FinishedScrub>,
    /// Segments whose files were deleted while they were open, by slot.
    unlinked: BTreeMap<u32, Damage>,
}

impl Scrub {
    /// Tells the task of a lost batch, or that the store is closing.
    pub fn wake(&self) {
        self.wake.notify_one();
    }
}

/// Replaces the running pass with one that has no rate limit.
pub fn request(shared: &Shared) {
    shared.scrub.status.lock().requested_ms = Some((shared.options.clock)());
    shared.scrub.wake();
}

/// Returns the state of the scrub, and all losses that are not trimmed yet, however they were found.
pub fn report(shared: &Shared) -> ScrubReport {
    let status = shared.scrub.status.lock();
    let requested =
        status.requested_ms.map(|started_ms| ScrubProgress { started_ms, ..ScrubProgress::default() });
    let running = requested.or_else(|| status.running.clone());
    let last = status.last.clone();
    let mut unlinked = status.unlinked.clone();
    drop(status);
    unlinked.retain(|slot, _| shared.segments.live_bytes(*slot) > 0);
    ScrubReport { running, last, damage: losses(shared).into_iter().chain(unlinked.into_values()).collect() }
}

fn losses(shared: &Shared) -> Option<Damage> {
    let mut shards = Vec::new();
    let mut batches = 0_u64;
    for shard in shared.sorted_shards() {
        let lost = shard.lost_batches();
        if lost > 0 {
            shards.push(shard.spec.shard);
            batches = batches.saturating_add(lost);
        }
    }
    let text = match batches {
        0 => return None,
        1 => "1 batch of records in the data directory is damaged or missing".to_owned(),
        _ => format!("up to {batches} batches of records in the data directory are damaged or missing"),
    };
    Some(Damage { kind: DamageKind::Segment, peer: None, shards, text })
}

/// Starts the task, which runs until the store closes. When idle, it looks at the clock every `interval`.
pub fn start(shared: &Arc<Shared>, interval: Duration) {
    background::spawn(run(Arc::clone(shared), interval));
}

async fn run(shared: Arc<Shared>, interval: Duration) -> Option<()> {
    let rate = shared.options.scrub_bytes_per_sec;
    let mut stored = BTreeSet::new();
    if rate > 0 {
        stored = shared.work(stored_damage).await?;
        let mut suspects = shared.segments.in_order();
        suspects.retain(|segment| stored.contains(&segment.id.number));
        let mut pass = Pass::new(suspects, 0, None);
        while !pass.is_finished() {
            pass = shared.work(move |shared| pass.step(shared)).await?;
        }
    }
    let mut current: Option<Pass> = None;
    while !shared.closing.load(Ordering::Relaxed) {
        let damaged = damaged_segments(&shared);
        if rate > 0 && damaged != stored {
            stored = damaged.clone();
            shared.work(move |shared| store_damage(shared, &damaged)).await?;
        }
        current = next_pass(&shared, current);
        let pause = current.as_ref().map_or(interval, |pass| pass.resume_at.duration_since(Instant::now()));
        if !pause.is_zero() {
            let _ = timeout(pause, shared.scrub.wake.notified()).await;
        } else if let Some(pass) = current.take() {
            current = Some(shared.work(move |shared| pass.step(shared)).await?);
        }
    }
    None
}

/// Publishes the progress of the current pass. Returns the pass to continue with, if any is due.
fn next_pass(shared: &Shared, current: Option<Pass>) -> Option<Pass> {
    let now_ms = (shared.options.clock)();
    let rate = shared.options.scrub_bytes_per_sec;
    let mut status = shared.scrub.status.lock();
    // A clock that was set back must not postpone the next pass.
    let is_due = status.last.as_ref().is_none_or(|last| now_ms.abs_diff(last.started_ms) >= INTERVAL_MS);
    let next = match (status.requested_ms.take(), current) {
        (Some(started_ms), _) => Some(Pass::new(shared.segments.in_order(), started_ms, None)),
        (None, Some(pass)) if pass.is_finished() => {
            let ScrubProgress { started_ms, checked_bytes, .. } = pass.progress;
            let unchecked = pass.unchecked.into_values().collect();
            status.last = Some(FinishedScrub { started_ms, finished_ms: now_ms, checked_bytes, unchecked });
            None
        }
        (None, None) if is_due && rate > 0 => Some(Pass::new(shared.segments.in_order(), now_ms, Some(rate))),
        (None, current) => current,
    };
    status.running = next.as_ref().map(|pass| pass.progress.clone());
    next
}

/// One pass over some segments.
#[derive(Debug)]
struct Pass {
    progress: ScrubProgress,
    /// The rate limit in bytes per second.
    rate: Option<u64>,
    resume_at: Instant,
    /// The segments that have not been begun.
    segments: VecDeque<SegmentUse>,
    /// The remaining batches of the current segment.
    batches: VecDeque<(ShardId, Entry)>,
    /// The first read error of each segment, by slot.
    unchecked: BTreeMap<u32, String>,
}

impl Pass {
    fn new(segments: Vec<SegmentUse>, started_ms: u64, rate: Option<u64>) -> Pass {
        let total_bytes = segments.iter().map(|segment| segment.live).sum();
        Pass {
            progress: ScrubProgress { started_ms, checked_bytes: 0, total_bytes },
            rate,
            resume_at: Instant::now(),
            segments: segments.into(),
            batches: VecDeque::new(),
            unchecked: BTreeMap::new(),
        }
    }

    fn is_finished(&self) -> bool {
        self.segments.is_empty() && self.batches.is_empty()
    }

    /// Verifies one chunk. Compaction verifies the batches that it moves meanwhile.
    fn step(mut self, shared: &Shared) -> Pass {
        if self.batches.is_empty()
            && let Some(segment) = self.segments.pop_front()
        {
            self.batches = shared.entries_in(segment.id.number..=segment.id.number).into();
            self.check_file_exists(shared, &segment);
        }
        let mut bytes = 0;
        while bytes < CHUNK_BYTES
            && let Some((shard, entry)) = self.batches.pop_front()
        {
            bytes += frame_len(&entry);
            match verify(shared, shard, entry) {
                Ok(()) => self.progress.checked_bytes += frame_len(&entry),
                Err(error) => {
                    self.unchecked.entry(entry.segment).or_insert_with(|| {
                        tracing::warn!(%error, "cannot verify the checksums of a segment");
                        error.to_string()
                    });
                }
            }
        }
        // The active segment may have grown.
        self.progress.total_bytes = self.progress.total_bytes.max(self.progress.checked_bytes);
        if let Some(rate) = self.rate {
            self.resume_at += Duration::from_secs_f64(bytes as f64 / rate as f64);
            // Time that was lost to a slow disk is not made up for.
            self.resume_at = self.resume_at.max(Instant::now());
        }
        self
    }

    /// Reports a deleted file whose batches can still be read, because it is open.
    fn check_file_exists(&self, shared: &Shared, segment: &SegmentUse) {
        let name = segment.id.name();
        let is_deleted = shared.disk.open(&name).is_err_and(|error| error.kind() == io::ErrorKind::NotFound);
        let mut status = shared.scrub.status.lock();
        if !is_deleted || !shared.segments.has(segment) {
            status.unlinked.remove(&segment.slot);
            return;
        }
        let shards = BTreeSet::from_iter(self.batches.iter().map(|(shard, _)| *shard));
        let damage = Damage {
            kind: DamageKind::Segment,
            peer: None,
            shards: shards.into_iter().collect(),
            text: format!(
                "{name} was deleted from the data directory, and a restart loses its records, so take a backup first"
            ),
        };
        status.unlinked.insert(segment.slot, damage);
    }
}

/// Reads a batch, which turns it into a gap if it is damaged. An error does not mean that it is.
fn verify(shared: &Shared, shard: ShardId, entry: Entry) -> Result<()> {
    let Some(shard) = shared.find(shard) else { return Ok(()) };
    load(shared, &shard, &[entry]).map(drop)
}

fn damaged_segments(shared: &Shared) -> BTreeSet<u32> {
    shared.segments.damaged().iter().map(|segment| segment.id.number).collect()
}

/// Returns the numbers of the segments in which an earlier process has found damage.
fn stored_damage(shared: &Shared) -> BTreeSet<u32> {
    let stored = shared.meta.upgrade().and_then(|meta| meta.log_value(LogKey::DamagedSegments).ok()?);
    let bytes = stored.unwrap_or_default();
    bytes.as_chunks().0.iter().map(|number| u32::from_le_bytes(*number)).collect()
}

fn store_damage(shared: &Shared, numbers: &BTreeSet<u32>) {
    let Some(meta) = shared.meta.upgrade() else { return };
    let bytes = numbers.iter().flat_map(|number| number.to_le_bytes()).collect();
    if let Err(error) = meta.set_log_value(LogKey::DamagedSegments, bytes) {
        tracing::warn!(%error, "cannot record the damaged segments; after a restart, the scrub must find them again");
    }
}
