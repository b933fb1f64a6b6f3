//! The live status of a task, updated by its runs.

use super::health::{Health, Retry, TableHealth};
use super::status::{Activity, Position, Status, Waiting};
use hstream_store::{ShardId, now_ms};
use hstreamdb_proto::api::RecordId;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::watch;

/// Number of notes kept per run. The oldest are dropped.
const MAX_NOTES: usize = 8;

/// The status of a task on the node that runs it.
///
/// Every update takes a lock: update it per batch or message, not per record.
#[derive(Debug, Default)]
pub struct Progress(Mutex<ProgressState>);

#[derive(Debug, Default)]
struct ProgressState {
    status: Status,
    health: watch::Sender<Health>,
    /// Whether the current run has advanced the checkpoint.
    has_advanced: bool,
    /// Whether the notes belong to the current run.
    has_notes: bool,
}

impl Progress {
    /// Creates the progress from the status of earlier runs.
    pub fn after(status: Status) -> Progress {
        Progress(Mutex::new(ProgressState { status, ..ProgressState::default() }))
    }

    /// Copies the positions, the health and the time of the last message from `before`.
    pub fn go_on_from(&self, before: &Progress) {
        let Status { positions, resumes, last_message_ms, .. } = before.status();
        self.set_health(before.health());
        let status = &mut self.state().status;
        (status.positions, status.resumes, status.last_message_ms) = (positions, resumes, last_message_ms);
    }

    /// Returns a snapshot of the status.
    pub fn status(&self) -> Status {
        self.state().status.clone()
    }

    /// Sets the activity, clears the next start time and the wait reason, and then applies
    /// `change`.
    pub fn begin(&self, activity: Activity, change: impl FnOnce(&mut Status)) {
        let status = &mut self.state().status;
        if status.activity != activity {
            (status.activity, status.since_ms) = (activity, now_ms());
        }
        (status.next_ms, status.waits_for) = (None, None);
        change(status);
    }

    /// Marks the start of a run. The previous run's notes stay until this run adds one or
    /// completes. Its warnings end.
    pub fn begin_run(&self) {
        let mut state = self.state();
        state.health.send_modify(|health| (health.warnings, health.retry) = Default::default());
        (state.has_advanced, state.has_notes) = (false, false);
    }

    /// Marks the run as completed, and clears the error and the notes of earlier runs.
    pub fn complete_run(&self) {
        let mut state = self.state();
        state.status.why = None;
        if !state.has_notes {
            state.status.notes.clear();
        }
    }

    /// Records that the run has received a message, for example from its program.
    pub fn heard(&self) {
        self.state().status.last_message_ms = Some(now_ms());
    }

    /// Counts records that are now durable in `stream`.
    pub fn stored(&self, stream: &str, records: u64, bytes: u64) {
        self.state().moved(stream, 0, records, bytes);
    }

    /// Records that a checkpoint covers the records in `stream`. The next run resumes from it.
    pub fn state_saved(&self, stream: &str) {
        let mut state = self.state();
        state.moved(stream, 0, 0, 0).resumes = true;
        state.advances();
    }

    /// Records that a checkpoint covers `records` more records of a shard, up to and including
    /// `last`.
    pub fn confirmed(&self, stream: &str, last: &RecordId, records: u64, bytes: u64) {
        let mut state = self.state();
        let position = state.moved(stream, last.shard_id, records, bytes);
        (position.offset, position.resumes) = (Some(last.to_string()), true);
        state.advances();
    }

    /// Sets the reason why the run or its program is waiting. `None` clears it.
    pub fn waits(&self, waiting: Option<Waiting>) {
        self.state().status.waits_for = waiting;
    }

    /// Adds a note: one sentence for the user about a problem that does not end the run.
    pub fn note(&self, text: impl Into<String>) {
        let text = text.into();
        self.note_instead(|note| note == text, text.clone());
    }

    /// Adds a note and removes those that match `is_older`, such as the same note with a lower
    /// count.
    pub fn note_instead(&self, is_older: impl Fn(&str) -> bool, text: String) {
        let mut state = self.state();
        let is_first = !std::mem::replace(&mut state.has_notes, true);
        let notes = &mut state.status.notes;
        notes.retain(|note| !is_first && !is_older(note));
        notes.push(text);
        notes.drain(..notes.len().saturating_sub(MAX_NOTES));
    }

    /// Returns the records and bytes delivered since the task was created.
    pub fn delivered(&self) -> (u64, u64) {
        self.state().status.delivered()
    }

    /// Returns whether the current run has advanced the checkpoint.
    pub fn has_advanced(&self) -> bool {
        self.state().has_advanced
    }

    fn state(&self) -> MutexGuard<'_, ProgressState> {
        self.0.lock()
    }
}

/// The problems that do not end a run.
impl Progress {
    /// Returns a snapshot, whose texts may contain secrets.
    pub fn health(&self) -> Health {
        self.state().health.borrow().clone()
    }

    /// Returns a receiver that is notified of each change.
    pub fn watch_health(&self) -> watch::Receiver<Health> {
        self.state().health.subscribe()
    }

    /// Continues from the health of earlier runs.
    pub fn set_health(&self, health: Health) {
        self.state().health.send_replace(health);
    }

    /// Replaces all tables.
    pub fn set_tables(&self, mut tables: Vec<TableHealth>) {
        tables.sort_by(|one, other| one.table.cmp(&other.table));
        self.change_health(|health| std::mem::replace(&mut health.tables, tables) != health.tables);
    }

    /// Adds a table, or replaces the one with its name.
    pub fn set_table(&self, table: TableHealth) {
        self.change_health(|health| match health.find(&table.table) {
            Ok(index) => std::mem::replace(&mut health.tables[index], table) != health.tables[index],
            Err(index) => {
                health.tables.insert(index, table);
                true
            }
        });
    }

    /// Removes a table.
    pub fn remove_table(&self, table: &str) {
        self.change_health(|health| health.find(table).map(|index| health.tables.remove(index)).is_ok());
    }

    /// Returns a table.
    pub fn table(&self, table: &str) -> Option<TableHealth> {
        let state = self.state();
        let health = state.health.borrow();
        health.tables.get(health.find(table).ok()?).cloned()
    }

    /// Sets the warning about `subject`. It lasts until it is resolved or the next run starts.
    pub fn warn(&self, subject: &str, text: impl Into<String>) {
        self.change_health(|health| health.warn(subject, text.into()));
    }

    /// Withdraws the warning about `subject`.
    pub fn resolve(&self, subject: &str) {
        self.change_health(|health| health.warnings.remove(subject).is_some());
    }

    /// Records that a request has failed `attempts` times, and is repeated.
    pub fn retrying(&self, attempts: u32, reason: String) {
        self.state().health.send_modify(|health| {
            let since_ms = health.retry.as_ref().map_or_else(now_ms, |retry| retry.since_ms);
            health.retry = Some(Retry { attempts, since_ms, reason });
        });
    }

    /// Records that no request is repeated any longer.
    pub fn end_retry(&self) {
        self.change_health(|health| health.retry.take().is_some());
    }

    /// See [`Health::is_behind`].
    pub fn is_behind(&self) -> bool {
        self.state().health.borrow().is_behind
    }

    /// Sets [`Health::is_behind`], which later runs inherit.
    pub fn set_behind(&self, is_behind: bool) {
        self.change_health(|health| {
            let was_failing = health.failing_since_ms.take().is_some();
            let was_behind = std::mem::replace(&mut health.is_behind, is_behind);
            was_failing || was_behind != is_behind
        });
    }

    /// Like [`Progress::set_behind`], for a failure that is retried. The first one sets [`Health::failing_since_ms`].
    pub fn set_behind_while_retrying(&self) {
        self.change_health(|health| {
            let is_first = !std::mem::replace(&mut health.is_behind, true);
            if is_first {
                health.failing_since_ms = Some(now_ms());
            }
            is_first
        });
    }

    /// `change` returns whether it has changed anything.
    fn change_health(&self, change: impl FnOnce(&mut Health) -> bool) {
        self.state().health.send_if_modified(change);
    }
}

impl ProgressState {
    fn moved(&mut self, stream: &str, shard: ShardId, records: u64, bytes: u64) -> &mut Position {
        let shards = self.status.positions.entry(stream.to_owned()).or_default();
        let position = shards.entry(shard).or_default();
        position.records += records;
        position.bytes += bytes;
        position
    }

    fn advances(&mut self) {
        (self.has_advanced, self.status.resumes) = (true, true);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counters_continue_from_earlier_runs() {
        let first = Progress::default();
        first.stored("users", 10, 100);
        first.stored("users", 5, 50);
        assert!(!first.has_advanced(), "the next run would begin anew");
        first.state_saved("users");
        assert!(first.has_advanced());
        let second = Progress::after(Status::decode(&first.status().encode().unwrap()));
        second.stored("users", 1, 1);
        assert_eq!((second.delivered(), second.has_advanced()), ((16, 151), false));
        let position = Position { records: 16, bytes: 151, offset: None, resumes: true };
        assert_eq!(second.status().positions["users"][&0], position);
    }

    #[test]
    fn sink_position_is_the_last_confirmed_record() {
        let progress = Progress::default();
        for batch_id in [7, 9] {
            progress.confirmed("users", &RecordId { shard_id: 5, batch_id, batch_index: 2 }, 3, 30);
        }
        let position = Position { records: 6, bytes: 60, offset: Some("5-9-2".into()), resumes: true };
        assert_eq!(progress.status().positions["users"][&5], position);
    }

    #[test]
    fn only_the_newest_notes_are_kept_and_none_twice() {
        let progress = Progress::default();
        for number in 0..20 {
            progress.note(format!("note {number}"));
            progress.note("rejected");
        }
        let notes = progress.status().notes;
        assert_eq!(notes.len(), MAX_NOTES);
        assert_eq!(&notes[MAX_NOTES - 2..], ["note 19", "rejected"]);
    }
}
