//! The tables of one run: their builds, their logs, and whether the operator has only whole commits.

use super::alignment::Alignment;
use super::build::Build;
use super::log_reader::LogReader;
use super::merge::Merge;
use super::progress::Progress;
use super::tables::FollowedTable;
use crate::failure::Failure;
use crate::input::{Content, Fetched, Position, Slice};
use crate::status::QueryStats;
use bytes::Bytes;
use hstream_store::memory::scaled;
use hstream_store::{LogStore, ShardId};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

/// Bytes that all logs together read ahead.
const MAX_BUFFERED_BYTES: usize = if cfg!(test) { 2 << 10 } else { 4 << 20 };

/// The part of a query's input that comes from tables.
#[derive(Debug)]
pub(crate) struct Follower {
    log: Arc<dyn LogStore>,
    uses: Vec<FollowedTable>,
    pub build: Option<Build>,
    pub merge: Merge,
    progress: Progress,
    journalled: Progress,
    /// Set until tables that may have started at different entries of their source have reached the same one.
    is_unaligned: bool,
    stats: QueryStats,
}

impl Follower {
    /// Continues at `positions`, which has the logs and the streams.
    pub async fn open(
        log: Arc<dyn LogStore>,
        uses: Vec<FollowedTable>,
        progress: Progress,
        positions: &BTreeMap<ShardId, Position>,
        stats: QueryStats,
    ) -> Result<Follower, Failure> {
        let mut tables = Vec::new();
        let mut streams = Vec::new();
        let max_bytes = scaled(MAX_BUFFERED_BYTES) / uses.len().max(1);
        for (shard, next) in positions {
            match uses.iter().find(|table| table.shard == *shard) {
                Some(table) => {
                    tables.push(LogReader::open(&*log, table, next.batch, &progress, max_bytes).await?)
                }
                None => streams.push(*shard),
            }
        }
        let alignment = Alignment::new(&tables, &progress);
        let is_unaligned = alignment.awaits_first_boundary();
        stats.set_notices(progress.notices.clone().unwrap_or_default());
        let merge = Merge::new(log.clone(), tables, streams, alignment);
        let journalled = progress.clone();
        let mut follower =
            Follower { log, uses, build: None, merge, progress, journalled, is_unaligned, stats };
        follower.start_build();
        Ok(follower)
    }

    /// The last table is built first. It is usually the right side of a join, whose rows would change earlier results.
    fn start_build(&mut self) {
        let next = (0..=u8::MAX).zip(&self.uses).rfind(|(number, _)| !self.progress.is_built(*number));
        self.build = next.map(|(number, table)| {
            let after = self.progress.cursors.get(&number).cloned().unwrap_or_default();
            Build::start(self.log.clone(), number, (table.clone(), 0), after, self.stats.clone())
        });
        if self.build.is_none() {
            self.stats.set_build(None);
        }
    }

    pub fn is_log(&self, shard: ShardId) -> bool {
        self.uses.iter().any(|table| table.shard == shard)
    }

    /// Whether a shard is a log that will get further changes, or whose table is being read.
    pub fn is_behind(&self, shard: ShardId) -> bool {
        let table = self.merge.tables.iter().find(|table| table.shard == shard);
        table.is_some_and(|table| self.build.is_some() || table.is_behind(&*self.log))
    }

    /// Returns the time of each log's next batch, if it is known.
    pub fn next_times(&self) -> impl Iterator<Item = (ShardId, u64)> {
        self.merge.tables.iter().filter_map(|table| Some((table.shard, table.first()?.time_ms)))
    }

    /// Takes the next initial rows, with their source.
    pub fn take_initial(&mut self, max_rows: usize) -> Option<(usize, Vec<Bytes>)> {
        let build = self.build.as_mut()?;
        let (records, cursor) = build.take(max_rows)?;
        let Build { number, source, .. } = &*build;
        let number = *number;
        let source = *source;
        self.progress.cursors.insert(number, cursor);
        if self.progress.is_built(number) {
            self.start_build();
        }
        Some((source, records))
    }

    /// Returns the number of queued batches that complete the open commits. A step ends there, so that its results are
    /// emitted.
    pub fn batches_to_boundary(&self, queue: &VecDeque<Arc<Fetched>>) -> Option<usize> {
        let mut open = Some(&self.progress.open).filter(|open| !open.is_empty())?.clone();
        let closes = |fetched: &Arc<Fetched>| {
            note(&mut open, fetched, true);
            open.is_empty()
        };
        queue.iter().position(closes).map(|index| index + 1)
    }

    /// Notes the input of a step.
    pub fn note_step(&mut self, slices: &[Slice]) {
        for Slice { fetched, records, .. } in slices {
            note(&mut self.progress.open, fetched, records.end == fetched.batch.records);
            if let Content::Boundary(boundary) = &fetched.content {
                (self.progress.notices, self.is_unaligned) = (Some(boundary.notices.clone()), false);
                self.stats.set_notices(boundary.notices.clone());
            }
        }
    }

    /// Whether initial rows or parts of a commit are missing, or two uses of a table are at different positions.
    pub fn is_open(&self, positions: &BTreeMap<ShardId, Position>) -> bool {
        let is_ahead =
            |table: &FollowedTable| positions.get(&table.shard).is_some_and(|next| next.batch < table.start);
        self.is_unaligned || !self.progress.is_complete(self.uses.len()) || self.uses.iter().any(is_ahead)
    }

    /// Returns the journal changes since the last call.
    pub fn take_changes(&mut self) -> Vec<(Bytes, Option<Bytes>)> {
        let changes = self.progress.changes_since(&self.journalled);
        if !changes.is_empty() {
            self.journalled.clone_from(&self.progress);
        }
        changes
    }
}

fn note(open: &mut BTreeMap<ShardId, u64>, fetched: &Fetched, is_finished: bool) {
    match &fetched.content {
        Content::Records | Content::Initial(_) | Content::Mark(_) => {}
        Content::Boundary(boundary) => open.retain(|shard, _| !boundary.closed.contains(shard)),
        Content::Changes { is_whole } if *is_whole && is_finished => _ = open.remove(&fetched.shard),
        Content::Changes { .. } => _ = open.insert(fetched.shard, fetched.batch.time_ms),
    }
}
