//! The columns of a table, and their types.

use crate::catalog;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::ops::Not;

/// The digits of the largest unsigned 64-bit integer.
const UNSIGNED_PRECISION: u16 = 20;
/// No `VARCHAR` is longer.
const MAX_ROW_BYTES: usize = 0xffff;
const MAX_CHARACTER_BYTES: usize = 4;

/// A column as the server describes it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Column {
    pub name: String,
    /// For example `int unsigned` or `enum('a','b')`.
    #[serde(rename = "type")]
    pub declared: String,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub charset: String,
    /// It is `NOT NULL`.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub is_required: bool,
    /// It is `AUTO_INCREMENT`.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub is_numbered: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Kind {
    Integer {
        bytes: usize,
        is_unsigned: bool,
    },
    Decimal {
        precision: u8,
        scale: u8,
    },
    Float,
    Double,
    /// With the number of bits.
    Bit(u8),
    Year,
    Date,
    /// These three have the number of fractional digits.
    Time(u8),
    DateTime(u8),
    Timestamp(u8),
    Text,
    /// `BINARY(n)` is padded to `n` bytes.
    Bytes {
        padded_to: usize,
    },
    Enum(Vec<String>),
    Set(Vec<String>),
    Json,
    Uuid,
    Inet4,
    Inet6,
}

/// The length limit of a string type.
enum Capacity {
    Characters(usize),
    Bytes(usize),
}

impl Column {
    /// Returns the type, or the reason why it cannot be captured.
    pub fn kind(&self) -> Result<Kind, String> {
        let declared = self.declared.as_str();
        let (first, second) = self.arguments();
        let small =
            |argument: Option<usize>| argument.and_then(|argument| u8::try_from(argument).ok()).unwrap_or(0);
        let integer = |bytes| Kind::Integer { bytes, is_unsigned: declared.contains("unsigned") };
        Ok(match self.base() {
            "enum" => Kind::Enum(labels(declared)),
            "set" => Kind::Set(labels(declared)),
            _ if declared.contains("COMPRESSED") => {
                return Err("is COMPRESSED; remove that attribute".to_owned());
            }
            _ if declared.contains("/*") => {
                return Err("has an obsolete storage format; convert it with ALTER TABLE … FORCE".to_owned());
            }
            "tinyint" => integer(1),
            "smallint" => integer(2),
            "mediumint" => integer(3),
            "int" => integer(4),
            "bigint" => integer(8),
            "decimal" => Kind::Decimal { precision: small(first), scale: small(second) },
            "float" => Kind::Float,
            "double" => Kind::Double,
            "bit" => Kind::Bit(small(first)),
            "year" if first != Some(2) => Kind::Year,
            "date" => Kind::Date,
            "time" => Kind::Time(small(first)),
            "datetime" => Kind::DateTime(small(first)),
            "timestamp" => Kind::Timestamp(small(first)),
            "char" | "varchar" | "tinytext" | "text" | "mediumtext" | "longtext" => {
                if self.charset.is_empty() || !self.charset.bytes().all(|byte| byte.is_ascii_alphanumeric()) {
                    return Err("has an unknown character set; convert it to utf8mb4".to_owned());
                }
                Kind::Text
            }
            "binary" => Kind::Bytes { padded_to: small(first).into() },
            "varbinary" | "tinyblob" | "blob" | "mediumblob" | "longblob" | "vector" | "geometry"
            | "point" | "linestring" | "polygon" | "multipoint" | "multilinestring" | "multipolygon"
            | "geomcollection" | "geometrycollection" => Kind::Bytes { padded_to: 0 },
            "json" => Kind::Json,
            "uuid" => Kind::Uuid,
            "inet4" => Kind::Inet4,
            "inet6" => Kind::Inet6,
            _ => return Err(format!("has the unsupported type {declared}; change its type")),
        })
    }

    /// Returns whether an `ALTER TABLE` from `old` to this column leaves all values as they are.
    pub fn keeps_values_of(&self, old: &Column) -> bool {
        let (Ok(kind), Ok(old_kind)) = (self.kind(), old.kind()) else { return false };
        match (kind, old_kind) {
            // The server replaces NULL unless it is in strict mode, and numbers the rows that have 0.
            _ if (self.is_required && !old.is_required) || (self.is_numbered && !old.is_numbered) => false,
            _ if self.declared == old.declared && self.charset == old.charset => true,
            (
                Kind::Integer { bytes, is_unsigned },
                Kind::Integer { bytes: old_bytes, is_unsigned: was_unsigned },
            ) => (bytes >= old_bytes && is_unsigned == was_unsigned) || (bytes > old_bytes && was_unsigned),
            (Kind::Enum(labels), Kind::Enum(old)) => old.iter().all(|label| labels.contains(label)),
            (Kind::Set(labels), Kind::Set(old)) => labels.starts_with(&old),
            (Kind::Text, Kind::Text) | (Kind::Bytes { padded_to: 0 }, Kind::Bytes { .. }) => {
                self.holds_strings_of(old)
            }
            (
                Kind::Decimal { precision, scale },
                Kind::Decimal { precision: old_precision, scale: old_scale },
            ) => {
                let loses_sign = self.declared.contains("unsigned") && !old.declared.contains("unsigned");
                precision >= old_precision && scale == old_scale && !loses_sign
            }
            (Kind::Bit(bits), Kind::Bit(old_bits)) => bits >= old_bits,
            // Their arguments round the values.
            (Kind::Float | Kind::Double, _) => false,
            (kind, old_kind) => kind == old_kind,
        }
    }

    fn holds_strings_of(&self, old: &Column) -> bool {
        // `utf8` is the older name of `utf8mb3`.
        let is_same_set = self.charset.trim_end_matches("mb3") == old.charset.trim_end_matches("mb3");
        let loses_spaces = self.base() == "char" && old.base() != "char";
        if loses_spaces || !(is_same_set || self.charset == "utf8mb4") {
            return false;
        }
        let keeps_bytes = is_same_set || old.charset.starts_with("utf8");
        match (self.capacity(), old.capacity()) {
            (Some(Capacity::Characters(new)), Some(Capacity::Characters(old) | Capacity::Bytes(old))) => {
                new >= old
            }
            (Some(Capacity::Bytes(new)), Some(Capacity::Bytes(old))) if keeps_bytes => new >= old,
            (Some(Capacity::Bytes(MAX_ROW_BYTES..)), Some(Capacity::Characters(_))) if keeps_bytes => true,
            (Some(Capacity::Bytes(new)), Some(Capacity::Characters(old) | Capacity::Bytes(old))) => {
                new >= old.saturating_mul(MAX_CHARACTER_BYTES)
            }
            _ => false,
        }
    }

    fn capacity(&self) -> Option<Capacity> {
        Some(match self.base() {
            "char" | "varchar" | "binary" | "varbinary" => Capacity::Characters(self.arguments().0?),
            "tinytext" | "tinyblob" => Capacity::Bytes(0xff),
            "text" | "blob" => Capacity::Bytes(0xffff),
            "mediumtext" | "mediumblob" => Capacity::Bytes(0xff_ffff),
            "longtext" | "longblob" => Capacity::Bytes(usize::MAX),
            _ => return None,
        })
    }

    /// Returns the type's name without arguments and attributes.
    pub fn base(&self) -> &str {
        self.declared.split(['(', ' ']).next().unwrap_or_default()
    }

    fn arguments(&self) -> (Option<usize>, Option<usize>) {
        let mut numbers = self.declared.split(['(', ',', ')']).skip(1).map(|number| number.parse().ok());
        (numbers.next().flatten(), numbers.next().flatten())
    }
}

impl Kind {
    /// Returns the JSON Schema of the values.
    pub fn schema(&self) -> Value {
        let string = ["null", "string"];
        let number = ["null", "number"];
        let time = |format: &str, kind: &str| json!({"type": string, "format": format, "airbyte_type": kind});
        match self {
            Kind::Integer { bytes: 8, is_unsigned: true } | Kind::Bit(64) => {
                catalog::decimal_column(UNSIGNED_PRECISION, 0)
            }
            Kind::Decimal { precision, scale } => {
                catalog::decimal_column((*precision).into(), (*scale).into())
            }
            Kind::Integer { .. } | Kind::Bit(_) | Kind::Year => json!({"type": ["null", "integer"]}),
            Kind::Float | Kind::Double => json!({"type": number, "hstream_type": "float"}),
            Kind::Date => json!({"type": string, "format": "date"}),
            Kind::Time(_) => time("time", "time_without_timezone"),
            Kind::DateTime(_) => time("date-time", "timestamp_without_timezone"),
            Kind::Timestamp(_) => time("date-time", "timestamp_with_timezone"),
            Kind::Bytes { .. } => {
                json!({"type": string, "contentEncoding": "base64", "hstream_type": "bytea"})
            }
            Kind::Json => catalog::json_column(),
            Kind::Text | Kind::Enum(_) | Kind::Set(_) | Kind::Uuid | Kind::Inet4 | Kind::Inet6 => {
                json!({"type": string})
            }
        }
    }
}

/// Returns the labels in a type such as `enum('a','it''s')`.
fn labels(declared: &str) -> Vec<String> {
    let mut labels = Vec::new();
    let mut characters = declared.chars().peekable();
    while characters.any(|character| character == '\'') {
        let mut label = String::new();
        while let Some(character) = characters.next() {
            label.push(match character {
                '\'' if characters.next_if_eq(&'\'').is_none() => break,
                '\\' => match characters.next() {
                    Some('0') => '\0',
                    Some('n') => '\n',
                    Some('r') => '\r',
                    escaped => escaped.unwrap_or('\\'),
                },
                other => other,
            });
        }
        labels.push(label);
    }
    labels
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_widening_keeps_values() {
        let column = |declared: &str| Column {
            name: "c".into(),
            declared: declared.into(),
            charset: "utf8mb4".into(),
            ..Column::default()
        };
        for (narrow, wide) in [
            ("int unsigned", "bigint"),
            ("int(11)", "bigint(20)"),
            ("varchar(5)", "varchar(50)"),
            ("varchar(200)", "text"),
            ("char(5)", "varchar(5)"),
            ("text", "mediumtext"),
            ("varbinary(9)", "blob"),
            ("decimal(5,2)", "decimal(9,2)"),
            ("enum('a')", "enum('a','b')"),
        ] {
            assert!(column(wide).keeps_values_of(&column(narrow)), "{narrow}");
            assert!(!column(narrow).keeps_values_of(&column(wide)), "{wide}");
        }
        for (old, new) in [
            ("int", "bigint unsigned"),
            ("binary(2)", "binary(3)"),
            ("varchar(200)", "tinytext"),
            ("text", "blob"),
            ("varchar(5)", "char(5)"),
            ("decimal(5,2)", "decimal(9,1)"),
            ("datetime(3)", "datetime"),
        ] {
            assert!(!column(new).keeps_values_of(&column(old)), "{old}");
        }
        let plain = column("date");
        for strict in
            [Column { is_required: true, ..plain.clone() }, Column { is_numbered: true, ..plain.clone() }]
        {
            assert!(plain.keeps_values_of(&strict) && strict.keeps_values_of(&strict), "{strict:?}");
            assert!(!strict.keeps_values_of(&plain), "{strict:?}");
        }
    }
}
