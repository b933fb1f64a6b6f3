//! What a task does right now, as its runs tell.

use super::status::{Activity, Position, Status, Waiting};
use hstream_store::{ShardId, now_ms};
use hstreamdb_proto::api::RecordId;
use parking_lot::{Mutex, MutexGuard};

/// Notes that are kept of a run, the newest ones.
const MAX_NOTES: usize = 8;

/// The status of a task on the node that runs it. A run may change it with each batch or message, but not with each record.
#[derive(Debug, Default)]
pub struct Progress(Mutex<ProgressState>);

#[derive(Debug, Default)]
struct ProgressState {
    status: Status,
    /// Whether the next run begins further ahead than the present one did.
    has_advanced: bool,
    /// Whether the notes are those of the present run.
    has_notes: bool,
}

impl Progress {
    /// Goes on with what is known of earlier runs.
    pub fn after(status: Status) -> Progress {
        Progress(Mutex::new(ProgressState { status, ..ProgressState::default() }))
    }

    /// Goes on with what other runs have moved.
    pub fn go_on_from(&self, before: &Progress) {
        let Status { positions, resumes, last_message_ms, .. } = before.status();
        let status = &mut self.state().status;
        (status.positions, status.resumes, status.last_message_ms) = (positions, resumes, last_message_ms);
    }

    /// The status with everything that was told.
    pub fn status(&self) -> Status {
        self.state().status.clone()
    }

    /// What the task does from now on.
    pub fn begin(&self, activity: Activity, change: impl FnOnce(&mut Status)) {
        let status = &mut self.state().status;
        if status.activity != activity {
            (status.activity, status.since_ms) = (activity, now_ms());
        }
        (status.next_ms, status.waits_for) = (None, None);
        change(status);
    }

    /// A new run begins. The notes of the last one stay until this one has some, or has completed.
    pub fn begin_run(&self) {
        let mut state = self.state();
        (state.has_advanced, state.has_notes) = (false, false);
    }

    /// The present run has completed, and what users were told of earlier ones is over.
    pub fn complete_run(&self) {
        let mut state = self.state();
        state.status.why = None;
        if !state.has_notes {
            state.status.notes.clear();
        }
    }

    /// The run has heard of what it works with, such as its program.
    pub fn heard(&self) {
        self.state().status.last_message_ms = Some(now_ms());
    }

    /// Records are durable in this stream of ours.
    pub fn stored(&self, stream: &str, records: u64, bytes: u64) {
        self.state().moved(stream, 0, records, bytes);
    }

    /// What was saved covers the records in this stream of ours; the next run goes on from there.
    pub fn state_saved(&self, stream: &str) {
        let mut state = self.state();
        state.moved(stream, 0, 0, 0).resumes = true;
        state.advances();
    }

    /// So many further records of a shard, up to and including `last`, need not be read again, and that is saved.
    pub fn confirmed(&self, stream: &str, last: &RecordId, records: u64, bytes: u64) {
        let mut state = self.state();
        let position = state.moved(stream, last.shard_id, records, bytes);
        (position.offset, position.resumes) = (Some(last.to_string()), true);
        state.advances();
    }

    /// The run waits, or what it works with does. `None` once it goes on.
    pub fn waits(&self, waiting: Option<Waiting>) {
        self.state().status.waits_for = waiting;
    }

    /// Something that a user should know of and that does not end the run, as one sentence.
    pub fn note(&self, text: impl Into<String>) {
        let text = text.into();
        self.note_instead(|note| note == text, text.clone());
    }

    /// The same in place of older notes, such as one with a smaller number.
    pub fn note_instead(&self, is_older: impl Fn(&str) -> bool, text: String) {
        let mut state = self.state();
        let is_first = !std::mem::replace(&mut state.has_notes, true);
        let notes = &mut state.status.notes;
        notes.retain(|note| !is_first && !is_older(note));
        notes.push(text);
        notes.drain(..notes.len().saturating_sub(MAX_NOTES));
    }

    /// Records and bytes that the task has moved since it was created.
    pub fn delivered(&self) -> (u64, u64) {
        self.state().status.delivered()
    }

    /// Whether the next run begins further ahead than the present one did.
    pub fn has_advanced(&self) -> bool {
        self.state().has_advanced
    }

    fn state(&self) -> MutexGuard<'_, ProgressState> {
        self.0.lock()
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
    fn a_run_counts_on_from_what_earlier_ones_have_delivered() {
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
    fn a_sink_is_where_its_program_has_confirmed() {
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
