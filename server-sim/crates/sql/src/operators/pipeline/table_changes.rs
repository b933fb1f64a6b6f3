//! Turns the records of a table's change log into an updating flow with old rows. It has no state.

use crate::logical::table::{TablePlan, partition_key};
use crate::operators::flow::{Input, Origin};
use crate::operators::node::{InterimRows, Node, Outcome};
use crate::operators::results::write_field;
use crate::state::ordered_key;
use crate::values::{Value, struct_codec};
use chrono::DateTime;
use hashbrown::HashMap;
use hstream_query::RowChange;
use hstream_query::engine::{Cause, Rows, SqlError};

/// The id of a row is its ordered key.
#[derive(Debug)]
pub(crate) struct TableChanges {
    table: String,
    /// The name of each column that the query reads, and its field for a row from before `ADD COLUMN`.
    columns: Vec<(String, Vec<u8>)>,
}

fn damaged() -> SqlError {
    Cause::State.error("a record in the change log of a table cannot be read")
}

/// Reduces the changes of each key to one, in the order of the last.
fn net_changes<'a>(batches: &[Rows<'a>]) -> Result<Vec<Option<(RowChange<'a>, Origin)>>, SqlError> {
    let count = batches.iter().map(|batch| batch.records.len()).sum();
    let mut changes: Vec<Option<(RowChange<'a>, Origin)>> = Vec::with_capacity(count);
    let mut latest = HashMap::with_capacity(count);
    for batch in batches {
        for (index, record) in (batch.first..).zip(batch.records) {
            let mut change = RowChange::parse(record).ok_or_else(damaged)?;
            if change.is_dropped() {
                continue;
            }
            if let Some((earlier, _)) =
                latest.insert(change.key, changes.len()).and_then(|at| changes[at].take())
            {
                change.old = earlier.old;
            }
            let origin = Origin { position: (batch.shard, batch.lsn, index), time_ms: batch.time_ms };
            changes.push(Some((change, origin)));
        }
    }
    Ok(changes)
}

impl TableChanges {
    pub(crate) fn new(table: &TablePlan, is_read: impl Fn(&str) -> bool) -> TableChanges {
        let columns = table.columns.iter().filter(|column| is_read(&column.declared.name)).map(|column| {
            let name = column.declared.name.clone();
            let mut field = Vec::new();
            let default = column.default_at(DateTime::UNIX_EPOCH).unwrap_or(Value::Null);
            if write_field(&mut field, &name, &default).is_err() {
                field.clear();
            }
            (name, field)
        });
        TableChanges { table: table.name.clone(), columns: columns.collect() }
    }

    /// Writes the columns that the query reads. They are found by name, because `ALTER TABLE` adds and drops others.
    fn write(&self, out: &mut Vec<u8>, row: &[u8]) {
        let fields = || struct_codec::entries(row).map_while(|entry| entry);
        let mut rest = fields();
        for (name, default) in &self.columns {
            let is_column = |(field, _): &(&[u8], &[u8])| *field == name.as_bytes();
            let found = rest.find(is_column).or_else(|| {
                rest = fields();
                rest.find(is_column)
            });
            match found {
                Some((_, value)) => struct_codec::copy_member(out, name, value),
                None => out.extend_from_slice(default),
            }
        }
    }
}

impl Node for TableChanges {
    fn step(&mut self, inputs: &[Input<'_>], outcome: &mut Outcome) -> Result<i64, SqlError> {
        let input = &inputs[0];
        let mut values = Vec::new();
        for (RowChange { key, old, new }, origin) in net_changes(input.batches)?.into_iter().flatten() {
            values.clear();
            ordered_key::to_id(&mut values, key).ok_or_else(damaged)?;
            let partition = partition_key(&values);
            if let Some(old) = old {
                outcome.rows.push_old(key, &partition, |out| self.write(out, old));
            }
            match new {
                Some(new) => outcome.rows.push(Some(key), origin, &partition, |out| self.write(out, new)),
                None => outcome.rows.delete(key),
            }
        }
        Ok(input.watermark)
    }

    fn describe(&self) -> Vec<String> {
        let names: Vec<&str> = self.columns.iter().map(|(name, _)| name.as_str()).collect();
        let columns = if names.is_empty() { "no columns".to_owned() } else { names.join(", ") };
        vec![format!(
            "Takes {columns} from the old and the new row, and keeps no copy of the table {}.",
            self.table
        )]
    }

    fn passes_rows(&self) -> bool {
        true
    }

    fn emits_old_rows(&self) -> bool {
        true
    }

    fn interim_rows(&self, _: InterimRows) -> InterimRows {
        InterimRows::Never
    }
}
