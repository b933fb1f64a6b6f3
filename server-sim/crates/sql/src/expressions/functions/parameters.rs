//! Adapts a parameter and the value that it is compared with to each other. The binder inserts these calls.

use super::arguments::ANY;
use crate::expressions::function_entry::Function;
use crate::values::Value;
use hstreamdb_proto::label::{Label, name::DECIMAL};

/// Chooses the form of a parameter. The arguments are the value that it is compared with, the parameter, and its forms for a
/// DECIMAL, for a BYTEA and for a time without a zone. A form that the parameter lacks is NULL.
pub(crate) static PARAMETER_FOR: Function = Function::new("PARAMETER", &[ANY; 5], ANY, |of| {
    let form = match &of[0] {
        Value::Decimal(_) => &of[2],
        // Plain rows have such a number as a string, and the same field can have shorter numbers in other rows.
        Value::Integer(_) | Value::Float(_) if is_long(&of[1]) => &of[2],
        Value::Bytes(_) => &of[3],
        Value::Text(text) if !of[4].is_null() && lacks_zone(text) => &of[4],
        Value::Json(_) if of[0] == of[4] => &of[4],
        _ => &Value::Null,
    };
    Ok(if form.is_null() { &of[1] } else { form }.clone())
})
.accepting_null();

/// Converts a string of digits to a DECIMAL, and leaves other values unchanged.
pub(crate) static DIGITS_AS_DECIMAL: Function = Function::new("DIGITS", &[ANY], ANY, |of| {
    let number = if let Value::Text(text) = &of[0] { decimal_of_digits(text) } else { None };
    Ok(number.unwrap_or_else(|| of[0].clone()))
});

/// Parses digits with an optional sign, fraction and exponent.
pub(crate) fn decimal_of_digits(text: &str) -> Option<Value<'static>> {
    Label::of_text(DECIMAL, text.split(['e', 'E']).next()?).and_then(|_| Value::of_label(DECIMAL, text))
}

/// Whether the value is a string with more digits than a double always keeps.
fn is_long(value: &Value<'_>) -> bool {
    matches!(value, Value::Text(text) if text.bytes().filter(u8::is_ascii_digit).count() > f64::DIGITS as usize)
}

/// Whether the text has the form `2026-01-31T13:00`, with optional seconds and nothing else.
fn lacks_zone(text: &str) -> bool {
    let [_, _, _, _, b'-', _, _, b'-', _, _, b'T' | b' ', time @ ..] = text.as_bytes() else { return false };
    time.iter().all(|byte| byte.is_ascii_digit() || b":.".contains(byte))
}
