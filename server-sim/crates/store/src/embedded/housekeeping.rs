//! Background maintenance: removes dead segments, writes missing indexes and compacts.
//!
//! The jobs run one at a time, in small steps. Durability does not depend on any of them.

use super::compaction::{self, AbortReason};
use super::log::SegmentLog;
use super::segment_index::{self, ShardEntries};
use super::segments::SegmentUse;
use super::shared::Shared;
use super::space::{SMALL_SEGMENT_DIVISOR, Space};
use crate::{ShardId, background};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

/// Starts the housekeeping task, which runs until the log is dropped.
pub fn start(log: &Arc<SegmentLog>, interval: Duration) {
    let shared = Arc::clone(&log.shared);
    background::spawn(run_housekeeping(Arc::downgrade(log), shared, interval));
}

async fn run_housekeeping(log: Weak<SegmentLog>, shared: Arc<Shared>, interval: Duration) {
    let mut house = Housekeeper { shared, compacts: true };
    while house.round().await.is_some() {
        tokio::select! {
            () = house.shared.housekeeping.notified() => {}
            () = tokio::time::sleep(interval) => {}
        }
        if log.strong_count() == 0 {
            return;
        }
    }
}

struct Housekeeper {
    shared: Arc<Shared>,
    /// False once a compaction left the disk in an unknown state.
    compacts: bool,
}

impl Housekeeper {
    /// Runs all pending jobs. Returns `None` if the store is closed.
    async fn round(&mut self) -> Option<()> {
        self.shared.work(|shared| shared.remove_dead()).await?;
        self.write_indexes().await?;
        while self.compacts && self.compact().await? {}
        Some(())
    }

    async fn write_indexes(&self) -> Option<()> {
        for segment in self.shared.segments.without_index() {
            self.shared.work(move |shared| write_index(shared, &segment)).await?;
        }
        Some(())
    }

    /// Runs one compaction if it is worthwhile. Returns false if nothing was freed.
    async fn compact(&mut self) -> Option<bool> {
        let options = &self.shared.options;
        if options.compaction_bytes_per_sec == 0 || self.shared.is_pinned() {
            return Some(false);
        }
        let (plan, short) = self.shared.work(plan).await?;
        let Some(plan) = plan else { return Some(false) };
        // Do not throttle when the disk is nearly full, because appends depend on the freed space.
        let rate = (!short).then_some(options.compaction_bytes_per_sec);
        let freed = compaction::run(&self.shared, plan, rate).await;
        self.shared.copied_bytes.store(0, Ordering::Relaxed);
        match freed {
            Ok(bytes) => Some(bytes > 0),
            Err(AbortReason::Closed) => None,
            // Plan again, now that the damage is known.
            Err(AbortReason::Damaged) => Some(true),
            Err(AbortReason::NotNow(why)) => {
                tracing::warn!("cannot compact segments: {why}; retrying later");
                Some(false)
            }
            Err(AbortReason::Broken(why)) => {
                tracing::error!("compaction is disabled until the next start: {why}");
                self.compacts = false;
                Some(false)
            }
        }
    }
}

/// Returns the next compaction, and whether low disk space makes it urgent.
fn plan(shared: &Shared) -> (Option<compaction::Plan>, bool) {
    let segments = shared.segments.in_order();
    let space = Space::of(shared);
    let room = space.room_for_copy();
    let short = space.is_low();
    let full = u64::from(shared.options.segment_bytes) / if short { SMALL_SEGMENT_DIVISOR } else { 1 };
    let is_needed = |total, kept| space.justifies_copy(total, kept);
    // Fast path: usually there is nothing to compact.
    if compaction::plan(&segments, 0, full, room, is_needed).is_none() {
        return (None, short);
    }
    let start = shared.start_len.load(Ordering::Relaxed);
    (compaction::plan(&segments, start, full.max(start.saturating_mul(2)), room, is_needed), short)
}

pub fn write_index(shared: &Shared, segment: &SegmentUse) {
    // A trim may have removed the segment. An orphaned index would stay until the next start.
    if !shared.segments.has(segment) {
        return;
    }
    let number = segment.id.number;
    let mut batches = shared.entries_in(number..=number);
    // The sort is stable, so each shard's batches stay in LSN order.
    batches.sort_by_key(|(shard, _)| *shard);
    let shards: Vec<ShardEntries> = batches
        .chunk_by(|(one, _), (other, _)| one == other)
        .map(|of_shard| {
            let shard: ShardId = of_shard.first().map_or(0, |(shard, _)| *shard);
            (shard, of_shard.iter().map(|(_, entry)| *entry).collect())
        })
        .collect();
    let reserve = shared.options.reserve_bytes / 2;
    if shared.disk.free_space().is_ok_and(|free| free < reserve) {
        return;
    }
    match segment_index::write(&*shared.disk, &segment.id, segment.len, &shards) {
        Ok(()) => shared.segments.mark_indexed(segment.slot),
        Err(error) => {
            tracing::warn!(%error, "cannot write a segment index; retrying later")
        }
    }
}
