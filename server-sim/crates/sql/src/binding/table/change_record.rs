//! Writes the change records of statements.

use crate::logical::table::{TablePlan, field, partition_key, write_id};
use crate::values::change::Fields;
use crate::values::struct_codec::{self, Refused, nested};
use crate::values::{Value, record};
use chrono::{DateTime, Utc};
use hstream_query::engine::Output;
use hstreamdb_proto::sql_error::Fault;

/// The field number of an object in `google.protobuf.Value`.
const STRUCT_VALUE: u8 = 5;

/// What the table does with an existing row, when it applies the change.
#[derive(Debug, Default)]
pub(super) struct Deferred {
    /// The columns that get a known value.
    pub(super) values: Vec<(usize, Value<'static>)>,
    /// The columns that get the value of an expression over the row.
    pub(super) expressions: Vec<(usize, String)>,
    pub(super) condition: Option<String>,
    /// The parameters that the expressions and the condition use, as JSON.
    pub(super) parameters: Option<String>,
    /// Set if they use `NOW()`.
    pub(super) now: Option<DateTime<Utc>>,
}

/// One change of a row.
#[derive(Debug, Clone, Copy)]
pub(super) enum Change<'a> {
    /// The values of all columns.
    Upsert(&'a [Value<'static>]),
    /// The row to insert if the key is new, and the update otherwise.
    Update(Option<&'a [Value<'static>]>, &'a Deferred),
    Delete(&'a Deferred),
}

type Written = Result<(), Refused>;

/// Encodes a change. The changes of one key have the same partition key.
///
/// # Errors
/// A value is nested too deep.
pub(super) fn change_record(
    table: &TablePlan,
    key: &[Value<'static>],
    change: Change<'_>,
) -> Result<Output, Fault> {
    let mut id = Vec::new();
    write_id(&mut id, key);
    let partition = partition_key(&id);
    let mut out = Vec::new();
    let written = record::write(&mut out, &partition, |out| {
        if !matches!(change, Change::Upsert(_)) {
            object(out, field::KEY, |out| columns(out, table, table.key.iter().copied().zip(key)))?;
        }
        match change {
            Change::Upsert(row) => columns(out, table, row.iter().enumerate()),
            Change::Delete(Deferred { condition: None, .. }) => {
                struct_codec::write_field(out, field::VALUE, &Value::Null)
            }
            Change::Delete(deferred) => object(out, field::DELETE, |out| deferred.write(out, table)),
            Change::Update(row, deferred) => {
                if let Some(row) = row {
                    object(out, field::VALUE, |out| columns(out, table, row.iter().enumerate()))?;
                }
                object(out, field::UPDATE, |out| deferred.write(out, table))
            }
        }
    });
    written.map(|()| Output { key: partition, record: out.into() }).map_err(|error| error.to_string().into())
}

/// Encodes the deletion of the row with these fields.
///
/// # Errors
/// They have no valid key.
pub(crate) fn deletion_record(table: &TablePlan, row: &Fields<'_>) -> Result<Output, Fault> {
    let key = table
        .key
        .iter()
        .map(|column| table.columns[*column].declared.read(row.iter().copied()).map(Value::into_owned));
    change_record(table, &key.collect::<Result<Vec<_>, _>>()?, Change::Delete(&Deferred::default()))
}

impl Deferred {
    fn write(&self, out: &mut Vec<u8>, table: &TablePlan) -> Written {
        if !self.values.is_empty() {
            object(out, field::VALUES, |out| {
                columns(out, table, self.values.iter().map(|(index, value)| (*index, value)))
            })?;
        }
        if !self.expressions.is_empty() {
            object(out, field::SET, |out| {
                self.expressions.iter().try_for_each(|(index, text)| {
                    struct_codec::write_field(
                        out,
                        &table.columns[*index].declared.name,
                        &Value::text(text.as_str()),
                    )
                })
            })?;
        }
        let others = [
            (field::WHERE, self.condition.as_deref().map(Value::text)),
            (field::PARAMETERS, self.parameters.as_deref().map(Value::text)),
            (field::NOW, self.now.map(Value::Timestamp)),
        ];
        others.iter().try_for_each(|(name, value)| {
            value.iter().try_for_each(|value| struct_codec::write_field(out, name, value))
        })
    }
}

fn columns<'v>(
    out: &mut Vec<u8>,
    table: &TablePlan,
    mut values: impl Iterator<Item = (usize, &'v Value<'static>)>,
) -> Written {
    values.try_for_each(|(index, value)| {
        struct_codec::write_field(out, &table.columns[index].declared.name, value)
    })
}

/// Writes a field whose value is an object.
fn object(out: &mut Vec<u8>, name: &str, fields: impl FnOnce(&mut Vec<u8>) -> Written) -> Written {
    nested(out, 1, |out| {
        struct_codec::text(out, 1, name);
        nested(out, 2, |out| nested(out, STRUCT_VALUE, fields))
    })
}
