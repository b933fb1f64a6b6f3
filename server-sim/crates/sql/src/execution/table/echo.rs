//! Builds the records that repeat the effects of statements in a table's own stream.

use crate::binding::table::deletion_record;
use crate::logical::table::{TablePlan, partition_key};
use crate::operators::results::unreadable_state;
use crate::state::ordered_key;
use crate::values::change::{fields_of, is_truncation};
use crate::values::record;
use hstream_query::RowChange;
use hstream_query::engine::{Output, SqlError};

/// Returns the record that a released `INSERT` or `DELETE` has for this change.
///
/// # Errors
/// The change cannot be decoded.
pub(super) fn echo(table: &TablePlan, change: RowChange<'_>) -> Result<Output, SqlError> {
    let Some(fields) = change.new else {
        let old = fields_of(change.old.unwrap_or_default());
        return old.and_then(|old| deletion_record(table, &old)).map_err(|_| unreadable_state());
    };
    let mut id = Vec::new();
    ordered_key::to_id(&mut id, change.key).ok_or_else(unreadable_state)?;
    let key = partition_key(&id);
    let mut record = Vec::with_capacity(key.len() + fields.len() + 16);
    record::write(&mut record, &key, |out| out.extend_from_slice(fields));
    Ok(Output { key, record: record.into() })
}

/// Returns the truncate record, unless this table would take it as a row.
pub(super) fn truncation(table: &TablePlan) -> Option<Output> {
    let output = record::of_object(r#"{"_hstream_change":"truncate"}"#).ok()?;
    is_truncation(table, record::fields_of(&output.record)).then_some(output)
}
