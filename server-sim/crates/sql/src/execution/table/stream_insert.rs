//! Builds the records of an `INSERT … SELECT` that appends to a stream once.

use super::selection::decoded;
use crate::logical::assignment::assign;
use crate::logical::table_change::StreamInsert;
use crate::values::{Value, record, struct_codec};
use hstream_query::engine::{Cause, SqlError, TableStatement};
use hstreamdb_proto::sql_error::Fault;

/// Writes the fields of the record for one result, and returns its key.
///
/// # Errors
/// A value does not fit its column.
pub(crate) fn write_selected(
    statement: &TableStatement,
    result: &[u8],
    out: &mut Vec<u8>,
) -> Result<String, SqlError> {
    let plan: &StreamInsert = statement
        .bound
        .downcast_ref()
        .ok_or_else(|| Cause::Internal.error("the statement lacks its plan"))?;
    let failure = |why: Fault| Cause::Evaluation.error(why);
    let result = decoded(&plan.selection.columns, result).map_err(failure)?;
    let mut key = String::new();
    for (index, (column, value)) in plan.columns.iter().enumerate() {
        let value = match value.evaluate(&result).and_then(|value| assign(column, value)).map_err(failure)? {
            Value::Null => column.fit(Value::Null).map_err(|why| Cause::NotNull.error(why))?,
            value => value,
        };
        if plan.key == Some(index) {
            key = record::key_of(&value);
        } else {
            struct_codec::write_field(out, &column.name, &value)
                .map_err(|why| failure(why.to_string().into()))?;
        }
    }
    Ok(key)
}
