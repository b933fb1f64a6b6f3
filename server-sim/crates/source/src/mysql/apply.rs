//! Emits the changes of a committed transaction.

use super::{
    alteration::definition_at,
    binlog::{Binlog, Interruption},
    cascade::Trigger,
    changes::{Changes, TableEvent, TableIds},
    clause::Clause,
    definition::describe,
    derivation::{derive, successor},
    gaps::Gaps,
    gtid::Gtid,
    migration,
    name::quote,
    origin::Origin,
    position::Location,
    roster::Roster,
    rows::{RowsError, RowsType},
    statement::Effect,
    table::{Basis, Cause, Table},
};
use crate::emitter::{Emitter, Truncation};
use hstream_airbyte::failure::Failure;
use mysql_async::binlog::events::Event;

pub struct Commit<'a> {
    pub origin: &'a Origin<'a>,
    pub roster: &'a mut Roster,
    pub emitter: &'a mut Emitter,
    pub gaps: &'a mut Gaps,
    pub gtid: Option<&'a Gtid>,
    pub end: &'a Location,
    /// It is set if a change could not be read.
    pub may_need_snapshot: bool,
}

impl Commit<'_> {
    /// Returns whether the table is followed, and its snapshot does not have this commit.
    pub fn concerns(&self, table: usize) -> bool {
        let Some(Table { state, .. }) = &self.roster.entries[table].table else { return false };
        !state
            .snapshot
            .as_ref()
            .is_some_and(|snapshot| snapshot.is_after(&self.origin.server, self.end, self.gtid))
    }

    pub async fn apply(&mut self, changes: &Changes, unix_micros: i64) -> Result<(), Interruption> {
        let position = self.end.number();
        match self.gtid {
            Some(gtid) => self.emitter.begin(position, unix_micros, gtid),
            None => self.emitter.begin(
                position,
                unix_micros,
                format_args!("{}:{}", self.end.file_number(), self.end.offset),
            ),
        }
        for (table, effect) in &changes.effects {
            self.roster.entries[*table].is_altered |= effect.alters_table();
            if let Effect::Altered(clauses) = effect {
                for (old, new) in clauses.iter().filter_map(Clause::renaming) {
                    self.origin.config.selection.omitted.rename_column(
                        self.origin.captured.tables[*table].parts(),
                        old,
                        new,
                    );
                }
            }
            if self.concerns(*table) {
                self.apply_effect(*table, effect).await?;
            }
        }
        let mut ids = TableIds::default();
        let mut number = 0;
        for (ordinal, event) in &changes.kept {
            ids.ordinal = *ordinal;
            self.apply_event(event, changes, &mut ids, &mut number)?;
        }
        if number < changes.count && (0..self.roster.entries.len()).any(|table| self.concerns(table)) {
            let mut binlog = Binlog::at(self.origin.session().await?, &changes.start).await?;
            while number < changes.count {
                let event = binlog.next(&mut || Ok(())).await?;
                let event = event.ok_or_else(|| {
                    Failure::transient("the server has stopped sending a large transaction")
                })?;
                self.apply_event(&event, changes, &mut ids, &mut number)?;
            }
        }
        self.emitter.commit();
        Ok(())
    }

    async fn apply_effect(&mut self, index: usize, effect: &Effect) -> Result<(), Interruption> {
        match effect {
            Effect::Truncated => {
                let stream = self.origin.config.stream(&self.roster.entries[index].name);
                self.emitter.truncate(&stream, Truncation::Statement(1))?;
            }
            Effect::Written => {
                let columns = Vec::from_iter(self.roster.cascades.watched_columns(index).cloned());
                self.cascade(index, Trigger::Deletion)?;
                self.cascade(index, Trigger::Update(&columns))?;
                self.lose(
                    index,
                    "is logged as a statement; keep binlog_format at ROW in every session",
                    false,
                )?;
            }
            Effect::Replaced => self.redefine(index, &[Clause::Unknown, Clause::ChangeRows]).await?,
            Effect::Altered(clauses) => self.redefine(index, clauses).await?,
            Effect::Relinked => {}
        }
        Ok(())
    }

    /// Adopts the definition after a statement, and reports if that has changed rows.
    async fn redefine(&mut self, index: usize, clauses: &[Clause]) -> Result<(), Interruption> {
        let config = self.origin.config;
        let name = &self.origin.captured.tables[index];
        let entry = &mut self.roster.entries[index];
        let Some(Table { state: old, .. }) = &entry.table else { return Ok(()) };
        let (definition, basis) = match definition_at(self.end, index, self.origin).await? {
            Some(Ok(described)) => (described, Basis::Server),
            Some(Err(unfit)) => return Ok(entry.set_aside(&unfit, config, self.emitter)?),
            None => match derive(&old.definition, clauses)
                .filter(|new| old.basis != Basis::Unknown && config.omitted_key(name, new).is_none())
            {
                Some(derived) => (derived, Basis::Statement),
                None => (old.definition.clone(), Basis::Unknown),
            },
        };
        let has_new_key = definition.key != old.definition.key;
        if has_new_key && !entry.allows_key(&definition.key) {
            let mut session = self.origin.session().await?;
            let current = describe(&mut session, name, config).await?;
            session.close().await;
            entry.require_key(&current.map_err(|unfit| unfit.failure)?.definition.key)?;
        }
        if basis != Basis::Unknown {
            let mut kept = old.definition.columns.iter().filter_map(|column| successor(column, clauses));
            config.track_omissions(name, &definition, kept.all(|column| definition.has_column(&column.name)));
        }
        let mut state = old.after(clauses, definition, basis, name, config);
        let in_place = config.policy.follows_in_place;
        let mut lineage = std::mem::take(&mut state.lineage);
        let rewrite = migration::rewrite(old, &state, clauses, in_place);
        let column_change = migration::column_change(old, &state, &mut lineage, clauses, in_place);
        state.lineage = lineage;
        state.is_outdated |= config.takes_snapshots && rewrite.is_some();
        if let Some(change) = rewrite.as_ref().filter(|_| !config.takes_snapshots) {
            self.gaps.report(format!(
                "a statement on {name} before {} {change}. The stream has all logged changes, but not this one; a copy of the table needs \"snapshot\" and a reset",
                self.end
            ))?;
        }
        if let Some(change) = rewrite.or(column_change) {
            state.mark_stale(Cause::Migration, format!("a statement on {name} {change}"), config);
        }
        entry.table.insert(Table::new(name, state, self.origin).await?).announce(config, self.emitter)?;
        if has_new_key && config.takes_snapshots {
            // Readers must not hold rows under both keys.
            self.emitter.truncate(&config.stream(name), Truncation::Snapshot)?;
        }
        Ok(())
    }

    /// Emits the records of an event. `number` counts the rows events.
    fn apply_event(
        &mut self,
        event: &Event,
        changes: &Changes,
        ids: &mut TableIds,
        number: &mut u64,
    ) -> Result<(), Failure> {
        let ordinal = ids.ordinal;
        match ids.classify(event, &self.origin.captured) {
            Some(TableEvent::Map(index, columns)) => {
                let entry = &mut self.roster.entries[index];
                if let Some(table) = entry.table.as_mut().or(entry.observer.as_mut()) {
                    table.map(columns, self.origin.is_mariadb);
                }
            }
            Some(TableEvent::Rows(index, rows)) => {
                if !changes.is_undone(*number) {
                    self.emit_rows(index, rows, event.data(), ordinal)?;
                    self.notice_cascades(index, rows, event.data())?;
                }
                *number += 1;
            }
            Some(TableEvent::Other) => {}
            None => {
                return Err(Failure::transient(format!(
                    "the transaction at {} has a malformed event",
                    changes.start
                )));
            }
        }
        Ok(())
    }

    fn emit_rows(&mut self, index: usize, rows: RowsType, data: &[u8], ordinal: u64) -> Result<(), Failure> {
        let Some(table) = self.roster.entries[index].table.as_ref().filter(|_| self.concerns(index)) else {
            return Ok(());
        };
        let Some(layout) = &table.layout else {
            if table.state.basis != Basis::Server {
                return self.skip(index);
            }
            return self.lose(
                index,
                "has other columns than expected; do not alter the table with sql_log_bin = 0",
                true,
            );
        };
        match rows.emit(data, ordinal, layout, &table.writer, self.emitter) {
            Ok(()) => Ok(()),
            Err(RowsError::Incomplete(reason)) => self.lose(index, reason, false),
            Err(RowsError::Failed(failure)) => Err(failure),
        }
    }

    fn notice_cascades(&mut self, index: usize, rows: RowsType, data: &[u8]) -> Result<(), Failure> {
        if !rows.may_cascade(data) {
            return Ok(());
        }
        if rows.is_deletion() {
            return self.cascade(index, Trigger::Deletion);
        }
        let entry = &self.roster.entries[index];
        let watched = Vec::from_iter(self.roster.cascades.watched_columns(index));
        if watched.is_empty() {
            return Ok(());
        }
        let table = entry.table.as_ref().or(entry.observer.as_ref());
        let changed = table.and_then(|table| table.changed_columns(rows, data, &watched));
        let changed = changed.unwrap_or_else(|| watched.into_iter().cloned().collect());
        self.cascade(index, Trigger::Update(&changed))
    }

    /// Marks the tables that a change of `parent` can reach as stale.
    fn cascade(&mut self, parent: usize, trigger: Trigger<'_>) -> Result<(), Failure> {
        for (child, key) in self.roster.cascades.reached(parent, trigger) {
            let is_concerned = self.concerns(child);
            let entry = &mut self.roster.entries[child];
            if let Some(table) =
                entry.table.as_mut().filter(|table| is_concerned && table.state.stale.is_none())
            {
                let change = format!(
                    "a change of {} may have changed {} through the foreign key {}, which the database does not log",
                    self.origin.captured.tables[parent],
                    entry.name,
                    quote(&key.name)
                );
                table.mark_stale(Cause::Unlogged, change, self.origin.config, self.emitter)?;
            }
        }
        Ok(())
    }

    /// Handles a change between two statements, of which the first has left the table's columns unknown.
    fn skip(&mut self, index: usize) -> Result<(), Failure> {
        let config = self.origin.config;
        let entry = &mut self.roster.entries[index];
        let Some(table) = entry.table.as_mut().filter(|table| !table.has_gap) else { return Ok(()) };
        let event = format!(
            "the changes of {} from {} to its next migration cannot be read, because its columns at that time are unknown",
            entry.name, self.end
        );
        if !config.takes_snapshots {
            config.tolerate(&Failure::config(format!(
                "{event}. Set \"snapshot\" to true to continue after them and copy the table, or reset the table to skip to its newest changes"
            )))?;
        }
        (table.has_gap, table.state.is_outdated, self.may_need_snapshot) =
            (true, config.takes_snapshots, true);
        self.gaps.report(format!("{event}. The stream lacks them, and a new snapshot restores the rows"))?;
        table.mark_stale(Cause::Migration, event, config, self.emitter)
    }

    /// Handles a change that the log does not have completely. `reason` completes "a change …".
    ///
    /// With `is_lasting`, the table's later changes cannot be read either.
    fn lose(&mut self, index: usize, reason: &str, is_lasting: bool) -> Result<(), Failure> {
        let config = self.origin.config;
        let entry = &mut self.roster.entries[index];
        let event = format!("a change of {} before {} {reason}", entry.name, self.end);
        if !config.recovers_by_snapshot {
            config.tolerate(&Failure::config(format!(
                "{event}. To continue, reset the table, or set \"on_lost_position\" to snapshot"
            )))?;
            if let Some(table) = entry.table.as_mut().filter(|_| !is_lasting) {
                if !std::mem::replace(&mut table.has_gap, true) {
                    self.gaps.report(format!("{event}. The stream lacks such changes"))?;
                }
                return table.mark_stale(Cause::Unlogged, event, config, self.emitter);
            }
        }
        entry.unfollow();
        self.may_need_snapshot = true;
        entry.report_waiting(config, self.emitter)?;
        self.gaps.report(format!("{event}. The stream lacks the changes from there to its new snapshot"))
    }
}
