//! The names of declared types, and the types of their values.

use super::decimal::MAX_DIGITS;
use super::types::{ColumnType, Scalar, Type, Types};
use crate::sql_error::{Fault, SqlState};
use std::fmt;

/// Maximum nesting of array types.
pub const MAX_ARRAY_LEVELS: u8 = 29;

/// The spellings of each type. The first is canonical.
const NAMES: [(Scalar, &[&str]); 17] = [
    (Scalar::Boolean, &["BOOLEAN", "BOOL"]),
    (Scalar::SmallInt, &["SMALLINT", "INT2", "TINYINT"]),
    (Scalar::Integer, &["INTEGER", "INT", "INT4"]),
    (Scalar::BigInt, &["BIGINT", "INT8", "INT64", "LONG"]),
    (Scalar::Real, &["REAL", "FLOAT4"]),
    (Scalar::Double, &["DOUBLE PRECISION", "DOUBLE", "FLOAT", "FLOAT8", "FLOAT64"]),
    (Scalar::Numeric, &["DECIMAL", "NUMERIC", "DEC"]),
    (Scalar::Text, &["TEXT", "STRING", "VARCHAR", "CHARACTER VARYING", "CHAR VARYING", "NVARCHAR"]),
    (Scalar::Char(1), &["CHAR", "CHARACTER"]),
    (Scalar::Uuid, &["UUID"]),
    (Scalar::Json, &["JSON", "JSONB"]),
    (Scalar::Bytes, &["BYTEA", "BYTES", "BLOB", "BINARY", "VARBINARY"]),
    (Scalar::Date, &["DATE"]),
    (Scalar::Time, &["TIME", "TIME WITHOUT TIME ZONE"]),
    (Scalar::Timestamp, &["TIMESTAMP", "TIMESTAMP WITHOUT TIME ZONE", "DATETIME"]),
    (Scalar::TimestampTz, &["TIMESTAMPTZ", "TIMESTAMP WITH TIME ZONE", "TIMESTAMP_LTZ"]),
    (Scalar::Interval, &["INTERVAL"]),
];

impl ColumnType {
    /// Parses any accepted spelling, such as `numeric(12, 2)`, `INT[]` or `ARRAY<STRING>`.
    pub fn parse(text: &str) -> Result<ColumnType, Fault> {
        let text = text.split_whitespace().collect::<Vec<_>>().join(" ").to_ascii_uppercase();
        let mut name = text.as_str();
        let mut levels = 0;
        while let Some(element) = element_name(name) {
            if levels == MAX_ARRAY_LEVELS {
                return Err(format!("an array type has at most {MAX_ARRAY_LEVELS} levels").into());
            }
            (name, levels) = (element.trim(), levels + 1);
        }
        Ok(ColumnType { scalar: Scalar::parse(name)?, levels })
    }

    /// The types of the column's values.
    pub fn types(self) -> Types {
        let types = match (self.levels, self.scalar) {
            // A JSON column also holds strings and numbers.
            (0, Scalar::Json) => Types::ANY,
            (0, scalar) => Types::of(scalar.kind()),
            _ => Types::of(Type::Json),
        };
        types.declared_as(self)
    }

    /// The type of a column that holds every value of these types. `None` if they are several.
    pub fn of_types(types: Types) -> Option<ColumnType> {
        let widest = |kind| match kind {
            Type::Boolean => Scalar::Boolean,
            Type::Integer => Scalar::BigInt,
            Type::Float => Scalar::Double,
            Type::Decimal => Scalar::Numeric,
            Type::Text | Type::Null => Scalar::Text,
            Type::Json => Scalar::Json,
            Type::Bytes => Scalar::Bytes,
            Type::Date => Scalar::Date,
            Type::Time => Scalar::Time,
            Type::Timestamp => Scalar::TimestampTz,
            Type::Interval => Scalar::Interval,
        };
        types.declared().or_else(|| types.only().map(|kind| widest(kind).into()))
    }

    /// The type of an array with these elements.
    pub fn array(self) -> ColumnType {
        match self.levels {
            ..MAX_ARRAY_LEVELS => ColumnType { levels: self.levels + 1, ..self },
            _ => ColumnType { scalar: Scalar::Json, levels: 1 },
        }
    }

    /// The type without its limit on range, digits or length.
    pub fn unlimited(self) -> ColumnType {
        let scalar = match self.scalar {
            Scalar::SmallInt | Scalar::Integer => Scalar::BigInt,
            Scalar::Decimal { .. } => Scalar::Numeric,
            Scalar::VarChar(_) => Scalar::Text,
            Scalar::Char(_) => Scalar::Char(u32::MAX),
            other => other,
        };
        ColumnType { scalar, ..self }
    }

    /// Whether the type needs all digits of a number, instead of the nearest float.
    pub fn keeps_digits(self) -> bool {
        matches!(self.scalar.kind(), Type::Integer | Type::Decimal | Type::Text)
    }

    /// The type of an array's elements.
    pub fn element(self) -> Option<ColumnType> {
        self.vector_element().or(Some(ColumnType { levels: self.levels.checked_sub(1)?, ..self }))
    }
}

/// The element type in `INT[]`, `INT ARRAY` or `ARRAY<INT>`.
fn element_name(name: &str) -> Option<&str> {
    let in_brackets = || name.strip_suffix(']')?.trim_end().strip_suffix('[');
    let in_angles = || name.strip_prefix("ARRAY")?.trim_start().strip_prefix('<')?.strip_suffix('>');
    in_brackets().or_else(|| name.strip_suffix(" ARRAY")).or_else(in_angles)
}

impl Scalar {
    fn parse(text: &str) -> Result<Scalar, Fault> {
        if text.split_once('<').is_some_and(|(name, _)| matches!(name.trim(), "STRUCT" | "MAP")) {
            return Ok(Scalar::Json);
        }
        let (before, rest) = text.split_once('(').unwrap_or((text, ")"));
        let (numbers, after) = rest.split_once(')').unwrap_or(("?", ""));
        let name = format!("{} {}", before.trim(), after.trim());
        let Some((scalar, _)) = NAMES.iter().find(|(_, names)| names.contains(&name.trim())) else {
            let known = NAMES.map(|(_, names)| names[0]).join(", ");
            return Err(SqlState::UndefinedObject.fault(format!(
                "there is no type {text:.40}; the types are {known}, and arrays such as TEXT[]"
            )));
        };
        let invalid = || format!("{text:.40} has invalid numbers in its parentheses");
        let numbers = numbers.split_terminator(',').map(|number| number.trim().parse::<u32>());
        Ok(match (*scalar, &numbers.collect::<Result<Vec<_>, _>>().map_err(|_| invalid())?[..]) {
            (scalar, []) => scalar,
            (Scalar::Text, [length @ 1..=u32::MAX]) => Scalar::VarChar(*length),
            (Scalar::Char(_), [length @ 1..=u32::MAX]) => Scalar::Char(*length),
            (Scalar::Numeric, [precision]) => Scalar::decimal(*precision, 0)?,
            (Scalar::Numeric, [precision, scale]) => Scalar::decimal(*precision, *scale)?,
            (
                Scalar::Text | Scalar::Char(_) | Scalar::Boolean | Scalar::Uuid | Scalar::Json | Scalar::Date,
                _,
            ) => {
                return Err(invalid().into());
            }
            // A display width, or the precision of a float or a time. The column keeps all digits.
            (scalar, [_]) => scalar,
            _ => return Err(invalid().into()),
        })
    }

    /// A greater precision than a DECIMAL has is accepted, as in `DECIMAL(65, 2)`. A value that does not fit then
    /// fails.
    pub fn decimal(precision: u32, scale: u32) -> Result<Scalar, Fault> {
        match precision.min(MAX_DIGITS) {
            precision if precision > 0 && scale <= precision => {
                Ok(Scalar::Decimal { precision: precision as u8, scale: scale as u8 })
            }
            _ => Err(format!(
                "a DECIMAL needs a positive precision, and a scale of at most the precision and {MAX_DIGITS}"
            )
            .into()),
        }
    }

    /// See [`ColumnType::types`].
    pub fn types(self) -> Types {
        ColumnType::from(self).types()
    }

    pub fn kind(self) -> Type {
        match self {
            Scalar::Boolean => Type::Boolean,
            Scalar::SmallInt | Scalar::Integer | Scalar::BigInt => Type::Integer,
            Scalar::Real | Scalar::Double => Type::Float,
            Scalar::Numeric | Scalar::Decimal { .. } => Type::Decimal,
            Scalar::Text | Scalar::VarChar(_) | Scalar::Char(_) | Scalar::Uuid => Type::Text,
            Scalar::Json => Type::Json,
            Scalar::Bytes => Type::Bytes,
            Scalar::Date => Type::Date,
            Scalar::Time => Type::Time,
            Scalar::Timestamp | Scalar::TimestampTz => Type::Timestamp,
            Scalar::Interval => Type::Interval,
            Scalar::System(base) => base.held_as().kind(),
        }
    }
}

/// The canonical spelling. Schemas store it.
impl fmt::Display for ColumnType {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.scalar {
            Scalar::Decimal { precision, scale } => write!(out, "DECIMAL({precision},{scale})"),
            Scalar::VarChar(length) => write!(out, "VARCHAR({length})"),
            Scalar::Char(length) => write!(out, "CHAR({length})"),
            Scalar::System(base) => write!(out, "{}", ColumnType::from(base.held_as())),
            scalar => out.write_str(
                NAMES.iter().find(|(known, _)| *known == scalar).map_or("", |(_, names)| names[0]),
            ),
        }?;
        (0..self.levels).try_for_each(|_| out.write_str("[]"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_spelling_has_a_canonical_one() {
        for (text, canonical) in [
            ("int", "INTEGER"),
            ("numeric ( 12 , 2 )", "DECIMAL(12,2)"),
            ("DEC(5)", "DECIMAL(5,0)"),
            ("DECIMAL(65,2)", "DECIMAL(38,2)"),
            ("character  varying(20)", "VARCHAR(20)"),
            ("char", "CHAR(1)"),
            ("timestamp(3) with time zone", "TIMESTAMPTZ"),
            ("double", "DOUBLE PRECISION"),
            ("ARRAY<ARRAY<string>>", "TEXT[][]"),
            ("uuid [ ]", "UUID[]"),
            ("STRUCT<a INT, b ARRAY<INT>>", "JSON"),
        ] {
            let parsed = ColumnType::parse(text).unwrap();
            assert_eq!(parsed.to_string(), canonical);
            assert_eq!(ColumnType::parse(canonical), Ok(parsed));
            assert_eq!(ColumnType::of_types(parsed.types()), Some(parsed));
        }
        for text in ["", "MONEY", "VARCHAR(0)", "DECIMAL(2,3)", "INT(", "DATE(1)", "CHAR(x)", "INT[3]", "é("]
        {
            assert!(ColumnType::parse(text).is_err(), "{text}");
        }
        assert!(ColumnType::parse(&format!("INT{}", "[]".repeat(300))).is_err());
    }
}
