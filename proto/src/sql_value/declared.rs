//! Declared columns, and the conversion of records to them. Decision 0071 has the reasons for their rules.

pub use super::types::{ColumnType, Scalar};

use super::{Type, Types, Value, struct_codec};
use crate::sql_error::{Fault, SqlState};

/// A column of a declared stream or a table.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct DeclaredColumn {
    /// The name of the column and of its field.
    pub name: String,
    /// `None` if the column takes any value.
    pub data_type: Option<ColumnType>,
    pub not_null: bool,
    /// Whether only a field with exactly this name has the column's value.
    pub is_quoted: bool,
}

impl DeclaredColumn {
    /// The types of the column's values.
    pub fn types(&self) -> Types {
        self.data_type.map_or(Types::ANY, ColumnType::types)
    }

    /// Converts a value to the column's type.
    ///
    /// # Errors
    /// The value does not fit, or is a NULL that the column refuses. The message names the column.
    pub fn fit<'a>(&self, value: Value<'a>) -> Result<Value<'a>, Fault> {
        match self.data_type {
            _ if value.is_null() && self.not_null => Err(SqlState::NotNullViolation.fault(format!(
                "column {}: the value is missing or NULL, but the column is NOT NULL",
                self.name
            ))),
            Some(data_type) => {
                data_type.convert(value).map_err(|why| why.about(format_args!("column {}", self.name)))
            }
            None => Ok(value),
        }
    }

    /// Checks that `UPDATE` can assign a value of these types. As in PostgreSQL, a string needs a cast.
    ///
    /// # Errors
    /// The column takes none of the types.
    pub fn check_assignment(&self, types: Types) -> Result<(), Fault> {
        let Some((data_type, to)) = self.data_type.zip(self.types().only()) else { return Ok(()) };
        let fits = |from: Type| match (to, from) {
            (Type::Text, _) if data_type.scalar == Scalar::Uuid => matches!(from, Type::Text | Type::Bytes),
            (Type::Text, _) => !matches!(from, Type::Json | Type::Bytes),
            (Type::Boolean, Type::Integer) | (Type::Date | Type::Timestamp, Type::Date | Type::Timestamp) => {
                true
            }
            (Type::Integer | Type::Float | Type::Decimal | Type::Date | Type::Timestamp, _) => {
                Types::NUMBER.may_be(from)
            }
            _ => from == to,
        };
        if types == Types::NULL || types.iter().any(fits) {
            return Ok(());
        }
        Err(SqlState::DatatypeMismatch.fault(format!(
            "column {} is {data_type}, but this value is {}: cast it",
            self.name,
            types.names()
        )))
    }

    /// Whether the column needs all digits of a number, instead of the nearest float.
    pub fn keeps_digits(&self) -> bool {
        self.data_type.is_some_and(ColumnType::keeps_digits)
    }

    /// Whether a field with this name can have the column's value.
    #[inline]
    pub fn accepts_name(&self, name: &[u8]) -> bool {
        if self.is_quoted {
            name == self.name.as_bytes()
        } else {
            name.eq_ignore_ascii_case(self.name.as_bytes())
        }
    }

    /// Reads the column from the names and encoded values of a record's fields. The exact spelling wins over another
    /// case.
    ///
    /// # Errors
    /// As [`DeclaredColumn::fit`], or the field is damaged.
    pub fn read<'a>(&self, fields: impl Iterator<Item = (&'a [u8], &'a [u8])>) -> Result<Value<'a>, Fault> {
        self.fit(self.find(fields).ok_or_else(|| format!("{} is damaged", self.name))?)
    }

    /// Reads NaN or an infinity for a column of floats or decimals. The result is the type label, which SQL passes on
    /// but does not compute with.
    pub fn read_non_finite<'a>(
        &self,
        fields: impl Iterator<Item = (&'a [u8], &'a [u8])>,
    ) -> Option<Value<'static>> {
        self.types().only().filter(|kind| matches!(kind, Type::Float | Type::Decimal))?;
        let value = self.find(fields)?;
        ["NaN", "Infinity", "-Infinity"].into_iter().find_map(|name| {
            let label = format!(r#"{{"$numberDouble":"{name}"}}"#);
            let is_named = matches!(&value, Value::Text(text) if text == name)
                || matches!(&value, Value::Json(json) if *json == label);
            is_named.then(|| Value::Json(label.into()))
        })
    }

    /// Returns `None` if the field is damaged.
    fn find<'a>(&self, fields: impl Iterator<Item = (&'a [u8], &'a [u8])>) -> Option<Value<'a>> {
        self.field(fields).map_or(Some(Value::Null), |(_, value)| struct_codec::read(value))
    }

    /// Returns the name and the encoded value of the field that the column reads.
    pub fn field<'a>(
        &self,
        fields: impl Iterator<Item = (&'a [u8], &'a [u8])>,
    ) -> Option<(&'a [u8], &'a [u8])> {
        let candidates = fields.filter(|(name, _)| self.accepts_name(name));
        // The order of a record's fields is arbitrary, so the name decides between several other spellings.
        candidates.max_by_key(|(name, _)| (*name == self.name.as_bytes(), *name))
    }
}

/// Writes the fields of an encoded Struct as the declared columns, in their order and with typed values.
///
/// # Errors
/// A value does not fit, or the Struct is damaged. Nothing is written in that case.
pub fn conform(columns: &[DeclaredColumn], fields: &[u8], out: &mut Vec<u8>) -> Result<(), Fault> {
    let fields: Option<smallvec::SmallVec<[_; 32]>> = struct_codec::entries(fields).collect();
    let fields = fields.ok_or("the record is damaged")?;
    let start = out.len();
    let written = columns.iter().try_for_each(|column| {
        let value = column.read(fields.iter().copied())?;
        struct_codec::write_field(out, &column.name, &value)
            .map_err(|why| format!("column {}: {why}", column.name).into())
    });
    written.inspect_err(|_| out.truncate(start))
}
