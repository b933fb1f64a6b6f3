//! Describes, cancels and resumes single records, whether they are in a window, in a schedule or unread.

use super::State;
use crate::error::{Code, Result, ServerError};
use crate::subscription::ack_window::Change;
use crate::subscription::cancellations::{Cancellations, UnsavedPage};
use crate::subscription::part::Part;
use crate::subscription::record_state::{RecordState, Stage, WORKER_LOST};
use crate::subscription::schedule::DueTally;
use hstream_store::memory::scaled;
use hstream_store::{Lsn, ShardId};
use hstreamdb_proto::management::JobState;
use tokio::time::Instant;

/// The memory for the cancellations of a subscription, and the approximate use of one.
const MAX_CANCELLED_BYTES: usize = 48_000_000;
const CANCELLATION_BYTES: usize = 96;
/// One search examines at most this many parts, and as many scheduled records. It holds the lock meanwhile.
const MAX_EXAMINED: usize = 4096;

/// A record that is not settled.
#[derive(Debug, Clone, Copy)]
pub(in crate::subscription) struct OpenJob<'a> {
    pub(in crate::subscription) state: JobState,
    pub(in crate::subscription) stage: &'static str,
    pub(in crate::subscription) attempts: u32,
    pub(in crate::subscription) due_ms: Option<u64>,
    pub(in crate::subscription) worker: Option<&'a str>,
    pub(in crate::subscription) last_error: Option<&'a str>,
}

/// Returns the first record in the wanted state, or the one at which the search stops.
fn search(records: impl Iterator<Item = (Part, JobState)>, wanted: JobState) -> Option<Part> {
    let stop =
        records.enumerate().find(|(examined, (_, state))| *state == wanted || *examined == MAX_EXAMINED);
    stop.map(|(_, (record, _))| record)
}

impl State {
    /// Returns the state of a record of a window.
    pub(super) fn state_of(&self, id: ShardId, record: Part) -> Option<RecordState> {
        self.shards.get(&id)?.window.state_of(record)
    }

    /// Returns the position before which all records of a shard are settled.
    pub(in crate::subscription) fn first_open(&self, id: ShardId) -> Option<Part> {
        Some(Part::start_of(self.shards.get(&id)?.window.committed().saturating_add(1)))
    }

    /// Without consumers, nothing acts on a deadline, so the stage alone does not tell the state.
    pub(super) fn job_state(&self, state: RecordState, now: Instant) -> JobState {
        let is_ahead = state.deadline > Some(now);
        let has_holder =
            || self.consumers.contains_key(&state.holder) || self.leases.is_running(state.holder);
        match state.stage {
            Stage::Delayed if is_ahead => JobState::Scheduled,
            Stage::Sent | Stage::Started if is_ahead || has_holder() => JobState::Running,
            _ => JobState::Waiting,
        }
    }

    fn job_state_by_time(&self, due_ms: u64, now: Instant) -> JobState {
        if due_ms >= self.due_clock.ms_at(now) { JobState::Scheduled } else { JobState::Waiting }
    }

    /// Describes a stored record, unless it is settled. `due_ms` is its delivery time, or 0.
    pub(in crate::subscription) fn open_job(
        &self,
        id: ShardId,
        record: Part,
        due_ms: u64,
        now: Instant,
    ) -> Option<OpenJob<'_>> {
        let shard = self.shards.get(&id)?;
        let window = &shard.window;
        let due = Some(due_ms).filter(|ms| *ms > 0);
        let is_cancelled = window.cancelled.contains(record);
        let Some(current) = self.state_of(id, record) else {
            let is_unread = record >= shard.first_new() && !self.early.contains(id, record);
            let state = self.job_state_by_time(due_ms, now);
            let stage = if state == JobState::Scheduled { "scheduled" } else { "waiting" };
            let is_open = !is_cancelled && (is_unread || window.schedule.is_open(record));
            let job = OpenJob { state, stage, attempts: 0, due_ms: due, worker: None, last_error: None };
            return is_open.then_some(job);
        };
        let state = self.job_state(current, now);
        let stage = match (state, current.stage) {
            (JobState::Running, _) if is_cancelled => "cancelled",
            _ if is_cancelled => return None,
            (JobState::Running, Stage::Sent) => "sent",
            (JobState::Running, _) => "started",
            (JobState::Scheduled, _) => "delayed",
            (_, Stage::Blocked) if shard.unkeyed.is_none() => "held_back",
            (_, Stage::Rejected) => "rejected",
            _ => "waiting",
        };
        let delayed_until = current.deadline.filter(|_| current.stage == Stage::Delayed);
        Some(OpenJob {
            state,
            stage,
            attempts: current.attempts,
            due_ms: delayed_until.map(|at| self.clock.ms_at(at)).or(due),
            worker: self.consumers.get(&current.holder).map(|consumer| consumer.settings.name.as_str()),
            last_error: if current.lost_workers > 0 { Some(WORKER_LOST) } else { window.errors.get(record) },
        })
    }

    /// Returns the first position from `from` on that may have a record in this state. `find_unread` does the same
    /// for the unread records. Without it, only the window is searched.
    pub(in crate::subscription) fn find_job_from(
        &self,
        id: ShardId,
        from: Part,
        wanted: JobState,
        find_unread: Option<impl FnOnce(Part) -> Option<Part>>,
        now: Instant,
    ) -> Option<Part> {
        let shard = self.shards.get(&id)?;
        let window = &shard.window;
        let schedule = shard.window.schedule.tally();
        let (in_window, in_schedule) = match wanted {
            JobState::Running => (window.loads().next().is_some(), false),
            JobState::Scheduled => (window.records_in(Stage::Delayed) > 0, schedule.undue > 0),
            _ => (true, schedule.due > 0),
        };
        let begun = window.among(from.lsn, from.indexes()).map(|(_, state)| (from, state));
        let later =
            window.parts_from(from).map(|(lsn, indexes, state)| (Part { lsn, first: indexes.start }, state));
        let parts = begun.chain(later).map(|(record, state)| (record, self.job_state(state, now)));
        let part = in_window.then(|| search(parts, wanted)).flatten();
        let Some(find_unread) = find_unread else { return part };
        let ranks = window.schedule.records_from(from).map(|one| one.rank);
        let earlier = ranks.take_while(|rank| in_schedule && part.is_none_or(|part| rank.record < part));
        let scheduled =
            search(earlier.map(|rank| (rank.record, self.job_state_by_time(rank.due_ms, now))), wanted);
        scheduled.or(part).or_else(|| find_unread(shard.first_new().max(from)))
    }

    /// Cancels a stored record. One that a consumer holds keeps its key until the consumer is done with it.
    ///
    /// Returns whether a consumer may have received it, or `None` if it is settled.
    pub(in crate::subscription) fn cancel(
        &mut self,
        id: ShardId,
        record: Part,
        due_ms: u64,
        now: Instant,
    ) -> Result<Option<bool>> {
        if let Some(reason) = &self.ended {
            return Err(reason.clone());
        }
        let count: usize = self.shards.values().map(|shard| shard.window.cancelled.count()).sum();
        let state = self.open_job(id, record, due_ms, now).map(|job| job.state);
        let current = self.state_of(id, record);
        let (Some(state), Some(shard)) = (state, self.shards.get_mut(&id)) else {
            return Ok(None);
        };
        // The oldest job is exempt, because cancelling it frees the others.
        let is_oldest = record.lsn <= shard.window.committed().saturating_add(1);
        if count * CANCELLATION_BYTES >= scaled(MAX_CANCELLED_BYTES) && !is_oldest {
            let text = format!(
                "the job was not cancelled: {} remembers {count} cancellations, each until all older jobs are finished; \
                 finish or cancel the oldest jobs first",
                self.rules.subscription
            );
            return Err(ServerError::plain(Code::FailedPrecondition, text));
        }
        let was_delivered = current
            .is_some_and(|current| current.deliveries > 0 || current.attempts > 0 || current.is_retry)
            || self.claims.has_record(id, record)
            || (state == JobState::Waiting && shard.has_former_holders && self.leases.awaits_former());
        shard.window.cancelled.insert(record, due_ms);
        if state != JobState::Running {
            shard.window.discard(record);
        } else if let Some(sent) = current.filter(|current| current.stage == Stage::Sent && self.queue.shared)
        {
            // On other subscriptions, later records would overtake the recalled ones.
            self.recall(id, |holder| holder == sent.holder);
        }
        self.note(id);
        Ok(Some(was_delivered))
    }

    /// Makes a delayed record due. Returns false if it is not delayed.
    pub(in crate::subscription) fn end_delay(&mut self, id: ShardId, record: Part) -> bool {
        let end = |_, state: RecordState| match state.stage {
            Stage::Delayed => Change::To(state.waiting()),
            _ => Change::Keep,
        };
        self.change_window(id, |window| window.change(record.lsn, record.indexes(), end)) > 0
    }

    /// Applies the stored cancellations of a shard, which can be newer than its snapshot.
    pub(in crate::subscription) fn restore_cancellations(&mut self, id: ShardId, cancelled: Cancellations) {
        if let Some(shard) = self.shards.get_mut(&id) {
            cancelled.records().for_each(|record| shard.window.discard(record));
            shard.window.cancelled = cancelled;
            self.must_save = true;
            self.note(id);
        }
    }

    /// Counts the cancelled records that a shard has not read, from the batch `first_stored` on.
    pub(in crate::subscription) fn cancelled_unread(&self, id: ShardId, first_stored: Lsn) -> DueTally {
        let Some(shard) = self.shards.get(&id) else { return DueTally::default() };
        shard.window.cancelled.tally_from(shard.first_new().max(Part::start_of(first_stored)))
    }

    pub(in crate::subscription) fn unsaved_cancellations(&mut self) -> Vec<UnsavedPage> {
        let mut pages = Vec::new();
        for (id, shard) in &mut self.shards {
            if let Some(checkpoint) = shard.persisted.filter(|_| self.ended.is_none()) {
                shard.window.cancelled.forget(checkpoint);
            }
            pages.extend(shard.window.cancelled.unsaved(*id));
        }
        pages
    }

    pub(in crate::subscription) fn saved_cancellations(&mut self, page: &UnsavedPage) {
        if let Some(shard) = self.shards.get_mut(&page.shard) {
            shard.window.cancelled.saved(page);
        }
    }
}
