//! Describes the unsettled records of a subscription that is not running, from its snapshots.

use super::{Blocker, ReadBudget, WindowStatus};
use crate::error::Result;
use crate::subscription::definition::Definition;
use crate::subscription::key_order::{self, KeyHash, NO_KEY};
use crate::subscription::live::read_checkpoints;
use crate::subscription::part::Part;
use crate::subscription::record_state::{Stage, failing_attempts};
use crate::subscription::registry::Subscriptions;
use crate::subscription::schedule::{ListHead, Rank};
use crate::subscription::snapshot::{OpenRecords, Snapshot};
use hstream_records::decoder::Unpacked;
use hstream_store::{ShardId, StoredBatch, now_ms};
use std::cmp::Reverse;
use std::collections::HashMap;

/// The keys of a shard's open records, as far as they were read.
#[derive(Debug, Default)]
struct Keyed {
    /// Each record with its place in the order of the shard, its key, and whether it is untried.
    records: Vec<((Part, Rank), KeyHash, bool)>,
}

impl Keyed {
    fn add(mut self, open: &[OpenRecords], batches: &[StoredBatch]) -> Self {
        for stored in batches {
            let later = open.iter().skip(open.partition_point(|records| records.lsn < stored.lsn));
            let mut of_batch = later.take_while(|records| records.lsn == stored.lsn).peekable();
            let Some(batch) = of_batch.peek().and_then(|_| Unpacked::open(stored).ok()) else { continue };
            for records in of_batch {
                let keys = key_order::keys(&batch, &records.indexes).unwrap_or_default();
                for (first, key) in records.indexes.clone().zip(keys) {
                    let record = Part { lsn: stored.lsn, first };
                    let (before, due_ms) =
                        records.joined.map_or((record, u64::MAX), |at| (at.before, at.due_ms));
                    self.records.push(((before, Rank { due_ms, record }), key, is_untried(records)));
                }
            }
        }
        self
    }
}

fn is_untried(records: &OpenRecords) -> bool {
    records.attempts == 0 && records.due_ms == 0 && records.rejected.is_none()
}

fn is_delayed(records: &OpenRecords) -> bool {
    records.due_ms > 0 || records.rejected.is_some()
}

fn stage_of(records: &OpenRecords, now_ms: u64) -> Stage {
    match records.rejected {
        Some(_) => Stage::Rejected,
        None if records.due_ms > now_ms => Stage::Delayed,
        None => Stage::Waiting,
    }
}

/// Returns the oldest record and the one that is due last, of both the delayed and the scheduled records.
fn longest_waits(open: &[OpenRecords], schedule: Option<ListHead>) -> impl Iterator<Item = Rank> {
    let ranks = open.iter().map(|records| Rank { due_ms: records.due_ms, record: records.start() });
    let mut delayed = ranks.filter(|rank| rank.due_ms > 0);
    [delayed.next(), delayed.max(), schedule.map(|head| head.oldest), schedule.map(|head| head.latest)]
        .into_iter()
        .flatten()
}

impl Subscriptions {
    pub(super) async fn stored_status(&self, definition: &Definition) -> Result<WindowStatus> {
        let (checkpoints, snapshots, queue) = futures::future::try_join3(
            read_checkpoints(definition, &*self.meta),
            Snapshot::read(definition, &*self.meta),
            self.queue_settings(definition),
        )
        .await?;
        let mut status = WindowStatus::default();
        let mut budget = ReadBudget::default();
        let now_ms = now_ms();
        let failing_attempts = failing_attempts(definition.policy.max_deliveries);
        status.counts.is_window_full = definition.max_unacked() == 0;
        for (shard, (snapshot, _)) in snapshots {
            let Ok(first_stored) = self.log.trim_point(shard) else { continue };
            let committed = checkpoints.get(&shard).copied().unwrap_or(0);
            if snapshot.schedule.is_some_and(|head| head.oldest.record.lsn < first_stored) {
                let tally = self.stored_tally(definition.incarnation, shard, committed, &snapshot).await?;
                status.removed += tally.map_or(0, |(_, removed)| removed);
            }
            let Snapshot { mut open, schedule, .. } = snapshot;
            open.retain(|records| records.lsn > committed);
            let removed = open.extract_if(.., |records| records.lsn < first_stored);
            status.removed += removed.map(|records| records.indexes.len() as u64).sum::<u64>();
            status.longest_waits.extend(
                longest_waits(&open, schedule)
                    .filter(|rank| rank.record.lsn >= first_stored)
                    .map(|rank| (shard, rank)),
            );
            for records in &open {
                if records.attempts >= failing_attempts && records.rejected.is_none() {
                    status.failing += records.indexes.len() as u64;
                }
                match stage_of(records, now_ms) {
                    Stage::Rejected => status.counts.rejected += records.indexes.len() as u64,
                    Stage::Delayed => {
                        status.counts.delayed += records.indexes.len() as u64;
                        status.note_due(records.due_ms);
                    }
                    _ => {}
                }
            }
            let holds_back = queue.has_key_order() && (queue.shared || open.iter().any(is_delayed));
            let most_blocking = if holds_back {
                self.examine_keys(shard, &open, queue.shared, &mut budget, &mut status).await?
            } else {
                None
            };
            let oldest = open.first().map(|records| (records.start(), 0));
            let Some((record, held_back)) = most_blocking.or(oldest) else { continue };
            let has_record =
                |records: &&OpenRecords| records.lsn == record.lsn && records.indexes.contains(&record.first);
            status.blockers.extend(open.iter().find(has_record).map(|records| {
                let stage = stage_of(records, now_ms);
                let attempts = records.attempts;
                let due_ms = (stage == Stage::Delayed).then_some(records.due_ms);
                Blocker {
                    shard,
                    record,
                    stage,
                    attempts,
                    consumer: None,
                    due_ms,
                    held_back,
                    stalled_for: None,
                    last_error: None,
                }
            }));
        }
        Ok(status)
    }

    /// Counts the held-back records of a shard, and returns the record that holds back the most. A snapshot has no
    /// keys, so they are read. Beyond the budget, every record without an attempt counts as held back.
    async fn examine_keys(
        &self,
        shard: ShardId,
        mut open: &[OpenRecords],
        is_shared: bool,
        budget: &mut ReadBudget,
        status: &mut WindowStatus,
    ) -> Result<Option<(Part, u64)>> {
        let mut keyed = Keyed::default();
        while let Some(first) = open.first()
            && let Some(chunk) = budget.read(&*self.log, shard, first.lsn).await?
        {
            let (read, rest) = open.split_at(open.partition_point(|records| records.lsn < chunk.next));
            let read = read.to_vec();
            // Unpacking can decompress megabytes.
            keyed = tokio::task::spawn_blocking(move || keyed.add(&read, &chunk.batches))
                .await
                .unwrap_or_default();
            open = rest;
        }
        let unread =
            open.iter().filter(|records| is_untried(records)).map(|records| records.indexes.len() as u64);
        status.counts.held_back += unread.sum::<u64>();
        keyed.records.sort_unstable();
        // The first record of each key that holds back the later ones, and their number.
        let mut firsts = HashMap::<KeyHash, (Part, u64)>::new();
        for ((_, rank), key, is_untried) in keyed.records {
            if let Some((_, held_back)) = firsts.get_mut(&key) {
                *held_back += 1;
                status.counts.held_back += u64::from(is_untried);
            } else if is_shared || (!is_untried && key != NO_KEY) {
                firsts.insert(key, (rank.record, 0));
            }
        }
        status.is_estimate |= !open.is_empty();
        Ok(firsts.into_values().min_by_key(|(record, held_back)| (Reverse(*held_back), *record)))
    }
}
