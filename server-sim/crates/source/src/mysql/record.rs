//! Writes the change records of one table.

use super::{
    cell::Cell,
    charset::Charset,
    column::Kind,
    definition::Definition,
    name::{TableName, quote},
};
use crate::{
    catalog::{self, StreamName},
    emitter::{Emitter, RecordPrefix},
    json,
};
use hstream_airbyte::failure::{Failure, Result};
use serde_json::Value;
use std::rc::Rc;

#[derive(Debug)]
pub struct RecordWriter {
    table: TableName,
    stream: StreamName,
    prefix: RecordPrefix,
    pub fields: Vec<Field>,
    /// Indexes into `fields`.
    pub key: Vec<usize>,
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
    pub fn new(table: &TableName, stream: &StreamName, definition: &Definition) -> Result<RecordWriter> {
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
        Ok(RecordWriter {
            table: table.clone(),
            stream: stream.clone(),
            prefix: RecordPrefix::new(stream),
            fields,
            key,
        })
    }

    pub fn catalog_entry(&self) -> Value {
        let columns: Vec<_> =
            self.fields.iter().map(|field| (field.name.clone(), field.kind.schema())).collect();
        let key: Vec<_> = self.key.iter().map(|&index| self.fields[index].name.clone()).collect();
        catalog::table(&self.stream, &columns, &key)
    }

    /// Announces the columns to the runtime.
    pub fn declare(&self, emitter: &mut Emitter) -> Result<()> {
        emitter.declare(&self.stream, self.catalog_entry())
    }

    /// Emits the new state of a row. `cell` returns the value of a column.
    pub fn upsert<'a>(&self, emitter: &mut Emitter, cell: impl Fn(usize) -> Cell<'a>) -> Result<()> {
        emitter.record(&self.prefix, |text| {
            text.extend_from_slice(br#"{"key":"#);
            self.object(self.key.iter().copied(), &cell, text)?;
            text.extend_from_slice(br#","value":"#);
            self.object(0..self.fields.len(), &cell, text)?;
            text.push(b'}');
            Ok(())
        })
    }

    /// Emits the deletion of a row.
    pub fn delete<'a>(&self, emitter: &mut Emitter, cell: impl Fn(usize) -> Cell<'a>) -> Result<()> {
        emitter.record(&self.prefix, |text| {
            text.extend_from_slice(br#"{"key":"#);
            self.object(self.key.iter().copied(), &cell, text)?;
            text.extend_from_slice(br#","value":null}"#);
            Ok(())
        })
    }

    fn object<'a>(
        &self,
        indexes: impl Iterator<Item = usize>,
        cell: &impl Fn(usize) -> Cell<'a>,
        text: &mut Vec<u8>,
    ) -> Result<()> {
        text.push(b'{');
        for (count, index) in indexes.enumerate() {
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
                    "the column {} of {} has a value that is invalid for its type or character set; correct the row, \
                     and reset the table",
                    quote(&field.name),
                    self.table
                ))
            })?;
        }
        text.push(b'}');
        Ok(())
    }
}
