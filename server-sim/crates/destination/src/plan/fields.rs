//! Chooses the fields that get a column.

use super::mapping::{Constraints, Identity, Plan};
use crate::{
    catalog::{CHANGE, DELETED_AT, Mode, ORDER, RECORD_ID, Stream},
    columns::{Absence, Columns, Field},
    key_value::{Declared, Unwrapping},
    policy::{ExtraFields, Policy},
    schema::ColumnKind,
};
use hstream_airbyte::failure::{Failure, Result};
use hstreamdb_proto::change::payload::Input;

/// Whether a field describes the record or its delivery, and not the row.
pub(super) fn is_metadata(field: &str) -> bool {
    matches!(field, RECORD_ID | ORDER | CHANGE) || field.starts_with("_ab_cdc_")
}

impl Plan {
    /// Creates an empty mapping for a table with the `existing` columns. Also returns the fields to map at once.
    pub fn new<'a>(
        stream: &Stream,
        table: String,
        policy: Policy,
        existing: impl Iterator<Item = &'a str>,
        constraints: Constraints,
    ) -> (Plan, Vec<Field>) {
        let unwrapping = Unwrapping::of(stream, existing, policy);
        let Declared { now, later, is_wrapped } = Declared::of(stream, unwrapping);
        let (key, cursor) = match &stream.mode {
            Mode::Latest { key, cursor } => (key.clone(), cursor.clone()),
            Mode::Append if is_wrapped && !policy.is_standalone => {
                (stream.key_fields.iter().map(|(name, _)| name.clone()).collect(), None)
            }
            Mode::Append => (Vec::new(), None),
        };
        let mut fields: Vec<Field> = now.iter().map(|(name, kind)| Field::new(name, *kind)).collect();
        let knows_fields = fields.iter().any(|field| !is_metadata(&field.name));
        for name in key.iter().chain(&cursor) {
            if !fields.iter().any(|known| known.name == *name) {
                let declared = later.iter().find(|(field, _)| field == name);
                fields.push(Field::new(name, declared.map_or(ColumnKind::Text, |(_, kind)| *kind)));
            }
        }
        if !policy.is_standalone && !knows_fields && key.is_empty() {
            // The key is still unknown, and it decides which of these fields need a column.
            fields.clear();
        } else if fields.is_empty() {
            fields.push(Field::new(RECORD_ID, ColumnKind::Text));
        }
        if !policy.is_standalone {
            fields.sort_by_key(|field| is_metadata(&field.name));
        }
        let has_changes = policy.input != Input::Rows && stream.fields.iter().any(|(name, _)| name == CHANGE);
        let columns = Columns::new(unwrapping, policy.input, later, !policy.is_included);
        let identity = Identity::None;
        (
            Plan {
                columns,
                identity,
                constraints,
                policy,
                is_replacing: false,
                table,
                declared_key: key.clone(),
                key,
                records_name_key: stream.mode == Mode::Append && !policy.is_standalone && !policy.is_mirror,
                requested_key: None,
                awaits_key: false,
                documents: stream.documents.clone(),
                captured: stream.captured.clone(),
                cursor,
                is_wrapped,
                has_changes,
                knows_fields,
            },
            fields,
        )
    }

    /// Returns whether a field without a column gets one. If not, notes what happens to its values.
    pub fn adds_column(&mut self, field: &Field) -> bool {
        let name = &*field.name;
        // In a stream of rows, the marks of changes are data. So is any column of a mirrored table.
        let is_data = (self.policy.input == Input::Rows && matches!(name, CHANGE | DELETED_AT))
            || (self.policy.is_mirror && self.captured.iter().any(|field| field == name));
        let is_metadata = is_metadata(name) && !is_data;
        let absence = match self.policy.extra_fields {
            _ if field.is_null => Absence::UntilValue,
            _ if is_metadata && self.stores_metadata(name) => return true,
            _ if is_metadata => Absence::Skipped,
            ExtraFields::Add => return true,
            ExtraFields::Ignore => Absence::Skipped,
            ExtraFields::Fail => Absence::Refused,
        };
        self.columns.leave_out(name, absence);
        false
    }

    fn stores_metadata(&self, field: &str) -> bool {
        let is_in_key = self.key.iter().any(|name| name == field);
        let is_useful = match field {
            // A partitioned table cannot make it unique.
            RECORD_ID if !self.constraints.partition.is_empty() => false,
            _ if self.policy.is_standalone || is_in_key => true,
            // All changes of one key are in one shard, so they arrive in order.
            ORDER => self.cursor.as_deref() == Some(ORDER) && !self.is_wrapped && !self.has_changes,
            RECORD_ID | CHANGE | DELETED_AT => self.key.is_empty() && self.constraints.primary.is_empty(),
            _ => true,
        };
        is_useful && self.policy.may_alter && self.policy.extra_fields == ExtraFields::Add
    }

    /// Whether a field is a JSON document: a string keeps its quotes, and null is a value if NULL is not allowed.
    pub fn is_document(&self, field: &str) -> bool {
        self.documents.iter().any(|name| name == field)
    }

    /// Whether a column copies one of a captured table, and its type follows that column's.
    pub fn follows_source(&self, column: usize) -> bool {
        self.is_own() && self.captured.iter().any(|field| self.columns.of_field(field) == Some(column))
    }

    /// Whether the stream declares any field of its own.
    pub fn knows_fields(&self) -> bool {
        self.knows_fields
    }

    /// Fails if a declared field lacks a column.
    pub fn check_columns(&self) -> Result<()> {
        self.columns.first_refused().map_or(Ok(()), |field| Err(self.lacks_column(field)))
    }

    /// Fails if records with the declared fields could not be stored.
    pub fn check(&self) -> Result<()> {
        self.check_columns()?;
        if !self.knows_fields {
            return Ok(());
        }
        let stays_required = |name: &&String| !self.awaits_key || !self.constraints.primary.contains(name);
        let mut required = self.constraints.required.iter().filter(stays_required);
        if let Some(name) = required.find(|name| self.columns.of_name(name).is_none()) {
            return Err(Failure::config(format!(
                "the column {name:?} of the table {} is NOT NULL without a default, and no field of the records fills it; \
                 give it a default or drop NOT NULL",
                self.table
            )));
        }
        let is_lost = self.has_changes
            && !self.is_wrapped
            && !self.identity.is_key()
            && self.columns.of_field(CHANGE).is_none();
        if is_lost { Err(self.cannot_delete(CHANGE)) } else { Ok(()) }
    }
}
