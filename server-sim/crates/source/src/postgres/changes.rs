//! Turns the messages of `pgoutput` into records.

use super::{
    layout::{Cell, Layout},
    lookup::Lookup,
    progress::Progress,
    table::Table,
};
use crate::{
    catalog::StreamName,
    emitter::{Emitter, Truncation},
};
use hstream_airbyte::{
    failure::{Failure, Result},
    output,
};
use pg_walstream::{ColumnInfo, LogicalReplicationMessage as Message, Lsn, TupleData};
use std::collections::BTreeMap;

/// The effect of a message on the position.
#[derive(Debug)]
pub enum Outcome {
    Continued,
    /// A transaction has ended at this position.
    Committed(Lsn),
    /// A change of this table does not have its key, so only a new snapshot can continue it.
    Unidentified(StreamName),
}

struct Captured {
    table: Table,
    /// The snapshot has the transactions that committed before this.
    since: Lsn,
    /// `None` if the log's current description of the table lacks the key.
    layout: Option<Layout>,
    /// The place of each field of `layout` in the log's rows, and the number of columns there.
    places: Vec<usize>,
    width: usize,
    /// Whether the runtime knows `layout`. That waits for a record: a description can be older than the snapshot.
    is_declared: bool,
}

#[derive(Debug, Clone, Copy)]
struct Transaction {
    id: u32,
    commit: Lsn,
}

pub struct Changes<'a> {
    pub lookup: Lookup<'a>,
    tables: BTreeMap<u32, Captured>,
    transaction: Option<Transaction>,
}

impl<'a> Changes<'a> {
    pub fn new(tables: Vec<Table>, progress: &Progress, lookup: Lookup<'a>) -> Changes<'a> {
        let captured = |table: Table| {
            let since = progress.since(&table.stream()).unwrap_or(Lsn(0));
            (
                table.oid,
                Captured { table, since, layout: None, places: Vec::new(), width: 0, is_declared: false },
            )
        };
        Changes { lookup, tables: tables.into_iter().map(captured).collect(), transaction: None }
    }

    pub fn is_in_transaction(&self) -> bool {
        self.transaction.is_some()
    }

    pub fn apply(&mut self, message: &Message, emitter: &mut Emitter) -> Result<Outcome> {
        match (message, self.transaction) {
            (Message::Begin { final_lsn, xid, .. }, None) => {
                self.transaction = Some(Transaction { id: *xid, commit: Lsn(*final_lsn) });
            }
            (Message::Commit { end_lsn, .. }, Some(_)) => {
                self.transaction = None;
                return Ok(Outcome::Committed(Lsn(*end_lsn)));
            }
            (Message::Insert { relation_id, tuple }, Some(open)) => {
                return self.change(*relation_id, None, Some(tuple), open, emitter);
            }
            (Message::Update { relation_id, old_tuple, new_tuple, .. }, Some(open)) => {
                return self.change(*relation_id, old_tuple.as_ref(), Some(new_tuple), open, emitter);
            }
            (Message::Delete { relation_id, old_tuple, .. }, Some(open)) => {
                return self.change(*relation_id, Some(old_tuple), None, open, emitter);
            }
            (Message::Truncate { relation_ids, .. }, Some(open)) => {
                let truncated = relation_ids.iter().filter_map(|oid| self.tables.get(oid));
                for captured in truncated.filter(|captured| open.commit >= captured.since) {
                    emitter.truncate(&captured.table.stream(), Truncation::Statement)?;
                }
            }
            (Message::Relation { relation_id, columns, .. }, Some(open)) => {
                self.describe(*relation_id, columns, open)?
            }
            (Message::Type { .. } | Message::Origin { .. }, _) => {}
            _ => {
                return Err(Failure::system(
                    "PostgreSQL has sent a replication message that was not requested",
                ));
            }
        }
        Ok(Outcome::Continued)
    }

    /// PostgreSQL describes a table before its first change, and after each change of its columns.
    fn describe(&mut self, oid: u32, columns: &[ColumnInfo], open: Transaction) -> Result<()> {
        let Some(Captured { table, layout, places, width, is_declared, .. }) = self.tables.get_mut(&oid)
        else {
            return Ok(());
        };
        let optional: Vec<&str> =
            columns.iter().filter(|column| !column.is_key()).map(|column| &*column.name).collect();
        let unwanted = self.lookup.unwanted_columns(table, &optional, open.id)?;
        *width = columns.len();
        *places =
            (0..*width).filter(|&place| unwanted.iter().all(|name| **name != *columns[place].name)).collect();
        let typed = |column: &ColumnInfo| {
            let kind = self.lookup.column_type(column.type_id, open.id)?;
            Ok((column.name.to_string(), kind.modified(column.type_modifier)))
        };
        let typed = places.iter().map(|&place| &columns[place]).map(typed).collect::<Result<_>>()?;
        let is_identified = |layout: &Layout| layout.key.iter().all(|&index| columns[places[index]].is_key());
        *layout = Layout::new(&table.stream(), typed, table.key_columns()).filter(is_identified);
        *is_declared = false;
        Ok(())
    }

    /// An update has an old row only if its identity has changed, is stored out of line, or is the full row.
    fn change(
        &mut self,
        oid: u32,
        old: Option<&TupleData>,
        new: Option<&TupleData>,
        open: Transaction,
        emitter: &mut Emitter,
    ) -> Result<Outcome> {
        let Some(Captured { table, layout, places, width, is_declared, .. }) =
            self.tables.get_mut(&oid).filter(|found| open.commit >= found.since)
        else {
            return Ok(Outcome::Continued);
        };
        let before = |index: usize| cell(old, places[index]);
        // An old row has NULL in the columns that are not part of the identity.
        let after = |index: usize| match cell(new, places[index]) {
            Cell::Unchanged if matches!(before(index), Cell::Text(_)) => before(index),
            cell => cell,
        };
        let is_complete = |layout: &&Layout| {
            let has_key = |&index: &usize| {
                (old.is_none() || matches!(before(index), Cell::Text(_)))
                    && (new.is_none() || matches!(after(index), Cell::Text(_)))
            };
            layout.key.iter().all(has_key) && new.is_none_or(|new| new.columns.len() == *width)
        };
        let Some(layout) = layout.as_ref().filter(is_complete) else {
            return Ok(Outcome::Unidentified(table.stream()));
        };
        if !std::mem::replace(is_declared, true) {
            layout.declare(emitter)?;
        }
        let leaves_key = old.is_some() && layout.key.iter().any(|&index| before(index) != after(index));
        if leaves_key {
            layout.delete(emitter, before)?;
        }
        // A row can also enter a row filter with an update, which then arrives as an insert with omitted values.
        let may_be_new = leaves_key || (old.is_none() && table.filter.is_some());
        match new {
            None => {}
            Some(_)
                if may_be_new && (0..layout.fields.len()).any(|index| after(index) == Cell::Unchanged) =>
            {
                upsert_completed(&mut self.lookup, table, layout, after, open, emitter)?;
            }
            Some(_) => layout.upsert(emitter, after)?,
        }
        Ok(Outcome::Continued)
    }
}

fn cell(row: Option<&TupleData>, index: usize) -> Cell<'_> {
    match row.and_then(|row| row.get_column(index)) {
        Some(column) if column.is_text() => Cell::Text(column.as_bytes()),
        Some(column) if column.is_unchanged() => Cell::Unchanged,
        _ => Cell::Null,
    }
}

/// Emits a row under a key that has no earlier record, so `unchanged` would refer to nothing.
///
/// The omitted values come from the table. If they are newer than this change, a later change has them too.
fn upsert_completed<'a>(
    lookup: &mut Lookup<'_>,
    table: &Table,
    layout: &Layout,
    row: impl Fn(usize) -> Cell<'a>,
    open: Transaction,
    emitter: &mut Emitter,
) -> Result<()> {
    let omitted: Vec<usize> =
        (0..layout.fields.len()).filter(|&index| row(index) == Cell::Unchanged).collect();
    let columns: Vec<_> = omitted.iter().map(|&index| &layout.fields[index]).collect();
    let text = |&index: &usize| if let Cell::Text(text) = row(index) { Some(text) } else { None };
    let key: Vec<&[u8]> = layout.key.iter().filter_map(text).collect();
    let Some(values) = lookup.values(table, &key, &columns, open.id)? else {
        let name = &table.sql_name;
        let warning = format!(
            "a row of {name} got a new key and has changed again, so one record lacks its large values; \
             ALTER TABLE {name} REPLICA IDENTITY FULL prevents this, but must not be used with a virtual column or a column list"
        );
        output::log("WARN", &warning)?;
        return layout.upsert(emitter, row);
    };
    layout.upsert(emitter, |index| match omitted.binary_search(&index) {
        Ok(place) => values[place].as_ref().map_or(Cell::Null, |value| Cell::Text(value.as_bytes())),
        Err(_) => row(index),
    })
}
