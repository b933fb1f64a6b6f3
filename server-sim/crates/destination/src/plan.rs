//! Decides, for any database, which fields get a column, which key identifies a row, and what each record does.

use crate::{
    catalog::{CHANGE, DELETED_AT, Mode, ORDER, RECORD_ID, Stream},
    columns::{Absence, Cell, Change, Columns, Field},
    json,
    key_value::{Declared, Unwrapping},
    policy::{ExtraFields, Policy},
    schema::ColumnKind,
};
use hstream_airbyte::failure::{Failure, Result};

/// The key by which a row replaces another.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Identity {
    None,
    /// A key that contains the record id, so that only a redelivery replaces a row.
    Record(Vec<usize>),
    Key {
        columns: Vec<usize>,
        cursor: Option<usize>,
    },
}

impl Identity {
    /// Returns the columns of the unique key.
    pub fn columns(&self) -> &[usize] {
        match self {
            Identity::None => &[],
            Identity::Record(columns) | Identity::Key { columns, .. } => columns,
        }
    }

    pub fn cursor(&self) -> Option<usize> {
        if let Identity::Key { cursor, .. } = self { *cursor } else { None }
    }

    pub fn is_key(&self) -> bool {
        matches!(self, Identity::Key { .. })
    }
}

/// The constraints of a table, by the names of their columns.
#[derive(Debug, Default)]
pub struct Constraints {
    pub primary: Vec<String>,
    /// The unique keys that an upsert can use, including the primary key.
    pub unique: Vec<Vec<String>>,
    /// The columns that every unique key must contain.
    pub partition: Vec<String>,
    pub with_default: Vec<String>,
    /// NOT NULL columns without a default.
    pub required: Vec<String>,
}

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

/// The mapping of one stream to its table.
pub struct Plan {
    pub columns: Columns,
    pub identity: Identity,
    pub constraints: Constraints,
    pub policy: Policy,
    /// The table's name, for messages.
    table: String,
    /// The fields of the key that the stream asks for. If there are none, the table decides.
    key: Vec<String>,
    /// The key in the catalog.
    declared_key: Vec<String>,
    /// Whether the `key` object of each wrapped record names the key.
    records_name_key: bool,
    /// The key that the last record asked for. `None` at the start and after a truncation.
    requested_key: Option<Vec<String>>,
    /// Whether the table must get a new primary key before `identity` can be used.
    awaits_key: bool,
    documents: Vec<String>,
    captured: Vec<String>,
    cursor: Option<String>,
    is_wrapped: bool,
    /// Whether the stream declares the field that marks changes.
    has_changes: bool,
    knows_fields: bool,
}

/// Whether a field describes the record or its delivery, and not the row.
fn is_metadata(field: &str) -> bool {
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
        let has_changes = stream.fields.iter().any(|(name, _)| name == CHANGE);
        let (columns, identity) = (Columns::new(unwrapping, later, !policy.is_included), Identity::None);
        (
            Plan {
                columns,
                identity,
                constraints,
                policy,
                table,
                declared_key: key.clone(),
                key,
                records_name_key: stream.mode == Mode::Append && !policy.is_standalone,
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
        let absence = match self.policy.extra_fields {
            _ if field.is_null => Absence::UntilValue,
            _ if is_metadata(name) && self.stores_metadata(name) => return true,
            _ if is_metadata(name) => Absence::Skipped,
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

    /// Chooses the identity for the mapped columns. Returns the columns of a unique key that the caller must create.
    ///
    /// # Errors
    /// The table lacks the stream's key.
    pub fn identify(&mut self) -> Result<Option<Vec<String>>> {
        self.identity = self.choose()?;
        let names = self.key_names();
        let is_missing = !names.is_empty() && !self.is_unique(&names);
        self.awaits_key = is_missing && self.identity.is_key() && self.may_replace_key();
        if !is_missing || self.awaits_key {
            return Ok(None);
        }
        if self.policy.may_alter && self.constraints.partition.iter().all(|name| names.contains(name)) {
            self.constraints.unique.push(names.clone());
            return Ok(Some(names));
        }
        if !self.identity.is_key() {
            self.identity = Identity::None;
            return Ok(None);
        }
        let other = match &self.constraints.primary[..] {
            [] => String::new(),
            primary => {
                format!(
                    " in place of the current key, or set \"primary_key\" to the fields of its primary key ({})",
                    primary.join(", ")
                )
            }
        };
        Err(Failure::config(format!(
            "the key of the records is ({}), but the table {} has no primary key or unique index on exactly these columns; \
             create one that is neither partial nor deferrable{other}",
            names.join(", "),
            self.table
        )))
    }

    /// The names of the identity's columns.
    fn key_names(&self) -> Vec<String> {
        self.identity.columns().iter().map(|column| self.columns.names()[*column].clone()).collect()
    }

    fn is_unique(&self, names: &[String]) -> bool {
        self.constraints.unique.iter().any(|key| is_same(key, names))
    }

    /// Whether the table is one that an included sink has created and may change.
    fn is_own(&self) -> bool {
        self.policy.may_alter && !self.policy.is_standalone
    }

    fn may_replace_key(&self) -> bool {
        self.is_own() && !self.constraints.primary.is_empty()
    }

    /// Whether the table still has another primary key than the stream.
    pub fn awaits_key(&self) -> bool {
        self.awaits_key
    }

    /// Notes the key that a record asks for, and returns the step that adopts it, if one is needed.
    fn request_key(&mut self, key: Vec<String>) -> Option<Step> {
        self.requested_key = Some(key.clone());
        if key.is_empty() || (is_same(&key, &self.key) && !self.awaits_key) {
            return None;
        }
        let name = |field: &String| Some(self.columns.names()[self.columns.of_field(field)?].clone());
        let names: Option<Vec<String>> = key.iter().map(name).collect();
        if self.identity.is_key() && !names.is_some_and(|names| self.is_unique(&names)) {
            return Some(Step::Rekey);
        }
        self.key = key;
        Some(Step::Grow(Vec::new()))
    }

    /// Handles [`Step::Rekey`]. Returns the columns of the previous primary key if the caller must replace it with
    /// the identity's.
    ///
    /// # Errors
    /// The table cannot take the key, and its own key would merge or duplicate rows.
    pub fn replace_key(&mut self, is_empty: bool) -> Result<Option<Vec<String>>> {
        let requested = self.requested_key.clone().unwrap_or_default();
        if is_empty && self.may_replace_key() {
            self.key = requested;
            self.identity = self.choose()?;
            self.awaits_key = false;
            let names = self.key_names();
            let previous = std::mem::replace(&mut self.constraints.primary, names.clone());
            self.constraints.unique.retain(|key| !is_same(key, &previous));
            self.constraints.unique.push(names);
            return Ok(Some(previous));
        }
        // The table has the newest key, so the record is older than the change, and a truncation follows.
        if !self.awaits_key && is_same(&self.key, &self.declared_key) {
            return Ok(None);
        }
        let current = if self.awaits_key { self.constraints.primary.clone() } else { self.key_names() };
        let remedy = if self.may_replace_key() {
            "delete its rows, so that the sink can change its key, and reset the sink"
        } else {
            "give it the new primary key"
        };
        Err(Failure::config(format!(
            "the key of the records is ({}), but the table {} has the key ({}); {remedy}",
            requested.join(", "),
            self.table,
            current.join(", ")
        )))
    }

    /// Whether a field is a JSON document: a string keeps its quotes, and null is a value if NULL is not allowed.
    pub fn is_document(&self, field: &str) -> bool {
        self.documents.iter().any(|name| name == field)
    }

    /// Whether a column copies one of a captured table, and its type follows that column's.
    pub fn follows_source(&self, column: usize) -> bool {
        self.is_own() && self.captured.iter().any(|field| self.columns.of_field(field) == Some(column))
    }

    fn choose(&self) -> Result<Identity> {
        if !self.key.is_empty() {
            let column =
                |field: &String| self.columns.of_field(field).ok_or_else(|| self.lacks_key_column(field));
            let cursor = self.cursor.as_ref().and_then(|field| self.columns.of_field(field));
            return Ok(Identity::Key {
                columns: self.key.iter().map(column).collect::<Result<_>>()?,
                cursor,
            });
        }
        let mapped =
            |key: &Vec<String>| key.iter().map(|name| self.columns.of_name(name)).collect::<Option<Vec<_>>>();
        let id = self.columns.of_field(RECORD_ID);
        let has_id = |columns: &Vec<usize>| id.is_some_and(|id| columns.contains(&id));
        Ok(match mapped(&self.constraints.primary) {
            Some(columns)
                if !columns.is_empty() && !has_id(&columns) && !self.policy.follows_catalog_only =>
            {
                Identity::Key { columns, cursor: None }
            }
            _ => {
                let known =
                    self.constraints.unique.iter().filter_map(mapped).filter(has_id).min_by_key(Vec::len);
                known.or(id.map(|id| vec![id])).map_or(Identity::None, Identity::Record)
            }
        })
    }

    /// Reads a record into [`Plan::columns`].
    ///
    /// # Errors
    /// The record is not a JSON object.
    pub fn read(&mut self, record: &str) -> Result<Step> {
        let unknown = self.columns.read(record);
        let unknown = unknown.map_err(|_| {
            Failure::system(format!("a record for the table {} is not a JSON object", self.table))
        })?;
        let (change, key) =
            (self.columns.current().change, self.columns.current().key.and_then(|key| key.text(record)));
        let is_data = self.policy.follows_catalog_only && change != Change::Marked(CHANGE);
        let change = if is_data { Change::Upsert } else { change };
        if change == Change::Truncate && !self.is_change_log() {
            self.requested_key = None;
            return Ok(Step::Truncate);
        }
        if !unknown.is_empty() {
            return Ok(Step::Grow(unknown));
        }
        self.is_wrapped |= key.is_some();
        let named = key.filter(|key| self.records_name_key && *key != "{}");
        let is_known =
            self.requested_key.as_ref().is_some_and(|known| named.is_none_or(|key| has_fields(key, known)));
        if !is_known {
            let requested = named.map_or_else(|| self.key.clone(), fields_of);
            if let Some(step) = self.request_key(requested) {
                return Ok(step);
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

    /// Whether changes are stored as rows, and not applied.
    fn is_change_log(&self) -> bool {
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

    /// Whether the stream declares any field of its own.
    pub fn knows_fields(&self) -> bool {
        self.knows_fields
    }

    /// Whether the declared fields announce deletions.
    pub fn expects_deletions(&self, stream: &Stream) -> bool {
        if self.policy.follows_catalog_only {
            return self.identity.is_key() && self.has_changes;
        }
        let is_marked = self.has_changes || stream.fields.iter().any(|(name, _)| name == DELETED_AT);
        self.is_wrapped || (self.identity.is_key() && is_marked)
    }

    /// Fails if records with the declared fields could not be stored.
    pub fn check(&self) -> Result<()> {
        if let Some(field) = self.columns.first_refused() {
            return Err(self.lacks_column(field));
        }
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

    fn lacks_column(&self, field: &str) -> Failure {
        let setting = if self.policy.is_included {
            ", or set \"extra_fields\" to \"ignore\" or, as the table's owner, to \"add\""
        } else {
            ""
        };
        Failure::config(format!(
            "the table {} has no column for the field {field:?}; add the column{setting}",
            self.table
        ))
    }

    fn lacks_key_column(&self, field: &str) -> Failure {
        Failure::config(format!(
            "the table {} has no writable column for the field {field:?}, which is a part of the key of the records",
            self.table
        ))
    }

    fn lacks_key_value(&self, field: &str) -> Failure {
        Failure::config(format!(
            "a record for the table {} has no value for {field:?}, which is a part of its primary key",
            self.table
        ))
    }

    fn cannot_delete(&self, marker: &str) -> Failure {
        Failure::config(format!(
            "the records include deletions, but the table {} has no key that they fill; give it a primary key, or a column \
             {marker:?} to store every change",
            self.table
        ))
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
    let (mut expected, mut is_equal) = (fields.iter(), true);
    let _ = json::members(object, |name, _| is_equal &= expected.next().is_some_and(|field| *field == name));
    is_equal && expected.next().is_none()
}

/// Whether two keys have the same names, in any order.
fn is_same(one: &[String], other: &[String]) -> bool {
    one.len() == other.len() && one.iter().all(|name| other.contains(name))
}
