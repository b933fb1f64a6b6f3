//! Decides which work of a run continues in a full store. Decision 0107 has the reasons.

use super::Run;
use crate::engine::store_room::StoreRoom;
use crate::failure::Failure;
use crate::journal::Entry;
use crate::space::SHORT_BYTES;
use hstream_store::condition::Priority;
use hstream_store::memory::scaled;
use hstreamdb_proto::api::BatchedRecord;
use hstreamdb_proto::compression::stated_len;
use prost::Message as _;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The bytes that a table with a change log stores for one byte of input: the new row, and both rows twice.
const LOGGED_COPIES: usize = 5;
/// A table never waits for more room than this. The node reports a lack of space before that.
const MAX_AWAITED_BYTES: usize = 12 << 20;
/// The size up to which an entry, and the journal of a follower, cannot exhaust a share of the reserve.
const SMALL_ENTRY_BYTES: usize = 4 << 10;
const SMALL_JOURNAL_BYTES: usize = 128 << 10;
/// The change log may have this size before the next step of a truncation. Followers buffer half as much.
const DRAINED_LOG_BYTES: usize = 8 << 20;
/// Maximum wait for that, and the interval between checks.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(10);
const DRAIN_POLL_INTERVAL: Duration = Duration::from_millis(100);

impl Run {
    /// Whether the run checks the store before it takes input, so that it is never blocked when a statement arrives.
    fn admits_input(&self) -> bool {
        self.growth.is_some()
            && self.table_run.as_ref().is_some_and(|run| run.has_own_stream)
            && self.input.mark().is_none_or(|mark| mark.log == 0)
    }

    /// Returns the priority of ordinary steps.
    pub(super) fn priority(&self) -> Priority {
        let is_rewriting = self.growth.as_ref().is_some_and(|growth| growth.is_rewriting == Some(true));
        if (self.admits_input() && !is_rewriting) || self.input.drains_log() {
            Priority::Draining
        } else {
            Priority::Backlog
        }
    }

    /// Sets the priorities for an entry and its results.
    pub(super) fn choose_priorities(&mut self, entry: &Entry) {
        let is_small = || entry.changes.len() < SMALL_ENTRY_BYTES && entry.encoded_len() < SMALL_ENTRY_BYTES;
        let frees = (self.is_truncating() || self.shrinking.was_truncating) && self.change_log().is_none();
        // Small entries of a table can follow larger results, which it has admitted.
        let is_admitted = self.admits_input() && is_small();
        self.results.priority = if frees || is_admitted { Priority::Freeing } else { self.priority() };
        let releases = self.shrinking.has_pass()
            || (self.input.drains_log() && self.journal.len() < SMALL_JOURNAL_BYTES);
        self.journal.priority = if releases && entry.results.is_empty() && is_small() {
            Priority::Freeing
        } else {
            self.results.priority
        };
    }

    /// Makes the next steps small enough for the store. A journal entry that it takes only in part frees nothing.
    pub(crate) fn limit_steps(&mut self) {
        let has_rows_left = self.growth.is_some() && self.is_busy() && !self.is_truncating();
        self.growth.iter_mut().for_each(|growth| *growth.is_rewriting.get_or_insert(true) &= has_rows_left);
        let room =
            self.journal.room(if self.input.drains_log() { Priority::Draining } else { Priority::Backlog });
        self.input.max_step_bytes = if room < SHORT_BYTES { room / (4 * LOGGED_COPIES) } else { usize::MAX };
    }

    /// Returns whether a table must leave its fetched input for later. [`Run::check_capacity`] then finds it full.
    pub(crate) fn must_await_space(&mut self) -> bool {
        let has_room = self.input.max_step_bytes == usize::MAX;
        if has_room
            || !self.admits_input()
            || self.is_full()
            || self.is_busy()
            || self.input.is_within_batch()
        {
            return false;
        }
        let changes = self.input.queued().filter(|next| !self.results.is_own(next.shard, &next.batch));
        let sizes =
            changes.filter_map(|next| BatchedRecord::decode(next.batch.bytes.clone()).ok()).map(|batch| {
                stated_len(batch.compression_type(), &batch.payload)
                    .unwrap_or(batch.payload.len())
                    .min(MAX_AWAITED_BYTES)
            });
        let copies = if self.change_log().is_some() { LOGGED_COPIES } else { 1 };
        let needed = (copies * sizes.sum::<usize>()).min(MAX_AWAITED_BYTES);
        let waits = needed > 0 && needed > self.journal.room(Priority::Backlog);
        self.growth.iter_mut().filter(|_| waits).for_each(|growth| growth.awaited_space = needed);
        waits
    }

    /// Returns the room for the next statements, which follow the unsent results.
    pub(super) fn store_room(&self) -> StoreRoom {
        let growth = self.journal.room(Priority::Normal);
        let room = StoreRoom {
            growth,
            deletion: self.journal.room(Priority::Draining),
            truncation: self.journal.room(Priority::Freeing),
            has_backlog: self.waits_for_space(),
            has_log: self.change_log().is_some(),
            log_drains: false,
        };
        if growth == usize::MAX { room } else { room.after(self.results.unsent_bytes()) }
    }

    /// Lets the followers catch up before the next step of a truncation, if its old rows could fill the store.
    pub(super) async fn pace_truncation(&mut self) -> Result<(), Failure> {
        let is_truncating = self.is_truncating();
        let log = self
            .change_log()
            .filter(|_| is_truncating && self.admits_input())
            .map(|(shard, log)| (shard, log.clone()));
        let Some(run) = &mut self.table_run else { return Ok(()) };
        run.paced_steps = if is_truncating { run.paced_steps.map(|steps| steps + 1) } else { Some(0) };
        let Some((shard, log)) = log.filter(|_| run.paced_steps > Some(1)) else { return Ok(()) };
        self.send().await?;
        let deadline = Instant::now() + DRAIN_TIMEOUT;
        while self.journal.room(Priority::Normal) < SHORT_BYTES
            && log.measure(shard, 0).await.is_ok_and(|size| size.bytes > scaled(DRAINED_LOG_BYTES) as u64)
        {
            if Instant::now() >= deadline {
                self.table_run.iter_mut().for_each(|run| run.paced_steps = None);
                break;
            }
            sleep(DRAIN_POLL_INTERVAL).await;
        }
        Ok(())
    }
}
