//! Encodes values as the fields of a Struct.

use super::from_json::{Refused, write_value};
use super::numbers::Form;
use super::scalars::{integer_front, write_scalar};
use super::wire::{begin_member, field_len, nested, text};
use crate::sql_value::Value;

/// Writes one field of a Struct. Numbers and non-JSON types get a type label.
///
/// # Errors
/// The value is nested too deep.
#[inline]
pub fn write_field(out: &mut Vec<u8>, name: &str, value: &Value<'_>) -> Result<(), Refused> {
    // The lengths of the most common values are known in advance, so nothing is patched or moved.
    match value {
        Value::Integer(value) => {
            let mut digits = itoa::Buffer::new();
            let digits = digits.format(*value).as_bytes();
            let front = integer_front(digits.len());
            begin_member(out, name.as_bytes(), front.len() + digits.len());
            out.extend_from_slice(&front);
            out.extend_from_slice(digits);
        }
        Value::Text(value) => {
            begin_member(out, name.as_bytes(), field_len(value.len()));
            text(out, 3, value);
        }
        _ => return write_any_member(out, name, value),
    }
    Ok(())
}

fn write_any_member(out: &mut Vec<u8>, name: &str, value: &Value<'_>) -> Result<(), Refused> {
    nested(out, 1, |out| {
        text(out, 1, name);
        nested(out, 2, |out| match value {
            Value::Json(json) => write_value(out, json, Form::Stored),
            Value::Bytes(_) => write_value(out, &value.to_json(), Form::Stored),
            scalar => {
                write_scalar(out, scalar);
                Ok(())
            }
        })
    })
}

/// Like [`write_field`], in the form that clients store: a number has a label only if it needs one.
///
/// # Errors
/// The value is nested too deep.
pub fn write_plain_field(out: &mut Vec<u8>, name: &str, value: &Value<'_>) -> Result<(), Refused> {
    nested(out, 1, |out| {
        text(out, 1, name);
        nested(out, 2, |out| match value {
            Value::Json(_) | Value::Bytes(_) => write_value(out, &value.to_json(), Form::Read),
            scalar => {
                Form::Read.write(out, scalar);
                Ok(())
            }
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_with_known_lengths_have_the_general_encoding() {
        let lengths = || (0..140).chain(16_370..16_390);
        let texts = lengths().map(|length| Value::text("v".repeat(length)));
        for value in texts.chain([0, -7, i64::MIN, i64::MAX].map(Value::Integer)) {
            for name in lengths().map(|length| "n".repeat(length)) {
                let (mut direct, mut general) = (Vec::new(), Vec::new());
                write_field(&mut direct, &name, &value).unwrap();
                write_any_member(&mut general, &name, &value).unwrap();
                assert!(direct == general, "{} and {} bytes", name.len(), value.text_bytes());
            }
        }
    }
}
