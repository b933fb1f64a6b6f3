//! The field names of change records, and the values of [`CHANGE`]. They are stored.

/// The object with the key of a wrapped record.
pub const KEY: &str = "key";
/// The row of a wrapped record, or null for a deletion.
pub const VALUE: &str = "value";
/// The names of the columns that a wrapped record leaves as they are.
pub const UNCHANGED: &str = "unchanged";
/// Airbyte sets this field in the record of a deleted row.
pub const DELETED_AT: &str = "_ab_cdc_deleted_at";
/// The kind of a change that is not wrapped.
pub const CHANGE: &str = "_hstream_change";
/// The value of [`CHANGE`] that removes all rows.
pub const TRUNCATE: &str = "truncate";
/// The whole record that removes all rows.
pub const TRUNCATE_RECORD: &str = r#"{"_hstream_change":"truncate"}"#;

/// The start of the names of the fields that a sink adds.
pub const ADDED_PREFIX: &str = "_hstream_";
pub const RECORD_ID: &str = "_hstream_record_id";
pub const ORDER: &str = "_hstream_order";

/// The clauses of an `UPDATE` statement.
pub const UPDATE: &str = "update";
/// The clauses of a `DELETE` statement, and the value of [`CHANGE`] that deletes a row.
pub const DELETE: &str = "delete";
/// The fields within [`UPDATE`] and [`DELETE`].
pub const VALUES: &str = "values";
pub const SET: &str = "set";
pub const WHERE: &str = "where";
pub const PARAMETERS: &str = "parameters";
pub const NOW: &str = "now";
