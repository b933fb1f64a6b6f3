//! The further work of a run that maintains a table. The methods do nothing in other runs.
//!
//! Input records and statements change the rows in one order. A journal entry has their state changes, and as its
//! results the echoes and the batches of the change log. Once those are stored, the run publishes the rows and answers
//! the statements.

use super::{Run, too_large_result};
use crate::capture::Mark;
use crate::change_log::{ChangeBuffer, Header, InputPosition};
use crate::compute::{Computed, run_short, step_cancelled};
use crate::engine::table_operator::Effects;
use crate::engine::{Operator, Output, RowError};
use crate::failure::Failure;
use crate::input::{Input, StepInput};
use crate::journal::Entry;
use crate::notice::Notice;
use crate::results::split_at_barriers;
use crate::state_table::{KeyKind, OFFSET_GUARD, stored_number};
use crate::table::{ActiveRun, Commits, Group, LogWriter, Published, TableHooks, TableLink, UnreadEchoes};
use bytes::Bytes;
use hstream_store::{LogStore, Lsn, ShardId};
use prost::Message as _;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The journal has this key while an echo may be unread.
const UNREAD_ECHOES: Bytes = Bytes::from_static(&[KeyKind::Table as u8, b'e']);
/// The key of the time of the change log's last batch.
const LOG_TIME: Bytes = Bytes::from_static(&[KeyKind::Table as u8, b't']);
/// From this many records on, a step should not share the rows with a snapshot: it would copy every leaf that it
/// changes.
pub(super) const LARGE_STEP_ROWS: usize = 256;

/// The state that only the run of a table has.
#[derive(Debug)]
pub(super) struct TableRun {
    active: ActiveRun,
    hidden: Arc<dyn LogStore>,
    journal: ShardId,
    /// The last batch of the journal that `commits` knows.
    noted: Lsn,
    log: Option<LogWriter>,
    commits: Commits,
    echoes: UnreadEchoes,
    /// Whether the operator's current work comes from statements, and not from input records.
    is_executing: bool,
    /// The watermark of the last step.
    watermark_ms: u64,
    /// The notices after the last whole entry or batch.
    notices: Vec<Notice>,
    /// Whether statements can change the table.
    pub has_own_stream: bool,
    /// The steps of the current truncation so far. `None` once it no longer waits for the followers.
    pub paced_steps: Option<usize>,
}

impl Run {
    /// Begins to serve the table, once the results of earlier runs are stored.
    pub(super) async fn begin_table(&mut self, hooks: TableHooks, journal: ShardId) -> Result<(), Failure> {
        let inputs = Vec::from_iter(self.input.positions().keys().copied());
        let mut echoes = UnreadEchoes::default();
        if self.table.get(&UNREAD_ECHOES).is_some() {
            hooks.hidden.catch_up(&inputs).await?;
            echoes.add(&[], true);
        }
        self.table_run = Some(TableRun {
            active: hooks.link.activate(inputs.into_iter(), journal, hooks.definition),
            hidden: hooks.hidden,
            journal,
            noted: 0,
            log: None,
            commits: Commits::default(),
            echoes,
            is_executing: false,
            notices: Vec::new(),
            has_own_stream: !hooks.own_stream.is_empty(),
            paced_steps: Some(0),
            watermark_ms: self.table.number(&KeyKind::Clock.key(&[])).unwrap_or(0),
        });
        self.switch_log(hooks.link.wanted_log());
        self.commit(Entry::default()).await
    }

    pub(crate) fn table_link(&self) -> Option<TableLink> {
        self.table_run.as_ref().map(|run| run.active.link().clone())
    }

    /// Returns the shard of the change log, and its store.
    pub(super) fn change_log(&self) -> Option<(ShardId, &Arc<dyn LogStore>)> {
        let run = self.table_run.as_ref()?;
        Some((run.log.as_ref()?.shard, &run.hidden))
    }

    pub(super) fn is_truncating(&mut self) -> bool {
        self.operator
            .as_mut()
            .and_then(|operator| operator.table())
            .is_some_and(|table| table.is_truncating())
    }

    /// Starts or ends the change log if the server has asked for that.
    pub(super) async fn obey_wanted_log(&mut self) -> Result<(), Failure> {
        if let Some(run) = self.table_run.as_ref().filter(|run| run.wants_other_log()) {
            let wanted = run.active.link().wanted_log();
            self.send().await?;
            self.switch_log(wanted);
        }
        Ok(())
    }

    fn switch_log(&mut self, shard: Option<ShardId>) {
        let Some(run) = &mut self.table_run else { return };
        run.log = shard.map(|shard| LogWriter::new(shard, self.table.number(&LOG_TIME).unwrap_or(0)));
        self.results.set_change_log(shard.map(|shard| (shard, run.hidden.clone())));
        let known = self.table.about(KeyKind::Results).filter_map(|(key, _)| KeyKind::Results.shard_of(key));
        let gone = known.filter(|shard| *shard != OFFSET_GUARD.0 && !self.results.has_written(*shard));
        Vec::from_iter(gone).into_iter().for_each(|shard| self.pend(KeyKind::Results.shard(shard), None));
    }

    /// Whether the table needs a commit even without input.
    pub(crate) fn has_table_work(&self) -> bool {
        let Some(run) = &self.table_run else { return false };
        let owes_progress = || run.log.as_ref().is_some_and(|log| !log.ends_with(&self.log_header()));
        run.wants_other_log()
            || run.noted != self.journal.last()
            || self.may_be_fenced()
            || (self.is_between_commits() && (owes_progress() || self.ready_positions().is_some()))
    }

    /// Whether statements wait, which may need further input first.
    pub(crate) fn has_statements(&self) -> bool {
        self.table_run.as_ref().is_some_and(|run| !run.active.queue.is_empty())
    }

    /// Makes the table publish its positions, which have moved without a step.
    pub(super) fn note_skipped_input(&mut self) {
        self.table_run.iter_mut().for_each(|run| run.noted = 0);
    }

    /// Whether the journal has changed without this run. Its next append then finds out why.
    pub(super) fn may_be_fenced(&self) -> bool {
        let is_own = |tail| tail <= self.journal.last();
        self.table_run.as_ref().is_some_and(|run| !run.hidden.tail(run.journal).is_ok_and(is_own))
    }

    fn is_between_commits(&self) -> bool {
        !self.is_busy() && !self.reader().is_within_batch() && !self.input.is_within_entry()
    }

    /// Whether the commit can include a further entry. It ends where the notices change, because only its end has them.
    pub(super) fn takes_next_entry(&mut self) -> bool {
        self.input.has_entry_end() && !self.update_notices()
    }

    /// Returns whether the notices have changed.
    fn update_notices(&mut self) -> bool {
        let is_between = self.is_between_commits();
        let Some(run) = self.table_run.as_mut().filter(|_| is_between) else { return false };
        let notices =
            self.operator.as_deref().map(|operator| notices_of(&self.input, operator)).unwrap_or_default();
        std::mem::replace(&mut run.notices, notices) != run.notices
    }

    /// Journals the table's place in the commit log together with its next positions.
    pub(super) fn pend_mark(&mut self) {
        let Some(mark) = self.input.durable_mark(self.is_busy()) else { return };
        let stored = Some(Bytes::from(mark.encode_to_vec())).filter(|stored| !stored.is_empty());
        if self.pending.0.contains_key(&Mark::KEY) || stored.as_ref() != self.table.get(&Mark::KEY) {
            self.pend(Mark::KEY, stored);
        }
    }

    /// Returns the header for the last batch of the changes so far.
    fn log_header(&self) -> Header {
        let Mark { log: source, time_ms, uncommitted, .. } = self.input.mark().cloned().unwrap_or_default();
        let Some(run) = self.table_run.as_ref().filter(|_| self.is_between_commits()) else {
            return Header { source, ..Header::default() };
        };
        let inputs = self.positions().map(|(shard, next)| InputPosition { shard, next }).collect();
        Header { time_ms, source, notices: run.notices.clone(), uncommitted, ..Header::commit(inputs) }
    }

    /// Removes the table's own echoes from the input of a step, and prepares the operator. Returns whether it needs the
    /// step.
    pub(super) async fn prepare_table_step(
        &mut self,
        input: &mut StepInput,
        entry: &Entry,
    ) -> Result<bool, Failure> {
        let is_busy = self.is_busy();
        let Some(run) = &mut self.table_run else { return Ok(true) };
        (run.watermark_ms, run.is_executing) = (input.watermark_ms, run.is_executing && is_busy);
        input.slices.retain(|slice| !self.results.is_own(slice.fetched.shard, &slice.fetched.batch));
        if input.slices.is_empty() && !self.is_due() {
            return Ok(false);
        }
        if is_busy || input.slices.iter().map(|slice| slice.records.len()).sum::<usize>() >= LARGE_STEP_ROWS {
            // Sending journals the producer state, which must not run ahead of the entry.
            if entry.results.is_empty() {
                self.send().await?;
            }
            self.table_run.iter().for_each(|run| run.active.withdraw_unwanted());
        }
        self.choose_recording();
        Ok(true)
    }

    /// Keeps the changes of steps that could cause no echo.
    pub(super) fn log_input_changes(&mut self, changes: ChangeBuffer, watermark_ms: u64) {
        let Some(run) = &mut self.table_run else { return };
        (run.watermark_ms, run.is_executing) = (watermark_ms, false);
        if let Some(log) = &mut run.log {
            log.changes.append(changes);
        }
    }

    pub(super) fn choose_recording(&mut self) {
        if let Some((run, table)) =
            self.table_run.as_ref().zip(self.operator.as_mut().and_then(|one| one.table()))
        {
            table.record_changes(run.log.is_some() || run.may_repeat_echoes());
        }
    }

    /// Returns the table's positions, if it has applied the changes that were stored before the first waiting
    /// statement.
    fn ready_positions(&self) -> Option<BTreeMap<ShardId, Lsn>> {
        let queue = &self.table_run.as_ref().filter(|run| !run.active.queue.is_empty())?.active.queue;
        let mut positions: BTreeMap<ShardId, Lsn> = self.reader().next_batches().collect();
        for seen in
            self.input.mark().iter().flat_map(|mark| &mark.uncommitted).flat_map(|waiting| &waiting.seen)
        {
            positions.entry(seen.shard).and_modify(|next| *next = seen.next.max(*next));
        }
        (self.is_between_commits() && queue.has_ready(&positions)).then_some(positions)
    }

    /// Returns the next group of statements, if one is ready. It measures the node's memory.
    fn ready_group(&self) -> Option<Group> {
        Some(Group {
            positions: self.ready_positions()?,
            queue: self.table_run.as_ref()?.active.queue.clone(),
            max_growth: self.max_growth(),
            max_echo_bytes: self.results.max_record_bytes(),
            store: self.store_room(),
        })
    }

    /// Executes the statements that are ready, and adds their effects to `entry`.
    pub(super) async fn add_statements(&mut self, entry: &mut Entry) -> Result<(), Failure> {
        let Some((group, run)) = self.ready_group().zip(self.table_run.as_mut()) else { return Ok(()) };
        run.is_executing = true;
        let watermark_ms = run.watermark_ms;
        self.choose_recording();
        let mut operator = self.operator.take().ok_or_else(step_cancelled)?;
        let (computed, mut executed) = run_short(move || {
            let executed = group.execute(&mut *operator);
            let step = operator.step(&[], watermark_ms)?;
            Ok((Computed { operator, read: 0, step, dead_letters: Vec::new() }, executed))
        })
        .await?;
        self.table_run.iter_mut().for_each(|run| run.commits.executed.append(&mut executed));
        self.add_computed(computed, BTreeSet::new(), watermark_ms, entry).await.map(drop)
    }

    /// Adds the echoes of the last step to `entry`, and keeps its changes for the log. Returns their size.
    pub(super) async fn add_effects(
        &mut self,
        entry: &mut Entry,
        dropped: &mut Vec<RowError>,
    ) -> Result<usize, Failure> {
        let Some(Effects { mut changes, echoes, truncations }) = self.take_effects().await? else {
            return Ok(0);
        };
        let bytes = changes.bytes() + echoes.iter().map(|echo| echo.record.len()).sum::<usize>();
        if let Some(TableRun { log: Some(log), is_executing, .. }) = &mut self.table_run {
            if let Some(time_ms) = self.input.entry_ms().filter(|_| !*is_executing) {
                changes.set_time(time_ms);
            }
            log.changes.append(changes);
        }
        if !truncations.is_empty() {
            self.pass_backlog();
        }
        if !echoes.is_empty() {
            dropped.extend(self.add_echoes(entry, echoes, truncations).iter().map(too_large_result));
        }
        Ok(bytes)
    }

    /// Takes the effects of the last step, with an echo for each row that an unread echo would set back.
    async fn take_effects(&mut self) -> Result<Option<Effects>, Failure> {
        let table = self.operator.as_mut().and_then(|operator| operator.table());
        let Some((run, table)) = self.table_run.as_mut().zip(table) else { return Ok(None) };
        let mut effects = table.take_effects();
        if run.may_repeat_echoes() && !effects.changes.is_empty() {
            let mut operator = self.operator.take();
            let unread = std::mem::take(&mut run.echoes);
            (self.operator, run.echoes, effects) = run_short(move || {
                if let Some(table) = operator.as_mut().and_then(|operator| operator.table()) {
                    effects.echoes.extend(unread.repeat(table, &effects.changes)?);
                }
                Ok((operator, unread, effects))
            })
            .await?;
        }
        Ok(Some(effects))
    }

    /// Returns the echoes that are too large for a batch.
    fn add_echoes(&mut self, entry: &mut Entry, echoes: Vec<Output>, truncations: Vec<usize>) -> Vec<Output> {
        self.table_run.iter_mut().for_each(|run| run.echoes.add(&echoes, !truncations.is_empty()));
        self.pend(UNREAD_ECHOES, Some(Bytes::new()));
        let mut refused = Vec::new();
        for (kind, echoes) in split_at_barriers(echoes, truncations) {
            let (batches, sent, too_large) = self.results.prepare(kind, echoes);
            entry.results.extend(batches);
            entry.changes.extend(sent);
            refused.extend(too_large);
        }
        refused
    }

    /// Adds the batches of the change log to an entry that is about to be journalled.
    pub(super) fn add_log_batches(&mut self, entry: &mut Entry) {
        self.update_notices();
        let header = self.log_header();
        let Some(log) = self.table_run.as_mut().and_then(|run| run.log.as_mut()) else { return };
        let batches = log.take_batches(header, self.results.max_bytes());
        let shard = log.shard;
        let time_ms = log.time_ms;
        if !batches.is_empty() {
            let (batches, sent) = self.results.stamp(batches.into_iter().map(|batch| (shard, batch)), false);
            entry.results.extend(batches);
            entry.changes.extend(sent);
            self.pend(LOG_TIME, Some(stored_number(time_ms)));
        }
    }

    /// Notes that the journal has all changes of the rows, and publishes them unless results are unsent.
    pub(super) fn note_journalled(&mut self) -> Result<(), Failure> {
        let passed = self.has_backlog().then(|| self.reader().next_batches().collect());
        let is_between = self.table_run.is_some() && self.is_between_commits();
        let Some(run) = &mut self.table_run else { return Ok(()) };
        let rows = self.operator.as_ref().filter(|_| is_between).and_then(|operator| operator.rows());
        let positions = self.input.next_batches().collect();
        let journalled = self.journal.last();
        let notices = run.notices.clone();
        let uncommitted = self.input.mark().and_then(|mark| mark.uncommitted.clone());
        self.stats.set_notices(notices.clone());
        let rows = rows.map(|rows| Published {
            rows,
            positions,
            passed,
            log: None,
            notices,
            uncommitted,
            journalled,
        });
        run.noted = journalled;
        run.echoes.note_journalled();
        // A truncation that precedes an echo removes the echo's row only in a later step.
        if let Some(rows) = &rows {
            run.echoes.forget_read(|shard, lsn| rows.has_read(shard, lsn));
        }
        run.commits.note_journalled(rows);
        if run.echoes.is_empty() {
            self.pend(UNREAD_ECHOES, None);
        }
        self.note_sent()
    }

    /// Publishes the journalled commits and answers their statements, if all queued results are stored.
    pub(super) fn note_sent(&mut self) -> Result<(), Failure> {
        let Some(run) = self.table_run.as_mut().filter(|_| self.results.oldest().is_none()) else {
            return Ok(());
        };
        run.echoes.note_stored(|| self.results.ends());
        if let Some((mut rows, executed)) = run.commits.take() {
            if let Some(LogWriter { shard, .. }) = run.log {
                // The store forgets the LSN of a batch once a later run has written many more.
                rows.log = Some((shard, self.results.last_lsn(shard).ok_or(Failure::Lost)? + 1));
            }
            run.active.publish(rows);
            executed.into_iter().for_each(|statement| statement.answer());
        }
        // Otherwise a later run could repeat an echo that has expired.
        self.results.take_acknowledged().into_iter().for_each(|sent| self.pend(sent.key, sent.value));
        Ok(())
    }
}

/// Returns the notices of a table's last entry, and those of its operator, which must not be busy.
pub(super) fn notices_of(input: &Input, operator: &dyn Operator) -> Vec<Notice> {
    let mut notices = input.mark().map(|mark| mark.notices.clone()).unwrap_or_default();
    notices.extend(operator.rows().iter().flat_map(|rows| rows.warnings()).map(Notice::from));
    notices
}

impl TableRun {
    fn wants_other_log(&self) -> bool {
        self.active.link().wanted_log() != self.log.as_ref().map(|log| log.shard)
    }

    fn may_repeat_echoes(&self) -> bool {
        !self.is_executing && !self.echoes.is_empty()
    }
}
