//! Decides what a record does to the table.

use super::{fields::is_metadata, key::KeyChange, mapping::Plan};
use crate::{
    catalog::{CHANGE, DELETED_AT, Stream},
    columns::{Absence, Cell, Change, Field},
    json,
    skipped::Rejections,
};
use hstream_airbyte::failure::{Failure, Result};
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// The next action for a record.
#[derive(Debug)]
pub enum Step {
    /// Map these fields, call [`Plan::identify`], and read the record again.
    Grow(Vec<Field>),
    Upsert,
    /// Delete the row with the record's key.
    Delete,
    /// Delete all rows that equal the record in these columns.
    DeleteWhere(Vec<usize>),
    Truncate,
    /// The table has another key. Call [`Plan::replace_key`], and read the record again.
    Rekey,
    Reject(Failure),
}

impl Plan {
    /// Reads a record into [`Plan::columns`], and notes it in `rejections`.
    ///
    /// # Errors
    /// The record is not a JSON object.
    pub fn read(&mut self, record: &str, rejections: &Rejections) -> Result<Step> {
        let unknown = self.columns.read(record);
        let unknown = unknown.map_err(|_| {
            Failure::system(format!("a record for the table {} is not a JSON object", self.table))
        })?;
        let change = self.columns.current().change;
        let key = self.columns.current().key.and_then(|key| key.text(record));
        let is_data = self.policy.follows_catalog_only && change != Change::Marked(CHANGE);
        let change = if is_data { Change::Upsert } else { change };
        if change == Change::Truncate && !self.is_change_log() {
            return Ok(Step::Truncate);
        }
        if self.policy.is_mirror {
            self.note_mirrored(record, &unknown, rejections);
        } else if !unknown.is_empty() {
            return Ok(Step::Grow(unknown));
        }
        self.is_wrapped |= key.is_some();
        let named = key.filter(|key| self.records_name_key && *key != "{}");
        let is_known =
            self.requested_key.as_ref().is_some_and(|known| named.is_none_or(|key| has_fields(key, known)));
        if !is_known {
            let requested = named.map_or_else(|| self.key.clone(), fields_of);
            match self.request_key(requested) {
                Some(KeyChange::Adopted) => return Ok(Step::Grow(Vec::new())),
                Some(KeyChange::Conflicts) => return Ok(Step::Rekey),
                None => {}
            }
        }
        let is_deletion = matches!(change, Change::Delete | Change::Marked(_));
        // The table's default may complete its own key.
        let is_optional = |column: usize| {
            !is_deletion
                && self.key.is_empty()
                && self.columns.cell(column) == Cell::Missing
                && self.constraints.with_default.contains(&self.columns.names()[column])
        };
        let mut key_columns = self.identity.columns().iter().copied();
        let lacking =
            key_columns.find(|column| self.columns.value(record, *column).is_none() && !is_optional(*column));
        Ok(match (change, self.identity.is_key(), lacking) {
            (Change::Delete | Change::Marked(_), true, None) => Step::Delete,
            (Change::Delete, ..) => self.delete_where(record, key.unwrap_or_default()),
            (_, true, Some(column)) => Step::Reject(self.lacks_key_value(self.columns.field(column))),
            (Change::Marked(field), ..) if self.columns.of_field(field).is_none() => {
                Step::Reject(self.cannot_delete(field))
            }
            (Change::Truncate, ..) if self.columns.of_field(CHANGE).is_none() => {
                Step::Reject(self.cannot_delete(CHANGE))
            }
            _ => self
                .columns
                .current()
                .refused
                .as_ref()
                .map_or(Step::Upsert, |field| Step::Reject(self.lacks_column(field))),
        })
    }

    /// Notes the key of the current record, and leaves out the fields that the source has not declared.
    fn note_mirrored(&mut self, record: &str, undeclared: &[Field], rejections: &Rejections) {
        for Field { name, is_null, .. } in undeclared {
            if is_metadata(name) {
                self.columns.leave_out(name, Absence::Skipped);
            } else if !is_null {
                rejections.note_lasting(|| {
                    format!("records have the field {name:?}, which the source has not declared")
                });
            }
        }
        let values = self.identity.columns().iter().filter_map(|column| self.columns.value(record, *column));
        let key = values.fold(0, |hash, value| xxh3_64_with_seed(value.as_bytes(), hash));
        rejections.note(self.columns.id(record), key, !self.columns.current().is_partial);
    }

    /// Whether changes are stored as rows, and not applied.
    pub fn is_change_log(&self) -> bool {
        let keeps_marks =
            !self.policy.is_included || (self.has_changes && self.columns.of_field(CHANGE).is_some());
        keeps_marks && !self.identity.is_key() && !self.is_wrapped
    }

    fn delete_where(&self, record: &str, key: &str) -> Step {
        let column = |field: &String| match self.columns.of_field(field) {
            Some(column) if self.columns.value(record, column).is_some() => Ok(column),
            Some(_) => Err(self.lacks_key_value(field)),
            None => Err(self.lacks_key_column(field)),
        };
        match fields_of(key).iter().map(column).collect::<Result<Vec<_>>>() {
            Ok(columns) if columns.is_empty() => Step::Reject(Failure::config(format!(
                "a deletion for the table {} has an empty key",
                self.table
            ))),
            Ok(columns) => Step::DeleteWhere(columns),
            Err(failure) => Step::Reject(failure),
        }
    }

    /// Whether the declared fields announce deletions.
    pub fn expects_deletions(&self, stream: &Stream) -> bool {
        if self.policy.follows_catalog_only {
            return self.identity.is_key() && self.has_changes;
        }
        let is_marked = self.has_changes || stream.fields.iter().any(|(name, _)| name == DELETED_AT);
        self.is_wrapped || (self.identity.is_key() && is_marked)
    }
}

/// Returns the names of an object's fields.
fn fields_of(object: &str) -> Vec<String> {
    let mut fields = Vec::new();
    // The object was parsed with its record.
    let _ = json::members(object, |name, _| fields.push(name.into_owned()));
    fields
}

/// Whether an object has exactly these fields, in this order.
fn has_fields(object: &str, fields: &[String]) -> bool {
    let mut expected = fields.iter();
    let mut is_equal = true;
    let _ = json::members(object, |name, _| is_equal &= expected.next().is_some_and(|field| *field == name));
    is_equal && expected.next().is_none()
}
