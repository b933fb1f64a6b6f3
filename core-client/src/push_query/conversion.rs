//! Validates the parameters that a binding has converted from the values of its language.

use crate::parameters::Parameters;
use crate::{
    error::{Error, ErrorKind, Result},
    field_path::FieldPath,
    record::label_refusal,
};
use hstreamdb_proto::label::SqlValue;

/// Maximum nesting of arrays and objects in a parameter. Bindings enforce it, which also ends a cycle.
pub const MAX_PARAMETER_DEPTH: usize = 30;
/// An exponent may add this many zeros to a decimal. The server decides whether SQL can compute with the number.
const MAX_ZEROS: usize = 1000;

/// A converted value, or the position of the part that has no SQL type and the reason.
pub type Converted = Result<SqlValue, (FieldPath, String)>;

/// Creates the values for `$1` or `?`.
///
/// # Errors
/// `InvalidArgument`, with the name of the first parameter that was not converted, is not a finite number,
/// or is an object in the form of a type label.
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
/// The text is not a finite number, or its exponent is out of range.
pub fn decimal_parameter(text: &str) -> Converted {
    let reason =
        "a DECIMAL is a finite number with an exponent of at most 1000; round it, or pass it as a string";
    plain_digits(text).map(SqlValue::Decimal).ok_or_else(|| (FieldPath::default(), reason.to_owned()))
}

fn plain_digits(text: &str) -> Option<String> {
    let (number, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let (sign, number) = number.strip_prefix('-').map_or(("", number), |unsigned| ("-", unsigned));
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let exponent = exponent.parse::<isize>().ok().filter(|exponent| exponent.unsigned_abs() <= MAX_ZEROS)?;
    let coefficient = format!("{whole}{fraction}");
    if coefficient.is_empty() || !coefficient.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let zeros = "0".repeat(exponent.max(0).unsigned_abs().saturating_sub(fraction.len()));
    let coefficient = coefficient + &zeros;
    let scale = fraction.len().saturating_add_signed(-exponent);
    let digits =
        format!("{:0>width$}", coefficient.trim_start_matches('0'), width = (scale + 1).min(u16::MAX.into()));
    let (whole, fraction) = digits.split_at(digits.len().checked_sub(scale).filter(|whole| *whole > 0)?);
    Some(format!("{sign}{whole}{}{fraction}", if scale == 0 { "" } else { "." }))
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
        SqlValue::Object(fields) => {
            if matches!(&fields[..], [(name, _)] if name.starts_with('$'))
                && let Some(reason) = label_refusal(&value.to_labelled().to_string())
            {
                return refuse(&reason);
            }
            fields.iter().try_for_each(|(name, field)| {
                check(field).map_err(|(path, reason)| (path.in_field(name), reason))
            })
        }
        _ => Ok(()),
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
        for digits in ["0", "0.000", "100000000000.000000000000000000", "0.003333333333333333333333333333"] {
            assert_eq!(decimal_parameter(digits), Ok(SqlValue::Decimal(digits.into())));
        }
        assert_eq!(decimal_parameter("1.25e1"), Ok(SqlValue::Decimal("12.5".into())));
        assert_eq!(decimal_parameter("1e37"), Ok(SqlValue::Decimal(format!("1{}", "0".repeat(37)))));
        for text in ["", "NaN", "-Infinity", "1e1001", "1e-1001", ".", "1e2147483647", "1.2.3", "--1"] {
            assert!(decimal_parameter(text).is_err(), "{text}");
        }
        assert_eq!(integer_parameter("-9223372036854775808"), Ok(SqlValue::Integer(i64::MIN)));
        assert_eq!(integer_parameter("9223372036854775808"), decimal_parameter("9223372036854775808"));
    }

    #[test]
    fn errors_name_the_part_of_the_parameter() {
        let object = |name: &str, value| SqlValue::Object(vec![(name.to_owned(), value)]);
        let nested = SqlValue::Array(vec![object("rate", f64::INFINITY.into())]);
        let error = positional_parameters([Ok(1.into()), Ok(nested)]).unwrap_err();
        assert!(error.message().starts_with("parameter $2[0].rate: SQL has no NaN"), "{error}");
        let error = named_parameters([("x".to_owned(), Ok(f64::NAN.into()))]).unwrap_err();
        assert!(error.message().starts_with("parameter $x: SQL has no NaN"), "{error}");
        let label = positional_parameters([Ok(object("$date", "2026-01-02".into()))]).unwrap_err();
        assert!(label.message().starts_with("parameter $1: the object has the form of"), "{label}");
    }
}
