//! Converts JSON values to the text that the server parses by column type.

use crate::{json, schema::ColumnKind};
use chrono::NaiveDate;
use std::{borrow::Cow, fmt::Write as _};

/// The limit of PostgreSQL for the dimensions of an array.
const MAX_DIMENSIONS: u8 = 6;

/// The category of a column's type, which determines the encoding.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ColumnType {
    /// `json` and `jsonb` take JSON text unchanged, so a string keeps its quotes.
    Json,
    /// `bigint`, which needs `numeric` for a larger or fractional number.
    Bigint,
    /// Smaller integers. They are never widened, because this destination did not create them.
    Integer,
    Numeric,
    /// `numeric` with a precision and a scale, to which the server would round.
    Decimal(i16, i16),
    /// `double precision` for a field that is declared as a decimal.
    ExactDouble,
    Boolean,
    /// `date` for a field that is declared as a timestamp. The server would drop the time of day.
    Midnight,
    /// Dates and times.
    Time,
    /// `interval` and `double precision`. The server validates the value's text.
    Scalar,
    /// `bytea` for a field that is declared as Base64.
    Bytes,
    /// Any other type. The value's text is passed as it is.
    Other,
}

/// The reason why a value does not fit its column.
#[derive(Debug, PartialEq, Eq)]
pub enum ConversionError {
    /// The number fits once the column is `numeric`.
    TooLarge,
    /// The value fits once the column is a timestamp.
    HasTime,
    /// The column is of another type.
    Type,
}

impl ColumnType {
    /// Categorises a type name as `format_type` returns it, for a field of the given kind.
    pub fn of(sql: &str, kind: ColumnKind) -> ColumnType {
        match sql {
            "bytea" if kind == ColumnKind::Bytes => ColumnType::Bytes,
            "double precision" if matches!(kind, ColumnKind::Decimal(..)) => ColumnType::ExactDouble,
            "date" if matches!(kind, ColumnKind::Timestamp | ColumnKind::LocalTimestamp) => {
                ColumnType::Midnight
            }
            "interval" | "double precision" => ColumnType::Scalar,
            "json" | "jsonb" => ColumnType::Json,
            "bigint" => ColumnType::Bigint,
            "integer" | "smallint" => ColumnType::Integer,
            "boolean" => ColumnType::Boolean,
            "date" => ColumnType::Time,
            _ if sql.starts_with("numeric") => ColumnType::decimal(sql).unwrap_or(ColumnType::Numeric),
            _ if sql.starts_with("time") => ColumnType::Time,
            _ => ColumnType::Other,
        }
    }

    /// Lets the server round, as a user who chose the column's type expects.
    pub fn rounding(self) -> ColumnType {
        match self {
            ColumnType::Decimal(..) => ColumnType::Numeric,
            ColumnType::ExactDouble => ColumnType::Scalar,
            ColumnType::Midnight => ColumnType::Time,
            other => other,
        }
    }

    fn decimal(sql: &str) -> Option<ColumnType> {
        let (precision, scale) = sql.strip_prefix("numeric(")?.strip_suffix(')')?.split_once(',')?;
        Some(ColumnType::Decimal(precision.parse().ok()?, scale.parse().ok()?))
    }

    /// Appends a JSON array as an array of this type. A string is taken as PostgreSQL's own notation.
    pub fn push_array(
        self,
        row: &mut String,
        value: &str,
        replaced: &mut u64,
    ) -> Result<(), ConversionError> {
        if value.starts_with('"') {
            return ColumnType::Other.push(row, value, replaced);
        }
        self.push_elements(row, value, MAX_DIMENSIONS, replaced).ok_or(ConversionError::Type)
    }

    fn push_elements(self, row: &mut String, array: &str, dimensions: u8, replaced: &mut u64) -> Option<()> {
        let mut text = String::new();
        row.push('{');
        for (index, element) in json::elements(array).ok()?.into_iter().enumerate() {
            if index > 0 {
                row.push(',');
            }
            if element == "null" {
                row.push_str("NULL");
            } else if element.starts_with('[') && self != ColumnType::Json {
                self.push_elements(row, element, Some(dimensions - 1).filter(|left| *left > 0)?, replaced)?;
            } else {
                text.clear();
                self.push(&mut text, element, replaced).ok()?;
                row.push('"');
                for character in text.chars() {
                    if matches!(character, '"' | '\\') {
                        row.push('\\');
                    }
                    row.push(character);
                }
                row.push('"');
            }
        }
        row.push('}');
        Some(())
    }

    /// Appends a value, given as JSON text. `replaced` counts characters that the server cannot store.
    pub fn push(self, row: &mut String, value: &str, replaced: &mut u64) -> Result<(), ConversionError> {
        if self == ColumnType::Json {
            row.push_str(&json::storable(value, replaced));
            return Ok(());
        }
        if self == ColumnType::Bytes {
            let bytes = json::bytes(value).ok_or(ConversionError::Type)?;
            row.push_str(r"\x");
            // Writing to a String cannot fail.
            let _ = bytes.iter().try_for_each(|byte| write!(row, "{byte:02x}"));
            return Ok(());
        }
        let first = value.as_bytes().first().copied().unwrap_or_default();
        let text = if first == b'"' { json::text(value, replaced) } else { json::storable(value, replaced) };
        let number = || text.parse::<f64>().is_ok();
        // NaN and the infinities have none.
        let has_digits = || text.bytes().any(|byte| byte.is_ascii_digit());
        let integer = || match text.parse::<i64>() {
            Ok(_) => Some(Cow::Borrowed(&*text)),
            Err(_) => json::integer(&text).filter(|integer| integer.parse::<i64>().is_ok()),
        };
        let is_time = matches!(self, ColumnType::Time | ColumnType::Midnight);
        let distant = is_time.then(|| distant_date(&text)).flatten();
        let text = match self {
            ColumnType::Bigint | ColumnType::Integer => match integer() {
                Some(integer) => integer,
                None if self == ColumnType::Bigint && number() => return Err(ConversionError::TooLarge),
                None => return Err(ConversionError::Type),
            },
            ColumnType::Numeric | ColumnType::Decimal(..) if !number() => return Err(ConversionError::Type),
            ColumnType::Decimal(precision, scale)
                if has_digits() && !json::fits_decimal(&text, precision, scale) =>
            {
                return Err(ConversionError::TooLarge);
            }
            ColumnType::ExactDouble if number() && has_digits() && json::exact_double(&text).is_none() => {
                return Err(ConversionError::TooLarge);
            }
            ColumnType::Boolean if !matches!(&*text, "true" | "false") => return Err(ConversionError::Type),
            ColumnType::Time | ColumnType::Midnight
                if text.trim_start_matches('-').eq_ignore_ascii_case("infinity") =>
            {
                Cow::Borrowed(&*text)
            }
            // Reject "now", "tomorrow" and plain numbers, which the server would accept as dates.
            ColumnType::Time | ColumnType::Midnight
                if first != b'"'
                    || (distant.is_none() && !text.starts_with(|first: char| first.is_ascii_digit())) =>
            {
                return Err(ConversionError::Type);
            }
            ColumnType::Midnight if has_time_of_day(&text) => return Err(ConversionError::HasTime),
            ColumnType::Time | ColumnType::Midnight => distant.map_or(Cow::Borrowed(&*text), Cow::Owned),
            _ => Cow::Borrowed(&*text),
        };
        row.push_str(&text);
        Ok(())
    }
}

/// Rewrites an ISO 8601 date or timestamp outside the years 1 to 9999, which PostgreSQL spells differently: `+12026`
/// has no sign, and `-0043` is 44 BC. Returns `None` for any other text.
pub fn distant_date(text: &str) -> Option<String> {
    let (sign, unsigned) = text.split_at(usize::from(text.starts_with(['+', '-'])));
    if sign.is_empty() && !text.starts_with("0000-") {
        return None;
    }
    let (year, rest) = unsigned.split_once('-')?;
    if year.len() < 4 || !year.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let year: i32 = year.parse().ok()?;
    if sign == "+" && year > 0 {
        return Some(unsigned.to_owned());
    }
    // MySQL's zero dates are no dates, and must keep their text.
    NaiveDate::from_ymd_opt(-year, rest.get(..2)?.parse().ok()?, rest.get(3..5)?.parse().ok()?)?;
    Some(format!("{:04}-{rest} BC", year + 1))
}

/// Whether a date is followed by a time or an offset that is not zero.
fn has_time_of_day(text: &str) -> bool {
    text.split_once(['T', ' ']).is_some_and(|(_, time)| time.bytes().any(|byte| matches!(byte, b'1'..=b'9')))
}

/// Appends text in the format of COPY.
pub fn escape(row: &mut Vec<u8>, text: &str) {
    let mut rest = text.as_bytes();
    while let Some(at) = rest.iter().position(|byte| matches!(byte, b'\\' | b'\n' | b'\r' | b'\t')) {
        row.extend_from_slice(&rest[..at]);
        row.extend_from_slice(match rest[at] {
            b'\n' => b"\\n",
            b'\r' => b"\\r",
            b'\t' => b"\\t",
            _ => b"\\\\",
        });
        rest = &rest[at + 1..];
    }
    row.extend_from_slice(rest);
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::{collection::vec, prelude::*, sample::select, test_runner::RngSeed};
    use serde_json::Value;

    /// Converts a value and escapes it for COPY.
    fn encoded(to: ColumnType, value: &str) -> Result<Vec<u8>, ConversionError> {
        let (mut text, mut row) = (String::new(), Vec::new());
        to.push(&mut text, value, &mut 0)?;
        escape(&mut row, &text);
        Ok(row)
    }

    #[test]
    fn arrays_are_converted_by_their_elements() {
        let push = |to: ColumnType, value: &str| {
            let mut row = String::new();
            to.push_array(&mut row, value, &mut 0).ok().map(|()| row)
        };
        assert_eq!(
            push(ColumnType::Other, r#"["a\"\\", null, "NULL"]"#).unwrap(),
            r#"{"a\"\\",NULL,"NULL"}"#
        );
        assert_eq!(push(ColumnType::Integer, "[[1, 2.0], [3, 4]]").unwrap(), r#"{{"1","2"},{"3","4"}}"#);
        assert_eq!(push(ColumnType::Json, r#"[[1],"a"]"#).unwrap(), r#"{"[1]","\"a\""}"#);
        for other in ["[1.5]", "7", "{}", "[[[[[[[1]]]]]]]"] {
            assert_eq!(push(ColumnType::Bigint, other), None, "{other}");
        }
    }

    #[test]
    fn values_are_converted_to_their_column_type() {
        let push = |sql: &str, value: &str| {
            encoded(ColumnType::of(sql, ColumnKind::Text), value).map(|row| String::from_utf8(row).unwrap())
        };
        let row = |text: &str| Ok(text.to_owned());
        assert_eq!(push("text", r#""a\tb\\N\n""#), row(r"a\tb\\N\n"));
        assert_eq!(push("text", r#""\\N""#), row(r"\\N"), "no null");
        assert_eq!(push("text", "1.2500"), row("1.2500"));
        assert_eq!(push("text", r#"{"a": "\n"}"#), row(r#"{"a": "\\n"}"#));
        assert_eq!(push("jsonb", r#""a""#), row(r#""a""#));
        assert_eq!(push("numeric", "1.2500"), row("1.2500"));
        assert_eq!(push("bigint", "9223372036854775807"), row("9223372036854775807"));
        assert_eq!(push("bigint", "9223372036854775808"), Err(ConversionError::TooLarge));
        assert_eq!(push("bigint", "1.5"), Err(ConversionError::TooLarge));
        assert_eq!(push("bigint", "5.0"), row("5"));
        assert_eq!(push("integer", "1.5"), Err(ConversionError::Type));
        assert_eq!(
            push("timestamp with time zone", r#""2024-01-02T03:04:05Z""#),
            row("2024-01-02T03:04:05Z")
        );
        assert_eq!(push("timestamp with time zone", r#""now""#), Err(ConversionError::Type));
        assert_eq!(push("date", "20240102"), Err(ConversionError::Type));
        assert_eq!(push("boolean", "true"), row("true"));
        assert_eq!(push("boolean", "1"), Err(ConversionError::Type));
        assert_eq!(push("bigint", r#""17""#), row("17"));
        for word in [r#""seventeen""#, r#""error""#, r#""E5""#, r#"".""#] {
            assert_eq!(push("bigint", word), Err(ConversionError::Type), "{word}");
        }
        assert_eq!(push("numeric(10,2)", "true"), Err(ConversionError::Type));
        for fitting in ["9999.99", "-0.10000", "0", "0e9", "12345e-2", "1e3"] {
            assert_eq!(push("numeric(6,2)", fitting), row(fitting));
        }
        for other in ["1.2345", "0.0049", "10000", "1e4", "1e-3"] {
            assert_eq!(push("numeric(6,2)", other), Err(ConversionError::TooLarge), "{other}");
        }
        assert_eq!(push("numeric(6,2)", r#""NaN""#), row("NaN"));
        assert_eq!(push("date", r#""-Infinity""#), row("-Infinity"));
        assert_eq!(push("date", r#""0000-02-29""#), row("0001-02-29 BC"));
        assert_eq!(push("date", r#""0000-00-00""#), row("0000-00-00"));
        for other in [r#""-12:30:00""#, r#""+1-01-01""#, r#""-0043-ü""#, r#""-""#] {
            assert_eq!(push("date", other), Err(ConversionError::Type), "{other}");
        }
    }

    /// Decodes a COPY value as the server does. `None` is NULL.
    fn copied(value: &[u8]) -> Option<String> {
        assert!(!value.iter().any(|byte| matches!(byte, b'\t' | b'\n' | b'\r')), "it would end the value");
        if value == b"\\N" {
            return None;
        }
        let text = std::str::from_utf8(value).unwrap();
        let mut characters = text.chars();
        let mut read = String::new();
        while let Some(character) = characters.next() {
            read.push(match character {
                '\\' => match characters.next() {
                    Some('n') => '\n',
                    Some('r') => '\r',
                    Some('t') => '\t',
                    Some('\\') => '\\',
                    other => panic!("{other:?} behind a backslash"),
                },
                character => character,
            });
        }
        Some(read)
    }

    fn json() -> impl Strategy<Value = Value> {
        let character = prop_oneof![
            proptest::char::range('\u{1}', char::MAX),
            select(vec!['\\', 'N', 'n', '\t', '\n', '\r', '"', '1', '-'])
        ];
        let text = vec(character, 0..8).prop_map(String::from_iter);
        let number = prop_oneof![any::<i64>().prop_map(Value::from), (-1e300..1e300).prop_map(Value::from)];
        let simple = prop_oneof![
            text.clone().prop_map(Value::from),
            number,
            any::<bool>().prop_map(Value::from),
            select(vec!["now", "2024-01-02", "17", "1.5", "1e3", "true", "NaN", "\\N", ""])
                .prop_map(Value::from),
        ];
        simple.prop_recursive(2, 6, 3, move |inner| {
            prop_oneof![
                vec(inner.clone(), 0..3).prop_map(Value::from),
                vec((text.clone(), inner), 0..3)
                    .prop_map(|members| Value::Object(members.into_iter().collect())),
            ]
        })
    }

    proptest! {
        #![proptest_config(ProptestConfig {
            cases: 1000,
            rng_seed: RngSeed::Fixed(hstream_testkit::sample::seed()),
            failure_persistence: None,
            ..ProptestConfig::default()
        })]

        #[test]
        fn copy_encoding_preserves_values(value in json()) {
            let json = value.to_string();
            let push = |to: ColumnType| {
                encoded(to, &json).map(|row| copied(&row).expect("a value is no NULL"))
            };
            let text = push(ColumnType::Other).unwrap();
            prop_assert_eq!(&text, value.as_str().unwrap_or(&json));
            prop_assert_eq!(&push(ColumnType::Json).unwrap(), &json);
            for to in [ColumnType::Bigint, ColumnType::Integer] {
                match push(to) {
                    Ok(integer) => {
                        let integer: i64 = integer.parse().unwrap();
                        prop_assert!(text.parse() == Ok(integer) || text.parse() == Ok(integer as f64), "{}", text);
                    }
                    Err(ConversionError::TooLarge) => prop_assert!(to == ColumnType::Bigint && text.parse::<f64>().is_ok()),
                    Err(ConversionError::Type | ConversionError::HasTime) => prop_assert!(text.parse::<i64>().is_err()),
                }
            }
            // If the column accepts the value, its text is unchanged.
            for to in [ColumnType::Numeric, ColumnType::Boolean, ColumnType::Time] {
                prop_assert!(push(to).is_err() || push(to).as_ref() == Ok(&text));
            }
        }
    }
}
