//! Adapts a parameter and the value that it is compared with to each other. The binder inserts these calls.

use super::arguments::ANY;
use crate::expressions::function_entry::Function;
use crate::values::{Type, Value, json};
use hstreamdb_proto::label::{Label, name::DECIMAL};

/// Chooses the form of a parameter. The arguments are the value that it is compared with, the parameter, and its forms
/// for a DECIMAL, for a BYTEA and for a time without a zone. A form that the parameter lacks is NULL.
pub(crate) static PARAMETER_FOR: Function = Function::new("PARAMETER", &[ANY; 5], ANY, |of| {
    let form = match &of[0] {
        Value::Decimal(_) => &of[2],
        // Plain rows have such a number as a string, and the same field can have shorter numbers in other rows.
        Value::Integer(_) | Value::Float(_) if has_many_digits(&of[1]) => &of[2],
        Value::Bytes(_) => &of[3],
        Value::Text(text) if !of[4].is_null() && lacks_zone(text) => &of[4],
        Value::Json(_) if stands_for(&of[1], &of[0]) || stands_for(&of[4], &of[0]) => &of[0],
        _ => &Value::Null,
    };
    Ok(if form.is_null() { &of[1] } else { form }.clone())
})
.accepting_null();

/// Whether a parameter is a stored value as a client returns it. The depth of a parameter is limited, which bounds the
/// recursion.
fn stands_for(parameter: &Value<'_>, stored: &Value<'_>) -> bool {
    let inner = |parameter: &str, stored: &str| {
        parameter == stored
            || Value::of_json(parameter)
                .zip(Value::of_json(stored))
                .is_some_and(|(one, other)| stands_for(&one, &other))
    };
    match (parameter, stored) {
        (Value::Text(digits), _)
            if stored.is_number() && has_many_digits(parameter) || stored.kind() == Type::Decimal =>
        {
            decimal_of_digits(digits).is_some_and(|number| number.is(stored) == Ok(true))
        }
        (Value::Text(text), Value::Bytes(_)) => *text == stored.to_text(),
        (Value::Text(digits), Value::Json(_)) => stored.oversized_decimal() == Some(digits),
        (Value::Decimal(_), Value::Text(_)) => stands_for(stored, parameter),
        (Value::Json(one), Value::Json(other)) if one.starts_with('[') && other.starts_with('[') => {
            let mut found = json::elements(other);
            json::elements(one).all(|element| found.next().is_some_and(|other| inner(element, other)))
                && found.next().is_none()
        }
        (Value::Json(one), Value::Json(other))
            if one.starts_with('{') && other.starts_with('{') && parameter.oversized_decimal().is_none() =>
        {
            // An Elixir struct has this field as a parameter and in a plain record, but a codec does not store it.
            let is_compared = |name: &str| name != "__struct__" || json::field(other, name).is_some();
            let mut found = json::fields(other);
            let mut given = json::fields(one).filter(|(name, _)| is_compared(name));
            given.all(|(name, value)| {
                found.next().is_some_and(|field| field.0 == name && inner(value, field.1))
            }) && found.next().is_none()
        }
        _ => !parameter.is_null() && !stored.is_null() && parameter.is(stored) == Ok(true),
    }
}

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
pub(crate) fn has_many_digits(value: &Value<'_>) -> bool {
    matches!(value, Value::Text(text) if text.bytes().filter(u8::is_ascii_digit).count() > f64::DIGITS as usize)
}

/// Whether the text has the form `2026-01-31T13:00`, with optional seconds and nothing else.
fn lacks_zone(text: &str) -> bool {
    let [_, _, _, _, b'-', _, _, b'-', _, _, b'T' | b' ', time @ ..] = text.as_bytes() else { return false };
    time.iter().all(|byte| byte.is_ascii_digit() || b":.".contains(byte))
}
