//! Turns the messages of `pgoutput` into records.

use super::{
    captured::Captured,
    context::Context,
    feedback::EPOCH,
    layout::{Cell, Layout},
    lookup::Lookup,
    relation::Decoder,
    roster::Roster,
    table::Table,
};
use crate::emitter::{OldRow, Operation, Truncation};
use hstream_airbyte::{
    failure::{Failure, Result},
    output,
};
use pg_walstream::{ColumnInfo, LogicalReplicationMessage as Message, Lsn, TupleData};
use std::collections::BTreeMap;

/// Marks an old row that has all columns.
const WHOLE_ROW: char = 'O';

#[derive(Debug, Clone, Copy)]
struct Transaction {
    id: u32,
    commit: Lsn,
}

/// An update has an old row only if its identity has changed, is stored out of line, or is the full row.
#[derive(Clone, Copy)]
struct Change<'a> {
    old: Option<&'a TupleData>,
    is_old_whole: bool,
    new: Option<&'a TupleData>,
    operation: fn(u64) -> Operation,
}

#[derive(Default)]
pub struct Changes {
    /// PostgreSQL describes a table before its first change, and again after each migration. The table may be captured
    /// later.
    relations: BTreeMap<u32, Vec<ColumnInfo>>,
    /// The id and the name of the relation that was just described. For the first change of a partition, that is the
    /// partition, while the change has the id of its table.
    described: Option<(u32, String)>,
    transaction: Option<Transaction>,
    /// Every row of the transaction takes two ordinals, whether or not it is captured.
    ordinal: u64,
}

impl Changes {
    pub fn is_in_transaction(&self) -> bool {
        self.transaction.is_some()
    }

    pub fn apply(&mut self, message: &Message, roster: &mut Roster, context: &mut Context<'_>) -> Result<()> {
        match (message, self.transaction) {
            (Message::Begin { final_lsn, xid, timestamp }, None) => {
                (self.transaction, self.ordinal) =
                    (Some(Transaction { id: *xid, commit: Lsn(*final_lsn) }), 0);
                // PostgreSQL's positions cover the commits before them, and those of the runtime also an equal one.
                context.emitter.begin(
                    final_lsn.saturating_add(1),
                    timestamp.saturating_add(EPOCH.as_micros() as i64),
                    xid,
                );
            }
            (Message::Commit { .. }, Some(_)) => {
                (self.transaction, self.described) = (None, None);
                context.emitter.commit();
            }
            (Message::Insert { relation_id, tuple }, Some(open)) => {
                let change =
                    Change { old: None, is_old_whole: false, new: Some(tuple), operation: Operation::Insert };
                self.change(*relation_id, change, open, roster, context)?;
            }
            (Message::Update { relation_id, old_tuple, new_tuple, key_type }, Some(open)) => {
                let old = old_tuple.as_ref();
                let is_old_whole = *key_type == Some(WHOLE_ROW);
                let change = Change { old, is_old_whole, new: Some(new_tuple), operation: Operation::Update };
                self.change(*relation_id, change, open, roster, context)?;
            }
            (Message::Delete { relation_id, old_tuple, key_type }, Some(open)) => {
                let old = Some(old_tuple);
                let is_old_whole = *key_type == WHOLE_ROW;
                let change = Change { old, is_old_whole, new: None, operation: Operation::Delete };
                self.change(*relation_id, change, open, roster, context)?;
            }
            (Message::Truncate { relation_ids, .. }, Some(open)) => {
                self.described = None;
                for &oid in relation_ids {
                    self.ordinal += 1;
                    if let Some(captured) = roster.get(oid).filter(|found| found.follows(open.commit)) {
                        // The review must see the new files now, because a restart would forget their reason.
                        captured.refresh(open.id, context)?;
                        captured.note_truncation(open.id);
                        context.emitter.truncate(&captured.stream, Truncation::Statement(self.ordinal))?;
                    }
                }
            }
            (Message::Relation { relation_id, namespace, relation_name, columns, .. }, Some(_)) => {
                self.described = Some((*relation_id, format!("{namespace}.{relation_name}")));
                self.relations.insert(*relation_id, columns.clone());
                if let Some(captured) = roster.get(*relation_id) {
                    captured.decoder = None;
                }
            }
            (Message::Type { .. } | Message::Origin { .. }, _) => {}
            _ => {
                return Err(Failure::system(
                    "PostgreSQL has sent a replication message that was not requested",
                ));
            }
        }
        Ok(())
    }

    fn change(
        &mut self,
        oid: u32,
        change: Change<'_>,
        open: Transaction,
        roster: &mut Roster,
        context: &mut Context<'_>,
    ) -> Result<()> {
        self.ordinal += 2;
        let described = self.described.take();
        let Some(captured) = roster.get(oid).filter(|found| found.follows(open.commit)) else {
            return Ok(());
        };
        if captured.decoder.is_none() {
            captured.refresh(open.id, context)?;
            if let Some((partition, name)) = described {
                captured.check_partition(partition, &name, context)?;
            }
            if !captured.follows(open.commit) {
                return Ok(());
            }
            let logged = self.relations.get(&oid).map_or(&[][..], Vec::as_slice);
            captured.decoder = Decoder::declare(captured, logged, open.id, context)?;
        }
        if !captured.progress.tallies.is_empty()
            && let Some((sign, key)) =
                captured.decoder.as_ref().and_then(|decoder| change.counted_row(decoder))
        {
            captured.note_row(open.id, sign, &key, context)?;
        }
        match &captured.decoder {
            Some(decoder) if change.is_identified(decoder) => {
                let is_complete = change.emit(captured, decoder, open.id, self.ordinal, context)?;
                context.has_unsaved_progress |=
                    decoder.layout.note_inexact(&mut captured.progress.inexact_columns);
                if is_complete { Ok(()) } else { captured.check_lost_values(context) }
            }
            _ => {
                let cause = format!(
                    "the log has a change of {} without its key, because the key or the replica identity was altered",
                    captured.stream
                );
                captured.interrupt(cause, context)
            }
        }
    }
}

impl<'a> Change<'a> {
    /// An old row has NULL in the columns that are not part of the identity.
    fn after(self, place: usize) -> Cell<'a> {
        match cell(self.new, place) {
            Cell::Unchanged if matches!(cell(self.old, place), Cell::Text(_)) => cell(self.old, place),
            cell => cell,
        }
    }

    /// Returns 1 for an insertion and -1 for a deletion, with the row's key. A row that moves to another partition
    /// arrives as one of each.
    fn counted_row(self, Decoder { layout, places, .. }: &Decoder) -> Option<(i64, Vec<&'a [u8]>)> {
        let (sign, row) = match (self.operation)(0) {
            Operation::Insert(_) => (1, self.new),
            Operation::Delete(_) => (-1, self.old),
            _ => return None,
        };
        let text = |&index: &usize| match cell(row, places[index]) {
            Cell::Text(text) => Some(text),
            _ => None,
        };
        let key = layout.key.iter().map(text).collect::<Option<_>>()?;
        Some((sign, key))
    }

    fn is_identified(self, Decoder { layout, places, width, .. }: &Decoder) -> bool {
        let has_key = |&index: &usize| {
            (self.old.is_none() || matches!(cell(self.old, places[index]), Cell::Text(_)))
                && (self.new.is_none() || matches!(self.after(places[index]), Cell::Text(_)))
        };
        layout.key.iter().all(has_key) && self.new.is_none_or(|new| new.columns.len() == *width)
    }

    /// A deletion gets the ordinal before `ordinal`. Returns false if a new key lacks its large values.
    fn emit(
        self,
        captured: &Captured,
        decoder: &Decoder,
        transaction: u32,
        ordinal: u64,
        context: &mut Context<'_>,
    ) -> Result<bool> {
        let Decoder { layout, places, .. } = decoder;
        let Context { emitter, lookup, .. } = context;
        let before = |index: usize| cell(self.old, places[index]);
        let after = |index: usize| self.after(places[index]);
        let write_old = |out: &mut Vec<u8>| layout.write(out, before);
        let mut old = (self.is_old_whole && decoder.has_old_rows).then_some::<OldRow<'_>>(&write_old);
        let leaves_key = self.old.is_some() && layout.key.iter().any(|&index| before(index) != after(index));
        if leaves_key {
            layout.delete(emitter, ordinal - 1, old.take(), before)?;
        }
        if self.new.is_none() {
            return Ok(true);
        }
        let operation = if leaves_key { Operation::Insert(ordinal) } else { (self.operation)(ordinal) };
        let table = &captured.table;
        let is_unfinished = captured.bookmark().is_some();
        // A row can also enter a row filter with an update, which then arrives as an insert with omitted values.
        let may_be_new = leaves_key || is_unfinished || (self.old.is_none() && table.filter.is_some());
        if !may_be_new || (0..layout.fields.len()).all(|index| after(index) != Cell::Unchanged) {
            return layout.upsert(emitter, operation, old, after).map(|()| true);
        }
        let Some(values) = omitted_values(lookup, table, layout, after, transaction)? else {
            if is_unfinished {
                // A later change removes this key, or a migration restarts the snapshot.
                return Ok(true);
            }
            let name = &table.sql_name;
            let warning = format!(
                "a row of {name} got a new key and has changed again, so one record lacks its large values; \
                 ALTER TABLE {name} REPLICA IDENTITY FULL prevents this, but must not be used with a virtual column or a column list"
            );
            output::log("WARN", &warning)?;
            return layout.upsert(emitter, operation, old, after).map(|()| false);
        };
        layout.upsert(emitter, operation, old, |index| match values.get(&index) {
            Some(value) => value.as_ref().map_or(Cell::Null, |value| Cell::Text(value.as_bytes())),
            None => after(index),
        })?;
        Ok(true)
    }
}

fn cell(row: Option<&TupleData>, index: usize) -> Cell<'_> {
    match row.and_then(|row| row.get_column(index)) {
        Some(column) if column.is_text() => Cell::Text(column.as_bytes()),
        Some(column) if column.is_unchanged() => Cell::Unchanged,
        _ => Cell::Null,
    }
}

/// Returns the large values of a row by their index. Its key may have no earlier record for `unchanged` to refer to.
///
/// The omitted values come from the table. If they are newer than this change, a later change has them too.
fn omitted_values<'a>(
    lookup: &mut Lookup<'_>,
    table: &Table,
    layout: &Layout,
    row: impl Fn(usize) -> Cell<'a>,
    transaction: u32,
) -> Result<Option<BTreeMap<usize, Option<String>>>> {
    let omitted: Vec<usize> =
        (0..layout.fields.len()).filter(|&index| row(index) == Cell::Unchanged).collect();
    let columns: Vec<_> = omitted.iter().map(|&index| &layout.fields[index]).collect();
    let text = |&index: &usize| if let Cell::Text(text) = row(index) { Some(text) } else { None };
    let key: Vec<&[u8]> = layout.key.iter().filter_map(text).collect();
    let values = lookup.values(table, &key, &columns, transaction)?;
    Ok(values.map(|values| omitted.into_iter().zip(values).collect()))
}
