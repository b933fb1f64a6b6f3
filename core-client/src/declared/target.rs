//! [`Target`]: the declaration of the stream or table that a writer appends to.

use super::{DeclaredColumn, Misfit, columns_of};
use hstreamdb_proto::sql_value::change::{self, Action, field::DELETED_AT};
use serde_json::Value as Json;

/// Maximum number of absent columns in the message about an unknown field.
const MAX_NAMED_COLUMNS: usize = 5;

/// The columns that appended records should fit.
#[derive(Debug)]
pub struct Target {
    pub(super) columns: Vec<DeclaredColumn>,
    /// Empty for a stream.
    primary_key: Vec<String>,
    /// `None` for a stream, and if the server is too old to list them.
    default_columns: Option<Vec<String>>,
    change_column: Option<String>,
}

impl Target {
    /// Reads the result of `DESCRIBE`. Returns `None` if it has no declared columns.
    pub(super) fn of(description: &Json) -> Option<Target> {
        let names = |list: &str| serde_json::from_value::<Vec<String>>(description.get(list)?.clone()).ok();
        Some(Target {
            columns: Some(columns_of(description, "declaredColumns"))
                .filter(|columns| !columns.is_empty())?,
            primary_key: names("primaryKey").unwrap_or_default(),
            default_columns: names("defaultColumns"),
            change_column: description.get("changeColumn").and_then(Json::as_str).map(str::to_owned),
        })
    }

    /// Returns the column that reads a field.
    pub fn column(&self, field: &[u8]) -> Option<&DeclaredColumn> {
        self.columns.iter().find(|column| column.accepts_name(field))
    }

    /// Describes the fields that SQL ignores. The absent columns are the likely remedy.
    pub fn unknown_fields<'n>(&self, fields: impl Iterator<Item = &'n [u8]> + Clone) -> Vec<Misfit> {
        let marks_change = |field: &[u8]| {
            (self.is_table() && field == DELETED_AT.as_bytes())
                || self.change_column.as_ref().is_some_and(|name| name.as_bytes() == field)
        };
        let is_read = |field: &[u8]| {
            let read =
                self.column(field).and_then(|column| column.field(fields.clone().map(|name| (name, name))));
            read.is_some_and(|(name, _)| name == field)
        };
        let absent =
            self.columns.iter().filter(|column| !fields.clone().any(|field| column.accepts_name(field)));
        let absent: Vec<&str> = absent.take(MAX_NAMED_COLUMNS).map(|column| column.name.as_str()).collect();
        let hint = if absent.is_empty() {
            String::new()
        } else {
            format!("; the input lacks {}", absent.join(", "))
        };
        let misfit = |field: &[u8]| {
            let field = String::from_utf8_lossy(field);
            Misfit::of_extra_field(&field, format!("{field:?} is not a declared column{hint}"))
        };
        fields.clone().filter(|field| !is_read(field) && !marks_change(field)).map(misfit).collect()
    }

    pub(super) fn is_table(&self) -> bool {
        !self.primary_key.is_empty()
    }

    pub(super) fn is_key(&self, column: &DeclaredColumn) -> bool {
        self.primary_key.contains(&column.name)
    }

    pub(super) fn may_have_default(&self, column: &DeclaredColumn) -> bool {
        match &self.default_columns {
            Some(names) => names.contains(&column.name),
            None => self.is_table() && !self.is_key(column),
        }
    }

    /// Whether a change takes the column's value from its record.
    pub(super) fn reads(&self, column: &DeclaredColumn, action: &Action<'_>) -> bool {
        let is_in_row = match action {
            Action::Upsert { unchanged } => {
                !unchanged.iter().any(|name| column.accepts_name(name.as_bytes()))
            }
            Action::Update { inserts, .. } => *inserts,
            Action::Delete { .. } => false,
        };
        is_in_row || self.is_key(column)
    }
}

impl change::Table for Target {
    fn columns(&self) -> impl Iterator<Item = &DeclaredColumn> {
        self.columns.iter()
    }

    fn primary_key(&self) -> &[String] {
        &self.primary_key
    }

    fn change_column(&self) -> Option<&str> {
        self.change_column.as_deref()
    }

    fn follows_stream(&self) -> bool {
        false
    }
}
