//! Writes the rows of a table as change records.

use super::{
    column_type::{ColumnType, SqlType},
    config::Config,
    lookup::Lookup,
    table::{Column, Table},
    value,
};
use crate::{
    catalog::StreamName,
    declaration::{Declaration, DeclaredColumn},
    emitter::{Emitter, OldRow, Operation, RecordPrefix},
    json,
    lineage::Lineage,
};
use hstream_airbyte::failure::{Failure, Result};
use serde_json::Value;
use std::cell::RefCell;

/// A column of one row.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cell<'a> {
    Null,
    /// A large value that the log omits, because the update has not changed it.
    Unchanged,
    Text(&'a [u8]),
}

#[derive(Debug)]
pub struct Field {
    pub name: String,
    /// The name as a JSON string, and a colon.
    label: Vec<u8>,
    pub kind: ColumnType,
    declared: DeclaredColumn,
}

impl Field {
    pub fn new(name: &str, sql_type: SqlType, id: Option<u32>, not_null: bool) -> Field {
        let SqlType { kind, name: sql_type, base_name: base_type } = sql_type;
        let declared = DeclaredColumn {
            name: name.to_owned(),
            schema: kind.schema(),
            sql_type,
            base_type,
            not_null,
            id,
            comparison: None,
        };
        let mut label = Vec::new();
        json::string(&mut label, name);
        label.push(b':');
        Field { name: name.to_owned(), label, kind, declared }
    }
}

/// The columns of a table, in the order in which PostgreSQL sends them.
#[derive(Debug)]
pub struct Layout {
    pub fields: Vec<Field>,
    /// Indexes into `fields`.
    pub key: Vec<usize>,
    /// The catalog entry.
    pub entry: Value,
    stream: StreamName,
    prefix: RecordPrefix,
    /// The indexes of the fields that have had an inexact value. See [`value::is_inexact`].
    inexact: RefCell<Vec<usize>>,
}

impl Layout {
    /// Returns `None` if a column of the key is missing.
    pub fn new(table: &Table, fields: Vec<Field>, lineage: &Lineage, config: &Config) -> Option<Layout> {
        let position = |name: &String| fields.iter().position(|field| field.name == *name);
        let key = table.key()?.columns.iter().map(position).collect::<Option<_>>()?;
        let stream = table.stream();
        let column = |Field { declared, .. }: &Field| DeclaredColumn {
            comparison: declared.id.and_then(|id| table.comparison(id)),
            ..declared.clone()
        };
        let declaration = Declaration {
            stream: &stream,
            columns: fields.iter().map(column).collect(),
            key: table.key_columns(),
            system: "postgresql",
            table_id: Some(table.oid.to_string()),
            foreign_keys: &table.foreign_keys,
            missing_columns: table.missing_columns(config),
            lineage,
            policy: config.policy,
        };
        let entry = declaration.entry();
        let prefix = RecordPrefix::new(&stream);
        Some(Layout { entry, prefix, fields, key, stream, inexact: RefCell::default() })
    }

    /// The same with the columns that the catalog has.
    pub fn of(table: &Table, lineage: &Lineage, lookup: &mut Lookup<'_>) -> Result<Option<Layout>> {
        let field = |column: &Column| {
            let sql_type = lookup.sql_type(column.type_oid, column.type_modifier)?;
            Ok(Field::new(&column.name, sql_type, Some(column.id), column.not_null))
        };
        let fields = table.captured_columns().map(field).collect::<Result<_>>()?;
        Ok(Layout::new(table, fields, lineage, lookup.config))
    }

    /// Adds the columns that have had an inexact value to `names`. Returns whether one is new there.
    pub fn note_inexact(&self, names: &mut Vec<String>) -> bool {
        let known = names.len();
        for index in self.inexact.borrow().iter() {
            let name = &self.fields[*index].name;
            if !names.contains(name) {
                names.push(name.clone());
            }
        }
        names.len() > known
    }

    /// Announces the columns to the runtime.
    pub fn declare(&self, emitter: &mut Emitter) -> Result<()> {
        emitter.declare(&self.stream, self.entry.clone())
    }

    /// Emits the new contents of a row, or rejects it. `row` returns the cell with an index.
    pub fn upsert<'a>(
        &self,
        emitter: &mut Emitter,
        operation: Operation,
        old: Option<OldRow<'_>>,
        row: impl Fn(usize) -> Cell<'a>,
    ) -> Result<()> {
        let key = |out: &mut Vec<u8>| self.object(out, self.key.iter().copied(), &row).map(drop);
        let mut is_converted = false;
        let emitted = emitter.change(&self.prefix, operation, old, |out| {
            out.extend_from_slice(br#"{"key":"#);
            key(out)?;
            out.extend_from_slice(br#","value":"#);
            if !self.object(out, 0..self.fields.len(), &row)? {
                out.extend_from_slice(br#","unchanged":["#);
                for (_, field) in
                    self.fields.iter().enumerate().filter(|(index, _)| row(*index) == Cell::Unchanged)
                {
                    json::string(out, &field.name);
                    out.push(b',');
                }
                out.pop();
                out.push(b']');
            }
            out.push(b'}');
            is_converted = true;
            Ok(())
        });
        match emitted {
            Err(failure) if !is_converted => emitter.reject(&self.prefix, operation, failure, key),
            emitted => emitted,
        }
    }

    /// Emits the deletion of a row, of which only the key is read.
    pub fn delete<'a>(
        &self,
        emitter: &mut Emitter,
        ordinal: u64,
        old: Option<OldRow<'_>>,
        row: impl Fn(usize) -> Cell<'a>,
    ) -> Result<()> {
        emitter.change(&self.prefix, Operation::Delete(ordinal), old, |out| {
            out.extend_from_slice(br#"{"key":"#);
            self.object(out, self.key.iter().copied(), &row)?;
            out.extend_from_slice(br#","value":null}"#);
            Ok(())
        })
    }

    /// Appends a row as an object.
    pub fn write<'a>(&self, out: &mut Vec<u8>, row: impl Fn(usize) -> Cell<'a>) -> Result<()> {
        self.object(out, 0..self.fields.len(), &row).map(drop)
    }

    /// Appends some columns as an object. Returns whether none of them was left out as unchanged.
    fn object<'a>(
        &self,
        out: &mut Vec<u8>,
        indexes: impl Iterator<Item = usize>,
        row: &impl Fn(usize) -> Cell<'a>,
    ) -> Result<bool> {
        let mut is_complete = true;
        let mut is_first = true;
        out.push(b'{');
        for index in indexes {
            let field = &self.fields[index];
            let cell = row(index);
            if matches!(cell, Cell::Unchanged) {
                is_complete = false;
                continue;
            }
            if !std::mem::take(&mut is_first) {
                out.push(b',');
            }
            out.extend_from_slice(&field.label);
            match cell {
                Cell::Text(text) => {
                    if value::is_inexact(&field.kind, text, field.declared.not_null)
                        && !self.inexact.borrow().contains(&index)
                    {
                        self.inexact.borrow_mut().push(index);
                    }
                    value::write(out, &field.kind, text).ok_or_else(|| self.malformed(field))?
                }
                _ => out.extend_from_slice(b"null"),
            }
        }
        out.push(b'}');
        Ok(is_complete)
    }

    fn malformed(&self, field: &Field) -> Failure {
        Failure::system(format!(
            "PostgreSQL has sent a value for the column {:?} of {} that does not have the form of its type",
            field.name, self.stream
        ))
    }
}
