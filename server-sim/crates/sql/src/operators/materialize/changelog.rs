//! Turns a flow into append-only rows that say how each result changed.

use super::rows::{Row, StoredRows, rows_of};
use crate::operators::flow::{END, Input, Origin, Output};
use crate::operators::node::{Node, Outcome};
use crate::values::record::key_and_fields;
use crate::values::struct_codec::{self, nested};
use bytes::Bytes;
use hashbrown::HashSet;
use hstream_query::engine::SqlError;

pub(super) struct Changelog {
    column: String,
    has_updating_input: bool,
    /// The last emitted version of each row that can still change.
    rows: StoredRows,
}

impl Changelog {
    pub(super) fn new(column: String, has_updating_input: bool) -> Changelog {
        Changelog { column, has_updating_input, rows: StoredRows::default() }
    }
}

/// Emits a row with the change column, which replaces a field of the same name.
pub(super) fn emit(column: &str, change: &str, row: Row<'_>, origin: Origin, output: &mut Output) {
    let fields = || struct_codec::entries(row.fields).flatten();
    output.push(None, origin, row.key, |out| {
        if fields().any(|(name, _)| name == column.as_bytes()) {
            for (name, value) in fields().filter(|(name, _)| *name != column.as_bytes()) {
                struct_codec::copy_member(out, name, value);
            }
        } else {
            out.extend_from_slice(row.fields);
        }
        write_entry(out, column, |out| struct_codec::text(out, STRING_VALUE, change));
    });
}

/// The value of the change column in a result.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Written {
    Insert,
    Update,
    Delete,
}

/// Emits the deletion of a changelog's result, and returns the change that the result has.
pub(crate) fn as_deletion(column: &str, result: &[u8], output: &mut Output) -> Written {
    let (key, fields) = key_and_fields(result);
    emit(column, "delete", Row { key, fields }, Origin::at(0), output);
    // The change column is the last field.
    match fields.last_chunk() {
        Some(b"insert") => Written::Insert,
        Some(b"update") => Written::Update,
        _ => Written::Delete,
    }
}

/// Names the change from `old` to `row`, or returns `None` if they are equal. Emits the deletion of a row whose key has
/// changed, because the two versions may go to different shards.
fn compare(
    column: &str,
    old: Option<Row<'_>>,
    (row, origin): (Row<'_>, Origin),
    output: &mut Output,
) -> Option<&'static str> {
    match old {
        None => Some("insert"),
        Some(old) if old == row => None,
        Some(old) if old.key == row.key => Some("update"),
        Some(old) => {
            emit(column, "delete", old, origin, output);
            Some("insert")
        }
    }
}

/// The field number of a string in `google.protobuf.Value`.
const STRING_VALUE: u8 = 3;

fn write_entry(out: &mut Vec<u8>, name: &str, value: impl FnOnce(&mut Vec<u8>)) {
    nested(out, 1, |out| {
        struct_codec::text(out, 1, name);
        nested(out, 2, value);
    });
}

impl Node for Changelog {
    fn step(&mut self, inputs: &[Input<'_>], outcome: &mut Outcome) -> Result<i64, SqlError> {
        let Some(input) = inputs.first() else { return Ok(END) };
        let Outcome { rows: output, changes, .. } = outcome;
        if !self.has_updating_input {
            rows_of(input).for_each(|(row, origin)| emit(&self.column, "insert", row, origin, output));
            return Ok(input.watermark);
        }
        // Untouched capacity uses no physical memory.
        let input_bytes: usize = input.batches.iter().flat_map(|batch| batch.records).map(Bytes::len).sum();
        output.reserve(input_bytes + input_bytes / 4);
        // Deletions come first, so that the last record of a partition key is never the deletion of a replaced row.
        for id in input.deleted {
            if let Some(known) = self.rows.seek(id) {
                emit(&self.column, "delete", self.rows.row(known), Origin::at(input.watermark), output);
                self.rows.remove(known, changes);
            }
        }
        let settled: HashSet<&Bytes> = input.settled.iter().collect();
        let mut upserts = Vec::with_capacity(input.ids.len());
        for ((row, origin), id) in rows_of(input).zip(input.ids) {
            let known = self.rows.seek(id);
            let old = known.map(|known| self.rows.row(known));
            let Some(change) = compare(&self.column, old, (row, origin), output) else { continue };
            if !settled.contains(id) {
                self.rows.set(known, row, changes);
            }
            upserts.push((change, row, origin));
        }
        upserts.into_iter().for_each(|(change, row, origin)| emit(&self.column, change, row, origin, output));
        for id in input.settled {
            self.rows.seek(id).into_iter().for_each(|known| self.rows.remove(known, changes));
        }
        Ok(input.watermark)
    }

    fn describe(&self) -> Vec<String> {
        let column = &self.column;
        match self.has_updating_input {
            true => vec![
                format!("Adds the column {column} with insert, update or delete."),
                "Keeps the last version of each result that can still change.".to_owned(),
            ],
            false => vec![format!("Adds the column {column}, which is always insert.")],
        }
    }

    fn restore(&mut self, key: &[u8], state: &[u8]) -> Result<bool, SqlError> {
        if self.has_updating_input { self.rows.restore(key, state).map(|_| true) } else { Ok(false) }
    }

    fn part(&self, part: u32, each: &mut dyn FnMut(&[u8], &[u8])) {
        self.rows.part(part, each);
    }

    fn emit_current(&self, part: u32, time_ms: i64, outcome: &mut Outcome) -> Result<(), SqlError> {
        for row in self.rows.rows_in(part) {
            emit(&self.column, "insert", row, Origin::at(time_ms), &mut outcome.rows);
        }
        Ok(())
    }

    fn held_bytes(&self) -> usize {
        self.rows.held_bytes()
    }

    fn memory_advice(&self) -> String {
        "expire old results using WITH (TTL = …), or remove CHANGE_COLUMN".to_owned()
    }
}

/// The changelog of an input that has old rows.
pub(super) struct StatelessChangelog {
    pub(super) column: String,
}

impl Node for StatelessChangelog {
    fn step(&mut self, inputs: &[Input<'_>], outcome: &mut Outcome) -> Result<i64, SqlError> {
        let input = &inputs[0];
        let column = &self.column;
        let output = &mut outcome.rows;
        let old_records = input.old_records();
        let old = |id: &Bytes| {
            let (key, fields) = key_and_fields(old_records.get(&id[..])?);
            Some(Row { key, fields })
        };
        for row in input.deleted.iter().filter_map(old) {
            emit(column, "delete", row, Origin::at(input.watermark), output);
        }
        let upserts = rows_of(input)
            .zip(input.ids)
            .filter_map(|(new, id)| Some((compare(column, old(id), new, output)?, new)));
        for (change, (row, origin)) in upserts.collect::<Vec<_>>() {
            emit(column, change, row, origin, output);
        }
        Ok(input.watermark)
    }

    fn passes_rows(&self) -> bool {
        true
    }

    fn describe(&self) -> Vec<String> {
        vec![format!("Adds the column {} with insert, update or delete, and keeps no rows.", self.column)]
    }
}
