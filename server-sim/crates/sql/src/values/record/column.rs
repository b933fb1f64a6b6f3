//! The names by which a query refers to the fields and the metadata of a record.

use crate::values::declared::DeclaredColumn;
use std::sync::Arc;

/// A column that an expression can reference. Unquoted field names cannot start with `@`.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) enum Column {
    Field(String),
    /// A field of a declared stream. Reading it converts the value to the column's type.
    Declared(Arc<DeclaredColumn>),
    /// A field that one operator of a query adds for the next, and that `*` leaves out. See [`hidden_field`].
    Hidden(String),
    /// Whether the row has this field, even as NULL.
    Presence(String),
    /// `@key`: the partition key, as a string.
    Key,
    /// `@id`: the record id, as a string.
    Id,
    /// `@time`: when the record was appended.
    Time,
    /// `@attributes`: an object with string values.
    Attributes,
    /// The field [`WHOLE_ROW`] if the row has it, and otherwise all fields as an object.
    Row,
}

impl Column {
    pub(crate) fn name(&self) -> &str {
        match self {
            Column::Field(name) | Column::Hidden(name) | Column::Presence(name) => name,
            Column::Declared(column) => &column.name,
            Column::Key => "@key",
            Column::Id => "@id",
            Column::Time => "@time",
            Column::Attributes => "@attributes",
            Column::Row => WHOLE_ROW,
        }
    }

    /// Whether the value belongs to the record that has caused a row, and not to the row.
    pub(crate) fn is_origin(&self) -> bool {
        matches!(self, Column::Id | Column::Time)
    }

    /// The name of the field that holds the column. Metadata has none.
    pub(crate) fn field(&self) -> Option<String> {
        match self {
            Column::Field(name) => Some(name.clone()),
            Column::Declared(column) => Some(column.name.clone()),
            Column::Hidden(name) => Some(hidden_field(name)),
            Column::Presence(_)
            | Column::Key
            | Column::Id
            | Column::Time
            | Column::Attributes
            | Column::Row => None,
        }
    }
}

/// The name of the column for `*` over a source without known columns.
pub(crate) const WHOLE_ROW: &str = "record";

/// The first character of the name of a hidden field.
pub(crate) const HIDDEN: char = '\0';

/// The name of the field that holds a [`Column::Hidden`].
pub(crate) fn hidden_field(name: &str) -> String {
    format!("{HIDDEN}{name}")
}
