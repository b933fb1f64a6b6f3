//! Validates the parameters that a binding has converted from the values of its language.

use super::Parameters;
use crate::{
    error::{Error, ErrorKind, Result},
    field_path::FieldPath,
};
use hstreamdb_proto::label::{
    SqlValue,
    name::{DECIMAL, INTEGER},
};

/// Maximum nesting of arrays and objects in a parameter. Bindings enforce it, which also ends a cycle.
pub const MAX_PARAMETER_DEPTH: usize = 30;
/// A `DECIMAL` has a coefficient of 96 bits and at most this many digits after the point.
const MAX_SCALE: u32 = 28;
const MAX_COEFFICIENT: u128 = (1 << 96) - 1;

/// A converted value, or the position of the part that has no SQL type and the reason.
pub type Converted = Result<SqlValue, (FieldPath, String)>;

/// Creates the values for `$1` or `?`.
///
/// # Errors
/// `InvalidArgument`, with the name of the first parameter that was not converted or that SQL would change.
pub fn positional_parameters(values: impl IntoIterator<Item = Converted>) -> Result<Parameters> {
    let values = values.into_iter().zip(1_u64..).map(|(value, number)| checked(&number.to_string(), value));
    values.collect::<Result<Vec<_>>>().map(Parameters::positional)
}

/// Creates the values for `$name` or `:name`.
///
/// # Errors
/// As for [`positional_parameters`].
pub fn named_parameters(values: impl IntoIterator<Item = (String, Converted)>) -> Result<Parameters> {
    let values = values.into_iter().map(|(name, value)| checked(&name, value).map(|value| (name, value)));
    values.collect::<Result<Vec<_>>>().map(Parameters::named)
}

/// Converts the digits of an integer. Beyond 64 bits it becomes a `DECIMAL`.
///
/// # Errors
/// As for [`decimal_parameter`].
pub fn integer_parameter(digits: &str) -> Converted {
    digits.parse().map(SqlValue::Integer).or_else(|_| decimal_parameter(digits))
}

/// Converts decimal digits with an optional exponent.
///
/// # Errors
/// The text is not a finite number, or a `DECIMAL` cannot hold it exactly.
pub fn decimal_parameter(text: &str) -> Converted {
    let reason = "a DECIMAL is a finite number of up to 28 digits; round it, or pass it as a string";
    plain_digits(text).map(SqlValue::Decimal).ok_or_else(|| (FieldPath::default(), reason.to_owned()))
}

fn plain_digits(text: &str) -> Option<String> {
    let (number, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let (sign, number) = number.strip_prefix('-').map_or(("", number), |unsigned| ("-", unsigned));
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let scale = i64::try_from(fraction.len()).ok()? - i64::from(exponent.parse::<i32>().ok()?);
    let factor = 10_u128.checked_pow((-scale).max(0).try_into().ok()?)?;
    let coefficient = format!("{whole}{fraction}").parse::<u128>().ok()?.checked_mul(factor)?;
    let scale = u32::try_from(scale.max(0)).ok().filter(|scale| *scale <= MAX_SCALE)?;
    let (unit, width) = (10_u128.pow(scale), scale as usize);
    (coefficient <= MAX_COEFFICIENT).then(|| match scale {
        0 => format!("{sign}{coefficient}"),
        _ => format!("{sign}{}.{:0width$}", coefficient / unit, coefficient % unit),
    })
}

fn checked(name: &str, value: Converted) -> Result<SqlValue> {
    value.and_then(|value| check(&value).map(|()| value)).map_err(|(path, reason)| {
        let message = format!("parameter ${}: {reason}", path.in_field(name));
        Error::new(ErrorKind::InvalidArgument, "query").with_message(message)
    })
}

fn check(value: &SqlValue) -> Result<(), (FieldPath, String)> {
    let refuse = |reason: &str| Err((FieldPath::default(), reason.to_owned()));
    match value {
        SqlValue::Float(number) if !number.is_finite() => refuse("SQL has no NaN and no infinity"),
        SqlValue::Array(items) => items.iter().enumerate().try_for_each(|(index, item)| {
            check(item).map_err(|(path, reason)| (path.in_item(index), reason))
        }),
        // SQL has no representation of such an object, so it cannot stay data.
        SqlValue::Object(fields) if is_label(fields) => refuse(
            "the object has the form of a type label and would change its type; pass the value itself, or JSON text",
        ),
        SqlValue::Object(fields) => fields.iter().try_for_each(|(name, field)| {
            check(field).map_err(|(path, reason)| (path.in_field(name), reason))
        }),
        _ => Ok(()),
    }
}

fn is_label(fields: &[(String, SqlValue)]) -> bool {
    match fields {
        [(name, SqlValue::Text(_))] if name == INTEGER || name == DECIMAL => true,
        [(name, value)] if name.starts_with('$') => {
            SqlValue::from_label(&[(name.clone(), value.to_labelled())].into_iter().collect()).is_some()
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn decimals_keep_their_digits_or_are_refused() {
        for (text, digits) in [("-12.50", "-12.50"), ("12E+3", "12000"), ("1.5e-3", "0.0015"), ("7", "7")] {
            assert_eq!(decimal_parameter(text), Ok(SqlValue::Decimal(digits.into())));
        }
        for text in ["", "NaN", "-Infinity", "1e29", "1e-29", "1e2147483647", "1.2.3", "--1"] {
            assert!(decimal_parameter(text).is_err(), "{text}");
        }
        assert_eq!(integer_parameter("-9223372036854775808"), Ok(SqlValue::Integer(i64::MIN)));
        assert_eq!(integer_parameter("9223372036854775808"), decimal_parameter("9223372036854775808"));
    }

    #[test]
    fn errors_name_the_part_of_the_parameter() {
        let object = |name: &str, value| SqlValue::Object(vec![(name.to_owned(), value)]);
        let label = SqlValue::Array(vec![object("day", object("$date", "2026-01-02".into()))]);
        let error = positional_parameters([Ok(1.into()), Ok(label)]).unwrap_err();
        assert!(error.message().starts_with("parameter $2[0].day: the object has the form"), "{error}");
        let error = named_parameters([("x".to_owned(), Ok(f64::NAN.into()))]).unwrap_err();
        assert!(error.message().starts_with("parameter $x: SQL has no NaN"), "{error}");
        assert!(positional_parameters([Ok(object("$ref", "a".into()))]).is_ok());
    }
}
