//! Emits the changes of a committed transaction.

use super::{
    alteration::definition_at,
    binlog::{Binlog, Interruption},
    changes::{Changes, TableEvent, TableIds},
    clause::Clause,
    definition::{Definition, describe},
    derivation::derive,
    gaps::Gaps,
    gtid::Gtid,
    name::TableName,
    origin::Origin,
    position::Location,
    rows::RowsError,
    statement::Effect,
    table::{Basis, Table, TableState},
};
use crate::emitter::{Emitter, Truncation};
use hstream_airbyte::{failure::Failure, output};
use mysql_async::binlog::events::Event;

/// One commit. A table whose changes the log lacks is set to `None`, which skips to a new snapshot.
pub struct Commit<'a> {
    pub origin: &'a Origin<'a>,
    pub tables: &'a mut [Option<Table>],
    pub emitter: &'a mut Emitter,
    pub gaps: &'a mut Gaps,
    /// The primary keys in the runtime's catalog.
    pub keys: &'a [Vec<String>],
    pub gtid: Option<&'a Gtid>,
    pub end: &'a Location,
}

impl Commit<'_> {
    /// Returns whether the table's snapshot does not have this commit.
    pub fn concerns(&self, table: usize) -> bool {
        let is_in = |table: &Table| {
            table
                .state
                .snapshot
                .as_ref()
                .is_some_and(|snapshot| snapshot.is_after(&self.origin.server, self.end, self.gtid))
        };
        self.tables[table].as_ref().is_some_and(|table| !is_in(table))
    }

    pub async fn apply(&mut self, changes: &Changes) -> Result<(), Interruption> {
        for (table, effect) in &changes.effects {
            if self.concerns(*table) {
                self.apply_effect(*table, effect).await?;
            }
        }
        let (mut ids, mut number) = (TableIds::default(), 0);
        for event in &changes.kept {
            self.apply_event(event, changes, &mut ids, &mut number)?;
        }
        if number < changes.count && (0..self.tables.len()).any(|table| self.concerns(table)) {
            let mut binlog = Binlog::at(self.origin.session().await?, &changes.start).await?;
            while number < changes.count {
                let event = binlog.next(&mut || Ok(())).await?;
                let event = event.ok_or_else(|| {
                    Failure::transient("the server has stopped sending a large transaction")
                })?;
                self.apply_event(&event, changes, &mut ids, &mut number)?;
            }
        }
        Ok(())
    }

    async fn apply_effect(&mut self, index: usize, effect: &Effect) -> Result<(), Interruption> {
        let (config, name) = (self.origin.config, &self.origin.selection.tables[index]);
        match effect {
            Effect::Truncated => self.emitter.truncate(&config.stream(name), Truncation::Statement)?,
            Effect::Written => {
                self.lose(index, "is logged as a statement; keep binlog_format at ROW in every session")?
            }
            Effect::Replaced => self.redefine(index, &[Clause::Unknown, Clause::ChangeRows]).await?,
            Effect::Altered(clauses) => self.redefine(index, clauses).await?,
        }
        Ok(())
    }

    /// Adopts the definition after a statement, and schedules a snapshot if that has changed rows.
    async fn redefine(&mut self, index: usize, clauses: &[Clause]) -> Result<(), Interruption> {
        let (config, name) = (self.origin.config, &self.origin.selection.tables[index]);
        let Some(Table { state: old, .. }) = &self.tables[index] else { return Ok(()) };
        let (definition, basis) = match definition_at(self.end, index, self.origin).await? {
            Some(described) => (described, Basis::Server),
            None => match derive(&old.definition, clauses).filter(|_| old.basis != Basis::Unknown) {
                Some(derived) => (derived, Basis::Statement),
                None => (old.definition.clone(), Basis::Unknown),
            },
        };
        let has_new_key = definition.key != old.definition.key;
        if has_new_key && definition.key != self.keys[index] {
            let mut session = self.origin.session().await?;
            let current = describe(&mut session, name).await;
            session.close().await;
            require_key(name, &current?.definition, &self.keys[index])?;
        }
        let newly_dropped = clauses.iter().filter_map(|clause| match clause {
            Clause::Drop(column) if old.definition.has_column(column) => Some(column),
            _ => None,
        });
        let dropped =
            old.dropped.iter().chain(newly_dropped).filter(|_| config.takes_snapshots).cloned().collect();
        let mut state = TableState { dropped, basis, ..TableState::new(name, definition, None) };
        let change = unlogged_change(old, &state, clauses);
        state.is_outdated = config.takes_snapshots && (old.is_outdated || change.is_some());
        let table = self.tables[index].insert(Table::new(name, state, self.origin).await?);
        if has_new_key && config.takes_snapshots {
            // Readers must not hold rows under both keys.
            table.writer.declare(self.emitter)?;
            self.emitter.truncate(&config.stream(name), Truncation::Snapshot)?;
        }
        let Some(change) = change else { return Ok(()) };
        let event = format!("a statement on {name} before {} {change}", self.end);
        if config.takes_snapshots {
            output::log("WARN", &format!("{event}. The table gets a new snapshot after its logged changes"))?;
        } else {
            self.gaps.report(format!(
                "{event}. The stream has all logged changes, but not this one; a copy of the table needs \"snapshot\" and a reset"
            ))?;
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
        match ids.classify(event, &self.origin.selection) {
            Some(TableEvent::Map(index, columns)) => {
                if let Some(table) = &mut self.tables[index] {
                    table.map(columns, self.origin.is_mariadb);
                }
            }
            Some(TableEvent::Rows(index, rows)) => {
                let is_wanted = self.concerns(index) && !changes.is_undone(*number);
                *number += 1;
                let Some(table) = self.tables[index].as_mut().filter(|_| is_wanted) else { return Ok(()) };
                let Some(layout) = &table.layout else {
                    if table.state.basis != Basis::Server {
                        return self.skip(index);
                    }
                    return self.lose(
                        index,
                        "has other columns than expected; do not alter the table with sql_log_bin = 0",
                    );
                };
                if !std::mem::replace(&mut table.is_declared, true) {
                    table.writer.declare(self.emitter)?;
                }
                match rows.emit(event.data(), layout, &table.writer, self.emitter) {
                    Ok(()) => {}
                    Err(RowsError::Incomplete(reason)) => self.lose(index, reason)?,
                    Err(RowsError::Failed(failure)) => return Err(failure),
                }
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

    /// Handles a change between two statements, of which the first has left the table's columns unknown.
    fn skip(&mut self, index: usize) -> Result<(), Failure> {
        let Some(table) = self.tables[index].as_mut().filter(|table| !table.has_gap) else { return Ok(()) };
        let event = format!(
            "the changes of {} from {} to its next migration cannot be read, because its columns at that time are unknown",
            self.origin.selection.tables[index], self.end
        );
        if !self.origin.config.takes_snapshots {
            return Err(Failure::config(format!(
                "{event}. Set \"snapshot\" to true to continue after them and copy the table, or reset the table to skip to its newest changes"
            )));
        }
        (table.has_gap, table.state.is_outdated) = (true, true);
        self.gaps.report(format!("{event}. The stream lacks them, and a new snapshot restores the rows"))
    }

    /// Handles a change that the log does not have completely. `reason` completes "a change …".
    fn lose(&mut self, table: usize, reason: &str) -> Result<(), Failure> {
        let event =
            format!("a change of {} before {} {reason}", self.origin.selection.tables[table], self.end);
        if !self.origin.config.recovers_by_snapshot {
            return Err(Failure::config(format!(
                "{event}. To continue, reset the table, or set \"on_lost_position\" to snapshot"
            )));
        }
        self.tables[table] = None;
        self.gaps.report(format!("{event}. The stream lacks the changes from there to its new snapshot"))
    }
}

/// Ends the run if the table's current key is not the one in the runtime's catalog.
pub fn require_key(name: &TableName, current: &Definition, key: &[String]) -> Result<(), Failure> {
    if current.key == key {
        return Ok(());
    }
    Err(Failure::transient(format!("{name} has a new primary key, which the next run will use")))
}

/// Returns why earlier records no longer equal the table's rows. The text completes "a statement …".
fn unlogged_change(old: &TableState, new: &TableState, clauses: &[Clause]) -> Option<&'static str> {
    let renames = |clause: &Clause| match clause {
        Clause::Rename { old, new } => old != new,
        Clause::Change { old, new } => *old != new.column.name,
        _ => false,
    };
    let is_keyless = clauses.contains(&Clause::DropKey)
        && !clauses.iter().any(|clause| matches!(clause, Clause::AddKey(_)));
    Some(match () {
        () if clauses.contains(&Clause::ChangeRows) => "has replaced the table, or rows of it",
        () if is_keyless || new.definition.key != old.definition.key => "has altered the primary key",
        () if clauses.iter().any(renames) => "has renamed a column",
        () if new.basis == Basis::Unknown
            || clauses.contains(&Clause::Unknown)
            || !new.definition.keeps_values_of(&old.definition) =>
        {
            "may have converted the values of a column"
        }
        () if new.dropped.iter().any(|column| new.definition.has_column(column)) => {
            "has added a column with the name of a dropped one"
        }
        () => return None,
    })
}
