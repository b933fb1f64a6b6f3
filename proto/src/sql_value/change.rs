//! Recognises the forms of a table's change records. `docs/reference/sql/tables.md` describes them.

use crate::sql_value::Value;
use crate::sql_value::declared::DeclaredColumn;
use crate::sql_value::struct_codec::{self, Field};
use smallvec::SmallVec;

/// Airbyte sets this field in the record of a deleted row.
pub const DELETED_AT: &[u8] = b"_ab_cdc_deleted_at";
/// The only field of the record that removes all rows, and its value.
const TRUNCATE: (&[u8], &str) = (b"_hstream_change", "truncate");
/// The field number of an object in `google.protobuf.Value`.
const STRUCT_VALUE: u64 = 5;

/// The field names of a change record. They are stored, and `docs/reference/sql/tables.md` describes them.
pub mod field {
    pub const KEY: &str = "key";
    pub const VALUE: &str = "value";
    pub const UNCHANGED: &str = "unchanged";
    pub const UPDATE: &str = "update";
    pub const DELETE: &str = "delete";
    /// The fields within [`UPDATE`] and [`DELETE`].
    pub const VALUES: &str = "values";
    pub const SET: &str = "set";
    pub const WHERE: &str = "where";
    pub const PARAMETERS: &str = "parameters";
    pub const NOW: &str = "now";
}

/// The parts of a table's definition that determine the meaning of a record.
pub trait Table {
    fn columns(&self) -> impl Iterator<Item = &DeclaredColumn>;
    fn primary_key(&self) -> &[String];
    /// The option `CHANGE_COLUMN`.
    fn change_column(&self) -> Option<&str>;
    /// Whether the table was created with `FROM`.
    fn follows_stream(&self) -> bool;
}

/// The names and encoded values of an object's fields.
pub type Fields<'r> = SmallVec<[(&'r [u8], &'r [u8]); 16]>;

/// One change of one row.
#[derive(Debug)]
pub struct Change<'r> {
    /// The key, and the new row if there is one. Of two fields with the same name, the later one counts.
    pub fields: Fields<'r>,
    pub action: Action<'r>,
}

#[derive(Debug)]
pub enum Action<'r> {
    /// Replaces the row, apart from the named columns.
    Upsert { unchanged: Vec<String> },
    /// Applies the encoded clauses of an `UPDATE` to the row. `inserts` says whether a missing row is created instead.
    Update { clauses: &'r [u8], inserts: bool },
    /// Deletes the row, if it satisfies the condition in the encoded clauses.
    Delete { clauses: &'r [u8] },
}

const DELETE: Action<'static> = Action::Delete { clauses: &[] };

impl<'r> Change<'r> {
    /// # Errors
    /// The record has none of the forms.
    pub fn parse(table: &impl Table, record: &'r [u8]) -> Result<Change<'r>, String> {
        let fields = fields_of(record)?;
        let names = [field::KEY, field::VALUE, field::UNCHANGED, field::UPDATE, field::DELETE];
        let is_wrapper = fields.len() > 1
            && fields.iter().all(|(name, _)| names.iter().any(|known| known.as_bytes() == *name));
        // A primary key is never an object, so a plain row that has only such names has no object as its `key`.
        let has_own_key = || {
            table
                .primary_key()
                .iter()
                .any(|name| name != field::KEY && find(&fields, name).is_some_and(is_scalar))
        };
        match find(&fields, field::KEY).and_then(object).filter(|_| is_wrapper && !has_own_key()) {
            Some(key) => Change::wrapped(table, key, &fields),
            None => Ok(Change { action: plain_action(table, &fields)?, fields }),
        }
    }

    fn wrapped(table: &impl Table, key: &'r [u8], wrapper: &Fields<'r>) -> Result<Change<'r>, String> {
        let part = |name| match find(wrapper, name) {
            Some(value) if !is_null(value) => {
                object(value).map(Some).ok_or_else(|| format!("\"{name}\" must be an object or null"))
            }
            _ => Ok(None),
        };
        let (value, update, delete) = (part(field::VALUE)?, part(field::UPDATE)?, part(field::DELETE)?);
        if table.follows_stream() && update.or(delete).is_some() {
            return Err("\"update\" and \"delete\" are only for the stream of a table".to_owned());
        }
        let action = match (value, update, delete) {
            (_, Some(clauses), None) => Action::Update { clauses, inserts: value.is_some() },
            (None, None, Some(clauses)) => Action::Delete { clauses },
            (Some(_), None, None) => Action::Upsert { unchanged: unchanged(wrapper)? },
            (None, None, None) if find(wrapper, field::VALUE).is_some() => DELETE,
            _ => return Err("a change needs either \"value\", \"update\" or \"delete\"".to_owned()),
        };
        let mut fields = fields_of(value.unwrap_or_default())?;
        fields.extend(fields_of(key)?);
        Ok(Change { fields, action })
    }
}

/// Whether a record removes all rows. In a table whose key is that field, it is an ordinary row.
pub fn is_truncation(table: &impl Table, record: &[u8]) -> bool {
    let (mut fields, (name, text)) = (struct_codec::entries(record), TRUNCATE);
    let Some(Some((first, value))) = fields.next() else { return false };
    first == name
        && fields.next().is_none()
        && matches!(struct_codec::read(value), Some(Value::Text(value)) if value == text)
        && !table
            .columns()
            .any(|column| column.accepts_name(name) && table.primary_key().contains(&column.name))
}

fn plain_action(table: &impl Table, fields: &Fields<'_>) -> Result<Action<'static>, String> {
    let upsert = Action::Upsert { unchanged: Vec::new() };
    if let Some((name, change)) = table.change_column().and_then(|name| Some((name, find(fields, name)?))) {
        return match struct_codec::read(change).unwrap_or(Value::Null) {
            Value::Text(change) if change == "delete" => Ok(DELETE),
            Value::Text(change) if change == "insert" || change == "update" => Ok(upsert),
            other => Err(format!("{name}: {}", other.type_error("insert, update or delete"))),
        };
    }
    // A table that declares Airbyte's field keeps the deleted rows.
    let is_deleted = fields.iter().any(|(name, value)| *name == DELETED_AT && !is_null(value))
        && !table.columns().any(|column| column.accepts_name(DELETED_AT));
    Ok(if is_deleted { DELETE } else { upsert })
}

fn unchanged(wrapper: &Fields<'_>) -> Result<Vec<String>, String> {
    let Some(list) = find(wrapper, field::UNCHANGED).filter(|list| !is_null(list)) else {
        return Ok(Vec::new());
    };
    let names = struct_codec::read(list).and_then(|list| serde_json::from_str(&list.to_json()).ok());
    names.ok_or_else(|| "\"unchanged\" must be an array of column names".to_owned())
}

/// # Errors
/// The Struct is damaged.
#[inline]
pub fn fields_of(object: &[u8]) -> Result<Fields<'_>, String> {
    struct_codec::entries(object).collect::<Option<_>>().ok_or_else(|| "the record is damaged".to_owned())
}

#[inline]
pub fn find<'r>(fields: &Fields<'r>, name: &str) -> Option<&'r [u8]> {
    fields.iter().rfind(|(known, _)| *known == name.as_bytes()).map(|(_, value)| *value)
}

/// The Struct in an encoded value, unless that is a type label.
pub fn object(mut value: &[u8]) -> Option<&[u8]> {
    let (STRUCT_VALUE, Field::Bytes(object)) = struct_codec::field(&mut value)? else { return None };
    let is_label = matches!(struct_codec::entries(object).next(), Some(Some(([b'$', ..], _))));
    (!is_label).then_some(object)
}

fn is_null(value: &[u8]) -> bool {
    object(value).is_none() && struct_codec::read(value).is_some_and(|value| value.is_null())
}

fn is_scalar(value: &[u8]) -> bool {
    object(value).is_none() && !is_null(value)
}
