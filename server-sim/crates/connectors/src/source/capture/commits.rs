//! Decides when the commit log gets an entry.

use super::Capture;
use super::condition::Condition;
use super::recovery::WriterState;
use crate::run::Failure;
use crate::source::output::Output;
use hstream_records::commit_log::Commit;
use std::time::Duration;
use tokio::time::{Instant, sleep_until};

/// An entry waits this long for the input to pause between two transactions. Elsewhere, it splits batches.
const MAX_ENTRY_DELAY: Duration = Duration::from_millis(10);
/// Maximum number of entries that are not durable.
const MAX_PENDING_ENTRIES: u64 = 8;

impl Capture<'_> {
    /// Adds an entry if one is due and the rate limit allows it, and starts the next append. Call it before waiting.
    pub fn advance(&mut self, output: &mut Output<'_>) -> Result<(), Failure> {
        self.log.start(&mut output.appender)?;
        let waited = self.log.ready_at().and_then(|ready| Instant::now().checked_duration_since(ready));
        if let Some(waited) = waited.filter(|_| self.is_due) {
            self.is_overdue = waited >= MAX_ENTRY_DELAY;
            if self.sequence.is_whole() {
                self.add_entry(output);
                self.log.start(&mut output.appender)?;
            }
        }
        self.show_durable_changes();
        Ok(())
    }

    /// Waits until [`Capture::advance`] has something to do. Cancel safe.
    pub async fn work(&mut self) -> Result<(), Failure> {
        let Some(due) = self.due_at() else { return self.log.work().await };
        tokio::select! {
            appended = self.log.work() => appended,
            () = sleep_until(due) => Ok(()),
        }
    }

    /// Returns whether only a message or a durable batch can lead to another entry.
    pub fn is_idle(&self) -> bool {
        self.log.is_idle() && self.due_at().is_none()
    }

    /// Returns the number of an entry that covers all messages so far, and makes sure that it will be written.
    pub fn covering_entry(&mut self) -> u64 {
        self.is_due |= self.sequence.newest > self.committed;
        self.log.added() + u64::from(self.is_due)
    }

    /// Returns the number of the last durable entry.
    pub fn durable_entry(&self) -> u64 {
        self.log.durable()
    }

    fn due_at(&self) -> Option<Instant> {
        self.log.ready_at().filter(|_| self.is_due && self.sequence.is_whole())
    }

    /// Adds a due entry regardless of the rate limit, unless that would split a transaction.
    pub(super) async fn add_due_entry(&mut self, output: &mut Output<'_>) -> Result<(), Failure> {
        if self.is_due && self.sequence.is_whole() {
            self.add_entry(output);
        }
        if self.log.added() - self.log.durable() >= MAX_PENDING_ENTRIES {
            self.log.flush(&mut output.appender).await?;
        }
        Ok(())
    }

    /// Adds an entry that covers all records so far.
    pub(super) fn add_entry(&mut self, output: &mut Output<'_>) {
        let troubled = self.tables.iter().filter(|table| table.condition != Condition::default());
        let copying = self.tables.iter().filter(|table| !table.before_snapshot.is_empty());
        let state = WriterState {
            timeline: self.sequence.timeline.clone(),
            next_trim: self.log.next_trim,
            before_snapshots: copying
                .map(|table| (table.stream.id.0, table.before_snapshot.clone()))
                .collect(),
            conditions: troubled.map(|table| (table.stream.id.0, table.condition.clone())).collect(),
        };
        let commit = Commit {
            position: self.sequence.newest,
            commit_time_us: self.sequence.commit_time_us,
            is_partial: !self.sequence.is_whole(),
            tables: self.tables.iter().map(|table| table.entry(self.run)).collect(),
            uncaptured_hash: self.uncaptured.hash,
            // Serialising maps with integer keys cannot fail.
            writer_state: serde_json::to_vec(&state).unwrap_or_default().into(),
            ..Commit::default()
        };
        (self.committed, self.part_bytes) = (commit.position, 0);
        (self.is_due, self.is_overdue) = (commit.is_partial, false);
        self.log.add(commit, &mut output.appender);
    }
}
