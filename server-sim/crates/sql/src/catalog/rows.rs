//! Encodes the rows of a catalog relation.

use crate::values::{Type, Value, record, struct_codec};
use bytes::Bytes;
use hstream_query::engine::{Cause, Relation, RelationColumn, Session, SqlError};

/// NULL, or in a column without NULLs 0, FALSE or the empty string.
pub(super) const UNSET: Value<'static> = Value::Null;
pub(super) const TRUE: Value<'static> = Value::Boolean(true);

pub(super) fn number(number: impl TryInto<i64>) -> Value<'static> {
    number.try_into().map_or(UNSET, Value::Integer)
}

pub(super) fn text(text: &str) -> Value<'_> {
    Value::text(text)
}

pub(super) struct Rows<'a> {
    session: &'a Session,
    /// The columns to write, each with its value for [`UNSET`].
    columns: Vec<(&'static str, Value<'static>)>,
    records: Result<Vec<Bytes>, SqlError>,
    buffer: Vec<u8>,
}

impl<'a> Rows<'a> {
    pub(super) fn new(relation: &'static Relation, is_read: &[bool], session: &'a Session) -> Rows<'a> {
        let unset = |column: &RelationColumn| match column.pg_type.base.held_as().kind() {
            Type::Boolean => Value::Boolean(false),
            _ if !column.not_null => Value::Null,
            Type::Integer => Value::Integer(0),
            Type::Float => Value::Float(0.0),
            _ => text(""),
        };
        let columns = relation.columns.iter().zip(is_read).filter(|(_, is_read)| **is_read);
        let columns = columns.map(|(column, _)| (column.name.as_str(), unset(column))).collect();
        Rows { session, columns, records: Ok(Vec::new()), buffer: Vec::new() }
    }

    /// Adds a row, from its value for each column name.
    pub(super) fn add<'v>(&mut self, row: &dyn Fn(&str) -> Value<'v>) {
        let Ok(records) = &mut self.records else { return };
        self.buffer.clear();
        let written = record::write(&mut self.buffer, "", |out| {
            self.columns.iter().try_for_each(|(name, unset)| match row(name) {
                Value::Null => struct_codec::write_field(out, name, unset),
                value => struct_codec::write_field(out, name, &value),
            })
        });
        let written = written
            .map_err(|error| Cause::Internal.error(format!("cannot encode a row of the catalog: {error}")));
        match written.and_then(|()| self.session.charge(held_bytes(&self.buffer))) {
            Ok(()) => records.push(Bytes::copy_from_slice(&self.buffer)),
            Err(error) => self.records = Err(error),
        }
    }

    pub(super) fn finish(self) -> Result<Vec<Bytes>, SqlError> {
        self.records
    }
}

pub(super) fn held_bytes(record: &[u8]) -> usize {
    size_of::<Bytes>() + record.len()
}
