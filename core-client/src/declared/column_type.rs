//! The types of declared columns, and the other forms in which producers store their values.

use hstreamdb_proto::label::chrono::{DateTime, NaiveDate, NaiveTime, SubsecRound as _, Utc};

/// A smaller number is not a time in milliseconds, as in SQL.
const MIN_TIME_MS: f64 = 1e11;
/// The ways to write a time with a zone. One without is in UTC.
const TIME_FORMATS: [&str; 2] = ["%Y-%m-%dT%H:%M:%S%.f%#z", "%Y-%m-%dT%H:%M%#z"];

/// The type of a declared column.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
#[allow(missing_docs)]
pub enum ColumnType {
    Boolean,
    SmallInt,
    Integer,
    BigInt,
    Float,
    /// With its precision and scale.
    Decimal(u8, i8),
    /// A decimal whose values have their own scales.
    Numeric,
    Text,
    Bytes,
    Date,
    Time,
    Timestamp,
    Interval,
    /// Any value. It also stands for a type that this client does not know.
    Json,
    Array(Box<ColumnType>),
}

/// A stored scalar that does not have the type of its column.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Stored<'a> {
    /// A boolean.
    Bool(bool),
    /// The digits of a number, without an exponent.
    Number(&'a str),
    /// A string, or the text of a date or a time.
    Text(&'a str),
}

/// The value that SQL reads for a [`Stored`] one.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Coerced {
    /// A boolean.
    Bool(bool),
    /// The digits of a number.
    Number(String),
    /// A string, or a time in ISO 8601.
    Text(String),
}

impl ColumnType {
    /// Reads the spelling that `DESCRIBE` returns.
    pub(super) fn parse(text: &str) -> ColumnType {
        // Arrays have few levels. The bound protects the stack from a faulty server.
        if let Some(element) = text.strip_suffix("[]").filter(|element| element.len() < 64) {
            return ColumnType::Array(Box::new(ColumnType::parse(element)));
        }
        let (name, numbers) =
            text.strip_suffix(')').and_then(|text| text.split_once('(')).unwrap_or((text, ""));
        let decimal = |(precision, scale): (&str, &str)| {
            Some(ColumnType::Decimal(precision.parse().ok()?, scale.parse().ok()?))
        };
        match name {
            "BOOLEAN" => ColumnType::Boolean,
            "SMALLINT" => ColumnType::SmallInt,
            "INTEGER" => ColumnType::Integer,
            "BIGINT" => ColumnType::BigInt,
            "REAL" | "DOUBLE PRECISION" => ColumnType::Float,
            "DECIMAL" => numbers.split_once(',').and_then(decimal).unwrap_or(ColumnType::Numeric),
            "TEXT" | "VARCHAR" | "CHAR" | "UUID" => ColumnType::Text,
            "BYTEA" => ColumnType::Bytes,
            "DATE" => ColumnType::Date,
            "TIME" => ColumnType::Time,
            "TIMESTAMP" | "TIMESTAMPTZ" => ColumnType::Timestamp,
            "INTERVAL" => ColumnType::Interval,
            _ => ColumnType::Json,
        }
    }

    /// Converts the common forms that SQL accepts for this type. The caller still checks the range of a number.
    pub fn coerce(&self, stored: Stored<'_>) -> Option<Coerced> {
        let text = match stored {
            Stored::Bool(truth) => {
                return (*self == ColumnType::Text).then(|| Coerced::Text(truth.to_string()));
            }
            Stored::Text(text) if *self != ColumnType::Text => text.trim_ascii(),
            Stored::Number(text) | Stored::Text(text) => text,
        };
        Some(match self {
            ColumnType::Boolean => Coerced::Bool(boolean(text)?),
            ColumnType::SmallInt | ColumnType::Integer | ColumnType::BigInt | ColumnType::Float => {
                Coerced::Number(text.strip_prefix('+').unwrap_or(text).to_owned())
            }
            ColumnType::Decimal(_, scale) => Coerced::Number(rounded(text, usize::try_from(*scale).ok()?)?),
            ColumnType::Text => Coerced::Text(text.to_owned()),
            ColumnType::Date | ColumnType::Timestamp => {
                Coerced::Text(instant(text)?.trunc_subsecs(6).to_rfc3339())
            }
            ColumnType::Time => Coerced::Text(text.parse::<NaiveTime>().ok()?.trunc_subsecs(6).to_string()),
            _ => return None,
        })
    }
}

fn boolean(text: &str) -> Option<bool> {
    match text.to_ascii_lowercase().as_str() {
        "true" | "t" | "yes" | "y" | "on" | "1" => Some(true),
        "false" | "f" | "no" | "n" | "off" | "0" => Some(false),
        _ => None,
    }
}

/// Rounds half away from zero. The result has an exponent.
fn rounded(text: &str, scale: usize) -> Option<String> {
    let (sign, unsigned) = text.strip_prefix('-').map_or(("", text), |unsigned| ("-", unsigned));
    let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
    if !fraction.bytes().all(|digit| digit.is_ascii_digit()) || whole.len() + fraction.len() == 0 {
        return None;
    }
    let units: u128 = format!("{whole}{fraction:0<scale$.scale$}").parse().ok()?;
    let rounds_up = fraction.as_bytes().get(scale).is_some_and(|digit| *digit >= b'5');
    Some(format!("{sign}{}e-{scale}", units.checked_add(rounds_up.into())?))
}

fn instant(text: &str) -> Option<DateTime<Utc>> {
    if let Ok(ms) = text.parse::<f64>() {
        let is_time = ms.is_finite() && (ms == 0.0 || ms.abs() >= MIN_TIME_MS);
        return DateTime::from_timestamp_micros((ms * 1000.0).round() as i64).filter(|_| is_time);
    }
    if let Ok(date) = text.parse::<NaiveDate>() {
        return Some(date.and_time(NaiveTime::MIN).and_utc());
    }
    let text = text.replacen(' ', "T", 1);
    let parse =
        |text: &str| TIME_FORMATS.iter().find_map(|format| DateTime::parse_from_str(text, format).ok());
    parse(&text).or_else(|| parse(&format!("{text}Z"))).map(|time| time.to_utc())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_in_other_forms_are_converted_or_refused() {
        let number = |text: &str| Some(Coerced::Number(text.to_owned()));
        let text = |text: &str| Some(Coerced::Text(text.to_owned()));
        for (name, stored, expected) in [
            ("DECIMAL(5,2)", Stored::Number("-1.005"), number("-101e-2")),
            ("DECIMAL(5,2)", Stored::Text(" 12.5"), number("1250e-2")),
            ("DECIMAL(5,0)", Stored::Number("2.4"), number("2e-0")),
            ("DECIMAL(5,2)", Stored::Text("1.5ü"), None),
            ("DECIMAL(5,2)", Stored::Text(""), None),
            ("VARCHAR(9)", Stored::Number("10115"), text("10115")),
            ("BOOLEAN", Stored::Text("Off"), Some(Coerced::Bool(false))),
            ("BOOLEAN", Stored::Number("2"), None),
            ("BIGINT", Stored::Bool(true), None),
            ("TIMESTAMP", Stored::Number("1705312800500"), text("2024-01-15T10:00:00.500+00:00")),
            ("TIMESTAMP", Stored::Number("1705312800"), None),
            ("TIMESTAMP", Stored::Text("2024-01-15 10:00"), text("2024-01-15T10:00:00+00:00")),
            ("TIMESTAMPTZ", Stored::Text("2024-01-15 12:00:00+02"), text("2024-01-15T10:00:00+00:00")),
        ] {
            assert_eq!(ColumnType::parse(name).coerce(stored), expected, "{name} {stored:?}");
        }
    }
}
