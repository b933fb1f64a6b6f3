//! Runs a source that has transactions: stores each change once, and writes the commit log (decision 0092).
//!
//! | module | job |
//! | --- | --- |
//! | `sequence` | assigns positions, and knows where transactions end |
//! | `changes`, `snapshots` | write or skip records; mark the bounds of snapshots |
//! | `table`, `condition`, `health` | a table; the reasons why its copies may be wrong; their reporting |
//! | `declarations` | adds tables, and stores their schemas |
//! | `uncaptured` | stores the selected tables that have no stream |
//! | `commits`, `log_writer` | decide when an entry is due; append it after its records |
//! | `recovery` | finds what earlier runs have written |
//! | `lifecycle` | creates and removes logs |
//! | `policy` | the settings for trouble with one table |

mod changes;
mod commits;
mod condition;
mod declarations;
mod health;
mod lifecycle;
mod log_writer;
mod policy;
mod recovery;
mod sequence;
mod snapshots;
mod table;
mod uncaptured;

pub(crate) use lifecycle::remove_log;
pub(super) use policy::Policy;
pub(crate) use policy::check_pattern;
pub(super) use recovery::Recovered;
pub(crate) use recovery::has_caught_up;

use super::context::SourceContext;
use super::output::Output;
use crate::airbyte::StreamName;
use crate::airbyte::capture::{Event, Timeline};
use crate::run::{Failure, Run};
use hstream_records::commit_log::SourceLog;
use hstream_records::encoder::Header;
use hstream_store::FIRST_LSN;
use hstreamdb_proto::change::Position;
use log_writer::LogWriter;
use sequence::Sequence;
use table::Table;
use uncaptured::UncapturedTables;

/// The tables and the commit log of a run.
pub(super) struct Capture<'r> {
    run: &'r Run,
    context: &'r SourceContext,
    policy: Policy,
    sequence: Sequence,
    /// A target's position is the index of its table. The tables without a target follow.
    tables: Vec<Table>,
    uncaptured: UncapturedTables,
    log: LogWriter<'r>,
    /// The position of the last entry that was added.
    committed: Position,
    /// Whether a transaction or a change of a table waits for an entry.
    is_due: bool,
    /// Whether that entry must directly follow the current transaction.
    is_overdue: bool,
    /// The size of the records of the current transaction or snapshot that no entry covers.
    part_bytes: usize,
    /// Whether a snapshot has begun since the last transaction.
    has_new_snapshot: bool,
    /// The lowest position in the database's log that a table or the status waits for.
    review_at: Option<u64>,
    /// The number of the last entry that the status reflects.
    shown_entry: u64,
    /// The number of the entry with which a source that is behind has caught up.
    caught_up_in: Option<u64>,
    /// A buffer for the current record.
    header: Header,
}

impl<'r> Capture<'r> {
    /// Opens the commit log at the first TIMELINE message of a run.
    pub async fn start(
        run: &'r Run,
        context: &'r SourceContext,
        recovered: Recovered,
        timeline: Timeline,
        output: &mut Output<'_>,
    ) -> Result<Capture<'r>, Failure> {
        let newest = recovered.newest();
        let Recovered { log, last, state, is_certain, tables } = recovered;
        let log = match log {
            Some(shard) => shard,
            None => lifecycle::create_log(run).await?,
        };
        output.fencing.enter([log].into()).await?;
        let shards = tables.iter().flat_map(Table::shards).collect();
        let listed = last.tables.iter().map(|table| table.stream_id);
        let gone = listed.filter(|id| tables.iter().all(|table| table.stream.id.0 != *id)).collect();
        let stored = SourceLog::find(&*context.meta, &run.name).await?.filter(|stored| stored.log == log);
        let is_new = stored.is_none();
        let mut capture = Capture {
            run,
            context,
            policy: Policy::of(run),
            sequence: Sequence::after(state.timeline.filter(|_| is_certain), newest, last.commit_time_us),
            tables,
            uncaptured: UncapturedTables::inherit(stored.unwrap_or_default().uncaptured),
            log: LogWriter::new(run, log, &last, state.next_trim),
            committed: last.position,
            is_due: true,
            is_overdue: false,
            part_bytes: 0,
            has_new_snapshot: false,
            review_at: None,
            shown_entry: last.number,
            caught_up_in: None,
            header: Header::new(),
        };
        capture.log.cover(shards).await?;
        capture.unlink(gone).await?;
        capture.link(0, output).await?;
        capture.follow(timeline, output).await?;
        run.progress.set_tables(capture.tables.iter().filter_map(|table| table.health(run)).collect());
        if is_new {
            capture.store_source_log().await?;
        }
        Ok(capture)
    }

    /// Handles a message. `key` is a buffer.
    pub async fn handle(
        &mut self,
        event: Event<'_>,
        key: &mut String,
        output: &mut Output<'_>,
    ) -> Result<(), Failure> {
        if self.uncaptured.has_inherited && matches!(event, Event::Begin(_) | Event::Reached(_)) {
            self.uncaptured.remove_inherited();
            Box::pin(self.store_uncaptured()).await?;
        }
        let mut index_of =
            |name: &StreamName| output.targets.exact(name.borrowed()).map(|target| target.position);
        match event {
            Event::Row(row) => return self.row(&row, key, output).await,
            Event::Begin(begin) => {
                if std::mem::take(&mut self.has_new_snapshot) {
                    Box::pin(self.write_snapshot_starts(output)).await?;
                }
                self.part_bytes = 0;
                return self.sequence.begin(&begin);
            }
            Event::Commit => self.sequence.commit()?,
            Event::Reached(position) => self.sequence.reach(position)?,
            Event::Table(report) => {
                self.report(report);
                Box::pin(self.store_uncaptured()).await?;
            }
            Event::Timeline(timeline) => Box::pin(self.follow(timeline, output)).await?,
            Event::Truncate(message) if message.snapshot => {
                let Some(index) = index_of(&message.stream) else { return Ok(()) };
                Box::pin(self.begin_snapshot(index, output)).await?;
            }
            Event::Truncate(message) => {
                let position = self.sequence.change(message.ordinal)?;
                let Some(index) = index_of(&message.stream) else { return Ok(()) };
                Box::pin(self.truncate(index, position, output)).await?;
            }
            Event::SnapshotPart(part) => {
                let Some(index) = index_of(&part.stream) else { return Ok(()) };
                match part.id {
                    Some(id) => Box::pin(self.begin_part(index, id, output)).await?,
                    None => self.update(index, |condition| condition.open_snapshot = None),
                }
            }
            Event::SnapshotEnd(end) => {
                let Some(index) = index_of(&end.stream) else { return Ok(()) };
                Box::pin(self.end_snapshot(index, end.position, output)).await?;
            }
        }
        if self.review_at.is_some_and(|position| self.sequence.has_reached(position)) {
            Box::pin(self.review(output)).await?;
        }
        if self.is_overdue && self.sequence.is_whole() {
            self.add_entry(output);
        }
        Ok(())
    }

    /// Handles a TIMELINE message.
    async fn follow(&mut self, timeline: Timeline, output: &mut Output<'_>) -> Result<(), Failure> {
        let mut epoch = None;
        if !self.sequence.continues(&timeline) {
            epoch = Some(lifecycle::allocate_epoch(&*self.context.meta, self.sequence.newest.epoch).await?);
            let is_empty = |shard| self.run.records.tail(shard).is_ok_and(|tail| tail < FIRST_LSN);
            let may_repeat = output.appender.batcher.watermark().read() > 0
                || !self.tables.iter().flat_map(Table::shards).all(is_empty);
            for index in 0..self.tables.len() {
                self.update(index, |condition| condition.consistent_at = may_repeat.then_some(timeline.end));
            }
            self.is_due = true;
        }
        self.sequence.restart(timeline, epoch);
        self.review(output).await?;
        // The next run recognises its records by the epoch of the last entry.
        self.add_due_entry(output).await?;
        self.log.flush(&mut output.appender).await
    }

    /// Ends the waits for positions that the source has reached.
    async fn review(&mut self, output: &mut Output<'_>) -> Result<(), Failure> {
        let end = self.sequence.end;
        // The schemas come first, so that no entry calls a table current while it has an outdated one.
        if self.sequence.has_reached(end) {
            for index in 0..self.tables.len() {
                self.store_schema(index, output).await?;
            }
        }
        for index in 0..self.tables.len() {
            if self.tables[index].condition.consistent_at.is_some_and(|at| self.sequence.has_reached(at)) {
                self.update(index, |condition| condition.consistent_at = None);
            }
        }
        let mut missed_until = (self.caught_up_in.is_none() && self.run.progress.is_behind()).then_some(end);
        if missed_until.take_if(|end| self.sequence.has_reached(*end)).is_some() {
            self.caught_up_in = Some(self.covering_entry());
        }
        let waits = |table: &Table| [table.condition.consistent_at, table.is_redeclared.then_some(end)];
        self.review_at = self.tables.iter().flat_map(waits).flatten().chain(missed_until).min();
        Ok(())
    }
}
