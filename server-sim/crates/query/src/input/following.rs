//! The input of a query that follows tables. Its [`Follower`] stands between the feed of its streams and the queue.

use super::{Content, Fetched, Input, STEP_COPIES, Slice, unreadable};
use crate::failure::Failure;
use crate::feed::Feed;
use crate::follow::{FollowedTable, Follower, Progress};
use crate::status::QueryStats;
use bytes::Bytes;
use futures::FutureExt as _;
use hstream_store::StoredBatch;
use std::sync::Arc;

impl Input {
    /// Makes the shards of these tables logs. Call it after [`Input::seek`], and before [`Input::feed`].
    pub async fn follow(
        &mut self,
        tables: Vec<FollowedTable>,
        progress: Progress,
        stats: &QueryStats,
    ) -> Result<(), Failure> {
        if !tables.is_empty() {
            let follower = Follower::open(self.log.clone(), tables, progress, &self.positions, stats.clone());
            self.follower = Some(Box::new(follower.await?));
        }
        Ok(())
    }

    /// Whether the steps so far lack initial rows of a table, or a part of a commit.
    pub fn is_open(&self) -> bool {
        self.follower.as_ref().is_some_and(|follower| follower.is_open(&self.positions))
    }

    /// Whether the query follows a table that a source captures.
    pub fn follows_capture(&self) -> bool {
        self.follower.as_ref().is_some_and(|follower| follower.merge.has_captured_table())
    }

    /// Whether the query's progress lets a change log be trimmed.
    pub fn drains_log(&self) -> bool {
        self.follower.as_ref().is_some_and(|follower| follower.build.is_none())
    }

    /// Whether the streams wait for a table.
    pub fn waits_for_table(&self) -> bool {
        self.follower
            .as_ref()
            .is_some_and(|follower| follower.build.is_some() || follower.merge.is_in_round())
    }

    /// Returns the journal changes for the progress through the tables since the last call.
    pub fn take_progress(&mut self) -> Vec<(Bytes, Option<Bytes>)> {
        self.follower.as_mut().map(|follower| follower.take_changes()).unwrap_or_default()
    }

    pub(super) fn has_initial_rows(&self) -> bool {
        self.follower
            .as_ref()
            .and_then(|follower| follower.build.as_ref())
            .is_some_and(|build| build.has_page())
    }

    /// Whether batches of the streams are fetched, and not in the queue yet.
    pub(super) fn has_waiting_records(&self) -> bool {
        self.follower.as_ref().is_some_and(|follower| !follower.merge.records.is_empty())
    }

    /// See [`Input::fetch`].
    pub(super) async fn fetch_merged(&mut self, feed: &mut Feed) -> Result<bool, Failure> {
        let Some(follower) = &mut self.follower else { return Ok(false) };
        if let Some(build) = &mut follower.build {
            return build.receive().now_or_never().transpose().map(|page| page.is_some());
        }
        let merge = &mut follower.merge;
        let mut has_more = false;
        merge.hold.clone_from(feed.hold());
        let begins_round = !merge.is_in_round();
        if !(merge.has_work() || (begins_round && feed.has_unread())) {
            self.memory.end_turn();
            return Ok(false);
        }
        if !self.try_turn(feed) {
            return Ok(false);
        }
        let mut drained_ms = None;
        let mut unpacked_bytes = 0;
        if begins_round && let Some(follower) = &mut self.follower {
            let newest_ms = follower.merge.read_changes().await?;
            (has_more, unpacked_bytes) = self.fill_queue(feed).await?;
            self.note_next_times(feed);
            newest_ms.into_iter().for_each(|time_ms| feed.end_hold_before(time_ms));
            drained_ms = newest_ms.filter(|_| !feed.has_unread());
        }
        let Some(Follower { merge, .. }) = self.follower.as_deref_mut() else { return Ok(false) };
        if begins_round {
            merge.begin_round(std::mem::take(&mut self.queue), drained_ms);
        }
        self.queue = merge.release().await?;
        let bytes: usize = self.queue.iter().map(|fetched| fetched.batch.bytes.len()).sum();
        self.memory
            .keep(STEP_COPIES * bytes.max(unpacked_bytes) + merge.buffered_bytes() + feed.buffered_bytes());
        self.memory.end_turn();
        Ok((has_more && !merge.is_in_round()) || merge.has_backlog())
    }

    /// Waits until a fetch may find input. Cancel-safe.
    pub(super) async fn readable(&mut self, feed: &mut Feed) -> Result<(), Failure> {
        match self.follower.as_deref_mut() {
            None => feed.readable().await.map_err(unreadable),
            Some(Follower { build: Some(build), .. }) => build.receive().await,
            Some(Follower { merge, .. }) => {
                let takes_records = merge.has_streams() && !merge.is_in_round();
                tokio::select! {
                    work = merge.work() => work,
                    readable = feed.readable(), if takes_records => readable.map_err(unreadable),
                }
            }
        }
    }

    /// Takes initial rows if there are any, and otherwise queued batches.
    pub(super) fn take_rows(&mut self, max_rows: usize) -> Vec<Slice> {
        let Some(follower) = &mut self.follower else { return self.take_captured(max_rows) };
        if let Some((source, rows)) = follower.take_initial(max_rows) {
            let records = rows.len() as u32;
            let batch = StoredBatch { lsn: 0, time_ms: self.watermark_ms(), records, bytes: Bytes::new() };
            let fetched = Arc::new(Fetched::new(0, batch, Content::Initial(rows)));
            return vec![Slice { source, fetched, records: 0..records }];
        }
        let max_batches = follower.batches_to_boundary(&self.queue).unwrap_or(usize::MAX);
        let mut bytes = 0;
        let fitting = self.queue.iter().take(max_batches).take_while(|next| {
            let fits = bytes <= self.max_step_bytes || !matches!(next.content, Content::Changes { .. });
            bytes += next.batch.bytes.len();
            fits
        });
        let max_batches = if self.max_step_bytes < usize::MAX { fitting.count() } else { max_batches };
        let slices = self.take_slices(max_rows, max_batches);
        if let Some(follower) = &mut self.follower {
            follower.note_step(&slices);
            let next_times = follower.next_times().filter(|_| self.queue.is_empty());
            next_times.for_each(|(shard, time_ms)| self.watermark.note(shard, time_ms));
        }
        slices
    }
}
