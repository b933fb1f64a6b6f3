//! Reads a [change](crate::change::payload) for a table, including the forms that only statements write.

use crate::change::payload::{self, Detector, FieldValue, Reader};
use crate::sql_error::Fault;
use crate::sql_value::Value;
use crate::sql_value::declared::DeclaredColumn;
use crate::sql_value::struct_codec::{self, Field};
use crate::structure::wire::number::{LIST, OBJECT};
use smallvec::SmallVec;

pub use crate::change::field;
pub use crate::change::payload::Input;

/// The parts of a table's definition that determine the meaning of a record.
pub trait Table {
    fn columns(&self) -> impl Iterator<Item = &DeclaredColumn>;
    fn primary_key(&self) -> &[String];
    /// The option `CHANGE_COLUMN`.
    fn change_column(&self) -> Option<&str>;
    /// Whether the table was created with `FROM`.
    fn follows_stream(&self) -> bool;
    /// The option `INPUT`, which needs `FROM`.
    fn input(&self) -> Input {
        Input::Auto
    }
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
    pub fn parse(table: &impl Table, record: &'r [u8]) -> Result<Change<'r>, Fault> {
        let fields = fields_of(record)?;
        let detector = detect(&fields, table.input());
        // A primary key is never an object, so a plain row that has only such names has no object as its `key`.
        let has_own_key = || {
            table
                .primary_key()
                .iter()
                .any(|name| name != field::KEY && find(&fields, name).is_some_and(is_scalar))
        };
        match detector.change() {
            payload::Change::Wrapped { key, row, unchanged: names } if !has_own_key() => {
                let action =
                    if row.is_some() { Action::Upsert { unchanged: unchanged(names)? } } else { DELETE };
                Change::of_parts(object(key), row.and_then(object), action)
            }
            payload::Change::Irregular if !has_own_key() => Change::irregular(table, &fields),
            _ => Ok(Change { action: plain_action(table, &fields, detector.unwrapped())?, fields }),
        }
    }

    fn of_parts(
        key: Option<&'r [u8]>,
        row: Option<&'r [u8]>,
        action: Action<'r>,
    ) -> Result<Change<'r>, Fault> {
        let mut fields = fields_of(row.unwrap_or_default())?;
        fields.extend(fields_of(key.unwrap_or_default())?);
        Ok(Change { fields, action })
    }

    /// Reads the record of a statement, or names the fault of a malformed wrapper.
    fn irregular(table: &impl Table, wrapper: &Fields<'r>) -> Result<Change<'r>, Fault> {
        let part = |name| match find(wrapper, name) {
            Some(value) if !is_null(value) => {
                object(value).map(Some).ok_or_else(|| format!("\"{name}\" must be an object or null"))
            }
            _ => Ok(None),
        };
        let value = part(field::VALUE)?;
        let update = part(field::UPDATE)?;
        let delete = part(field::DELETE)?;
        if table.follows_stream() && update.or(delete).is_some() {
            return Err("\"update\" and \"delete\" are only for the stream of a table".into());
        }
        let action = match (value, update, delete) {
            (_, Some(clauses), None) => Action::Update { clauses, inserts: value.is_some() },
            (None, None, Some(clauses)) => Action::Delete { clauses },
            (Some(_), None, None) => {
                Action::Upsert { unchanged: unchanged(find(wrapper, field::UNCHANGED))? }
            }
            (None, None, None) if find(wrapper, field::VALUE).is_some() => DELETE,
            _ => return Err("a change needs either \"value\", \"update\" or \"delete\"".into()),
        };
        Change::of_parts(part(field::KEY)?, value, action)
    }
}

/// An encoded `google.protobuf.Value`.
impl FieldValue for &[u8] {
    fn is_null(self) -> bool {
        is_null(self)
    }

    fn is_object(self) -> bool {
        object(self).is_some()
    }

    fn is_array(mut self) -> bool {
        matches!(struct_codec::field(&mut self), Some((LIST, _)))
    }

    fn is_text(self, text: &str) -> bool {
        matches!(struct_codec::read(self), Some(Value::Text(own)) if own == text)
    }
}

#[inline]
pub(crate) fn detect<'r>(fields: &[(&'r [u8], &'r [u8])], input: Input) -> Detector<&'r [u8]> {
    let mut detector = Detector::new(Reader::Table, input);
    fields.iter().for_each(|(name, value)| _ = detector.field(name, *value));
    detector
}

/// Whether a record removes all rows. In a table whose key is that field, it is an ordinary row.
pub fn is_truncation(table: &impl Table, record: &[u8]) -> bool {
    let mut fields = struct_codec::entries(record);
    let name = field::CHANGE.as_bytes();
    let Some(Some(first)) = fields.next() else { return false };
    detect(&[first], table.input()).change() == payload::Change::Truncate
        && fields.next().is_none()
        && !table
            .columns()
            .any(|column| column.accepts_name(name) && table.primary_key().contains(&column.name))
}

fn plain_action(
    table: &impl Table,
    fields: &Fields<'_>,
    change: payload::Change<&[u8]>,
) -> Result<Action<'static>, Fault> {
    let upsert = Action::Upsert { unchanged: Vec::new() };
    if let Some((name, change)) = table.change_column().and_then(|name| Some((name, find(fields, name)?))) {
        return match struct_codec::read(change).unwrap_or(Value::Null) {
            Value::Text(change) if change == "delete" => Ok(DELETE),
            Value::Text(change) if change == "insert" || change == "update" => Ok(upsert),
            other => Err(other.type_error("insert, update or delete").about(name)),
        };
    }
    // A table that declares the marking field keeps the deleted rows.
    let is_deleted = matches!(change, payload::Change::Marked(name) if !table.columns().any(|column| column.accepts_name(name.as_bytes())));
    Ok(if is_deleted { DELETE } else { upsert })
}

fn unchanged(list: Option<&[u8]>) -> Result<Vec<String>, Fault> {
    let Some(list) = list.filter(|list| !is_null(list)) else {
        return Ok(Vec::new());
    };
    let names = struct_codec::read(list).and_then(|list| serde_json::from_str(&list.to_json()).ok());
    names.ok_or_else(|| "\"unchanged\" must be an array of column names".into())
}

/// # Errors
/// The Struct is damaged.
#[inline]
pub fn fields_of(object: &[u8]) -> Result<Fields<'_>, Fault> {
    struct_codec::entries(object).collect::<Option<_>>().ok_or_else(|| "the record is damaged".into())
}

#[inline]
pub fn find<'r>(fields: &Fields<'r>, name: &str) -> Option<&'r [u8]> {
    fields.iter().rfind(|(known, _)| *known == name.as_bytes()).map(|(_, value)| *value)
}

/// The Struct in an encoded value, unless that is a type label.
pub fn object(mut value: &[u8]) -> Option<&[u8]> {
    let (OBJECT, Field::Bytes(object)) = struct_codec::field(&mut value)? else { return None };
    let is_label = matches!(struct_codec::entries(object).next(), Some(Some(([b'$', ..], _))));
    (!is_label).then_some(object)
}

fn is_null(value: &[u8]) -> bool {
    object(value).is_none() && struct_codec::read(value).is_some_and(|value| value.is_null())
}

fn is_scalar(value: &[u8]) -> bool {
    object(value).is_none() && !is_null(value)
}
