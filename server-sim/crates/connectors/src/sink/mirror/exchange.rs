//! Writes the input of a mirror's destination, and handles its output.

use super::messages;
use super::position::{MirrorPosition, SentState};
use super::state::Mirror;
use super::table::{Condition, READING, Table};
use crate::airbyte::{Message, Rejected, Scope, State, Trace};
use crate::process::Line;
use crate::run::Failure;
use crate::sink::pending_states::NeverSent;
use crate::sink::rejected::{MAX_WAITING, Rejections};
use crate::sink::reports::{Report, TableReport, Target};
use crate::sink::state_acks::{failure, never_sent, unreadable_output};
use crate::task_log::Level;
use hstream_store::ShardId;
use hstream_task::{TableHealth, TableState};
use std::io;
use std::time::Duration;
use tokio::time::Instant;

/// Interval at which unchanged conditions are repeated, so that the readers of the destination know their age.
const CONDITION_INTERVAL: Duration = Duration::from_secs(60);

/// The reason why the exchange cannot go on.
#[derive(Debug)]
pub(super) enum Halt {
    /// The destination has closed a pipe. Its output and its exit have the reason.
    Ended,
    Failed(Failure),
}

impl From<Failure> for Halt {
    fn from(failure: Failure) -> Halt {
        Halt::Failed(failure)
    }
}

fn stream_of(tables: &[Table], shard: ShardId) -> Option<&str> {
    tables.iter().find(|table| table.commit.end(shard).is_some()).map(|table| table.commit.stream.as_str())
}

impl Mirror<'_> {
    /// Appends the conditions that have changed, or all of them once a minute.
    pub fn send_conditions(&mut self) {
        let now = Instant::now();
        let repeats = self.conditions_due <= now;
        if repeats {
            self.conditions_due = now + CONDITION_INTERVAL;
        }
        for table in self.tables.iter_mut().filter(|table| !table.position.is_omitted) {
            let mut condition = table.condition(self.is_partial);
            let awaits_source = condition.state == TableState::CatchingUp && !table.is_behind();
            if let Some(stop) = &self.source_stop
                && (condition.state == TableState::InSync
                    || (awaits_source && stop.state == TableState::Failed))
            {
                condition.clone_from(stop);
            }
            let has_records_left = table.is_held || (table.is_active() && table.is_behind());
            let has_ended = table.commit.is_dropped && !has_records_left;
            table.position.is_omitted = has_ended && table.is_in_place();
            if table.position.is_omitted {
                let text = format!("the copy of {} was left as it is: {}", table.name, condition.reason);
                self.run.log.line(Level::WARN, &text);
                self.run.progress.note(text);
            } else if !repeats && table.sent.as_ref() == Some(&condition) && table.has_ended == has_ended {
                continue;
            }
            if has_ended {
                messages::dropped(
                    &mut self.buffer,
                    &table.name,
                    &condition.reason,
                    table.position.is_omitted,
                );
            } else {
                messages::condition(&mut self.buffer, &table.name, &condition);
            }
            (table.sent, table.has_ended) = (Some(condition), has_ended);
            self.open.began.get_or_insert_with(Instant::now);
        }
    }

    /// Appends a state, which commits the rows together with their conditions.
    pub fn state(&mut self) {
        self.send_conditions();
        let open = std::mem::take(&mut self.open);
        if open.began.is_none() {
            return;
        }
        let start = self.start.clone().unwrap_or_default();
        let mut position = MirrorPosition {
            run: self.run.number,
            state: self.unconfirmed.newest + 1,
            commit_time_us: self.commit_time_us,
            ..start
        };
        position
            .tables
            .extend(self.tables.iter().map(|table| (table.commit.table.clone(), table.position.clone())));
        messages::state(&mut self.buffer, &position);
        let conditions = self.tables.iter().map(|table| table.sent.clone().unwrap_or_default()).collect();
        self.unconfirmed.push(SentState { position, conditions, moved: open.moved });
    }

    /// Writes the buffer, and handles the output meanwhile.
    pub async fn flush(&mut self) -> Result<(), Halt> {
        let mut written = 0;
        let mut is_released = false;
        while let Some(rest) = self.buffer.get(written..).filter(|rest| !rest.is_empty()) {
            if !self.run.claim.is_valid() {
                return Err(Failure::lost().into());
            }
            self.stall_timer.begins();
            tokio::select! {
                biased;
                line = self.process.output.next() => self.hear(line).await?,
                count = self.process.input.write_some(rest) => written += count.map_err(|_| Halt::Ended)?,
                () = self.lanes.reclaimed(), if !is_released => {
                    self.lanes.release();
                    is_released = true;
                }
            }
        }
        self.stall_timer.ends();
        self.buffer.clear();
        // Free the memory of an unusually long line.
        self.buffer.shrink_to(1 << 20);
        Ok(())
    }

    /// Handles the output until `is_done` holds. Returns false if the run stops before that.
    pub async fn listen_until(&mut self, is_done: fn(&Mirror<'_>) -> bool) -> Result<bool, Halt> {
        self.lanes.release();
        self.stall_timer.begins();
        while !is_done(self) {
            let Some(line) = self.run.stop.run_until_cancelled(self.process.output.next()).await else {
                return Ok(false);
            };
            self.hear(line).await?;
        }
        self.stall_timer.ends();
        Ok(true)
    }

    /// Closes the input, which rolls back what follows the last state. Returns the failure that the destination has
    /// reported.
    pub async fn drain(&mut self) -> Result<Option<Failure>, Failure> {
        self.lanes.release();
        self.process.input.close().await;
        self.stall_timer.begins();
        loop {
            let line = self.process.output.next().await;
            match self.hear(line).await {
                Ok(()) => {}
                Err(Halt::Ended) => return Ok(self.reported_failure.take()),
                Err(Halt::Failed(failure)) => return Err(failure),
            }
        }
    }

    /// Handles one line of output.
    pub async fn hear(&mut self, line: io::Result<Option<Line>>) -> Result<(), Halt> {
        let line = match line.map_err(unreadable_output)?.ok_or(Halt::Ended)? {
            Line::Whole(line) => line,
            // It may have reported a failed table.
            Line::TooLong { bytes, .. } => {
                return Err(
                    Failure::passing(format!("the destination has sent a line of {bytes} bytes")).into()
                );
            }
        };
        self.run.progress.heard();
        self.stall_timer.lives();
        match Report::parse(&line) {
            Some(Report::Target { target }) => self.target(target)?,
            Some(Report::Table { table }) => self.table(table),
            Some(Report::Position { .. }) if self.start.is_some() => {}
            Some(Report::Position { position }) if self.run.settings.keep_position => {
                self.start = Some(MirrorPosition::of_state(&position.state));
            }
            Some(Report::Position { .. }) => self.start = Some(MirrorPosition::load(self.run).await?),
            None => match Message::hear(&line, &self.run.log) {
                Some(Message::State(state)) => self.echo(&state).await?,
                Some(Message::Rejected(rejected)) => self.reject(rejected).await?,
                Some(Message::Trace(Trace::Error(error))) => {
                    self.reported_failure.get_or_insert(failure(error));
                }
                // If the receiver is gone, the run is about to end.
                Some(Message::Control(control)) => drop(self.run.controls.send(control.config).await),
                Some(Message::Damaged(damaged)) => {
                    return Err(Failure::passing(self.run.log.mask(&damaged.to_string())).into());
                }
                _ => {}
            },
        }
        Ok(())
    }

    fn target(&mut self, target: Target) -> Result<(), Failure> {
        if let (Some(start), Some(timeline), false) =
            (&mut self.start, target.timeline, self.run.settings.keep_position)
            && start.timeline.replace(timeline.clone()).is_some_and(|earlier| earlier != timeline)
        {
            self.saver.set(MirrorPosition::default());
            return Err(Failure::passing(
                "the database has failed over or was restored, so the next run sends all records again; \"keep_position\" avoids that",
            ));
        }
        if let Some(table) =
            self.tables.iter_mut().find(|table| Some(&table.name) == target.stream_descriptor.as_ref())
        {
            table.needs_history = target.is_referenced != Some(false);
            if std::mem::take(&mut table.is_new) {
                table.position.had_rows = target.is_empty == Some(false);
            }
        }
        Ok(())
    }

    fn table(&mut self, TableReport { stream_descriptor, state, reason, since }: TableReport) {
        let condition = Condition { state, reason: reason.unwrap_or_default() };
        let mut since = MirrorPosition::of_state(&since);
        let Some(table) = self.tables.iter_mut().find(|table| table.name == stream_descriptor) else {
            self.early_reports.insert(stream_descriptor, (condition, since));
            return;
        };
        table.awaits_report = false;
        if state != TableState::Failed {
            table.reported = condition;
            return;
        }
        table.fail(condition, since.tables.remove(&table.commit.table));
        // The destination discards the records that are under way, so no checkpoint may pass them.
        for sent in &mut self.unconfirmed.states {
            sent.position.tables.insert(table.commit.table.clone(), table.position.clone());
            sent.moved.retain(|shard, _| table.commit.end(*shard).is_none());
        }
        for (shard, _) in &table.ends {
            self.open.moved.remove(shard);
            self.lanes.close(*shard);
        }
        self.open.began.get_or_insert_with(Instant::now);
        self.report_tables();
    }

    async fn echo(&mut self, state: &State) -> Result<(), Failure> {
        self.note_rejected().await?;
        let position = match &state.scope {
            Scope::Global { shared: Some(shared), .. } => {
                serde_json::from_slice::<MirrorPosition>(shared).ok()
            }
            _ => None,
        };
        let position = position.filter(|position| position.run == self.run.number).ok_or(NeverSent);
        let sent = position.and_then(|position| self.unconfirmed.echo(position.state));
        let Some(sent) = sent.map_err(|NeverSent| never_sent(self.run, state))? else { return Ok(()) };
        for (table, condition) in self.tables.iter_mut().zip(sent.conditions) {
            table.failure.take_if(|(_, until)| *until <= sent.position.state);
            if table.failure.is_none() && condition.state != TableState::CatchingUp {
                table.attempts = 0;
            }
            table.committed = Some(condition);
        }
        for (shard, moved) in sent.moved {
            let Some(stream) = stream_of(&self.tables, shard) else { continue };
            self.run.progress.confirmed(
                stream,
                &moved.to.record(shard),
                moved.amount.records,
                moved.amount.bytes,
            );
        }
        self.saver.set(sent.position);
        self.report_tables();
        Ok(())
    }

    /// Shows the committed conditions in the status.
    pub fn report_tables(&self) {
        let starting = Condition {
            state: TableState::CatchingUp,
            reason: "the sink has not written it yet in this run".to_owned(),
        };
        let health = |table: &Table| {
            let own = table.failure.as_ref().map_or(&table.reported, |(failure, _)| failure);
            let sent = table.committed.as_ref().unwrap_or(&starting);
            let Condition { state, reason } = if own.state > sent.state { own.clone() } else { sent.clone() };
            TableHealth {
                table: table.commit.table.clone(),
                stream: table.commit.stream.clone(),
                state,
                // The status has a warning for a paused source.
                reason: if state == TableState::InSync { String::new() } else { reason },
            }
        };
        let written = self.tables.iter().filter(|table| !table.position.is_omitted).map(health);
        self.run.progress.set_tables(written.chain(self.report_uncaptured()).collect());
    }

    /// Reports a skipped record before a state covers it.
    pub async fn reject(&mut self, rejected: Rejected) -> Result<(), Failure> {
        self.rejected.push(rejected);
        if self.rejected.len() < MAX_WAITING { Ok(()) } else { self.note_rejected().await }
    }

    async fn note_rejected(&mut self) -> Result<(), Failure> {
        let rejected = std::mem::take(&mut self.rejected);
        let Some(Rejected { record, reason }) = rejected.first() else { return Ok(()) };
        let rejections = Rejections { run: self.run, errors: &self.errors, reading: READING };
        let tables = &self.tables;
        let text = format!("it has skipped records, such as {record}: {}", rejections.shown(reason));
        self.run.log.line(Level::WARN, &text);
        self.run.progress.note_instead(|note| note.starts_with("it has skipped records"), text);
        rejections.write(rejected, |shard| stream_of(tables, shard)).await
    }
}
