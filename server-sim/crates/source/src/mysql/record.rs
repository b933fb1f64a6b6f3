//! Writes the change records of one table.

use super::{
    cell::Cell,
    charset::Charset,
    column::Kind,
    config::Config,
    definition::Definition,
    name::{TableName, quote},
};
use crate::{
    catalog::StreamName,
    emitter::{Emitter, OldRow, Operation, RecordPrefix},
    json,
};
use hstream_airbyte::failure::{Failure, FailureKind, Result};
use std::rc::Rc;

#[derive(Debug)]
pub struct RecordWriter {
    table: TableName,
    pub stream: StreamName,
    prefix: RecordPrefix,
    pub fields: Vec<Field>,
    /// Indexes into `fields`.
    pub key: Vec<usize>,
    /// The same, for the columns that are not omitted.
    pub captured: Vec<usize>,
    pub has_old_rows: bool,
}

#[derive(Debug)]
pub struct Field {
    pub name: String,
    pub kind: Kind,
    /// A text column needs it before its first record.
    pub charset: Option<Rc<Charset>>,
    is_key: bool,
    /// The name as JSON, and a colon.
    label: Vec<u8>,
}

impl RecordWriter {
    pub fn new(table: &TableName, definition: &Definition, config: &Config) -> Result<RecordWriter> {
        let field = |(name, kind): (&String, Kind)| {
            let mut label = Vec::new();
            json::string(&mut label, name);
            label.push(b':');
            Field { name: name.clone(), kind, charset: None, is_key: definition.key.contains(name), label }
        };
        let names = definition.columns.iter().map(|column| &column.name);
        let fields: Vec<Field> = names.zip(definition.kinds(table)?).map(field).collect();
        let key = definition.key.iter().map(|name| fields.iter().position(|field| field.name == *name));
        let key = key.collect::<Option<_>>().ok_or_else(|| {
            Failure::config(format!("the primary key of {table} has a column that the server does not show"))
        })?;
        let captured = (0..fields.len())
            .filter(|index| fields[*index].is_key || !config.omits(table, &fields[*index].name))
            .collect();
        let stream = config.stream(table);
        let has_old_rows = config.policy.has_old_rows;
        Ok(RecordWriter {
            table: table.clone(),
            prefix: RecordPrefix::new(&stream),
            stream,
            fields,
            key,
            captured,
            has_old_rows,
        })
    }

    /// Emits the new state or the deletion of a row, or rejects it if a value is invalid. `cell` returns the value of a
    /// column.
    pub fn write<'a>(
        &self,
        emitter: &mut Emitter,
        operation: Operation,
        old: Option<&[Cell<'_>]>,
        cell: impl Fn(usize) -> Cell<'a>,
    ) -> Result<()> {
        let key = |text: &mut Vec<u8>| self.object(&self.key, &cell, text);
        let old_row =
            old.map(|old| move |text: &mut Vec<u8>| self.object(&self.captured, &|column| old[column], text));
        let written =
            emitter.change(&self.prefix, operation, old_row.as_ref().map(|row| row as OldRow<'_>), |text| {
                text.extend_from_slice(br#"{"key":"#);
                key(text)?;
                text.extend_from_slice(br#","value":"#);
                match operation {
                    Operation::Delete(_) => text.extend_from_slice(b"null"),
                    _ => self.object(&self.captured, &cell, text)?,
                }
                text.push(b'}');
                Ok(())
            });
        match written {
            // The change that corrects an invalid value must not fail because of it.
            Err(failure) if failure.kind == FailureKind::Config && old.is_some() => {
                self.write(emitter, operation, None, cell)
            }
            Err(failure) if failure.kind == FailureKind::Config => {
                emitter.reject(&self.prefix, operation, failure, key)
            }
            written => written,
        }
    }

    fn object<'a>(
        &self,
        indexes: &[usize],
        cell: &impl Fn(usize) -> Cell<'a>,
        text: &mut Vec<u8>,
    ) -> Result<()> {
        text.push(b'{');
        for (count, &index) in indexes.iter().enumerate() {
            let field = &self.fields[index];
            if count > 0 {
                text.push(b',');
            }
            text.extend_from_slice(&field.label);
            let written = match (cell(index), &field.charset) {
                (Cell::Bytes(bytes), Some(charset)) => charset.write(bytes, field.is_key, text),
                (cell, _) => cell.write(&field.kind, text),
            };
            written.ok_or_else(|| {
                Failure::config(format!(
                    "the column {} of {} has a value that is invalid for its type or character set",
                    quote(&field.name),
                    self.table
                ))
            })?;
        }
        text.push(b'}');
        Ok(())
    }
}
